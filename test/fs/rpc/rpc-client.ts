/** A pipelined ONC RPC client over TCP. */
import { randomInt } from "node:crypto";
import { connect, type Socket } from "node:net";
import { concatBytes, transientBytes, utf8 } from "../../../cluster/base/bytes.ts";
import { TransientMap } from "../../../cluster/base/transient-map.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { uninitializedBytes } from "../../../cluster/wire/writer.ts";
import {
  type ArgsOf,
  AUTH_SYS,
  type CallHeader,
  type Credential,
  callHeader,
  decodeReplyHeader,
  encodeCall,
  LAST_FRAGMENT,
  MARK_SIZE,
  type NameOf,
  type Procedure,
  type Program,
  type ReplyStatus,
  type ResultOf,
  replyXidOf,
  systemCredential,
} from "../../../fs/rpc/message.ts";

const READ_BUFFER = new Uint8Array(64 << 10);

export interface CallOptions {
  /** From `credentialOf`, or NO_AUTH. The default is root. */
  readonly credential?: CallHeader["credential"];
  readonly xid?: number;
}

export interface RpcClientOptions extends Pick<CallOptions, "credential"> {
  readonly localAddress?: string;
  /** Needs root. Use it with `reconnectMs`, because the port that is picked may be taken. */
  readonly usesPrivilegedPort?: boolean;
  /** Reconnects after this delay and retransmits with the same XIDs, as a hard mount does. */
  readonly reconnectMs?: number;
  /** Drops the connection if calls are pending and the socket has been idle for this long. */
  readonly timeoutMs?: number;
  /** Returns the reply to a call from the server. `input` is positioned at the arguments. */
  readonly onCall?: (header: CallHeader, input: Reader) => readonly Uint8Array[];
}

export interface Reply {
  readonly status: ReplyStatus;
  /** Positioned at the result. */
  readonly input: Reader;
}

interface PendingCall {
  readonly record: readonly Uint8Array[];
  resolve(reply: Reply): void;
  reject(error: Error): void;
}

export function credentialOf(fields: Partial<Credential>): CallHeader["credential"] {
  const value = { stamp: 0, machineName: utf8("test"), uid: 0, gid: 0, groups: [], ...fields };
  return { flavor: AUTH_SYS, body: encode(systemCredential, value) };
}

const ROOT = credentialOf({});

export class RpcClient {
  socket: Socket;
  readonly #address: string;
  readonly #options: RpcClientOptions;
  readonly #pending = new TransientMap<number, PendingCall>();
  #nextXid = randomInt(2 ** 32);
  #failure: Error | undefined;
  #reconnectTimer: NodeJS.Timeout | undefined;

  constructor(address: string, options: RpcClientOptions = {}) {
    this.#address = address;
    this.#options = options;
    this.socket = this.#connect();
  }

  /** Rejects after an RPC error. Payloads must not be modified until the call ends. */
  async call<P extends Program, N extends NameOf<P>>(
    program: P,
    name: N,
    args: ArgsOf<P, N>,
    options: CallOptions = {},
  ): Promise<ResultOf<P, N>> {
    const { xid = this.#nextXid++ >>> 0, credential = this.#options.credential ?? ROOT } = options;
    const procedure = program.procedures[name] as Procedure;
    const { id, version } = program;
    const header = { xid, program: id, version, procedure: procedure.id, credential };
    const { status, input } = await this.send(xid, encodeCall(header, procedure.args, args));
    if (status.type !== "SUCCESS") throw new Error(`${name} was refused with ${status.type}`);
    const result = procedure.result.decode(input);
    if (input.remaining > 0) throw new Error(`${name} returned ${input.remaining} trailing bytes`);
    return result as ResultOf<P, N>;
  }

  /** Sends raw bytes, which include the record marks, and waits for the reply to `xid`. */
  send(xid: number, record: readonly Uint8Array[]): Promise<Reply> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) throw this.#failure;
      this.#pending.set(xid, { record, resolve, reject });
      this.#write(record);
    });
  }

  /** Rejects the pending calls. */
  close(cause?: unknown): void {
    this.#failure ??= new Error(`the connection to ${this.#address} was closed`, { cause });
    clearTimeout(this.#reconnectTimer);
    this.socket.destroy();
    for (const { reject } of this.#pending.values()) reject(this.#failure);
    this.#pending.clear();
  }

  #write(record: readonly Uint8Array[]): void {
    const { socket } = this;
    if (!socket.writable) return;
    if (socket.writableCorked === 0) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    for (const part of record) socket.write(part);
  }

  #connect(): Socket {
    const { localAddress, reconnectMs, timeoutMs = 0 } = this.#options;
    const socket = connect({
      noDelay: true,
      onread: readRecords((record) => this.#onRecord(record)),
      ...parseAddress(this.#address),
      ...(localAddress !== undefined && { localAddress }),
      ...(this.#options.usesPrivilegedPort && { localPort: randomInt(665, 1_024) }),
    });
    socket.setTimeout(timeoutMs).on("timeout", () => {
      if (this.#pending.size > 0) socket.destroy(new Error(`no reply for ${timeoutMs} ms`));
    });
    socket.on("error", () => {});
    return socket.on("close", () => {
      if (reconnectMs === undefined || this.#failure) return this.close(socket.errored);
      this.#reconnectTimer = setTimeout(() => {
        this.socket = this.#connect();
        for (const { record } of this.#pending.values()) this.#write(record);
      }, reconnectMs);
    });
  }

  #onRecord(record: Uint8Array): void {
    try {
      const input = new Reader(record);
      const { onCall } = this.#options;
      if (onCall !== undefined && replyXidOf(record) === undefined) {
        this.#write(onCall(callHeader.decode(input), input));
        return;
      }
      const { xid, status } = decodeReplyHeader(input);
      this.#pending.get(xid)?.resolve({ status, input });
      this.#pending.delete(xid);
    } catch (error) {
      this.close(error);
    }
  }
}

/** Returns a socket's `onread` option. Large fragments are read directly into their buffers. */
function readRecords(onRecord: (record: Uint8Array) => void) {
  const mark = Buffer.alloc(MARK_SIZE);
  const fragments: Uint8Array[] = [];
  let target: Uint8Array = mark;
  let filled = 0;
  const advance = (count: number): void => {
    for (filled += count; filled === target.length; filled = 0) {
      if (target === mark) {
        const size = mark.readUInt32BE() & ~LAST_FRAGMENT;
        target = size <= 2_048 ? transientBytes(size) : uninitializedBytes(size);
      } else {
        fragments.push(target);
        target = mark;
        if (mark.readUInt32BE() >= LAST_FRAGMENT) onRecord(concatBytes(...fragments.splice(0)));
      }
    }
  };
  return {
    buffer: () => (target.length - filled >= 16 << 10 ? target.subarray(filled) : READ_BUFFER),
    callback(count: number, bytes: Uint8Array): boolean {
      for (let position = 0; position < count;) {
        const size = Math.min(count - position, target.length - filled);
        if (bytes === READ_BUFFER) target.set(bytes.subarray(position, position + size), filled);
        position += size;
        advance(size);
      }
      return true;
    },
  };
}
