/** Buckets, volumes and file systems as sets of named items, over S3, NBD and NFS. */
import { parseTarget } from "../../../admin/view/history.ts";
import { COMMAND } from "../../../block/nbd/protocol.ts";
import { listObjects } from "../../../client/s3/listing.ts";
import { retryTimingOf, S3Client } from "../../../client/s3/s3-client.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { NbdClient, type NbdRequest } from "../../block/nbd/nbd-client.ts";
import { NfsClient } from "../../fs/nfs/nfs-client.ts";
import { type Contents, digestOf } from "./model.ts";
import type { Site } from "./site.ts";

export const PAGE_BYTES = 8 << 10;
export const PAGE_COUNT = 512;

export interface Client {
  /** The items of a volume are its pages, which have numbers as names. */
  put(name: string, data: Uint8Array): Promise<unknown>;
  remove(name: string): Promise<unknown>;
  readAll(): Promise<Contents>;
  close(): void;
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

export function connectS3({ addresses, key }: Site): S3Client {
  const url = new URL(`http://${addresses.gateway}`);
  const server = { host: url.hostname, port: Number(url.port), isTls: false, ca: undefined };
  const endpoint = { ...server, ...key, region: "us-east-1", sessionToken: undefined };
  return new S3Client(url, endpoint, new Map(), { ...retryTimingOf(REAL_MACHINE), maxAttempts: 3 });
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
  const nbd = await (await NbdClient.connect(site.addresses.block)).open(name);
  const send = async (request: NbdRequest) => {
    const { error, data } = await nbd.request(request);
    if (error !== 0) throw new Error(`NBD error ${error}`);
    return data;
  };
  const change = async (page: string, request: NbdRequest) => {
    await send({ ...request, offset: Number(page) * PAGE_BYTES });
    await send({ command: COMMAND.flush });
  };
  return {
    put: (page, data) => change(page, { command: COMMAND.write, data }),
    remove: (page) => change(page, { command: COMMAND.writeZeroes, length: PAGE_BYTES }),
    async readAll() {
      const image = await send({ command: COMMAND.read, length: PAGE_COUNT * PAGE_BYTES });
      const contents = new Map<string, string>();
      const zeros = Buffer.alloc(PAGE_BYTES);
      for (let page = 0; page < PAGE_COUNT; page++) {
        const data = image.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES);
        if (!data.equals(zeros)) contents.set(`${page}`, digestOf(data));
      }
      return contents;
    },
    close: () => nbd.close(),
  };
}

/** A file is saved under a temporary name, so that a failed write leaves the old contents. */
async function openShare(site: Site, name: string): Promise<Client> {
  const nfs = await NfsClient.mount(site.addresses.nfs, `/${name}`);
  const { root } = nfs;
  const TEMPORARY = "unsaved";
  const remove = (file: string) => nfs.tryCall("remove", { handle: root, name: file });
  return {
    async put(file, data) {
      await remove(TEMPORARY);
      await nfs.write(await nfs.create(root, TEMPORARY), 0, data);
      await nfs.rename(root, TEMPORARY, root, file);
    },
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
