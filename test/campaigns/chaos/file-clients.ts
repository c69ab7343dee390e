/** Two NFS workloads: files that are replaced by renaming, and blocks that are overwritten. */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { MAX_TRANSFER_SIZE } from "../../../fs/nfs/procedures.ts";
import type { Failure, NfsArgs, NfsProcedure } from "../../../fs/nfs/protocol.ts";
import { type Handle, NfsClient } from "../../fs/nfs/nfs-client.ts";
import { RpcClient } from "../../fs/rpc/rpc-client.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { BLOCK_SIZE, bodyOf, offsetOf, ZERO_BLOCK } from "./blocks.ts";
import type { ChaosCluster } from "./cluster.ts";
import { FailoverConnection } from "./failover.ts";
import { createBody } from "./object-body.ts";
import { type RegisterClient, WrongResponseError } from "./register-worker.ts";

const FILE_SYSTEM = "chaos";
export const ACCESS_FLAGS = ["--clients=127.0.0.1,198.18.0.0/15", "--no-privileged-port"];
const SIZES = [300, 300, 3_000, 20_000, 100_000];
/** A file of this size has two data objects. */
const LARGE_SIZE = 1_200_000;
const LARGE_SHARE = 0.02;
const RETRY_MS = 100;
/** A call is abandoned after this time, well within the retention of the servers' reply cache. */
const RETRANSMIT_TIMEOUT_MS = 60_000;
const CREATE_GUARDED = { type: "guarded", changes: { mode: 0o644 } } as const;

/** The handles are obtained once, so they must survive every failover. */
export interface Mount {
  readonly addresses: readonly string[];
  readonly root: Handle;
  /** The directory in which files are written before they are renamed into the root. */
  readonly staging: Handle;
  readonly image: Handle;
  readonly lockedImage: Handle;
}

export async function createFileSystem(
  cluster: Pick<ChaosCluster, "kelp" | "addressesOf">,
  name = FILE_SYSTEM,
): Promise<Mount> {
  await cluster.kelp("fs", "create", name, ...ACCESS_FLAGS);
  const addresses = cluster.addressesOf("nfs");
  const tryMount = () =>
    Promise.any(addresses.map((each) => NfsClient.mount(each, `/${name}`))).catch(() => undefined);
  const client = await waitFor("the file system is mounted", tryMount, { intervalMs: RETRY_MS });
  client.close();
  const { root } = client;
  const connection = new NfsConnection({ addresses, root }, 0);
  const changes = { mode: 0o755 };
  const created = await connection.call("mkdir", { handle: root, name: "staging", changes });
  const staging = assertDefined(requireOk(created).handle, "the handle of a new directory");
  const image = await connection.create(root, "image");
  const lockedImage = await connection.create(root, "locked-image");
  connection.close();
  return { addresses, root, staging, image, lockedImage };
}

/** Returns the output of `kelp check fs:NAME`, or undefined if the file system is consistent. */
export function checkFileSystem(cluster: ChaosCluster): Promise<string | undefined> {
  return cluster.kelp("check", `fs:${FILE_SYSTEM}`).then(
    () => undefined,
    ({ stdout, stderr }) => `kelp check failed: ${stdout}${stderr}`,
  );
}

export class NfsConnection extends FailoverConnection<NfsClient> {
  #nextXid = randomInt(2 ** 32);

  constructor({ addresses, root }: Pick<Mount, "addresses" | "root">, home: number) {
    super({
      addresses,
      home,
      async connect(address, signal) {
        const client = new NfsClient(new RpcClient(address), root);
        signal.addEventListener("abort", () => client.close());
        // A paused server's kernel still accepts, so a call can be waiting when the server resumes.
        await once(client.rpc.socket, "connect");
        return client;
      },
    });
  }

  /** Retransmits with the same XID, as a hard mount does. The call must execute at most once. */
  call<N extends NfsProcedure>(name: N, args: NfsArgs<N>) {
    const xid = this.#nextXid++ >>> 0;
    return this.retransmit(name, (client) => client.tryCall(name, args, { xid }));
  }

  async retransmit<T>(name: string, request: (client: NfsClient) => Promise<T>): Promise<T> {
    const endMs = performance.now() + RETRANSMIT_TIMEOUT_MS;
    while (performance.now() < endMs) {
      try {
        return await this.send(request);
      } catch {
        await delay(RETRY_MS);
      }
    }
    throw new Error(`no reply to ${name}`);
  }

