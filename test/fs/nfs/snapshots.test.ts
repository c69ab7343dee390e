/** Snapshots over both versions of NFS (invariant F20). */
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { decodeUtf8, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { INDEX_NAMES } from "../../../fs/nfs/file-identity.ts";
import { HandleSigner } from "../../../fs/nfs/handles.ts";
import { ACCESS, NFS, XATTR_ACCESS } from "../../../fs/nfs/protocol.ts";
import { maskOf } from "../../../fs/nfs4/attributes.ts";
import { ANONYMOUS_STATEID } from "../../../fs/nfs4/protocol.ts";
import { SHARE } from "../../../fs/state/types.ts";
import { MAX_SNAPSHOTS, ROOT_INO } from "../../../fs/store/schema.ts";
import { ROOT } from "../core/fixture.ts";
import { readTree } from "../core/snapshot-fixture.ts";
import { codeOf, startNfs4Server } from "../nfs4/fixture.ts";
import { op } from "../nfs4/nfs4-client.ts";
import { credentialOf } from "../rpc/rpc-client.ts";
import { type Handle, NfsClient } from "./nfs-client.ts";
import { sampleCalls } from "./sample-calls.ts";

const USER = { credential: credentialOf({ uid: 5, gid: 5 }) };
const READ_ONLY = { access: SHARE.read };
const namesOf = (entries: readonly { name: string }[]) => entries.map(({ name }) => name);

/** /a/file contains "old" in the snapshot "first", and "new" now. */
async function setUp() {
  const server = await startNfs4Server();
  const { version3, root, files, client, home } = server;
  const directory = await version3.mkdir(root, "a");
  const file = await version3.create(directory, "file");
  await version3.write(file, 0, utf8("old"));
  await version3.call("setattr", { handle: file, changes: { mode: 0o6755 } });
  const first = await files.snapshots.create("first");
  await version3.write(file, 0, utf8("new"));
  /** Both versions must return the same handles. */
  const resolve = async (path: string, start = root): Promise<Handle> => {
    let handle = start;
    for (const name of path.split("/")) {
      const step = name === ".." ? op.lookupp() : op.lookup({ name });
      const [, , found] = await client.call(op.putfh({ handle }), step, op.getfh());
      handle = await version3.lookup(handle, name);
      expect(found.handle).toEqual(handle);
    }
    return handle;
  };
  const restart = async (whileStopped = () => {}) => {
    await (await home.opened).close();
    whileStopped();
    home.opened = home.storage.open();
    return await home.opened;
  };
  const index = await resolve("a/.snapshot");
  const top = await resolve("first", index);
  const old = await resolve("file", top);
  return { ...server, directory, file, first, index, top, old, resolve, restart };
}

describe("a file in a snapshot", () => {
  test("keeps its data and handle after a removal and a restart", async () => {
    const { version3, client, root, directory, top, old, resolve, restart } = await setUp();
    await version3.remove(directory, "file");
    await client.remove(root, "a");
    await restart();
    expect(await resolve(".snapshot/first/a/file")).toEqual(old);
    expect(decodeUtf8(await version3.read(old, 0, 9))).toBe("old");
    const opened = await client.open(top, "file", READ_ONLY);
    expect(decodeUtf8(await client.read(opened, 0, 9))).toBe("old");
    const seek = op.seek({ stateid: opened.stateid, offset: 0, content: "hole" });
    expect((await client.callOn(old, seek)).offset).toBe(3);
  });

  test("has its own fileid, which every call reports", async () => {
    const { version3, client, files, root, resolve } = await setUp();
    await files.snapshots.create("second");
    const fileids: number[] = [];
    const { fsid } = await version3.getAttributes(root);
    const visit = async (handle: Handle): Promise<number> => {
      const attributes = await version3.getAttributes(handle);
      const { ino } = attributes;
      fileids.push(ino);
      expect(attributes.fsid).toBe(fsid);
      expect((await client.getAttributes(handle)).ino).toBe(ino);
      if (attributes.type === "file") {
        expect(await version3.call("read", { handle, offset: 0, count: 1 })).toMatchObject({
          attributes,
        });
        return ino;
      }
      const entries = [];
      for (const { name } of await version3.list(handle)) {
        const child = await resolve(name, handle);
        entries.push({ name, handle: child, ino: await visit(child) });
      }
      expect(await version3.list(handle)).toMatchObject(entries);
      for (const mask of [maskOf("mountedOnIno"), maskOf("mountedOnIno", "size")]) {
        const listed = await client.list(handle, 4_096, mask);
        expect(listed).toMatchObject(entries.map(({ ino }) => ({ mountedOnIno: ino })));
      }
      expect(await client.list(handle)).toMatchObject(entries);
      return ino;
    };
    await visit(root);
    await visit(await resolve(".snapshot"));
    expect([fileids.length, new Set(fileids).size]).toEqual([10, 10]);
  });

  test("is neither setuid nor writable", async () => {
    const { version3, client, old } = await setUp();
    const access = ACCESS.read | ACCESS.execute;
    expect(await version3.call("access", { handle: old, access: 0x1ff })).toMatchObject({
      access,
      attributes: { mode: 0o755 },
    });
    const granted = await client.callOn(old, op.access({ access: 0x1ff }));
    expect(granted.access).toBe(access | XATTR_ACCESS.read | XATTR_ACCESS.list);
  });

  test("refuses every change", async () => {
    const { version3, client, files, root, file, index, top, old, statusOf } = await setUp();
    const before = await readTree(files);
    const anonymous = { handle: old, stateid: ANONYMOUS_STATEID };
    for (const directory of [index, top]) {
      const refused = [];
      for (const [name, args] of sampleCalls({ directory, file: old, symlink: old }))
        if ((await codeOf(version3.call(name, args))) === "ROFS") refused.push(name);
      expect(refused.join(" ")).toBe("setattr write create mkdir symlink mknod remove rmdir");
      const changes = [
        client.create(directory, "b"),
        client.mkdir(directory, "b"),
        client.remove(directory, "file"),
        client.open(old),
        client.write(anonymous, 0, utf8("x")),
        client.setAttributes(anonymous, { mode: 0 }),
        client.setAttributes(anonymous, { size: 0 }),
        client.callOn(old, op.deallocate({ ...anonymous, offset: 0, length: 1 })),
        client.callOn(old, op.setxattr({ how: "either", name: "a", value: "" })),
        client.callOn(old, op.removexattr({ name: "a" })),
      ].map(codeOf);
      expect(new Set(await Promise.all(changes))).toEqual(new Set(["ROFS"]));
      const moves = [version3, client].flatMap((each) => [
        codeOf(each.rename(directory, "file", root, "b")),
        codeOf(each.rename(root, "a", directory, "b")),
      ]);
      for (const [source, handle] of [
        [old, root],
        [file, directory],
      ] as const)
        moves.push(
          codeOf(version3.call("link", { handle: source, to: { handle, name: "b" } })),
          statusOf(source, op.savefh(), op.putfh({ handle }), op.link({ name: "b" })),
        );
      expect(new Set(await Promise.all(moves))).toEqual(new Set(["XDEV"]));
    }
    expect(await readTree(files)).toEqual(before);
  });

  test("has its own permissions and the current export rules", async () => {
    const { version3, client, files, home, directory, file, index, resolve, mount } = await setUp();
    const chmod = (handle: Handle, mode: number) =>
      version3.call("setattr", { handle, changes: { mode } });
    await chmod(file, 0o600);
    await files.snapshots.create("private");
    await chmod(file, 0o644);
    const user = await mount(USER);
    const handle = await resolve("private/file", index);
    expect(await codeOf(user.open(handle, undefined, READ_ONLY))).toBe("ACCESS");
    const { stateid } = await user.open(file, undefined, READ_ONLY);
    expect(await codeOf(user.read({ handle, stateid }, 0, 1))).toBe("BAD_STATEID");
    await chmod(directory, 0o744);
    expect((await user.list(index)).map(({ handle }) => handle)).toEqual([undefined, undefined]);
    await chmod(directory, 0o700);
    const calls = [
      user.lookup(directory, ".snapshot"),
      user.lookup(index, "first"),
      user.list(index),
    ];
    expect(await Promise.all(calls.map(codeOf))).toEqual(calls.map(() => "ACCESS"));
    home.configure({ squashesRoot: true });
    expect(await codeOf(version3.read(handle, 0, 1))).toBe("ACCES");
    home.configure({ clients: [] });
    expect(await codeOf(client.getAttributes(handle))).toBe("ACCESS");
  });

  test.each(["chmod", "move"])("stays protected by its old ancestors after a %s", async (how) => {
    const { version3, files, root, resolve, mount, address } = await setUp();
    const home = await version3.mkdir(root, "home");
    const chmod = (mode: number) => version3.call("setattr", { handle: home, changes: { mode } });
    const parent = await version3.mkdir(home, "parent");
    await version3.rename(root, "a", parent, "a");
    await chmod(0o700);
    await files.snapshots.create("private");
    const user3 = await NfsClient.mount(address, "/home", USER);
    onTestFinished(() => user3.close());
    const users = [await mount(USER), user3];
    const index = await resolve("a/.snapshot", parent);
    const enter = async (snapshot: string) => {
      const top = await resolve(snapshot, index);
      const calls = users.flatMap((user) => [user.lookup(top, "file"), user.list(top)]);
      return (await Promise.all(calls.map(codeOf))).join(" ");
    };
    // The users have these handles if their hosts mount a directory below the private one.
    expect(await enter("private")).toBe("OK OK OK OK");
    await (how === "chmod" ? chmod(0o755) : version3.rename(parent, "a", root, "a"));
    expect(await enter("private")).toBe("ACCESS ACCESS ACCES ACCES");
    expect(await enter("first")).toBe("OK OK OK OK");
    await resolve("private/file", index);
  });

  test("is protected by a later chmod of itself or its directory", async () => {
    const { version3, directory, file, old, resolve, mount, address } = await setUp();
    const user3 = await NfsClient.mount(address, "/home", USER);
    onTestFinished(() => user3.close());
    const user4 = await mount(USER);
    const folder = await resolve(".snapshot/first/a");
    const tryAfter = async (handle: Handle, changes: { mode?: number; uid?: number }) => {
      await version3.call("setattr", { handle, changes });
      const calls = [user4.lookup(folder, "file"), user3.list(folder), user3.read(old, 0, 3)];
      return (await Promise.all(calls.map(codeOf))).join(" ");
    };
    expect(await tryAfter(file, { mode: 0o644 })).toBe("OK OK OK");
    expect(await tryAfter(directory, { mode: 0o700 })).toBe("ACCESS ACCES OK");
    expect(await tryAfter(file, { mode: 0o600 })).toBe("ACCESS ACCES ACCES");
    await resolve("file", folder);
    expect(await tryAfter(directory, { mode: 0o755 })).toBe("OK OK ACCES");
    expect(await tryAfter(file, { mode: 0, uid: 5 })).toBe("OK OK OK");
  });

  test("is opened, locked and reclaimed apart from the live file", async () => {
    const { client, table, directory, file, old } = await setUp();
    const exclusive = { owner: "writer", deny: SHARE.both };
    await client.lock(await client.open(file, undefined, exclusive), { owner: "writer" });
    await client.lock(await client.open(old, undefined, READ_ONLY), { lockType: "read" });
    await table.closeState();
    await client.connect();
    const live = await client.reclaimOpen(file, exclusive);
    const opened = await client.reclaimOpen(old, READ_ONLY);
    const locked = await client.lock(opened, { lockType: "read", isReclaim: true });
    await client.completeReclaim();
    await client.closeFile(live);
    await client.remove(directory, "file");
    expect(await codeOf(client.getAttributes(file))).toBe("STALE");
    expect(decodeUtf8(await client.read(locked, 0, 9))).toBe("old");
  });

  test("is stale after a deletion, even if the name is used again", async () => {
    const { version3, client, files, first, top, old } = await setUp();
    const opened = await client.open(old, undefined, READ_ONLY);
    await files.snapshots.delete(first.id);
    await files.snapshots.create("first");
    const calls = [version3.read(old, 0, 1), version3.list(top), client.read(opened, 0, 1)];
    expect(await Promise.all(calls.map(codeOf))).toEqual(calls.map(() => "STALE"));
    await client.closeFile(opened);
  });

  test("is closed after a deletion, although the GETATTR before the CLOSE fails", async () => {
    const { client, files, first, old, statusOf } = await setUp();
    const close = op.close({ stateid: (await client.open(old, undefined, READ_ONLY)).stateid });
    await files.snapshots.delete(first.id);
    expect(await statusOf(old, op.getattr({ mask: maskOf("size") }), close)).toBe("STALE");
    expect(await statusOf(old, close)).toBe("BAD_STATEID");
  });

  test("is stale if another snapshot gets its ID after a rollback", async () => {
    const { version3, home, resolve, restart } = await setUp();
    let restoreImage = () => {};
    const files = await restart(() => {
      restoreImage = home.storage.cluster.saveImage();
    });
    const { id } = await files.snapshots.create("lost");
    const handle = await resolve(".snapshot/lost/a/file");
    home.storage.clock.advance(1);
    expect(await (await restart(restoreImage)).snapshots.create("other")).toMatchObject({ id });
    expect(await codeOf(version3.getAttributes(handle))).toBe("STALE");
  });

  test("has a handle with a fixed encoding, which cannot be altered", async () => {
    const signer = new HandleSigner({ id: "a1", secret: utf8("secret") });
    const signed = signer.sign({ ino: 2, generation: 3, scope: { snapshot: 4, top: 5, index: 1 } });
    expect(toHex(signed)).toBe(
      "0300000000000000020000000300000000000000040000000000000005011d25151aeeec61fe42d9194c6131",
    );
    const { version3, home, top } = await setUp();
    for (const [position, byte] of top.subarray(1, -home.id.length).entries()) {
      const forged = top.with(position + 1, byte ^ 1);
      await version3.getAttributes(top);
      expect(await codeOf(version3.getAttributes(forged))).toBe("BADHANDLE");
    }
  });
});

describe("an index of snapshots", () => {
  test("is hidden, and lists the snapshots that contain its directory", async () => {
    const { version3, files, root, address, top, resolve } = await setUp();
    const later = await version3.mkdir(root, "later");
    await files.snapshots.create("second");
    expect(await version3.list(later)).toEqual([]);
    expect(namesOf(await version3.list(await resolve("later/.snapshot")))).toEqual(["second"]);
    expect(await codeOf(resolve("later/.snapshot/first"))).toBe("NOENT");
    expect(await codeOf(resolve(".snapshot", top))).toBe("NOENT");
    const mounted = await NfsClient.mount(address, "/home/a/.snapshot/first");
    mounted.close();
    expect(mounted.root).toEqual(top);
  });

  test("is the parent of its entries, so a former parent stays out of reach", async () => {
    const { version3, root, directory, index, top, resolve } = await setUp();
    expect(await resolve("..", top)).toEqual(index);
    expect(await resolve("..", index)).toEqual(directory);
    expect(await resolve(".snapshot/first/a/../../..")).toEqual(root);
    const args = { handle: top, cookie: 1n, verifier: 0n, directoryCount: 999, count: 999 };
    const [parent] = (await version3.call("readdirplus", args)).entries;
    expect(parent).toEqual({
      name: "..",
      cookie: 2n,
      ino: (await version3.getAttributes(index)).ino,
    });
  });

  test("has times and a change attribute that follow only its contents", async () => {
    const { client, files, directory, first, index, restart } = await setUp();
    const read = () => client.getAttributes(index, ["change", "mtimeNs"]);
    const seen = [await read()];
    for (const step of [
      () => files.snapshots.create("second"),
      () => files.snapshots.delete(first.id),
      () => files.snapshots.create("first"),
    ])
      seen.push(await step().then(read));
    expect(new Set(seen.flatMap(Object.values)).size).toBe(8);
    await client.mkdir(directory, "unrelated");
    await restart();
    expect(await read()).toEqual(seen.at(-1));
  });

  test("lists the most snapshots in pages, with distinct times and few reads", async () => {
    const { version3, client, files, home, index, old, resolve } = await setUp();
    const names = ["first"];
    while (names.length < MAX_SNAPSHOTS)
      names.push((await files.snapshots.create(`s${names.length}`)).name);
    const requests = vi.spyOn(home.objects, "operate");
    expect(namesOf(await version3.list(index, 8_192))).toEqual(names);
    expect(requests.mock.calls.length).toBeLessThan(3);
    const args = { handle: index, cookie: 0n, verifier: 0n, directoryCount: 0, count: 32_768 };
    const page = await version3.call("readdirplus", args);
    expect(encode(NFS.procedures.readdirplus.result, page).length).toBeLessThanOrEqual(
      4 + args.count,
    );
    const times = namesOf(await client.list(await resolve("a/.snapshot-by-time"), 8_192));
    expect(new Set(times).size).toBe(MAX_SNAPSHOTS);
    expect(await resolve("a/.snapshot-by-time/2026-01-01T00.00.00Z/file")).toEqual(old);
  });

  test.each(INDEX_NAMES)("yields to an existing entry %s, but not to a new one", async (name) => {
    const { version3, client, files, root, file, resolve } = await setUp();
    const calls = [
      ...[version3, client].flatMap((each) => [
        each.mkdir(root, name),
        each.create(root, name),
        each.rename(root, "a", root, name),
      ]),
      version3.call("link", { handle: file, to: { handle: root, name } }),
      client.call(
        op.putfh({ handle: file }),
        op.savefh(),
        op.putfh({ handle: root }),
        op.link({ name }),
      ),
    ];
    expect(await Promise.all(calls.map(codeOf))).toEqual(calls.map(() => "EXIST"));
    await files.create(ROOT, { directory: ROOT_INO, name }, { type: "file", attributes: {} });
    await files.snapshots.create("second");
    await version3.write(await resolve(name), 0, utf8("stored"));
    await version3.rename(root, name, root, "renamed");
    expect(await version3.list(await resolve(name))).toHaveLength(2);
    await resolve(`.snapshot/second/${name}`);
  });
});
