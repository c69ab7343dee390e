/**
 * An NFSv4.1 client for tests, benchmarks and chaos runs. It caches nothing, and neither renews its
 * lease nor recovers by itself: after BADSESSION, call `connect`, reclaim, and call `completeReclaim`.
 *
 *   const client = await Nfs4Client.mount("127.0.0.1:2049", "/home", { reconnectMs: 100 });
 *   const file = await client.create(client.root, "notes");
 *   const locked = await client.lock(file);
 *   await client.write(locked, 0, data);
 *   const [, { target }] = await client.call(op.putfh({ handle }), op.readlink());
 */
import { randomUUID } from "node:crypto";
import { concatBytes, EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import {
  type AttributeName,
  type Attributes,
  decodeAttributes,
  encodeAttributes,
  maskOf,
} from "../../../fs/nfs4/attributes.ts";
import {
  type Args,
  type ChannelLimits,
  type CompoundArgs,
  type CompoundResult,
  type Entry,
  NFS4,
  OPERATIONS,
  type Operation,
  type OperationName,
  type Result,
  type Stateid,
} from "../../../fs/nfs4/protocol.ts";
import { StatusError } from "../../../fs/nfs4/status.ts";
import { SHARE, TO_END } from "../../../fs/state/types.ts";
import type { Handle } from "../nfs/nfs-client.ts";
import { type CallOptions, RpcClient, type RpcClientOptions } from "../rpc/rpc-client.ts";

type Builder<N extends OperationName> = (...args: keyof Args<N> extends never ? [] : [Args<N>]) => {
  readonly type: N;
  readonly args: Args<N>;
};
type Results<O extends readonly Operation[]> = {
  [I in keyof O]: Result<O[I]["type"] & OperationName>;
};

/** Builds operations, as in `op.lookup({ name })`. */
export const op = Object.fromEntries(
  Object.keys(OPERATIONS).map((type) => [type, (args = {}) => ({ type, args })]),
) as unknown as { readonly [N in OperationName]: Builder<N> };

export const CHANNEL: ChannelLimits = {
  headerPadding: 0,
  maxRequestSize: (1 << 20) + 1_024,
  maxResponseSize: (1 << 20) + 1_024,
  maxCachedSize: 4_096,
  maxOperations: 16,
  slotCount: 64,
  rdmaDepth: [],
};
const STAT = [
  "type",
  "change",
  "size",
  "ino",
  "mode",
  "nlink",
  "uid",
  "gid",
  "usedBytes",
  "atimeNs",
  "ctimeNs",
  "mtimeNs",
] as const;
const WHOLE_FILE = { lockType: "write", offset: 0n, length: TO_END } as const;

/** A simulation supplies its own transport. */
export interface Transport {
  send(args: CompoundArgs, options?: CallOptions): Promise<CompoundResult>;
  close(): void;
}

export interface Nfs4Options extends RpcClientOptions {
  /** Random by default. The same ID with another verifier is a client that has rebooted. */
  readonly ownerId?: string;
  readonly verifier?: bigint;
  readonly minorVersion?: number;
  readonly session?: Partial<Args<"createSession">>;
}

/** A file with an open, lock or special stateid. */
export interface OpenFile {
  readonly handle: Handle;
  readonly stateid: Stateid;
}

type OpenOptions = Partial<Args<"open">>;
type LockOptions = Partial<Args<"lock">> & { readonly owner?: string };

export function transportOf(rpc: RpcClient): Transport {
  return {
    send: (args, options) => rpc.call(NFS4, "compound", args, options),
    close: () => rpc.close(),
  };
}

/** Throws a StatusError unless every operation has succeeded. */
function valuesOf({ status, results }: CompoundResult): unknown[] {
  if (status !== "OK")
    throw new StatusError(status, `${results.at(-1)?.type} failed with ${status}`);
  return results.map((result) => result.status === "OK" && result.value);
}

interface Slot {
  readonly slot: number;
  sequence: number;
}

export class Nfs4Client {
  transport: Transport;
  readonly ownerId: string;
  root: Handle = EMPTY_BYTES;
  clientId = 0n;
  readonly #options: Nfs4Options;
  #session = {
    id: "",
    highestSlot: 0,
    free: [] as Slot[],
    waiting: [] as ((slot: Slot) => void)[],
  };

  constructor(transport: Transport, options: Nfs4Options = {}) {
    this.transport = transport;
    this.ownerId = options.ownerId ?? randomUUID();
    this.#options = options;
  }

  static async mount(server: string | Transport, path: string, options: Nfs4Options = {}) {
    const transport =
      typeof server === "string" ? transportOf(new RpcClient(server, options)) : server;
    const client = new Nfs4Client(transport, options);
    try {
      await client.connect();
      await client.completeReclaim();
      client.root = await client.resolve(path);
      return client;
    } catch (error) {
      client.close();
      throw error;
    }
  }

  get sessionId(): string {
    return this.#session.id;
  }

  /** Sends EXCHANGE_ID and CREATE_SESSION. `clientId` changes if the server has lost the state. */
  async connect(): Promise<Result<"exchangeId">> {
    const { verifier = 1n, session } = this.#options;
    const exchanged = await this.callAlone(
      op.exchangeId({
        ownerId: this.ownerId,
        verifier,
        flags: 0,
        protection: { type: "none" },
        implementation: [],
      }),
    );
    const { clientId, sequence } = exchanged;
    const { sessionId, fore } = await this.callAlone(
      op.createSession({
        clientId,
        sequence,
        flags: 0,
        fore: CHANNEL,
        back: CHANNEL,
        program: 0x4000_0000,
        security: [{ type: "none" }],
        ...session,
      }),
    );
    const free = Array.from({ length: fore.slotCount }, (_, slot) => ({ slot, sequence: 0 }));
    this.clientId = clientId;
    this.#session = {
      id: sessionId,
      highestSlot: free.length - 1,
      free: free.reverse(),
      waiting: [],
    };
    return exchanged;
  }

  async completeReclaim(): Promise<void> {
    const result = await this.tryCall([op.reclaimComplete({ isForOneFileSystem: false })]);
    if (result.status !== "COMPLETE_ALREADY") valuesOf(result);
  }

  /** Closes the connection. The server keeps the client's state. */
  close(): void {
    this.transport.close();
  }

  /** Sends exactly these operations, without a SEQUENCE. */
  send(operations: readonly Operation[], options?: CallOptions): Promise<CompoundResult> {
    const { minorVersion = 2 } = this.#options;
    return this.transport.send({ tag: EMPTY_BYTES, minorVersion, operations }, options);
  }

  /** Prepends a SEQUENCE on a free slot, and resolves with the result, whatever its status. */
  async tryCall(operations: readonly Operation[], options?: CallOptions): Promise<CompoundResult> {
    const { id: sessionId, highestSlot, free, waiting } = this.#session;
    const slot = free.pop() ?? (await new Promise<Slot>((resolve) => waiting.push(resolve)));
    slot.sequence += 1;
    try {
      const sequence = op.sequence({ sessionId, highestSlot, cacheThis: false, ...slot });
      const result = await this.send([sequence, ...operations], options);
      if (result.results[0]?.status !== "OK") slot.sequence -= 1;
      return result;
    } finally {
      const next = waiting.shift();
      if (next === undefined) free.push(slot);
      else next(slot);
    }
  }

  /** Rejects with a StatusError unless the status is OK, as do all the methods below. */
  async call<O extends readonly Operation[]>(...operations: O): Promise<Results<O>> {
    return valuesOf(await this.tryCall(operations)).slice(1) as Results<O>;
  }

  /** Runs one operation outside the session. */
  async callAlone<O extends Operation>(operation: O) {
    return valuesOf(await this.send([operation]))[0] as Results<[O]>[0];
  }

  /** Runs one operation on a file. */
  async callOn<O extends Operation>(handle: Handle, operation: O) {
    return (await this.call(op.putfh({ handle }), operation))[1];
  }

  async resolve(path: string): Promise<Handle> {
    let [, { handle }] = await this.call(op.putrootfh(), op.getfh());
    for (const name of path.split("/")) if (name !== "") handle = await this.lookup(handle, name);
    return handle;
  }

  async lookup(handle: Handle, name: string): Promise<Handle> {
    return (await this.call(op.putfh({ handle }), op.lookup({ name }), op.getfh()))[2].handle;
  }

  async getAttributes<N extends AttributeName = (typeof STAT)[number]>(
    handle: Handle,
    names?: N[],
  ) {
    const result = await this.callOn(handle, op.getattr({ mask: maskOf(...(names ?? STAT)) }));
    return decodeAttributes(result.attributes) as Pick<Attributes, N>;
  }

  async setAttributes({ handle, stateid }: OpenFile, values: Partial<Attributes>): Promise<void> {
    await this.callOn(handle, op.setattr({ stateid, attributes: encodeAttributes(values) }));
  }

  /** Opens for reading and writing by default. Without a name, `handle` is the file itself. */
  async open(handle: Handle, name?: string, options?: OpenOptions): Promise<OpenFile> {
    const open = op.open({
      access: SHARE.both,
      deny: SHARE.none,
      owner: "owner",
      claim: name === undefined ? { type: "handle" } : { type: "name", name },
      ...options,
    });
    const [, { stateid }, opened] = await this.call(op.putfh({ handle }), open, op.getfh());
    return { handle: opened.handle, stateid };
  }

  /** Creates and opens a file. Fails with EXIST if the name is taken. */
  create(handle: Handle, name: string, values: Partial<Attributes> = { mode: 0o644 }) {
    return this.open(handle, name, {
      create: { type: "guarded", attributes: encodeAttributes(values) },
    });
  }

  reclaimOpen(handle: Handle, options?: OpenOptions): Promise<OpenFile> {
    return this.open(handle, undefined, {
      claim: { type: "previous", delegationType: 0 },
      ...options,
    });
  }

  async closeFile({ handle, stateid }: OpenFile): Promise<void> {
    await this.callOn(handle, op.close({ stateid }));
  }

  /** Takes an open file, and returns it with the lock stateid. Write-locks all of it by default. */
  async lock({ handle, stateid }: OpenFile, options?: LockOptions): Promise<OpenFile> {
    const locker = { type: "new", stateid, owner: options?.owner ?? "owner" } as const;
    const lock = op.lock({ isReclaim: false, locker, ...WHOLE_FILE, ...options });
    return { handle, ...(await this.callOn(handle, lock)) };
  }

  async unlock({ handle, stateid }: OpenFile, range?: Partial<Args<"locku">>): Promise<OpenFile> {
    return {
      handle,
      ...(await this.callOn(handle, op.locku({ stateid, ...WHOLE_FILE, ...range }))),
    };
  }

  async mkdir(handle: Handle, name: string, values: Partial<Attributes> = { mode: 0o755 }) {
    const attributes = encodeAttributes(values);
    const create = op.create({ file: { type: "directory" }, name, attributes });
    return (await this.call(op.putfh({ handle }), create, op.getfh()))[2].handle;
  }

  async remove(handle: Handle, name: string): Promise<void> {
    await this.callOn(handle, op.remove({ name }));
  }

  async rename(handle: Handle, name: string, toHandle: Handle, newName: string): Promise<void> {
    const rename = op.rename({ name, newName });
    await this.call(op.putfh({ handle }), op.savefh(), op.putfh({ handle: toHandle }), rename);
  }

  /** Sends one READ, which may return fewer bytes. */
  async read({ handle, stateid }: OpenFile, offset: number, count: number): Promise<Uint8Array> {
    return concatBytes(...(await this.callOn(handle, op.read({ stateid, offset, count }))).data);
  }

  /** Writes all of `bytes`, in consecutive calls of up to 1 MiB. */
  async write(
    { handle, stateid }: OpenFile,
    start: number,
    bytes: Uint8Array,
    stability: Args<"write">["stability"] = "FILE_SYNC",
  ): Promise<void> {
    for (let done = 0; done < bytes.length;) {
      const data = [bytes.subarray(done, done + (1 << 20))];
      const write = op.write({ stateid, offset: start + done, stability, data });
      done += (await this.callOn(handle, write)).count;
    }
  }

  /** Returns every entry, using replies of up to `count` bytes. */
  async list(handle: Handle, count = 64 << 10, mask = maskOf("handle", "readError", ...STAT)) {
    const entries: Entry[] = [];
    for (let verifier = 0n, isEnd = false; !isEnd;) {
      const cookie = entries.at(-1)?.cookie ?? 0n;
      const args = { cookie, verifier, directoryCount: count, count, mask };
      const page: Result<"readdir"> = await this.callOn(handle, op.readdir(args));
      entries.push(...page.entries);
      ({ verifier, isEnd } = page);
    }
    return entries.map(({ name, attributes }) => ({ name, ...decodeAttributes(attributes) }));
  }
}
