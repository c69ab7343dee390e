/** The messages of ONC RPC version 2, and their record marking over TCP (RFC 5531). */
import { assert } from "../../cluster/base/assert.ts";
import { EMPTY_BYTES, sizeOf } from "../../cluster/base/bytes.ts";
import { type Codec, checked, record, type TypeOf, tryDecode } from "../../cluster/wire/codec.ts";
import type { Reader } from "../../cluster/wire/reader.ts";
import { Writer } from "../../cluster/wire/writer.ts";
import { array, empty, opaque, paddingOf, uint, union } from "./xdr.ts";

export const RPC_VERSION = 2;
export const AUTH_NONE = 0;
export const AUTH_SYS = 1;
export const AUTH_BADCRED = 1;
/** Each fragment of a record starts with a mark: its size, plus LAST_FRAGMENT if it is the last. */
export const MARK_SIZE = 4;
export const LAST_FRAGMENT = 2 ** 31;
const CALL = 0;
const REPLY = 1;
const PADDING = new Uint8Array(3);
/** Up to this size, copying a buffer is cheaper than adding it to a vectored write. */
const MAX_COPIED_SIZE = 1_024;

export interface Procedure<Args = unknown, Result = unknown> {
  readonly id: number;
  readonly args: Codec<Args>;
  readonly result: Codec<Result>;
}

export interface Program {
  readonly id: number;
  readonly version: number;
  readonly procedures: Readonly<Record<string, Procedure>>;
}

export type NameOf<P extends Program> = keyof P["procedures"] & string;
export type ArgsOf<P extends Program, N extends NameOf<P>> = TypeOf<P["procedures"][N]["args"]>;
export type ResultOf<P extends Program, N extends NameOf<P>> = TypeOf<P["procedures"][N]["result"]>;

const auth = record({ flavor: uint, body: opaque(400) });
export const NO_AUTH = { flavor: AUTH_NONE, body: EMPTY_BYTES };

/** The body of an AUTH_SYS credential. */
export const systemCredential = record({
  stamp: uint,
  machineName: opaque(255),
  uid: uint,
  gid: uint,
  groups: array(uint, 16),
});
export type Credential = TypeOf<typeof systemCredential>;

const constant = (expected: number) =>
  checked(uint, (value) => (value === expected ? value : undefined));

export const callHeader = record({
  xid: uint,
  direction: constant(CALL),
  rpcVersion: uint,
  program: uint,
  version: uint,
  procedure: uint,
  credential: auth,
  verifier: auth,
});
export type CallHeader = TypeOf<typeof callHeader>;

const versionRange = record({ low: uint, high: uint });
const acceptStatus = union({
  SUCCESS: { id: 0, body: empty },
  PROG_UNAVAIL: { id: 1, body: empty },
  PROG_MISMATCH: { id: 2, body: versionRange },
  PROC_UNAVAIL: { id: 3, body: empty },
  GARBAGE_ARGS: { id: 4, body: empty },
  SYSTEM_ERR: { id: 5, body: empty },
});
const rejectStatus = union({
  RPC_MISMATCH: { id: 0, body: versionRange },
  AUTH_ERROR: { id: 1, body: record({ reason: uint }) },
});
export type ReplyStatus = TypeOf<typeof acceptStatus> | TypeOf<typeof rejectStatus>;

const replyHeader = record({
  xid: uint,
  direction: constant(REPLY),
  body: union({
    accepted: { id: 0, body: record({ verifier: auth, status: acceptStatus }) },
    denied: { id: 1, body: record({ status: rejectStatus }) },
  }),
});

/** Encodes records of one fragment, as lists of buffers for a vectored write. */
class RecordWriter extends Writer {
  /** Buffers that are sent without being copied, and their positions among the written bytes. */
  readonly #references: { readonly position: number; readonly part: Uint8Array }[] = [];

  begin(markSize = MARK_SIZE): void {
    this.reset();
    this.#references.length = 0;
    this.skip(markSize);
  }

  append(parts: readonly Uint8Array[]): void {
    for (const part of parts) {
      if (part.length <= MAX_COPIED_SIZE) this.raw(part);
      else this.#references.push({ position: this.length, part });
    }
  }

  end(): Uint8Array[] {
    let size = this.length - MARK_SIZE;
    for (const { part } of this.#references) size += part.length;
    this.rewrite(0, () => uint.encode(this, LAST_FRAGMENT + size));
    return this.finishParts();
  }

  finishParts(): Uint8Array[] {
    const written = this.finish();
    if (this.#references.length === 0) return [written];
    const parts = [];
    let start = 0;
    for (const { position, part } of this.#references.splice(0)) {
      if (position > start) parts.push(written.subarray(start, position));
      parts.push(part);
      start = position;
    }
    if (start < written.length) parts.push(written.subarray(start));
    return parts;
  }
}

const writer = new RecordWriter(8 << 10);
const anyOpaque = opaque();

/** The rest of a message, as returned by `encodeParts`. */
export const encodedParts: Codec<readonly Uint8Array[]> = {
  encode(out, parts) {
    assert(out instanceof RecordWriter, "a list of buffers must be encoded as part of a record");
    out.append(parts);
  },
  decode: (input) => [input.raw(input.remaining)],
};

/** Opaque data whose large buffers are never copied. It decodes as one part. */
export const payload: Codec<readonly Uint8Array[]> = {
  encode(out, parts) {
    const size = sizeOf(parts);
    uint.encode(out, size);
    encodedParts.encode(out, parts);
    if (paddingOf(size) > 0) out.raw(PADDING.subarray(0, paddingOf(size)));
  },
  decode: (input) => [anyOpaque.decode(input)],
};

/** Encodes a piece of a message, which may contain payloads. */
export function encodeParts<T>(codec: Codec<T>, value: T): Uint8Array[] {
  writer.begin(0);
  codec.encode(writer, value);
  return writer.finishParts();
}

export function encodeCall<Args>(
  header: Omit<CallHeader, "direction" | "rpcVersion" | "verifier">,
  codec: Codec<Args>,
  args: Args,
): Uint8Array[] {
  writer.begin();
  callHeader.encode(writer, {
    direction: CALL,
    rpcVersion: RPC_VERSION,
    verifier: NO_AUTH,
    ...header,
  });
  codec.encode(writer, args);
  return writer.end();
}

export function encodeResult<T>(xid: number, codec: Codec<T>, result: T): Uint8Array[] {
  beginReply(xid, { type: "SUCCESS" });
  codec.encode(writer, result);
  return writer.end();
}

export function encodeRefusal(xid: number, status: ReplyStatus): Uint8Array[] {
  beginReply(xid, status);
  return writer.end();
}

function beginReply(xid: number, status: ReplyStatus): void {
  writer.begin();
  replyHeader.encode(writer, {
    xid,
    direction: REPLY,
    body:
      status.type === "RPC_MISMATCH" || status.type === "AUTH_ERROR"
        ? { type: "denied", status }
        : { type: "accepted", verifier: NO_AUTH, status },
  });
}

const replyStart = record({ xid: uint, direction: constant(REPLY) });

/** Returns undefined if the record is not a reply. */
export function replyXidOf(record: Uint8Array): number | undefined {
  return tryDecode(replyStart, record.subarray(0, 8))?.xid;
}

/** If the status is SUCCESS, the procedure's result follows in `input`. */
export function decodeReplyHeader(input: Reader): { xid: number; status: ReplyStatus } {
  const { xid, body } = replyHeader.decode(input);
  return { xid, status: body.status };
}
