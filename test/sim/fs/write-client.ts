/** The data operations of NFSv3 and NFSv4.1, as a hard mount sends them. */
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { NfsArgs } from "../../../fs/nfs/protocol.ts";
import { decodeAttributes, maskOf } from "../../../fs/nfs4/attributes.ts";
import { ANONYMOUS_STATEID, NFS4 } from "../../../fs/nfs4/protocol.ts";
import { StatusError } from "../../../fs/nfs4/status.ts";
import { type Handle, NfsClient, NfsError, type RpcCaller } from "../../fs/nfs/nfs-client.ts";
import { Nfs4Client, op } from "../../fs/nfs4/nfs4-client.ts";
import { RpcLink } from "./rpc-link.ts";
import type { World } from "./world.ts";

const RETRY_MS = 100;
const SESSION_ERRORS = ["BADSESSION", "STALE_CLIENTID", "SEQ_MISORDERED"];
const TEMPORARY_ERRORS = ["DELAY", "GRACE"];
const REFUSALS = ["IO", "NOSPC", "DQUOT"] as const;
const ATTRIBUTES = ["size", "mtimeNs", "ctimeNs"] as const;
const stateid = ANONYMOUS_STATEID;

export type Stability = NfsArgs<"write">["stability"];
export type Refusal = (typeof REFUSALS)[number];

export interface FileAttributes {
  readonly size: number;
  readonly mtimeNs: bigint;
  readonly ctimeNs: bigint;
}

export interface WriteReply {
  readonly count: number;
  readonly stability: Stability;
  readonly verifier: bigint;
  /** The file's size after the write, if the server has returned it. */
  readonly size: number | undefined;
}

/** Each method retransmits until it has a reply, and rejects with the error in that reply. */
export interface DataClient {
  readonly host: string;
  write(handle: Handle, offset: number, data: Uint8Array, how: Stability): Promise<WriteReply>;
  /** A count of 0 means the rest of the file. Returns the verifier. */
  commit(handle: Handle, offset: number, count: number): Promise<bigint>;
  read(handle: Handle, offset: number, count: number): Promise<Uint8Array>;
  getAttributes(handle: Handle): Promise<FileAttributes>;
  truncate(handle: Handle, size: number): Promise<unknown>;
  setModifiedTime(handle: Handle, mtimeNs: bigint): Promise<unknown>;
}

/** Returns the errors that injected faults and quotas can cause, and rethrows all others. */
export function toRefusal(error: unknown): Refusal {
  const code = error instanceof NfsError || error instanceof StatusError ? error.code : undefined;
  const refusal = REFUSALS.find((each) => each === code);
  if (refusal === undefined) throw error;
  return refusal;
}

export class Version3Client implements DataClient {
  readonly host: string;
  readonly nfs: NfsClient<RpcCaller>;

  constructor(world: World, host: string, root: Handle) {
    const link = new RpcLink(world, host);
    const call: RpcCaller["call"] = (program, name, args) => link.call(program, name, args);
    this.host = host;
    this.nfs = new NfsClient({ call, close: () => {} }, root);
  }

  async write(handle: Handle, offset: number, data: Uint8Array, stability: Stability) {
    const args = { handle, offset, count: data.length, stability, data: [data] };
    const reply = await this.nfs.call("write", args);
    return { size: reply.wcc?.after?.size, ...reply };
  }

  async commit(handle: Handle, offset: number, count: number) {
    return (await this.nfs.call("commit", { handle, offset, count })).verifier;
  }

  async read(handle: Handle, offset: number, count: number) {
    return concatBytes(...(await this.nfs.call("read", { handle, offset, count })).data);
  }

  async getAttributes(handle: Handle) {
    return (await this.nfs.call("getattr", { handle })).attributes;
  }

  truncate(handle: Handle, size: number) {
    return this.nfs.call("setattr", { handle, changes: { size } });
  }

  setModifiedTime(handle: Handle, mtimeNs: bigint) {
    return this.nfs.call("setattr", { handle, changes: { mtimeNs } });
  }
}

/** Opens no files, so it has nothing to reclaim after a failover. */
export class Version4Client implements DataClient {
  readonly host: string;
  readonly #world: World;
  readonly #nfs: Nfs4Client;
  /** Concurrent calls that lose a session share the creation of the next one. */
  #connected: Promise<void> | undefined;

  constructor(world: World, host: string) {
    const link = new RpcLink(world, host);
    this.host = host;
    this.#world = world;
    this.#nfs = new Nfs4Client(
      { send: (args) => link.call(NFS4, "compound", args), close: () => {} },
      { ownerId: host },
    );
  }

  resolve(path: string): Promise<Handle> {
    return this.#call((nfs) => nfs.resolve(path));
  }

  /** Asks for the size in the same COMPOUND, as Linux does. */
  async write(handle: Handle, offset: number, data: Uint8Array, stability: Stability) {
    const write = op.write({ stateid, offset, stability, data: [data] });
    const [, reply, { attributes }] = await this.#call((nfs) =>
      nfs.call(op.putfh({ handle }), write, op.getattr({ mask: maskOf("size") })),
    );
    return { size: decodeAttributes(attributes).size, ...reply };
  }

  async commit(handle: Handle, offset: number, count: number) {
    return (await this.#call((nfs) => nfs.callOn(handle, op.commit({ offset, count })))).verifier;
  }

  read(handle: Handle, offset: number, count: number) {
    return this.#call((nfs) => nfs.read({ handle, stateid }, offset, count));
  }

  getAttributes(handle: Handle) {
    return this.#call((nfs) => nfs.getAttributes(handle, [...ATTRIBUTES]));
  }

  truncate(handle: Handle, size: number) {
    return this.#call((nfs) => nfs.setAttributes({ handle, stateid }, { size }));
  }

  setModifiedTime(handle: Handle, newMtimeNs: bigint) {
    return this.#call((nfs) => nfs.setAttributes({ handle, stateid }, { newMtimeNs }));
  }

  deallocate(handle: Handle, offset: number, length: number) {
    return this.#call((nfs) => nfs.callOn(handle, op.deallocate({ stateid, offset, length })));
  }

  /** Returns `offset` if it is beyond the end of the file. */
  async findHole(handle: Handle, offset: number): Promise<number> {
    try {
      const seek = op.seek({ stateid, offset, content: "hole" });
      return (await this.#call((nfs) => nfs.callOn(handle, seek))).offset;
    } catch (error) {
      if (error instanceof StatusError && error.code === "NXIO") return offset;
      throw error;
    }
  }

  async #call<T>(send: (nfs: Nfs4Client) => Promise<T>): Promise<T> {
    for (;;) {
      this.#connected ??= this.#connect();
      const connected = this.#connected;
      await connected;
      try {
        return await send(this.#nfs);
      } catch (error) {
        if (!hasCode(error, SESSION_ERRORS, TEMPORARY_ERRORS)) throw error;
        if (hasCode(error, TEMPORARY_ERRORS)) await this.#world.sleep(RETRY_MS);
        else if (this.#connected === connected) this.#connected = undefined;
      }
    }
  }

  async #connect(): Promise<void> {
    for (;;) {
      try {
        await this.#nfs.connect();
        return await this.#nfs.completeReclaim();
      } catch (error) {
        if (!hasCode(error, SESSION_ERRORS, TEMPORARY_ERRORS, REFUSALS)) throw error;
        await this.#world.sleep(RETRY_MS);
      }
    }
  }
}

function hasCode(error: unknown, ...codes: (readonly string[])[]): boolean {
  return error instanceof StatusError && codes.flat().includes(error.code);
}
