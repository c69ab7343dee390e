import { expect, test } from "vitest";
import { MAX_XATTR_SIZE } from "../../../fs/core/types.ts";
import { XATTR_ACCESS } from "../../../fs/nfs/protocol.ts";
import type { Args } from "../../../fs/nfs4/protocol.ts";
import { credentialOf } from "../rpc/rpc-client.ts";
import { codeOf, startNfs4Server } from "./fixture.ts";
import { CHANNEL, op } from "./nfs4-client.ts";

const set = (name: string, value = "", how: Args<"setxattr">["how"] = "either") =>
  op.setxattr({ how, name, value });
const GET = op.getxattr({ name: "a" });
const REMOVE = op.removexattr({ name: "a" });
const ACCESS = op.access({ access: XATTR_ACCESS.all });

test("sets, replaces and removes a value, which a snapshot keeps", async () => {
  const { client, files, root, statusOf } = await startNfs4Server();
  const value = "\0\xff".repeat(MAX_XATTR_SIZE / 2);
  const before = (await client.getAttributes(root)).change;
  const { changeInfo } = await client.callOn(root, set("a", value, "create"));
  const after = (await client.getAttributes(root)).change;
  expect([changeInfo, after > before]).toEqual([{ isAtomic: true, before, after }, true]);
  await files.snapshots.create("first");
  expect(await statusOf(root, set("a", "", "create"))).toBe("EXIST");
  expect(await statusOf(root, set("a", `${value}x`))).toBe("XATTR2BIG");
  await client.callOn(root, set("a", "", "replace"));
  expect(await client.callOn(root, GET)).toEqual({ value: "" });
  await client.callOn(root, REMOVE);
  for (const operation of [GET, REMOVE, set("a", "", "replace")])
    expect(await statusOf(root, operation)).toBe("NOXATTR");
  expect(await client.callOn(await client.resolve("/home/.snapshot/first"), GET)).toEqual({
    value,
  });
});

test("keeps replies within the sizes of the call and the session", async () => {
  const session = { fore: { ...CHANNEL, maxResponseSize: 300 } };
  const { client, root, statusOf } = await startNfs4Server({ session });
  const list = (cookie: number, count: number) =>
    client.callOn(root, op.listxattrs({ cookie, count }));
  expect(await list(0, 16)).toMatchObject({ names: [], isEnd: true });
  const names = ["a", "b".repeat(100), "c".repeat(100), "d"];
  for (const name of names) await client.callOn(root, set(name, "v".repeat(300)));
  expect(await statusOf(root, GET)).toBe("REP_TOO_BIG");
  expect(await codeOf(list(0, 23))).toBe("TOOSMALL");
  expect((await list(0, 24)).names).toEqual(["a"]);
  const page = await list(0, 999);
  expect(page).toMatchObject({ names: names.slice(0, 2), isEnd: false });
  await client.callOn(root, REMOVE);
  expect(await list(page.cookie, 999)).toMatchObject({ names: names.slice(2), isEnd: true });
});

test("ACCESS follows the mode and the export", async () => {
  const { client, home, root, mount, statusOf } = await startNfs4Server();
  const user = await mount({ credential: credentialOf({ uid: 5, gid: 5 }) });
  const { handle } = await client.create(root, "file", { mode: 0o602 });
  expect(await user.callOn(handle, ACCESS)).toEqual({ supported: 0x1c0, access: 0x80 });
  home.configure({ isReadOnly: true });
  expect((await client.callOn(handle, ACCESS)).access).toBe(0x140);
  expect(await statusOf(handle, set("a"))).toBe("ROFS");
});

test("needs version 4.2", async () => {
  const { client, root, mount } = await startNfs4Server();
  const older = await mount({ minorVersion: 1 });
  expect(await older.getAttributes(root, ["supportsXattrs"])).toEqual({});
  expect(await older.callOn(root, ACCESS)).toEqual({ supported: 0, access: 0 });
  expect(await codeOf(older.callOn(root, GET))).toBe("OP_ILLEGAL");
  expect(await client.getAttributes(root, ["supportsXattrs"])).toEqual({ supportsXattrs: true });
});

test.each([set("b", "", "create"), REMOVE])(
  "$type executes once, also across a failover",
  async (change) => {
    const { client, files, home, root, table } = await startNfs4Server();
    await client.callOn(root, set("a"));
    const slot = { sessionId: client.sessionId, slot: 1, sequence: 1, highestSlot: 1 };
    const request = [
      op.sequence({ cacheThis: false, ...slot }),
      op.putfh({ handle: root }),
      change,
    ];
    const reply = await client.send(request);
    expect(await client.send(request)).toEqual(reply);
    await table.closeState();
    await files.close();
    home.opened = home.storage.open();
    expect((await client.send(request)).status).toBe("OK");
  },
);
