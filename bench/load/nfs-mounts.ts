/** File operations as the calls that Linux sends for them, over NFSv3 or NFSv4.1 and without caching. */
import { encodeAttributes, maskOf } from "../../fs/nfs4/attributes.ts";
import { SHARE } from "../../fs/state/types.ts";
import { type Handle, NfsClient } from "../../test/fs/nfs/nfs-client.ts";
import { Nfs4Client, op } from "../../test/fs/nfs4/nfs4-client.ts";

export interface NfsServer {
  readonly address: string;
  readonly mountAddress?: string;
}

export interface MountedFile {
  read(offset: number, count: number): Promise<readonly Uint8Array[]>;
  write(offset: number, data: Uint8Array, stability: "UNSTABLE" | "FILE_SYNC"): Promise<number>;
  commit(): Promise<unknown>;
  close(): Promise<unknown>;
}

/** A new directory in the export /bench. */
export interface MountedDirectory {
  open(name: string, mode: "create" | "read"): Promise<MountedFile>;
  /** Looks the name up, and then revalidates its attributes. */
  stat(name: string): Promise<unknown>;
  remove(name: string): Promise<unknown>;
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

export async function mountNfs3(server: NfsServer, name: string): Promise<MountedDirectory> {
  const client = await NfsClient.mount(server.address, "/bench", server);
  const directory = await client.mkdir(client.root, name);
  return {
    async open(name, mode) {
      const handle = await client[mode === "create" ? "create" : "lookup"](directory, name);
      return {
        read: async (offset, count) => (await client.call("read", { handle, offset, count })).data,
        async write(offset, data, stability) {
          await client.write(handle, offset, data, stability);
          return data.length;
        },
        commit: () => client.call("commit", { handle, offset: 0, count: 0 }),
        close: async () => {},
      };
    },
    stat: async (name) => client.getAttributes(await client.lookup(directory, name)),
    remove: (name) => client.remove(directory, name),
    unmount: () => client.close(),
  };
}

export async function mountNfs4(server: NfsServer, name: string): Promise<MountedDirectory> {
  const client = await Nfs4Client.mount(server.address, "/bench", { minorVersion: 1 });
  const directory = await client.mkdir(client.root, name);
  const putDirectory = op.putfh({ handle: directory });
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
    unmount: () => client.close(),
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
  return {
    read: async (offset, count) =>
      (await client.callOn(handle, op.read({ stateid, offset, count }))).data,
    async write(offset, data, stability) {
      const write = op.write({ stateid, offset, stability, data: [data] });
      return (await client.call(putFile, write, GET_CACHE_ATTRIBUTES))[1].count;
    },
    commit: () => client.callOn(handle, op.commit({ offset: 0, count: 0 })),
    close: () => client.call(putFile, GET_CACHE_ATTRIBUTES, op.close({ stateid })),
  };
}
