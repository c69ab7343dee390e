import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { encode } from "../../../cluster/wire/codec.ts";
import { MAX_TRANSFER_SIZE } from "../../../fs/nfs/procedures.ts";
import { ACCESS, NFS, type NfsArgs } from "../../../fs/nfs/protocol.ts";
import { credentialOf } from "../rpc/rpc-client.ts";
import { createSamples } from "./sample-calls.ts";
import { startNfsServer } from "./server-fixture.ts";

test("MNT resolves subdirectories, and never leaves the export", async () => {
  const { client, root, mount } = await startNfsServer();
  const { directory } = await createSamples(client);
  expect((await mount("/home//samples/")).root).toEqual(directory);
  expect((await mount("/home/samples/../..")).root).toEqual(root);
  for (const path of ["", "/", "/missing", "/home/missing", "/home/../work"])
    await expect(mount(path)).rejects.toThrow("NOENT");
  for (const path of ["/home/file", "/home/symlink"])
    await expect(mount(path)).rejects.toThrow("NOTDIR");
  const work = await client.getAttributes((await mount("/work")).root);
  expect(work.fsid).not.toBe((await client.getAttributes(root)).fsid);
});

test("READ and WRITE transfer up to 1 MiB at any offset", async () => {
  const { client, root } = await startNfsServer();
  const handle = await client.create(root, "file");
  const data = randomBytes(MAX_TRANSFER_SIZE + 3);
  const offset = 2 ** 33 + 5;
  const args = { handle, offset, count: data.length, stability: "UNSTABLE", data: [data] } as const;
  expect(await client.call("write", args)).toMatchObject({
    count: MAX_TRANSFER_SIZE,
    stability: "UNSTABLE",
    verifier: (await client.call("commit", args)).verifier,
    wcc: { after: { size: offset + MAX_TRANSFER_SIZE } },
  });
  const expected = Buffer.concat([Buffer.alloc(3), data], MAX_TRANSFER_SIZE);
  expect(expected.equals(await client.read(handle, offset - 3, 2 ** 32 - 1))).toBe(true);
  const end = { handle, offset: offset + MAX_TRANSFER_SIZE - 3, count: 100 };
  expect(await client.call("read", end)).toMatchObject({ count: 3, isEnd: true });
});

test("invalid arguments get their error and change nothing", async () => {
  const { client, root, statusOf } = await startNfsServer();
  const handle = await client.create(root, "file");
  const before = await client.list(root);
  const write = { handle, stability: "UNSTABLE", data: [new Uint8Array(4)] } as const;
  const listing = { handle: root, verifier: 0n, cookie: 0n, count: 4_096 };
  const statuses = [
    ["INVAL", statusOf("write", { ...write, offset: 0, count: 5 })],
    ["FBIG", statusOf("write", { ...write, offset: 2 ** 63, count: 4 })],
    ["FBIG", statusOf("setattr", { handle, changes: { size: 2 ** 63 } })],
    ["NOT_SYNC", statusOf("setattr", { handle, changes: { size: 1 }, guardCtimeNs: 0n })],
    ["NAMETOOLONG", statusOf("mkdir", { handle: root, name: "n".repeat(9_000), changes: {} })],
    ["BADTYPE", statusOf("mknod", { handle: root, name: "n", file: { type: "directory" } })],
    ["INVAL", statusOf("readlink", { handle })],
    ["BAD_COOKIE", statusOf("readdir", { ...listing, cookie: 2n ** 63n })],
    ["TOOSMALL", statusOf("readdir", { ...listing, count: 0 })],
    ["TOOSMALL", statusOf("readdir", { ...listing, count: 120 })],
  ];
  for (const [expected, actual] of statuses) expect(await actual).toBe(expected);
  expect(await client.list(root)).toEqual(before);
});

test("CREATE has three modes", async () => {
  const { root, statusOf } = await startNfsServer();
  const create = (how: NfsArgs<"create">["how"]) =>
    statusOf("create", { handle: root, name: "file", how });
  expect(await create({ type: "exclusive", verifier: 2n ** 64n - 1n })).toBe("OK");
  expect(await create({ type: "exclusive", verifier: 2n ** 64n - 1n })).toBe("OK");
  expect(await create({ type: "exclusive", verifier: 2n ** 64n - 2n })).toBe("EXIST");
  expect(await create({ type: "guarded", changes: {} })).toBe("EXIST");
  expect(await create({ type: "unchecked", changes: {} })).toBe("OK");
});

test("attributes, device numbers and names that are not UTF-8 are preserved", async () => {
  const { client, root } = await startNfsServer();
  const name = "\xff\x80\x01";
  const kept = { uid: 2 ** 32 - 2, gid: 6, atimeNs: 0n, mtimeNs: 4_294_967_295_999_999_999n };
  const device = { major: 8, minor: 300 };
  const file = { type: "character", changes: { mode: 0o020_640, ...kept }, device } as const;
  const { mtimeNs } = await client.getAttributes(root);
  const { wcc } = await client.call("mknod", { handle: root, name, file });
  expect(wcc).toMatchObject({ before: { mtimeNs }, after: await client.getAttributes(root) });
  const attributes = { type: "character", mode: 0o640, device, ...kept };
  expect(await client.list(root)).toMatchObject([{ name, attributes }]);
});

test("ACCESS reports the requested permissions of the caller", async () => {
  const { client, root } = await startNfsServer();
  const credential = credentialOf({ uid: 5, gid: 5 });
  const accessTo = async (kind: "create" | "mkdir", mode: number, access = 63) => {
    const handle = await client[kind](root, kind + mode, { mode });
    return (await client.call("access", { handle, access }, { credential })).access;
  };
  expect(await accessTo("create", 0o5)).toBe(ACCESS.read | ACCESS.execute);
  expect(await accessTo("create", 0o2)).toBe(ACCESS.modify | ACCESS.extend);
  expect(await accessTo("create", 0o7, ACCESS.read)).toBe(ACCESS.read);
  expect(await accessTo("mkdir", 0o6)).toBe(ACCESS.read);
  expect(await accessTo("mkdir", 0o7)).toBe(63 - ACCESS.execute);
});

test.each(["readdir", "readdirplus"] as const)(
  "%s fills its replies exactly, and continues after removed entries",
  async (procedure) => {
    const { client, root } = await startNfsServer();
    const names = Array.from({ length: 40 }, (_, index) => "n".repeat(index + 1));
    await Promise.all(names.map((name) => client.create(root, name)));
    const list = (cookie: bigint, count: number) =>
      client.call(procedure, { handle: root, cookie, verifier: 5n, directoryCount: count, count });
    const all = await list(0n, 2 ** 32 - 1);
    // The count does not include the status.
    const size = encode<unknown>(NFS.procedures[procedure].result, all).length - 4;
    expect(await list(0n, size)).toEqual(all);
    const short = { entries: all.entries.slice(0, -1), isEnd: false };
    expect(await list(0n, size - 1)).toMatchObject(short);
    const seen: string[] = [];
    for (let cookie = 0n, isEnd = false; !isEnd;) {
      const page = await list(cookie, 700);
      isEnd = page.isEnd;
      for (const entry of page.entries) {
        if (entry.name.startsWith("n")) await client.remove(root, entry.name);
        seen.push(entry.name);
        cookie = entry.cookie;
      }
    }
    expect(seen.sort()).toEqual([".", "..", ...names]);
  },
);
