import { X509Certificate } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { PERMS } from "../../../cluster/zookeeper/protocol/acl.ts";
import { formatSubject } from "../../../monitor/tree/distinguished-name.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";
import { TreeFixture } from "./tree-fixture.ts";

const aclOf = (scheme: string, id: string) => ({ acl: [{ perms: PERMS.ALL, id: { scheme, id } }] });

test.each([aclOf("x509", "CN=a,O=b"), aclOf("auth", "")])("%j admits one exact subject", (acl) => {
  const fixture = new TreeFixture({ settings: { x509Acls: true } });
  const connectAs = (id: string) => ({
    ...fixture.connect(),
    identities: [{ scheme: "x509", id }],
  });
  fixture.create(connectAs("CN=a,O=b"), "/a", acl);
  const errors = ["CN=a,O=b", "CN=a, O=b", "CN=a", "super"].map(
    (subject) => fixture.set(connectAs(subject), "/a", "x").error,
  );
  expect(errors).toEqual(["OK", "NOAUTH", "NOAUTH", "NOAUTH"]);
});

test.each([
  [true, "CN=a", "OK"],
  [true, "alice", "INVALIDACL"],
  [false, "CN=a", "INVALIDACL"],
  [undefined, "CN=a", "INVALIDACL"],
])("with x509Acls %s, the id %s gives %s", (x509Acls, id, error) => {
  const fixture = new TreeFixture({ settings: { x509Acls } });
  expect(fixture.create(fixture.connect(), "/a", aclOf("x509", id)).error).toBe(error);
});

test("formatSubject escapes separators, and does not throw on a corrupt certificate", async () => {
  const ca = await createThirdPartyCa("ca");
  const { raw } = new X509Certificate(await ca.issue([{ CN: [{ utf8String: "a,O=b" }] }]));
  expect(formatSubject(raw)).toBe("CN=a\\,O\\=b");
  expect(formatSubject(raw.subarray(0, -1))).toBeUndefined();
  await fc.assert(
    fc.property(fc.nat(200), fc.nat(255), (offset, byte) => {
      formatSubject(Uint8Array.from(raw).with(offset, byte));
    }),
    { numRuns: 2_000 },
  );
});
