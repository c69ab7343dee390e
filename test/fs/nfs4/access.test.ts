import { expect, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { encodeAttributes, maskOf } from "../../../fs/nfs4/attributes.ts";
import { ANONYMOUS_STATEID } from "../../../fs/nfs4/protocol.ts";
import { SHARE } from "../../../fs/state/types.ts";
import { MemoryExport } from "../nfs/memory-exports.ts";
import { credentialOf } from "../rpc/rpc-client.ts";
import { codeOf, startNfs4Server } from "./fixture.ts";
import { op } from "./nfs4-client.ts";

const USER = { credential: credentialOf({ uid: 5, gid: 5 }) };
const DATA = utf8("data");

test("the root lists the file systems that the host may mount, without opening them", async () => {
  const { client, exports, home, root } = await startNfs4Server();
  exports.push(new MemoryExport("a"), new MemoryExport("b"));
  const [, , { handle }] = await client.call(op.putfh({ handle: root }), op.lookupp(), op.getfh());
  home.configure({ clients: [] });
  const spies = exports.map((each) => vi.spyOn(each, "fileSystem"));
  const entries = await client.list(handle, 100);
  expect(entries.map(({ name }) => name).sort()).toEqual(["a", "b", "work"]);
  for (const spy of spies) expect(spy).not.toHaveBeenCalled();
  expect(await codeOf(client.lookup(handle, "home"))).toBe("ACCESS");
  expect(await codeOf(client.lookup(handle, "other"))).toBe("NOENT");
  expect(await codeOf(client.mkdir(handle, "new"))).toBe("ROFS");
});

test.each([{ clients: [] }, { requiresPrivilegedPort: true }])(
  "a peer that may mount nothing gets no client ID: %o",
  async (options) => {
    const { exports, mount } = await startNfs4Server();
    for (const each of exports) each.configure(options);
    expect(await codeOf(mount({}, "/"))).toBe("ACCESS");
  },
);

test("a removed host can only release its state", async () => {
  const { client, root, home, statusOf } = await startNfs4Server();
  const file = await client.create(root, "a");
  const locked = await client.lock(file);
  home.configure({ clients: [] });
  const calls = [
    client.read(file, 0, 1),
    client.write(file, 0, DATA),
    client.lock(file),
    client.open(file.handle),
    client.list(root),
    client.lookup(root, "a"),
    client.remove(root, "a"),
  ];
  expect(new Set(await Promise.all(calls.map(codeOf)))).toEqual(new Set(["ACCESS"]));
  const getattr = op.getattr({ mask: maskOf("size") });
  expect(await statusOf(root, op.savefh(), op.putrootfh(), op.restorefh(), getattr)).toBe("ACCESS");
  await client.unlock(locked);
  await client.closeFile(file);
});

test("applies options that change while the file system opens", async () => {
  const { client, root, home } = await startNfs4Server();
  const file = await client.create(root, "a");
  vi.spyOn(home, "fileSystem").mockImplementationOnce(() => {
    home.configure({ isReadOnly: true });
    return home.opened;
  });
  expect(await codeOf(client.write(file, 0, DATA))).toBe("ROFS");
  expect(await codeOf(client.open(file.handle))).toBe("ROFS");
  await client.open(root, "a", { access: SHARE.read });
});

test("refuses a forged handle, and a saved handle of another file system", async () => {
  const { client, root, statusOf } = await startNfs4Server();
  await client.create(root, "private");
  expect(await statusOf(root.with(8, 2))).toBe("BADHANDLE");
  const { handle } = await client.create(await client.resolve("/work"), "a");
  const link = [op.savefh(), op.putfh({ handle: root }), op.link({ name: "b" })];
  expect(await statusOf(handle, ...link)).toBe("XDEV");
});

test("lists names but no handles without search permission", async () => {
  const { client, root, mount } = await startNfs4Server();
  const directory = await client.mkdir(root, "a", { mode: 0o744 });
  await client.create(directory, "b");
  expect(await (await mount(USER)).list(directory)).toEqual([
    { name: "b", ino: 3, readError: "OK" },
  ]);
});

test("checks permissions at OPEN, and keeps them while the file is open", async () => {
  const { client, root, mount, home } = await startNfs4Server();
  const user = await mount(USER);
  const owned = await client.create(root, "a", { mode: 0o602 });
  const file = await user.open(root, "a", { access: SHARE.write });
  await client.setAttributes(owned, { mode: 0o600 });
  await user.write(file, 0, DATA);
  await user.write(await user.create(root, "own", { mode: 0o400 }), 0, DATA);
  home.configure({ squashesRoot: true });
  const create = { type: "unchecked", attributes: encodeAttributes({}) } as const;
  const calls = [
    user.read(file, 0, 1),
    user.write({ ...file, stateid: ANONYMOUS_STATEID }, 0, DATA),
    user.open(root, "a", { access: SHARE.read }),
    user.open(root, "own", { create }),
    user.reclaimOpen(file.handle),
    client.open(file.handle),
  ];
  expect(await Promise.all(calls.map(codeOf))).toEqual(calls.map(() => "ACCESS"));
});
