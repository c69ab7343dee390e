/** A volume over NBD, or a large file over NFS, with a model of its contents and its snapshots. */
import assert from "node:assert/strict";
import { createCipheriv } from "node:crypto";
import type { ConnectionOptions } from "node:tls";
import { runOperation } from "../../admin/core/operation.ts";
import { createFsSnapshot } from "../../admin/files/fs-snapshots.ts";
import { createSnapshot } from "../../admin/volumes/volumes.ts";
import { withLocalContext } from "../../bench/load/local-context.ts";
import { COMMAND } from "../../block/nbd/protocol.ts";
import type { ByteRange } from "../../client/striping.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import {
  createPrng,
  type Prng,
  randomBytes,
  randomInt,
  randomShuffle,
} from "../../cluster/base/prng.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { NbdClient, type NbdReply, type NbdRequest } from "../block/nbd/nbd-client.ts";
import { NfsClient } from "../fs/nfs/nfs-client.ts";
import { waitFor } from "./cluster/wait.ts";

/** Also the default object size. */
export const MIB = 1 << 20;
export const BLOCK_SIZE = 4_096;
export const QUEUE_DEPTH = 16;
export const IMAGE_KINDS = ["volume", "fs"] as const;
export type ImageKind = (typeof IMAGE_KINDS)[number];
export const IMAGE_POOLS = { volume: "volumes", fs: "filesystems" };
/** The only file in the file system of an image. */
export const IMAGE_FILE = "image";

export interface ImageCluster {
  kelp(...args: string[]): string | Promise<string>;
  readonly info: { readonly nbd?: string | undefined; readonly nfs?: string | undefined };
  /** The directory of a local cluster. With it, a snapshot does not have to start the CLI. */
  readonly directory?: string;
  /** The NBD client's credential, if the server requires one. */
  readonly credential?: { readonly name: string; readonly tls: ConnectionOptions };
}

interface Connection {
  read(range: ByteRange): Promise<Uint8Array>;
  write(offset: number, data: Uint8Array): Promise<unknown>;
  close(): void;
}

interface Write {
  readonly offset: number;
  readonly data: Buffer;
}

export class Image {
  readonly cluster: ImageCluster;
  readonly kind: ImageKind;
  readonly name: string;
  readonly size: number;
  /** Images with the same seed get the same writes. */
  readonly prng: Prng;
  /** The name of each snapshot, oldest first, and the number of writes that it contains. */
  readonly #snapshots = new Map<string, number>();
  readonly #writes: Write[] = [];
  readonly #unacknowledged = new Set<Write>();
  /** Writes are slices of this, so that they need neither time nor memory. */
  readonly #noise: Buffer;
  #snapshotCount = 0;
  #connection: Promise<Connection> | undefined;

  constructor(cluster: ImageCluster, kind: ImageKind, name: string, mib: number, seed = 1) {
    this.cluster = cluster;
    this.kind = kind;
    this.name = name;
    this.size = mib * MIB;
    this.prng = createPrng(seed);
    const key = randomBytes(this.prng, 16);
    this.#noise = createCipheriv("aes-128-ctr", key, key).update(Buffer.alloc(8 * MIB));
  }

