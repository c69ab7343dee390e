/** Buckets, volumes and file systems as sets of named items. */
import { parseTarget } from "../../../admin/view/history.ts";
import { listObjects } from "../../../client/s3/listing.ts";
import { retryTimingOf, S3Client } from "../../../client/s3/s3-client.ts";
import { toHttpServer } from "../../../client/s3/transport.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { NfsClient, type RpcCaller } from "../../fs/nfs/nfs-client.ts";
import { decodeResult, encodeRootCall, serveCall } from "../fs/rpc-link.ts";
import { type Contents, digestOf } from "./model.ts";
import { REGION } from "./services.ts";
import type { Site } from "./site.ts";

export const S3_URL = "http://s3.test";
export const PAGE_BYTES = 8 << 10;
export const PAGE_COUNT = 512;

export interface Client {
  /** The items of a volume are its pages, which have numbers as names. */
  put(name: string, data: Uint8Array): Promise<unknown>;
  remove(name: string): Promise<unknown>;
  readAll(): Promise<Contents>;
  close(): void;
}

interface ShareClient extends Client {
  overwrite(name: string, offset: number, data: Uint8Array): Promise<void>;
}

export async function withClient<T>(
  site: Site,
  target: string,
  body: (client: Client) => Promise<T>,
): Promise<T> {
  const { kind, name } = parseTarget(target);
  const client = await { bucket: openBucket, volume: openVolume, fs: openShare }[kind](site, name);
  return await body(client).finally(() => client.close());
}

export function connectS3({ machine, key, transport }: Site): S3Client {
  const url = new URL(S3_URL);
  const endpoint = {
    ...toHttpServer(url, undefined),
    ...key,
    region: REGION,
    sessionToken: undefined,
  };
  const options = { ...retryTimingOf(machine), transport, maxAttempts: 2 };
  return new S3Client(url, endpoint, new Map(), options);
}

async function openBucket(site: Site, bucket: string): Promise<Client> {
  const s3 = connectS3(site);
  return {
    put: (key, data) => s3.send({ method: "PUT", bucket, key, body: [data] }),
    remove: (key) => s3.send({ method: "DELETE", bucket, key }),
    async readAll() {
      const contents = new Map<string, string>();
      for await (const page of listObjects(s3, { bucket, key: "" }))
        for (const { key } of page)
          contents.set(key, digestOf((await s3.send({ method: "GET", bucket, key })).body));
      return contents;
    },
    close: () => s3.close(),
  };
}

async function openVolume(site: Site, name: string): Promise<Client> {
  const closed = new AbortController();
  const channel = { signal: closed.signal, close: () => closed.abort() };
  const exports = assertDefined(site.blockServer?.started, "the block server");
  const { attachment } = await exports.open(name, undefined, channel);
  const offsetOf = (page: string) => Number(page) * PAGE_BYTES;
  return {
    put: (page, data) => attachment.write(offsetOf(page), data),
    remove: (page) => attachment.writeZeroes({ offset: offsetOf(page), length: PAGE_BYTES }),
    async readAll() {
      const parts = await attachment.read({ offset: 0, length: PAGE_COUNT * PAGE_BYTES });
      const image = Buffer.concat(
        parts.map((part) => (typeof part === "number" ? Buffer.alloc(part) : part)),
      );
      const contents = new Map<string, string>();
      const zeros = Buffer.alloc(PAGE_BYTES);
      for (let page = 0; page < PAGE_COUNT; page++) {
        const data = image.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES);
        if (!data.equals(zeros)) contents.set(`${page}`, digestOf(data));
      }
      return contents;
    },
    close: channel.close,
  };
}

/** A file is saved under a temporary name, so that a failed write leaves the old contents. */
export async function openShare(site: Site, name: string): Promise<ShareClient> {
  const nfs = await NfsClient.mountOver(connectRpc(site), `/${name}`);
  const { root } = nfs;
  const TEMPORARY = "unsaved";
  const remove = (file: string) => nfs.tryCall("remove", { handle: root, name: file });
  return {
    async put(file, data) {
      await remove(TEMPORARY);
      await nfs.write(await nfs.create(root, TEMPORARY), 0, data);
      await nfs.rename(root, TEMPORARY, root, file);
    },
    overwrite: async (file, offset, data) => nfs.write(await nfs.lookup(root, file), offset, data),
    remove: (file) => nfs.remove(root, file),
    async readAll() {
      const contents = new Map<string, string>();
      for (const entry of await nfs.list(root)) {
        if (entry.name === TEMPORARY) continue;
        const handle = await nfs.lookup(root, entry.name);
        const { size } = await nfs.getAttributes(handle);
        let data: Uint8Array = new Uint8Array();
        while (data.length < size)
          data = concatBytes(data, await nfs.read(handle, data.length, 1 << 20));
        contents.set(entry.name, digestOf(data));
      }
      return contents;
    },
    close: () => nfs.close(),
  };
}

/** Calls the NFS server as root on its own host. */
function connectRpc({ nfsServer, machine }: Site): RpcCaller {
  const closed = new AbortController();
  const address = { host: "127.0.0.1", port: 700, isLoopback: true };
  const peer = { ...address, connectedAtMs: Infinity, signal: closed.signal };
  let nextXid = machine.randomBytes(4).readUInt32BE();
  return {
    async call(program, name, args) {
      const services = assertDefined(nfsServer?.started?.services, "an active NFS server");
      const record = encodeRootCall(nextXid++ >>> 0, program, name, args);
      return decodeResult(program, name, await serveCall(services, peer, record));
    },
    close: () => closed.abort(),
  };
}
