/**
 * Constants and reply encodings of the NBD protocol, as specified in
 * https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md. Integers are big-endian.
 */
import { type Extent, fillHoles } from "../serving/requests.ts";
import type { ReadPart } from "../volume/reader.ts";

export const DEFAULT_NBD_PORT = 10_809;

export const OPTION_MAGIC = Buffer.from("IHAVEOPT");
const OPTION_REPLY_MAGIC = 0x3_e889_0455_65a9n;
const REQUEST_MAGIC = 0x2560_9513;
const SIMPLE_REPLY_MAGIC = 0x6744_6698;
const STRUCTURED_REPLY_MAGIC = 0x668e_33ef;
export const OPTION_HEADER_SIZE = 16;
export const REQUEST_HEADER_SIZE = 28;
const SIMPLE_HEADER_SIZE = 16;
const CHUNK_HEADER_SIZE = 20;

export const HANDSHAKE_FLAG = { fixedNewstyle: 1, noZeroes: 2 } as const;

export const OPTION = {
  exportName: 1,
  abort: 2,
  list: 3,
  startTls: 5,
  info: 6,
  go: 7,
  structuredReply: 8,
  listMetaContext: 9,
  setMetaContext: 10,
} as const;

export const OPTION_REPLY = {
  ack: 1,
  server: 2,
  info: 3,
  metaContext: 4,
  unsupported: 2 ** 31 + 1,
  policy: 2 ** 31 + 2,
  invalid: 2 ** 31 + 3,
  tlsRequired: 2 ** 31 + 5,
  unknown: 2 ** 31 + 6,
  tooBig: 2 ** 31 + 9,
} as const;

export const INFO = { export: 0, name: 1, blockSize: 3 } as const;

export const EXPORT_FLAG = {
  hasFlags: 1 << 0,
  readOnly: 1 << 1,
  flush: 1 << 2,
  fua: 1 << 3,
  trim: 1 << 5,
  writeZeroes: 1 << 6,
  dontFragment: 1 << 7,
  multiConn: 1 << 8,
  fastZero: 1 << 11,
} as const;

export const COMMAND = {
  read: 0,
  write: 1,
  disconnect: 2,
  flush: 3,
  trim: 4,
  writeZeroes: 6,
  blockStatus: 7,
} as const;

export const COMMAND_FLAG = { fua: 1, noHole: 2, dontFragment: 4, one: 8, fastZero: 16 } as const;

export const ERRNO = { EPERM: 1, EIO: 5, EINVAL: 22, ENOSPC: 28, ENOTSUP: 95 } as const;
export type ErrorName = keyof typeof ERRNO;

export const CHUNK = { data: 1, hole: 2, blockStatus: 5, error: 2 ** 15 + 1 } as const;
const CHUNK_FLAG_DONE = 1;

export const ALLOCATION_CONTEXT = { id: 1, name: "base:allocation" } as const;
/** NBD_STATE_HOLE and NBD_STATE_ZERO. */
const UNALLOCATED_STATE = 3;

export interface Request {
  readonly flags: number;
  readonly command: number;
  /** The halves of the 64-bit cookie that the reply repeats. */
  readonly cookieHigh: number;
  readonly cookieLow: number;
  /** Rounded if it exceeds 2^53, which is beyond the end of every volume. */
  readonly offset: number;
  readonly length: number;
}

/** The buffers of one reply, in order. */
export type Reply = readonly Uint8Array[];

export function encodeU16(value: number): Buffer {
  return Buffer.from([value >>> 8, value]);
}

export function encodeU32(value: number): Buffer {
  return Buffer.from([value >>> 24, value >>> 16, value >>> 8, value]);
}

export function encodeU64(value: number | bigint): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(value));
  return bytes;
}

/** Prefixes the string with its 32-bit length. */
export function encodeString(text: string): Buffer {
  return Buffer.concat([encodeU32(Buffer.byteLength(text)), Buffer.from(text)]);
}

export function encodeOptionReply(option: number, type: number, ...fields: Uint8Array[]): Buffer {
  const length = fields.reduce((sum, field) => sum + field.byteLength, 0);
  const header = [encodeU64(OPTION_REPLY_MAGIC), ...[option, type, length].map(encodeU32)];
  return Buffer.concat([...header, ...fields]);
}

