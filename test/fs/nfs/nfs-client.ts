/**
 * An NFSv3 client for tests, benchmarks and chaos runs. It caches nothing, and concurrent calls are
 * pipelined on one connection.
 *
 *   const client = await NfsClient.mount("127.0.0.1:2049", "/home", { reconnectMs: 100 });
 *   const file = await client.create(client.root, "notes");
 *   await client.write(file, 0, data);
 *   await client.call("setattr", { handle: file, changes: { size: 0 } });
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { AttributeChanges } from "../../../fs/core/types.ts";
import {
  type Attributes,
  type ErrorStatus,
  type Failure,
  MOUNT,
  NFS,
  type NfsArgs,
  type NfsProcedure,
  type NfsResult,
} from "../../../fs/nfs/protocol.ts";
import { type CallOptions, RpcClient, type RpcClientOptions } from "../rpc/rpc-client.ts";

export type Handle = Uint8Array;
type Success<N extends NfsProcedure> = Exclude<NfsResult<N>, Failure>;

export interface MountOptions extends RpcClientOptions {
  /** The address of the MOUNT service, if it has its own port. */
  readonly mountAddress?: string;
}

export class NfsError extends Error {
  override readonly name = "NfsError";
  readonly code: ErrorStatus;

  constructor(procedure: string, code: ErrorStatus) {
    super(`${procedure} failed with ${code}`);
    this.code = code;
  }
}

export type RpcCaller = Pick<RpcClient, "call" | "close">;

export class NfsClient<Rpc extends RpcCaller = RpcClient> {
  readonly rpc: Rpc;
  readonly root: Handle;

  constructor(rpc: Rpc, root: Handle) {
    this.rpc = rpc;
    this.root = root;
  }

  static async mount(address: string, path: string, options: MountOptions = {}) {
    const rpc = new RpcClient(options.mountAddress ?? address, options);
    const { root } = await NfsClient.mountOver(rpc, path).finally(() => rpc.close());
    return new NfsClient(new RpcClient(address, options), root);
  }

  static async mountOver<Rpc extends RpcCaller>(rpc: Rpc, path: string): Promise<NfsClient<Rpc>> {
    const result = await rpc.call(MOUNT, "mnt", { path });
    if (result.status !== "OK") throw new NfsError(`mounting ${path}`, result.status);
    return new NfsClient(rpc, result.handle);
  }

  close(): void {
    this.rpc.close();
  }

  /** Resolves with the result, whatever its status. */
  tryCall<N extends NfsProcedure>(name: N, args: NfsArgs<N>, options?: CallOptions) {
    return this.rpc.call(NFS, name, args, options);
  }

  /** Rejects with an NfsError unless the status is OK, as do all the methods below. */
  async call<N extends NfsProcedure>(name: N, args: NfsArgs<N>, options?: CallOptions) {
    const result = await this.tryCall(name, args, options);
    const { status = "OK" } = result as { status?: ErrorStatus | "OK" };
    if (status !== "OK") throw new NfsError(name, status);
    return result as Success<N>;
  }

  async getAttributes(handle: Handle): Promise<Attributes> {
    return (await this.call("getattr", { handle })).attributes;
  }

  async lookup(handle: Handle, name: string): Promise<Handle> {
    return (await this.call("lookup", { handle, name })).handle;
  }

  /** Fails with EXIST if the name is taken. */
  async create(handle: Handle, name: string, changes: AttributeChanges = { mode: 0o644 }) {
    const result = await this.call("create", { handle, name, how: { type: "guarded", changes } });
    return assertDefined(result.handle, "the handle of a new file");
  }

  async mkdir(handle: Handle, name: string, changes: AttributeChanges = { mode: 0o755 }) {
    const result = await this.call("mkdir", { handle, name, changes });
    return assertDefined(result.handle, "the handle of a new directory");
  }

  async remove(handle: Handle, name: string): Promise<void> {
    await this.call("remove", { handle, name });
  }

  async rename(handle: Handle, name: string, toHandle: Handle, toName: string): Promise<void> {
    await this.call("rename", { handle, name, to: { handle: toHandle, name: toName } });
  }

  /** Sends one READ, which may return fewer bytes. */
  async read(handle: Handle, offset: number, count: number): Promise<Uint8Array> {
    return concatBytes(...(await this.call("read", { handle, offset, count })).data);
  }

  /** Writes all of `data`, in consecutive calls of up to 1 MiB. */
  async write(
    handle: Handle,
    start: number,
    data: Uint8Array,
    stability: NfsArgs<"write">["stability"] = "FILE_SYNC",
  ): Promise<void> {
    for (let done = 0; done < data.length;) {
      const part = data.subarray(done, done + (1 << 20));
      const args = { handle, offset: start + done, count: part.length, stability, data: [part] };
      done += (await this.call("write", args)).count;
    }
  }

  /** Returns every entry but "." and "..", using READDIRPLUS replies of up to `count` bytes. */
  async list(handle: Handle, count = 64 << 10): Promise<Success<"readdirplus">["entries"]> {
    const entries: Success<"readdirplus">["entries"][number][] = [];
    for (let verifier = 0n; ;) {
      const cookie = entries.at(-1)?.cookie ?? 0n;
      const args = { handle, cookie, verifier, directoryCount: count, count };
      const page: Success<"readdirplus"> = await this.call("readdirplus", args);
      entries.push(...page.entries);
      verifier = page.verifier;
      if (page.isEnd) return entries.filter(({ name }) => name !== "." && name !== "..");
    }
  }
}
