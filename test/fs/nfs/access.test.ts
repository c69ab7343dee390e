import { describe, expect, test, vi } from "vitest";
import { toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { DEFAULT_SETTINGS } from "../../../fs/catalog/record.ts";
import { allowsHost } from "../../../fs/nfs/access.ts";
import { HandleSigner } from "../../../fs/nfs/handles.ts";
import { ACCESS, MOUNT } from "../../../fs/nfs/protocol.ts";
import { NO_AUTH } from "../../../fs/rpc/message.ts";
import { credentialOf } from "../rpc/rpc-client.ts";
import type { NfsClient } from "./nfs-client.ts";
import { createSamples, sampleCalls } from "./sample-calls.ts";
import { startNfsServer } from "./server-fixture.ts";

const MODIFYING = "setattr write create mkdir symlink mknod link rename remove rmdir".split(" ");

describe("F5: handles", () => {
  test("keep their encoding, because clients hold them across upgrades", () => {
    const signer = new HandleSigner({ id: "a1", secret: utf8("secret") });
    const ino = 2 ** 32 + 2;
    const withGeneration = signer.sign({ ino, generation: 2 ** 32 - 2 });
    expect(toHex(withGeneration)).toBe("020000000100000002fffffffea404b48b3695d20207a2eea96131");
    const handle = signer.sign({ ino });
    expect(toHex(handle)).toBe("0100000001000000029dfe66fdf842e132c3fececc6131");
  });

  test("are refused if any byte is changed or missing", async () => {
    const { client, root, statusOf } = await startNfsServer();
    const file = await client.create(root, "file");
    for (const [handle, idOffset] of [
      [root, 21],
      [file, 25],
    ] as const) {
      for (const [index, byte] of handle.entries()) {
        const changed = await statusOf("getattr", { handle: handle.with(index, byte ^ 4) });
        expect(changed).toBe(index < idOffset ? "BADHANDLE" : "STALE");
        const truncated = await statusOf("getattr", { handle: handle.subarray(0, index) });
        expect(truncated).toBe(index <= idOffset ? "BADHANDLE" : "STALE");
      }
    }
    const transplanted = Buffer.concat([root.subarray(0, -4), utf8("work")]);
    expect(await statusOf("getattr", { handle: transplanted })).toBe("BADHANDLE");
  });

  test("are verified as the target of RENAME and LINK", async () => {
    const { client, root, mount, statusOf } = await startNfsServer();
    const file = await client.create(root, "file");
    const targets = { BADHANDLE: file.with(8, 1), XDEV: (await mount("/work")).root };
    for (const [status, handle] of Object.entries(targets)) {
      const to = { handle, name: "new" };
      expect(await statusOf("rename", { handle: root, name: "file", to })).toBe(status);
      expect(await statusOf("link", { handle: file, to })).toBe(status);
    }
  });

  test("become stale when the file or the file system is removed", async () => {
    const { client, root, exports, statusOf } = await startNfsServer();
    const handle = await client.create(root, "file");
    await client.remove(root, "file");
    await client.create(root, "file");
    expect(await statusOf("getattr", { handle })).toBe("STALE");
    exports.shift();
    expect(await statusOf("getattr", { handle: root })).toBe("STALE");
  });

  test("are not issued without search permission", async () => {
    const { client, root, mount } = await startNfsServer();
    const directory = await client.mkdir(root, "private", { mode: 0o744 });
    await client.mkdir(directory, "inner");
    const user = { credential: credentialOf({ uid: 5, gid: 5 }) };
    const entries = await (await mount("/home", user)).list(directory);
    expect(entries).toMatchObject([{ name: "inner", handle: undefined, attributes: undefined }]);
    await expect(mount("/home/private/inner", user)).rejects.toThrow("ACCES");
  });
});

describe("F5: export options", () => {
  test("match addresses and ranges of both families", () => {
    const clients = ["10.1.0.0/16", "192.0.2.7", "fd00::/8", "::1"];
    const options = { clients, isReadOnly: false, squashesRoot: false };
    const allowed = ["10.1.255.1", "192.0.2.7", "fd12::1", "::1"];
    const hosts = [...allowed, "10.2.0.1", "192.0.2.8", "fe80::1%eth0", "127.0.0.1"];
    expect(hosts.filter((host) => allowsHost(options, host))).toEqual(allowed);
  });

  test("refuse a removed client on its open connection", async () => {
    const { client, home, mount, statusOf } = await startNfsServer();
    const calls = sampleCalls(await createSamples(client));
    home.configure({ clients: ["10.0.0.0/8"] });
    for (const [name, args] of calls) expect(await statusOf(name, args), name).toBe("ACCES");
    await expect(mount("/home")).rejects.toThrow("ACCES");
    const { exports } = await client.rpc.call(MOUNT, "export", {});
    expect(exports).toEqual([{ path: "/work", clients: ["127.0.0.0/8"] }]);
  });

  test("by default refuse an unprivileged port and squash root, except over loopback", async () => {
    const { client, root, home, mount, statusOf } = await startNfsServer();
    const ownerOfNew = async (name: string) =>
      (await client.getAttributes(await client.create(root, name))).uid;
    const calls = sampleCalls(await createSamples(client));
    home.configure(DEFAULT_SETTINGS);
    expect(await ownerOfNew("trusted")).toBe(0);
    home.configure({ trustsLoopback: false });
    for (const [name, args] of calls) expect(await statusOf(name, args), name).toBe("ACCES");
    await expect(mount("/home")).rejects.toThrow("ACCES");
    home.configure({ requiresPrivilegedPort: false });
    expect(await ownerOfNew("squashed")).toBe(65_534);
  });

  test("refuse exactly the modifying calls if read-only", async () => {
    const { client, home, statusOf } = await startNfsServer();
    const samples = await createSamples(client);
    await client.create(samples.directory, "file");
    home.configure({ isReadOnly: true });
    for (const [name, args] of sampleCalls(samples))
      expect(await statusOf(name, args), name).toBe(MODIFYING.includes(name) ? "ROFS" : "OK");
    const { access } = await client.call("access", { handle: samples.file, access: 63 });
    expect(access).toBe(ACCESS.read);
  });

  test("apply to a call that waited for a takeover", async () => {
    const { client, root, home } = await startNfsServer();
    vi.spyOn(home, "fileSystem").mockImplementationOnce(() => {
      home.configure({ isReadOnly: true });
      return home.opened;
    });
    await expect(client.create(root, "file")).rejects.toThrow("ROFS");
  });

  test("squash root's user and groups, and AUTH_NONE", async () => {
    const { client, root, home, mount } = await startNfsServer();
    const wheel = await client.mkdir(root, "wheel", { mode: 0o770 });
    const create = async (by: NfsClient, name: string) =>
      await by.getAttributes(await by.create(root, name));
    const nobody = { uid: 65_534, gid: 65_534 };
    expect(await create(await mount("/home", { credential: NO_AUTH }), "a")).toMatchObject(nobody);
    const credential = credentialOf({ uid: 5, gid: 6, groups: [0] });
    const member = await mount("/home", { credential });
    await member.list(wheel);
    home.configure({ squashesRoot: true });
    await expect(member.list(wheel)).rejects.toThrow("ACCES");
    expect(await create(client, "b")).toMatchObject(nobody);
    expect(await create(member, "c")).toMatchObject({ uid: 5, gid: 6 });
  });
});

describe("F3: retransmissions", () => {
  test("change nothing after a failover, despite a new port and stamp", async () => {
    const { client, home, mount } = await startNfsServer();
    const samples = await createSamples(client);
    const calls = sampleCalls(samples);
    for (const [xid, [name, args]] of calls.entries()) await client.call(name, args, { xid });
    await client.write(samples.file, 0, utf8("later contents"));
    const before = await client.list(client.root);
    (await home.opened).abort(new Error("crashed"));
    home.opened = home.storage.open();
    const again = await mount("/home", { credential: credentialOf({ stamp: 9 }) });
    for (const [xid, [name, args]] of calls.entries()) await again.call(name, args, { xid });
    expect(await client.list(client.root)).toEqual(before);
  });

  test("are distinguished from other calls with the same XID", async () => {
    const { client, root, mount } = await startNfsServer();
    const args = { handle: root, name: "a", changes: {} };
    await client.call("mkdir", args, { xid: 1 });
    for (const options of [
      { localAddress: "127.0.0.2" },
      { credential: credentialOf({ uid: 5 }) },
      { credential: credentialOf({ machineName: utf8("other") }) },
    ]) {
      const other = await mount("/home", options);
      await expect(other.call("mkdir", args, { xid: 1 })).rejects.toThrow("EXIST");
    }
    await expect(client.call("mkdir", args, { xid: 2 })).rejects.toThrow("EXIST");
    await expect(client.call("remove", args, { xid: 1 })).rejects.toThrow("ISDIR");
    await client.call("rmdir", args, { xid: 1 });
    const handle = await client.create(root, "file");
    for (const count of [1, 8_192]) {
      for (const last of [1, 2]) {
        const data = [new Uint8Array(count).with(-1, last)];
        const write = { handle, offset: 0, count, stability: "UNSTABLE", data } as const;
        await client.call("write", write, { xid: 1 });
        expect([...(await client.read(handle, count - 1, 1))]).toEqual([last]);
      }
    }
  });

  test("are requested, by closing the connection, after an unknown outcome", async () => {
    const { root, home, mount } = await startNfsServer();
    const client = await mount("/home", { reconnectMs: 0 });
    const files = await home.opened;
    const create = files.create.bind(files);
    const spy = vi.spyOn(files, "create").mockImplementationOnce(async (...args) => {
      await create(...args);
      throw new Error("the lease has expired");
    });
    expect(await client.create(root, "file")).toEqual(await client.lookup(root, "file"));
    expect(spy).toHaveBeenCalledTimes(2);
  });

  test("replace a waiting call whose connection has closed", async () => {
    const { server, client, root, home, mount } = await startNfsServer();
    const files = await home.opened;
    const takeover = new Latch();
    home.opened = takeover.released.then(() => files);
    const abandoned = client.create(root, "file");
    await client.call("null", {});
    client.close();
    await expect(abandoned).rejects.toThrow("closed");
    await expect.poll(() => server.connectionCount).toBe(0);
    takeover.release();
    expect(await (await mount("/home")).list(root)).toEqual([]);
  });
});
