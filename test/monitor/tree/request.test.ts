import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { encode } from "../../../cluster/wire/codec.ts";
import { OPERATIONS } from "../../../cluster/zookeeper/client/operations.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import { contentOf, createFields, errorNameOf, withSession } from "./tree-fixture.ts";

const WRITES = ["create", "create2", "createContainer", "createTTL", "delete", "setData"] as const;
const OTHER_WRITES = ["setACL", "check", "multi"] as const;

describe("malformed request bodies", () => {
  test.each([...WRITES, ...OTHER_WRITES])(
    "%s returns MARSHALLINGERROR and changes nothing",
    (name) => {
      const { fixture, client } = withSession();
      const before = contentOf(fixture.tree);
      for (const body of [new Uint8Array(0), Uint8Array.of(0, 0, 0, 9, 0), truncatedBody()]) {
        const { zxid } = fixture;
        const outcome = fixture.entry(fixture.rawRequest(client, OPERATIONS[name].code, body));
        expect(errorNameOf(outcome.error)).toBe("MARSHALLINGERROR");
        expect(outcome).toMatchObject({ zxid: zxid + 1, triggers: [], response: undefined });
      }
      expect(contentOf(fixture.tree).nodes).toEqual(before.nodes);
    },
  );

  function truncatedBody(): Uint8Array {
    const fields = { ...createFields({ data: Buffer.from("x") }), path: "\0a" };
    return encode(OPERATIONS.create.request, fields).subarray(0, 9);
  }

  test("random bodies never throw", async () => {
    const ops = fc.constantFrom(
      ...[...WRITES, ...OTHER_WRITES].map((name) => OPERATIONS[name].code),
    );
    const { fixture, client } = withSession();
    await fc.assert(
      fc.property(ops, fc.uint8Array({ maxLength: 60 }), (op, body) => {
        const { zxid } = fixture;
        expect(fixture.entry(fixture.rawRequest(client, op, body)).zxid).toBe(zxid + 1);
      }),
      { numRuns: 3000 },
    );
  });
});

test("trailing bytes after a request are ignored", () => {
  const { fixture, client } = withSession();
  const body = encode(OPERATIONS.create.request, { ...createFields({}), path: "/a" });
  const longer = Buffer.concat([body, Buffer.from("more")]);
  expect(fixture.entry(fixture.rawRequest(client, OPCODES.create, longer)).error).toBe(0);
});

test.each([
  ["a read", OPCODES.getData, "UNIMPLEMENTED"],
  ["the internal deleteContainer", OPCODES.deleteContainer, "BADARGUMENTS"],
  ["the internal createSession", OPCODES.createSession, "MARSHALLINGERROR"],
  ["reconfig", OPCODES.reconfig, "RECONFIGDISABLED"],
  ["an unknown opcode", 77, "UNIMPLEMENTED"],
])("%s is rejected as a client write", (_, op, error) => {
  const { fixture, client } = withSession();
  const outcome = fixture.entry(fixture.rawRequest(client, op, new Uint8Array(0)));
  expect(errorNameOf(outcome.error)).toBe(error);
});

test("a client's deleteContainer never removes a container", () => {
  const { fixture, client } = withSession();
  fixture.write(client, "createContainer", { ...createFields({}), path: "/c", flags: 4 });
  fixture.create(client, "/c/x");
  fixture.delete(client, "/c/x");
  for (const body of [Buffer.from("/c"), Buffer.from("\0\0\0\u0002/c")]) {
    const outcome = fixture.entry(fixture.rawRequest(client, OPCODES.deleteContainer, body));
    expect([errorNameOf(outcome.error), outcome.triggers]).toEqual(["BADARGUMENTS", []]);
  }
  expect(fixture.read(client, "exists", { path: "/c", watch: false }).errorName).toBe("OK");
});

test("a standalone check, which a monitor of release 0.3 may have logged, is applied", () => {
  const { fixture, client } = withSession();
  fixture.create(client, "/a");
  const { zxid } = fixture;
  const { outcome } = fixture.write(client, "check", { path: "/a", version: 0 });
  expect(outcome).toMatchObject({ zxid: zxid + 1, error: 0, response: undefined, triggers: [] });
});

describe("a null path", () => {
  const NULL = "ffffffff";
  const ACL = "00000001 0000001f 00000005 776f726c64 00000006 616e796f6e65";
  const multiOf = (op: string, body: string) => `${op} 00 ffffffff ${body} ffffffff 01 ffffffff`;
  test.each([
    ["create", OPCODES.create, `${NULL} ${NULL} ${ACL} 00000000`, "MARSHALLINGERROR"],
    ["create2", OPCODES.create2, `${NULL} ${NULL} ${ACL} 00000000`, "MARSHALLINGERROR"],
    [
      "createTTL",
      OPCODES.createTTL,
      `${NULL} ${NULL} ${ACL} 00000005 ${"01".repeat(8)}`,
      "MARSHALLINGERROR",
    ],
    ["delete", OPCODES.delete, `${NULL} ffffffff`, "MARSHALLINGERROR"],
    ["setData", OPCODES.setData, `${NULL} ${NULL} ffffffff`, "BADARGUMENTS"],
    ["setACL", OPCODES.setACL, `${NULL} ${ACL} ffffffff`, "BADARGUMENTS"],
    ["check", OPCODES.check, `${NULL} ffffffff`, "BADARGUMENTS"],
    [
      "setData in a multi",
      OPCODES.multi,
      multiOf("00000005", `${NULL} ${NULL} ffffffff`),
      "MARSHALLINGERROR",
    ],
    [
      "check in a multi",
      OPCODES.multi,
      multiOf("0000000d", `${NULL} ffffffff`),
      "MARSHALLINGERROR",
    ],
  ])("in %s returns ZooKeeper's error and consumes a zxid", (_, op, hex, error) => {
    const { fixture, client } = withSession({ settings: { extendedTypes: true } });
    const { zxid } = fixture;
    const body = Buffer.from(hex.replaceAll(" ", ""), "hex");
    const outcome = fixture.entry(fixture.rawRequest(client, op, body));
    expect([errorNameOf(outcome.error), outcome.zxid]).toEqual([error, zxid + 1]);
  });
});

test("create returns the path, and create2 also the Stat", () => {
  const { fixture, client } = withSession();
  expect(fixture.create(client, "/é").response).toEqual({ path: "/é" });
  const result = fixture.write(client, "create2", { ...createFields({}), path: "/é/ü" });
  expect(result.response).toEqual({ path: "/é/ü", stat: fixture.stat(client, "/é/ü") });
});