  async create(handle: Handle, name: string): Promise<Handle> {
    const result = await this.call("create", { handle, name, how: CREATE_GUARDED });
    return assertDefined(requireOk(result).handle, "the handle of a new file");
  }
}

/** Each key is a file. A write creates a new file and renames it over the old one. */
export class FileClient implements RegisterClient {
  readonly protocol = "NFS";
  readonly keyPrefix = "";
  readonly #mount: Mount;
  readonly #connection: NfsConnection;

  constructor(mount: Mount, home: number) {
    this.#mount = mount;
    this.#connection = new NfsConnection(mount, home);
  }

  async read(name: string): Promise<Uint8Array | undefined> {
    for (let stale: Handle | undefined; ;) {
      const found = await this.#connection.call("lookup", { handle: this.#mount.root, name });
      if (found.status === "NOENT") return undefined;
      const { handle } = requireOk(found);
      if (stale !== undefined && Buffer.compare(handle, stale) === 0)
        throw new WrongResponseError("the name refers to a stale handle");
      const body = await this.#readFile(handle);
      if (body !== undefined) return body;
      stale = handle;
    }
  }

  async write(name: string, writeId: string, prng: Prng): Promise<void> {
    const { root, staging } = this.#mount;
    const size = randomChance(prng, LARGE_SHARE) ? LARGE_SIZE : randomPick(prng, SIZES);
    const body = createBody(writeId, size);
    const handle = await this.#connection.create(staging, writeId);
    for (let offset = 0; offset < size;) {
      const args = writeArgs(handle, offset, body.subarray(offset, offset + MAX_TRANSFER_SIZE));
      offset += requireOk(await this.#connection.call("write", args)).count;
    }
    const to = { handle: root, name };
    requireOk(await this.#connection.call("rename", { handle: staging, name: writeId, to }));
  }

  async delete(name: string): Promise<void> {
    const result = await this.#connection.call("remove", { handle: this.#mount.root, name });
    if (result.status !== "NOENT") requireOk(result);
  }

  close(): void {
    this.#connection.close();
  }

  /** Returns undefined if the file has been replaced or removed since its lookup. */
  async #readFile(handle: Handle): Promise<Buffer | undefined> {
    for (let body = Buffer.alloc(0); ;) {
      const args = { handle, offset: body.length, count: MAX_TRANSFER_SIZE };
      const result = await this.#connection.call("read", args);
      if (result.status === "STALE") return undefined;
      const { data, isEnd } = requireOk(result);
      body = Buffer.concat([body, ...data]);
      if (isEnd) return body;
    }
  }
}

/** Each key is a block of one sparse file, as in a disk image. */
export class ImageClient implements RegisterClient {
  readonly protocol = "NFS";
  readonly keyPrefix = "image/";
  readonly #handle: Handle;
  readonly #connection: NfsConnection;

  constructor(mount: Mount, home: number) {
    this.#handle = mount.image;
    this.#connection = new NfsConnection(mount, home);
  }

  async read(key: string): Promise<Uint8Array | undefined> {
    const args = { handle: this.#handle, offset: offsetOf(key), count: BLOCK_SIZE };
    return bodyOf(Buffer.concat(requireOk(await this.#connection.call("read", args)).data));
  }

  write(key: string, writeId: string): Promise<void> {
    return this.#writeBlock(key, createBody(writeId, BLOCK_SIZE));
  }

  delete(key: string): Promise<void> {
    return this.#writeBlock(key, ZERO_BLOCK);
  }

  close(): void {
    this.#connection.close();
  }

  /**
   * Does not retransmit. An overwrite stores its data before its reply is journaled, so after a
   * crash a retransmission could store the data a second time, over another client's write.
   */
  async #writeBlock(key: string, block: Uint8Array): Promise<void> {
    const args = writeArgs(this.#handle, offsetOf(key), block);
    requireOk(await this.#connection.send((client) => client.tryCall("write", args)));
  }
}

function writeArgs(handle: Handle, offset: number, data: Uint8Array): NfsArgs<"write"> {
  return { handle, offset, count: data.length, stability: "FILE_SYNC", data: [data] };
}

/** A fault can cause NOSPC or IO. Other errors mean that a call ran twice or a file was lost. */
function requireOk<Result extends { readonly status: string }>(result: Result) {
  const { status } = result;
  if (status === "OK") return result as Exclude<Result, Failure>;
  throw status === "NOSPC" || status === "IO" ? new Error(status) : new WrongResponseError(status);
}