/** Returns undefined if the magic number is wrong. */
export function decodeRequest(header: Buffer): Request | undefined {
  if (header.readUInt32BE(0) !== REQUEST_MAGIC) return undefined;
  return {
    flags: header.readUInt16BE(4),
    command: header.readUInt16BE(6),
    cookieHigh: header.readInt32BE(8),
    cookieLow: header.readInt32BE(12),
    offset: header.readUInt32BE(16) * 2 ** 32 + header.readUInt32BE(20),
    length: header.readUInt32BE(24),
  };
}

export function encodeSimpleReply(request: Request, error?: ErrorName): Buffer {
  const reply = Buffer.allocUnsafe(SIMPLE_HEADER_SIZE);
  reply.writeUInt32BE(SIMPLE_REPLY_MAGIC, 0);
  reply.writeUInt32BE(error === undefined ? 0 : ERRNO[error], 4);
  reply.writeInt32BE(request.cookieHigh, 8);
  reply.writeInt32BE(request.cookieLow, 12);
  return reply;
}

/** The error has no message, since the cause may name objects and pools. */
export function encodeErrorChunk(request: Request, error: ErrorName): Buffer {
  const chunk = allocateChunk(request, CHUNK.error, 6);
  chunk.writeUInt32BE(ERRNO[error], CHUNK_HEADER_SIZE);
  chunk.writeUInt16BE(0, CHUNK_HEADER_SIZE + 4);
  return markDone(chunk);
}

export function encodeReadReply(
  request: Request,
  parts: readonly ReadPart[],
  isStructured: boolean,
): Reply {
  if (!isStructured) return [encodeSimpleReply(request), ...fillHoles(parts)];
  let { offset } = request;
  if ((request.flags & COMMAND_FLAG.dontFragment) !== 0)
    return [markDone(encodeDataHeader(request, offset, request.length)), ...fillHoles(parts)];
  const reply: Uint8Array[] = [];
  for (const part of parts) {
    const isHole = typeof part === "number";
    const length = isHole ? part : part.byteLength;
    const chunk = (isHole ? encodeHole : encodeDataHeader)(request, offset, length);
    offset += length;
    reply.push(offset === request.offset + request.length ? markDone(chunk) : chunk);
    if (!isHole) reply.push(part);
  }
  return reply;
}

export function encodeBlockStatus(request: Request, extents: readonly Extent[]): Buffer {
  const chunk = allocateChunk(request, CHUNK.blockStatus, 4 + 8 * extents.length);
  let position = chunk.writeUInt32BE(ALLOCATION_CONTEXT.id, CHUNK_HEADER_SIZE);
  for (const { length, isAllocated } of extents) {
    position = chunk.writeUInt32BE(length, position);
    position = chunk.writeUInt32BE(isAllocated ? 0 : UNALLOCATED_STATE, position);
  }
  return markDone(chunk);
}

function encodeDataHeader(request: Request, offset: number, length: number): Buffer {
  const chunk = allocateChunk(request, CHUNK.data, 8, length);
  writeOffset(chunk, offset);
  return chunk;
}

function encodeHole(request: Request, offset: number, length: number): Buffer {
  const chunk = allocateChunk(request, CHUNK.hole, 12);
  chunk.writeUInt32BE(length, writeOffset(chunk, offset));
  return chunk;
}

function writeOffset(chunk: Buffer, offset: number): number {
  chunk.writeUInt32BE(Math.floor(offset / 2 ** 32), CHUNK_HEADER_SIZE);
  return chunk.writeUInt32BE(offset >>> 0, CHUNK_HEADER_SIZE + 4);
}

/** The caller must fill the `bodySize` bytes after the header, and send `dataSize` more. */
function allocateChunk(request: Request, type: number, bodySize: number, dataSize = 0): Buffer {
  const chunk = Buffer.allocUnsafe(CHUNK_HEADER_SIZE + bodySize);
  chunk.writeUInt32BE(STRUCTURED_REPLY_MAGIC, 0);
  chunk.writeUInt16BE(0, 4);
  chunk.writeUInt16BE(type, 6);
  chunk.writeInt32BE(request.cookieHigh, 8);
  chunk.writeInt32BE(request.cookieLow, 12);
  chunk.writeUInt32BE(bodySize + dataSize, 16);
  return chunk;
}

function markDone(chunk: Buffer): Buffer {
  chunk.writeUInt16BE(CHUNK_FLAG_DONE, 4);
  return chunk;
}
