import { expect, test, vi } from "vitest";
import { decodeUtf8, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { decodeAttributes, encodeAttributes, maskOf } from "../../../fs/nfs4/attributes.ts";
import { CURRENT_STATEID } from "../../../fs/nfs4/protocol.ts";
import { SHARE } from "../../../fs/state/types.ts";
import { OBJECT_SIZE } from "../../../fs/store/schema.ts";
import { codeOf, startNfs4Server } from "./fixture.ts";
import { op } from "./nfs4-client.ts";

const DATA = utf8("data");
const TRUNCATE = { type: "unchecked", attributes: encodeAttributes({ size: 0 }) } as const;

test("encodes attributes in bit order, with numeric owners and signed times", () => {
  const { mask, values } = encodeAttributes({ mtimeNs: -1n, uid: 42, type: "directory" });
  expect(mask).toEqual([0x2, 0x20_0010]);
  expect(toHex(values)).toBe(["00000002", "0000000234320000", "ffffffffffffffff3b9ac9ff"].join(""));
});

test("a replayed creation truncates only a file that existed before it", async () => {
  const { client, root, files } = await startNfs4Server();
  const create = files.create.bind(files);
  vi.spyOn(files, "create").mockImplementation(async (...args) => {
    await codeOf(create(...args));
    await client.write(await client.open(root, "a", { owner: "other" }), 0, DATA);
    return await create(...args);
  });
  for (const size of [DATA.length, 0]) {
    const { handle } = await client.open(root, "a", { create: TRUNCATE });
    expect(await client.getAttributes(handle)).toMatchObject({ size });
  }
});

test("sets attributes, and refuses those that cannot be set", async () => {
  const { client, root, statusOf } = await startNfs4Server();
  const { handle, stateid } = await client.create(root, "a");
  await client.setAttributes({ handle, stateid }, { size: 9, gid: 7, newMtimeNs: -5n });
  expect(await client.getAttributes(handle)).toMatchObject({ size: 9, gid: 7, mtimeNs: -5n });
  const attributes = encodeAttributes({ size: 9 });
  expect(await statusOf(handle, op.verify({ attributes }), op.nverify({ attributes }))).toBe(
    "SAME",
  );
  const set = (mask: readonly number[], text: string) =>
    statusOf(handle, op.setattr({ stateid, attributes: { mask, values: utf8(text) } }));
  expect(await set(maskOf("uid"), "\0\0\0\x04root")).toBe("BADOWNER");
  expect(await set(maskOf("nlink"), "\0\0\0\0")).toBe("INVAL");
  expect(await set(maskOf("size"), "\0\0\0\0")).toBe("BADXDR");
  expect(await set([1 << 12], "\0\0\0\0")).toBe("ATTRNOTSUPP");
});

test("GETATTR sees the earlier changes of its COMPOUND, and agrees with the change info", async () => {
  const { client, root } = await startNfs4Server();
  await client.mkdir(root, "a");
  const getattr = op.getattr({ mask: maskOf("change") });
  const [, first, { changeInfo }, last] = await client.call(
    op.putfh({ handle: root }),
    getattr,
    op.remove({ name: "a" }),
    getattr,
  );
  const [before, after] = [first, last].map((each) => decodeAttributes(each.attributes).change);
  expect(changeInfo).toEqual({ isAtomic: true, before, after });
  expect(after).not.toBe(before);
});

test("lists a directory in pages, with the handles of version 3", async () => {
  const { client, root, version3 } = await startNfs4Server();
  for (let size = 1; size < 99; size += 9) await client.mkdir(root, "x".repeat(size));
  const expected = (await version3.list(root)).map(({ name, handle }) => ({ name, handle }));
  expect(await client.list(root, 600)).toMatchObject(expected);
  expect(await codeOf(client.list(root, 40))).toBe("TOOSMALL");
});

test("OPEN truncates only after the share reservation is granted", async () => {
  const { client, root, mount } = await startNfs4Server();
  const other = await mount();
  const file = await client.open(root, "a", { create: TRUNCATE, deny: SHARE.write });
  await client.write(file, 0, DATA);
  expect(await codeOf(other.open(root, "a", { create: TRUNCATE }))).toBe("SHARE_DENIED");
  expect(decodeUtf8(await client.read(file, 0, 9))).toBe("data");
  const downgrade = op.openDowngrade({ stateid: file.stateid, access: SHARE.read, deny: 0 });
  await client.callOn(file.handle, downgrade);
  expect(await other.read(await other.open(root, "a", { create: TRUNCATE }), 0, 9)).toHaveLength(0);
});

test("an exclusive OPEN can be repeated after a failover, but not by another client", async () => {
  const { client, root, mount, table } = await startNfs4Server();
  const attributes = encodeAttributes({ mode: 0o640 });
  const create = { type: "exclusive41", verifier: 7n, attributes } as const;
  const { handle } = await client.open(root, "a", { create });
  await table.closeState();
  await client.connect();
  expect(await codeOf(client.create(root, "early"))).toBe("GRACE");
  await client.completeReclaim();
  await client.open(root, "a", { create });
  expect(await codeOf((await mount()).open(root, "a", { create }))).toBe("EXIST");
  expect(await client.list(root)).toMatchObject([{ handle, mode: 0o640 }]);
});

test("OPEN reports the type of an entry that is not a regular file", async () => {
  const { client, root } = await startNfs4Server();
  const file = { type: "symlink", target: "directory" } as const;
  const symlink = op.create({ file, name: "link", attributes: encodeAttributes({}) });
  const [, , { target }] = await client.call(op.putfh({ handle: root }), symlink, op.readlink());
  await client.mkdir(root, target);
  for (const create of [undefined, TRUNCATE]) {
    expect(await codeOf(client.open(root, "link", { create }))).toBe("SYMLINK");
    expect(await codeOf(client.open(root, "directory", { create }))).toBe("ISDIR");
    expect(await codeOf(client.open(root, "..", { create }))).toBe("BADNAME");
  }
});

test("OPEN grants nothing if the file is removed after the lookup", async () => {
  const { client, root, version3, table } = await startNfs4Server();
  await version3.create(root, "a");
  vi.spyOn(table.records, "beforeWrite").mockImplementationOnce(() => version3.remove(root, "a"));
  expect(await codeOf(client.open(root, "a"))).toBe("DELAY");
  expect((await table.state()).counts.opens).toBe(0);
});

test("reports the holder of a conflicting lock, and resolves the current stateid", async () => {
  const { client, root, mount, statusOf } = await startNfs4Server();
  const range = { lockType: "write", offset: 2n ** 63n, length: 5n } as const;
  const { handle, stateid } = await client.lock(await client.create(root, "a"), range);
  const other = await mount();
  const query = [op.putfh({ handle }), op.lockt({ ...range, lockType: "read", owner: "x" })];
  const conflict = { clientId: client.clientId, owner: "owner", ...range };
  expect((await other.tryCall(query)).results[2]).toMatchObject({ status: "DENIED", conflict });
  const free = op.freeStateid({ stateid: CURRENT_STATEID });
  expect(await statusOf(handle, op.locku({ stateid, ...range }), free)).toBe("OK");
  expect((await other.tryCall(query)).status).toBe("OK");
});

test("punches and finds holes", async () => {
  const { client, root } = await startNfs4Server();
  const { handle, stateid } = await client.create(root, "a");
  for (const offset of [0, OBJECT_SIZE]) await client.write({ handle, stateid }, offset, DATA);
  await client.callOn(handle, op.deallocate({ stateid, offset: 0, length: OBJECT_SIZE }));
  const seek = (content: "data" | "hole", offset: number) =>
    client.callOn(handle, op.seek({ stateid, offset, content }));
  expect(await seek("data", 0)).toEqual({ offset: OBJECT_SIZE, isEnd: false });
  expect(await seek("hole", OBJECT_SIZE)).toEqual({ offset: OBJECT_SIZE + 4, isEnd: true });
  expect(await codeOf(seek("data", OBJECT_SIZE + 4))).toBe("NXIO");
});
