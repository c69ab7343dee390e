import { X509Certificate } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";
import { readPrincipal } from "../../../cluster/auth/certificate.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";
import { credentialText, newClusterKeyring } from "./credential-fixture.ts";

test.each(["osd.9?self-issued", "osd.9?pool=1", "osd.1/x", "osd.9, CN=a", ""])(
  "the CA refuses the name %j",
  async (name) => {
    await expect(credentialText(newClusterKeyring(), "osd", name)).rejects.toMatchObject({
      code: "INVALID",
    });
  },
);

test("a holder of the cluster key has a valid certificate after the clock is set back", async () => {
  const keyring = newClusterKeyring();
  await keyring.certificate();
  const nowMs = Date.now() - 86_400_000;
  const clock = vi.spyOn(Date, "now").mockReturnValue(nowMs);
  onTestFinished(() => clock.mockRestore());
  const { certificate } = await keyring.certificate();
  expect(Date.parse(certificate.validFrom)).toBeLessThan(nowMs);
});

test("only a certificate with the monitor role can be self-issued", async () => {
  const ca = await createThirdPartyCa("test");
  const read = async (uri: string) =>
    readPrincipal(new X509Certificate(await ca.issue("CN=a", { names: [uri] })));
  expect(await read("kelp://monitor/a?self-issued")).toMatchObject({ isSelfIssued: true });
  expect(await read("kelp://osd/osd.9?self-issued")).toBeUndefined();
});
