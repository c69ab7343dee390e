/** File operations as the calls that Linux sends for them, over NFSv3 or NFSv4.1 and without caching. */
import { assert } from "../../cluster/base/assert.ts";
import { encodeAttributes, maskOf } from "../../fs/nfs4/attributes.ts";
import { ANONYMOUS_STATEID } from "../../fs/nfs4/protocol.ts";
import { SHARE } from "../../fs/state/types.ts";
import { type Handle, NfsClient } from "../../test/fs/nfs/nfs-client.ts";
import { Nfs4Client, op } from "../../test/fs/nfs4/nfs4-client.ts";

export interface NfsServer {
  readonly address: string;
  readonly mountAddress?: string;
  /** The default is "bench". */
  readonly fileSystem?: string;
}

export type Stability = "UNSTABLE" | "FILE_SYNC";

/** A write or a commit fails if its response would make a real client send data again. */
export interface MountedFile {
  read(offset: number, count: number): Promise<readonly Uint8Array[]>;
  write(offset: number, data: Uint8Array, stability: Stability): Promise<void>;
  commit(): Promise<void>;
  /** Sends one SETATTR. This also works after `close`. */
  setAttribute(name: keyof typeof CHANGES): Promise<unknown>;
  close(): Promise<unknown>;
}

/** A new directory in the server's export. */
export interface MountedDirectory {
  open(name: string, mode: "create" | "read"): Promise<MountedFile>;
  /** Looks the name up, and then revalidates its attributes. */
  stat(name: string): Promise<unknown>;
  remove(name: string): Promise<unknown>;
  rename(name: string, newName: string): Promise<unknown>;
  unmount(): void;
}

const CACHE_ATTRIBUTES = ["change", "size", "usedBytes", "ctimeNs", "mtimeNs"] as const;
const OTHER_ATTRIBUTES = ["type", "fsid", "ino", "mode", "nlink", "uid", "gid", "device"] as const;
const GET_CACHE_ATTRIBUTES = op.getattr({ mask: maskOf(...CACHE_ATTRIBUTES) });
const GET_ATTRIBUTES = op.getattr({
  mask: maskOf(...CACHE_ATTRIBUTES, ...OTHER_ATTRIBUTES, "atimeNs", "mountedOnIno"),
});
/** Read, modify, extend and execute. */
const CHECK_ACCESS = op.access({ access: 0x2d });
const CREATE = { type: "unchecked", attributes: encodeAttributes({ mode: 0o644 }) } as const;
/** A mount is idle during the turns of other systems, which can outlast its lease. */
const RENEW_INTERVAL_MS = 5_000;
const MTIME_NS = 10n ** 18n;
const CHANGES = {
  mtime: { nfs3: { mtimeNs: MTIME_NS }, nfs4: { newMtimeNs: MTIME_NS } },
  owner: { nfs3: { uid: 0, gid: 0 }, nfs4: { uid: 0, gid: 0 } },
  mode: { nfs3: { mode: 0o640 }, nfs4: { mode: 0o640 } },
};

interface WriteResult {
  readonly count: number;
  readonly stability: string;
  readonly verifier: bigint;
}

/** Checks the responses to the writes and commits of one file. */
export class WriteChecker {
  #verifier: bigint | undefined;

  checkWrite(result: WriteResult, length: number, stability: Stability): void {
    assert(result.count === length, `a write of ${length} bytes stored ${result.count}`);
    const isStableEnough = stability === "UNSTABLE" || result.stability === stability;
    assert(isStableEnough, `a ${stability} write was answered as ${result.stability}`);
    this.checkVerifier(result);
  }

  checkVerifier({ verifier }: Pick<WriteResult, "verifier">): void {
    this.#verifier ??= verifier;
    assert(verifier === this.#verifier, "the write verifier changed, so writes may have been lost");
  }
}

const pathOf = ({ fileSystem = "bench" }: NfsServer) => `/${fileSystem}`;

export async function mountNfs3(server: NfsServer, name: string): Promise<MountedDirectory> {
  const client = await NfsClient.mount(server.address, pathOf(server), server);
  const directory = await client.mkdir(client.root, name);
  return {
    async open(name, mode) {
      const handle = await client[mode === "create" ? "create" : "lookup"](directory, name);
      const checker = new WriteChecker();
      return {
        read: async (offset, count) => (await client.call("read", { handle, offset, count })).data,
        async write(offset, data, stability) {
          const args = { handle, offset, count: data.length, stability, data: [data] };
          checker.checkWrite(await client.call("write", args), data.length, stability);
        },
        async commit() {
          checker.checkVerifier(await client.call("commit", { handle, offset: 0, count: 0 }));
        },
        setAttribute: (name) => client.call("setattr", { handle, changes: CHANGES[name].nfs3 }),
        close: async () => {},
      };
    },
    stat: async (name) => client.getAttributes(await client.lookup(directory, name)),
    remove: (name) => client.remove(directory, name),
    rename: (name, newName) => client.rename(directory, name, directory, newName),
    unmount: () => client.close(),
  };
}

export async function mountNfs4(server: NfsServer, name: string): Promise<MountedDirectory> {
  const client = await Nfs4Client.mount(server.address, pathOf(server), { minorVersion: 1 });
  const directory = await client.mkdir(client.root, name);
  const putDirectory = op.putfh({ handle: directory });
  // If a renewal fails, the next operation reports the problem.
  const renewal = setInterval(() => client.call().catch(() => {}), RENEW_INTERVAL_MS).unref();
  return {
    open: (name, mode) => openNfs4(client, directory, name, mode === "create"),
    async stat(name) {
      const found = await client.call(
        putDirectory,
        op.lookup({ name }),
        op.getfh(),
        GET_ATTRIBUTES,
      );
      await client.callOn(found[2].handle, GET_ATTRIBUTES);
    },
    remove: (name) => client.remove(directory, name),
    rename: (name, newName) => client.rename(directory, name, directory, newName),
    unmount() {
      clearInterval(renewal);
      client.close();
    },
  };
}

async function openNfs4(
  client: Nfs4Client,
  directory: Handle,
  name: string,
  isNew: boolean,
): Promise<MountedFile> {
  const [, { stateid }, { handle }] = await client.call(
    op.putfh({ handle: directory }),
    op.open({
      access: isNew ? SHARE.write : SHARE.read,
      deny: SHARE.none,
      owner: "bench",
      create: isNew ? CREATE : undefined,
      claim: { type: "name", name },
    }),
    op.getfh(),
    CHECK_ACCESS,
    GET_ATTRIBUTES,
  );
  const putFile = op.putfh({ handle });
  const checker = new WriteChecker();
  return {
    read: async (offset, count) =>
      (await client.callOn(handle, op.read({ stateid, offset, count }))).data,
    async write(offset, data, stability) {
      const write = op.write({ stateid, offset, stability, data: [data] });
      const [, result] = await client.call(putFile, write, GET_CACHE_ATTRIBUTES);
      checker.checkWrite(result, data.length, stability);
    },
    async commit() {
      checker.checkVerifier(await client.callOn(handle, op.commit({ offset: 0, count: 0 })));
    },
    setAttribute(name) {
      const attributes = encodeAttributes(CHANGES[name].nfs4);
      return client.call(
        putFile,
        op.setattr({ stateid: ANONYMOUS_STATEID, attributes }),
        GET_ATTRIBUTES,
      );
    },
    close: () => client.call(putFile, GET_CACHE_ATTRIBUTES, op.close({ stateid })),
  };
}