  get snapshots(): string[] {
    return [...this.#snapshots.keys()];
  }

  /** `flags` are added to the `create` command. */
  async create({ isFilled = true, flags = [] as readonly string[] } = {}): Promise<this> {
    const { cluster, kind, name, size } = this;
    if (kind === "volume") {
      await cluster.kelp(kind, "create", name, `--size=${size / MIB}M`, ...flags);
      if (cluster.credential) await cluster.kelp(kind, "grant", name, cluster.credential.name);
    } else {
      await cluster.kelp(kind, "create", name, ...flags);
      const nfs = await mountImage(this);
      await nfs.create(nfs.root, IMAGE_FILE, { mode: 0o644, size }).finally(() => nfs.close());
    }
    if (isFilled) await this.write(this.split(MIB));
    return this;
  }

  split(length: number): ByteRange[] {
    return Array.from({ length: this.size / length }, (_, at) => ({ offset: at * length, length }));
  }

  /** Picks one block in every MiB, as scattered writes to a large disk do. */
  scatter(): ByteRange[] {
    return randomShuffle(this.prng, this.split(MIB)).map(({ offset }) => ({
      offset: offset + BLOCK_SIZE * randomInt(this.prng, MIB / BLOCK_SIZE),
      length: BLOCK_SIZE,
    }));
  }

  /** Writes random data durably. The ranges must not overlap. After a failure, call `verify`. */
  async write(ranges: readonly ByteRange[]): Promise<void> {
    const connection = await this.#connect();
    await forEachRange(ranges, async ({ offset, length }) => {
      const start = randomInt(this.prng, this.#noise.length - length);
      const write = { offset, data: this.#noise.subarray(start, start + length) };
      this.#unacknowledged.add(write);
      await connection.write(offset, write.data);
      this.#unacknowledged.delete(write);
      this.#writes.push(write);
    });
  }

  /** Checks only the length of the data. */
  async read(ranges: readonly ByteRange[]): Promise<void> {
    const { read } = await this.#connect();
    await forEachRange(ranges, async (each) => assert((await read(each)).length === each.length));
  }

  async takeSnapshot(): Promise<void> {
    const snapshot = `s${++this.#snapshotCount}`;
    const { cluster, kind, name } = this;
    // A block server would take up to two seconds to notice the request for its lock.
    if (kind === "volume") await this.disconnect();
    await takeNamedSnapshot(cluster, kind, name, snapshot);
    this.#snapshots.set(snapshot, this.#writes.length);
  }

  async removeSnapshot(snapshot: string): Promise<void> {
    this.#snapshots.delete(snapshot);
    await this.cluster.kelp(this.kind, "rm", `${this.name}@${snapshot}`, "--yes");
  }

  /** Disconnects, and compares these snapshots and the current data with the model. */
  async verify(snapshots = this.snapshots): Promise<void> {
    await this.disconnect();
    for (const snapshot of [...snapshots, undefined]) {
      const { read, close } = await this.#open(snapshot);
      try {
        if (snapshot === undefined) await this.#resolveUnacknowledged(read);
        const expected = Buffer.alloc(this.size);
        const count = snapshot === undefined ? this.#writes.length : this.#snapshots.get(snapshot);
        for (const { offset, data } of this.#writes.slice(0, count)) expected.set(data, offset);
        await forEachRange(this.split(MIB), async (range) => {
          const isSame = expected
            .subarray(range.offset, range.offset + MIB)
            .equals(await read(range));
          const title = `${this.kind} ${this.name}${snapshot ? `@${snapshot}` : ""}`;
          assert(isSame, `${title} has wrong data in MiB ${range.offset / MIB}`);
        });
      } finally {
        close();
      }
    }
  }

  /** The next read or write connects again. */
  async disconnect(): Promise<void> {
    (await this.#connection?.catch(() => undefined))?.close();
    this.#connection = undefined;
  }

  /** A failed write within one object must have taken effect entirely or not at all. */
  async #resolveUnacknowledged(read: Connection["read"]): Promise<void> {
    for (const { offset, data } of this.#unacknowledged)
      if (data.equals(await read({ offset, length: data.length })))
        this.#writes.push({ offset, data });
    this.#unacknowledged.clear();
  }

  #connect(): Promise<Connection> {
    this.#connection ??= this.#open();
    return this.#connection;
  }

  #open(snapshot?: string): Promise<Connection> {
    return this.kind === "volume" ? openVolume(this, snapshot) : openFile(this, snapshot);
  }
}

async function takeNamedSnapshot(
  cluster: ImageCluster,
  kind: ImageKind,
  name: string,
  snapshot: string,
): Promise<void> {
  if (cluster.directory === undefined) await cluster.kelp(kind, "snapshot", `${name}@${snapshot}`);
  else
    await withLocalContext(cluster.directory, async (context) => {
      if (kind === "fs") await runOperation(context, createFsSnapshot, { name, snapshot });
      else await runOperation(context, createSnapshot, { volume: name, name: snapshot });
    });
}

export function mountImage({ cluster, name }: Image): Promise<NfsClient> {
  const tryMount = () => NfsClient.mount(cluster.info.nfs ?? "", `/${name}`).catch(() => undefined);
  return waitFor(`file system ${name} is served`, tryMount);
}

/** Lists the stored data objects of all volumes, or of all file systems. */
export async function listDataObjects(cluster: ImageCluster, kind: ImageKind) {
  const objects: { name: string; size: number }[] = JSON.parse(
    await cluster.kelp("object", "ls", IMAGE_POOLS[kind], "--json"),
  );
  return objects.filter(({ name }) => (kind === "fs" ? /\.data\./ : /^data\./).test(name));
}

function forEachRange(ranges: readonly ByteRange[], task: (range: ByteRange) => Promise<void>) {
  return forEachConcurrently(ranges, new Semaphore(QUEUE_DEPTH), task);
}

async function openFile(image: Image, snapshot?: string): Promise<Connection> {
  const nfs = await mountImage(image);
  let handle = nfs.root;
  for (const name of snapshot ? [".snapshot", snapshot, IMAGE_FILE] : [IMAGE_FILE])
    handle = await nfs.lookup(handle, name);
  return {
    read: ({ offset, length }) => nfs.read(handle, offset, length),
    write: (offset, data) => nfs.write(handle, offset, data),
    close: () => nfs.close(),
  };
}

async function openVolume({ cluster, name }: Image, snapshot?: string): Promise<Connection> {
  const nbd = await NbdClient.connect(new URL(cluster.info.nbd ?? "").host);
  if (cluster.credential) await nbd.startTls(cluster.credential.tls);
  await nbd.open(snapshot ? `${name}@${snapshot}` : name, { isStructured: false });
  const replies = new Map<number, NbdReply>();
  let receiving: Promise<void> | undefined;
  let nextCookie = 0;
  const call = async (request: NbdRequest): Promise<Buffer> => {
    const cookie = nextCookie++;
    nbd.send(request);
    while (!replies.has(cookie)) {
      receiving ??= nbd.nextReply().then((reply) => {
        replies.set(reply.cookie, reply);
        receiving = undefined;
      });
      await receiving;
    }
    const { error, data } = replies.get(cookie) as NbdReply;
    replies.delete(cookie);
    assert.equal(error, 0, `a request to volume ${name} failed with errno ${error}`);
    return data;
  };
  return {
    read: (range) => call({ command: COMMAND.read, ...range }),
    write: (offset, data) => call({ command: COMMAND.write, offset, data }),
    close: () => nbd.close(),
  };
}
