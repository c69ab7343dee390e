/**
 * Frame format of the cluster protocol, comparable to Ceph's msgr2. Numbers are little-endian.
 *
 *    0 ┌──────────────────┬──────────┬──────────┐
 *      │ magic "KLP1"     │ type u16 │ flags u16│
 *    8 ├──────────────────┼──────────┴──────────┤
 *      │ correlation u32  │ controlSize u32     │
 *   16 ├──────────────────┼─────────────────────┤
 *      │ payloadSize u32  │ timeoutMs u32       │   timeoutMs 0: none
 *   24 ├──────────────────┴─────────────────────┤
 *      │ xxh64 of the control part              │
 *   32 ├────────────────────────────────────────┤
 *      │ payload checksum, 0 if empty           │   see payloadChecksum
 *   40 ├────────────────────────────────────────┤
 *      │ xxh64 of bytes 0 to 39                 │
 *   48 ├────────────────────────────────────────┤
 *      │ control part, then payload             │
 *      └────────────────────────────────────────┘
 *
 * The control part is the encoded message (Ceph's front segment) and the payload is bulk data.
 * The header has its own checksum, so that its sizes are verified before they are used.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { cachedXxh64, freshXxh64, payloadChecksum, xxh64 } from "./checksum.ts";
import { CodecError, type CodecErrorCode } from "./codec-error.ts";
import { allocatePayload } from "./payload-pool.ts";
import { Reader, viewOf } from "./reader.ts";
import { uninitializedBytes, Writer } from "./writer.ts";

export const HEADER_SIZE = 48;
const HEADER_CHECKSUM_OFFSET = 40;
const MAGIC = 0x31504c4b; // "KLP1"

/** Whether the bytes begin with the magic number of a frame. */
export function startsWithFrame(bytes: Uint8Array): boolean {
  return bytes.byteLength >= 4 && new Reader(bytes).u32() === MAGIC;
}

/** Frame types reserved for the transport, all below FIRST_MESSAGE_ID. */
export const TRANSPORT_FRAMES = {
  HELLO: 1,
  CHALLENGE: 2,
  PROOF: 3,
  WELCOME: 4,
  REFUSED: 5,
  PING: 6,
  CANCEL: 7,
  FAILURE: 8,
  GOODBYE: 9,
  /** Never sent. The decoder returns it in place of an unverified response that is corrupt. */
  CORRUPT: 10,
} as const;

export const FLAG_RESPONSE = 1;
/** Marks a request with `allowsUnverified`, and its response. Older servers ignore it. */
export const FLAG_UNVERIFIED = 2;

export interface FrameHeader {
  readonly type: number;
  readonly flags: number;
  /** Matches a response to its request. 0 if no response is expected. */
  readonly correlation: number;
  /** How long the sender will wait for the response. 0 if unspecified. */
  readonly timeoutMs: number;
}

/**
 * `control` is the encoded message (Ceph's front segment) and `payload` is its bulk data. Both may
 * be views of the received chunks and must not be modified.
 */
export interface Frame extends FrameHeader {
  readonly control: Uint8Array;
  readonly payload: Uint8Array;
}

export interface FrameLimits {
  readonly maxControlSize: number;
  readonly maxPayloadSize: number;
}

/**
 * Largest frame body sent as one chunk. Up to it, copying the payload is cheaper than a second
 * write (measured on node:net).
 */
const MAX_SINGLE_CHUNK_SIZE = 1024;
/** Minimum size for reading directly into a frame's buffer: one full socket read. */
const MIN_DIRECT_READ_SIZE = 64 * 1024;
const SLAB_SIZE = 64 * 1024;
const frameWriter = new Writer(SLAB_SIZE);

/**
 * Encodes a frame as chunks for the socket. `control` writes the message's fields and returns the
 * frame type. A large payload is not copied, so it must not change until it has been sent.
 */
export function encodeFrame(
  header: Omit<FrameHeader, "type">,
  control: (out: Writer) => number,
  payload: Uint8Array | readonly Uint8Array[] = EMPTY_BYTES,
): Uint8Array[] {
  const out = frameWriter;
  out.reset(); // Discard the output of an earlier call that threw.
  out.skip(HEADER_SIZE);
  const type = control(out);
  const controlSize = out.length - HEADER_SIZE;
  const chunks = payload instanceof Uint8Array ? (payload.length > 0 ? [payload] : []) : payload;
  const payloadSize = chunks.reduce((sum, chunk) => sum + chunk.byteLength, 0);
  const controlChecksum = xxh64(out.written(HEADER_SIZE, out.length));
  const checksum = payloadChecksum(chunks, cachedXxh64);
  out.rewrite(0, () => {
    out.u32(MAGIC);
    out.u16(type);
    out.u16(header.flags);
    out.u32(header.correlation);
    out.u32(controlSize);
    out.u32(payloadSize);
    out.u32(header.timeoutMs);
    out.u64(controlChecksum);
    out.u64(checksum);
    out.u64(xxh64(out.written(0, HEADER_CHECKSUM_OFFSET)));
  });
  if (controlSize + payloadSize > MAX_SINGLE_CHUNK_SIZE) return [out.finish(), ...chunks];
  for (const chunk of chunks) out.raw(chunk);
  return [out.finish()];
}

interface VerifiedHeader extends FrameHeader {
  readonly controlSize: number;
  readonly payloadSize: number;
  readonly controlChecksum: bigint;
  readonly payloadChecksum: bigint;
}

/**
 * Incremental frame decoder. A frame part that lies within one chunk is returned as a view; one
 * that spans chunks is copied once into a buffer of its exact size. The caller pulls frames, so it
 * can change the limits between two frames of the same chunk.
 *
 * Any decoding error is fatal to the stream, because the next frame boundary is unknown.
 */
export class FrameDecoder {
  #limits: FrameLimits;
  #chunks: Uint8Array[] = [];
  #chunkIndex = 0;
  /** Bytes consumed from the current chunk. */
  #chunkOffset = 0;
  /** The parts of the current frame that have been decoded. */
  #header: VerifiedHeader | undefined;
  #control: Uint8Array | undefined;
  /** Reassembly buffer for a part that spans chunks. */
  #partial: Uint8Array | undefined;
  #partialSize = 0;
  /** Stream offset of the current frame. */
  #frameOffset = 0;
  #hasFailed = false;

  constructor(limits: FrameLimits) {
    this.#limits = limits;
  }

  /** Applies to frames whose header has not been decoded yet. */
  setLimits(limits: FrameLimits): void {
    this.#limits = limits;
  }

  push(chunk: Uint8Array): void {
    this.#throwIfFailed();
    // The socket read directly into `receiveBuffer()`, so the bytes are already in place.
    if (chunk.buffer === this.#partial?.buffer) this.#partialSize += chunk.byteLength;
    else if (chunk.byteLength > 0) this.#chunks.push(chunk);
  }

  /** The unfilled rest of the reassembly buffer, if it is large. The socket may read into it. */
  receiveBuffer(): Uint8Array | undefined {
    const partial = this.#partial;
    if (partial === undefined || partial.byteLength - this.#partialSize < MIN_DIRECT_READ_SIZE)
      return undefined;
    return partial.subarray(this.#partialSize);
  }

  /** Returns the next frame, or undefined if more input is needed. */
  next(): Frame | undefined {
    this.#throwIfFailed();
    try {
      return this.#next();
    } catch (error) {
      this.#hasFailed = true;
      this.#chunks = [];
      this.#partial = undefined;
      throw error;
    }
  }

  #next(): Frame | undefined {
    const header = this.#header ?? this.#takeHeader();
    if (header === undefined) return undefined;
    this.#header = header;
    const control = this.#control ?? this.#takeControl(header);
    if (control === undefined) return undefined;
    this.#control = control;
    const payload = this.#take(header.payloadSize, allocatePayload);
    if (payload === undefined) return undefined;
    const { type, flags, correlation, timeoutMs } = header;
    const isIntact = payloadChecksum([payload], freshXxh64) === header.payloadChecksum;
    if (!isIntact && flags !== (FLAG_RESPONSE | FLAG_UNVERIFIED))
      throw this.#checksumError("payload");
    this.#header = undefined;
    this.#control = undefined;
    this.#frameOffset += HEADER_SIZE + header.controlSize + header.payloadSize;
    if (isIntact) return { type, flags, correlation, timeoutMs, control, payload };
    return { ...header, type: TRANSPORT_FRAMES.CORRUPT, control, payload: EMPTY_BYTES };
  }

  #takeHeader(): VerifiedHeader | undefined {
    const bytes = this.#take(HEADER_SIZE);
    return bytes === undefined ? undefined : this.#readHeader(bytes);
  }

  #takeControl(header: VerifiedHeader): Uint8Array | undefined {
    const control = this.#take(header.controlSize);
    if (control === undefined) return undefined;
    if (xxh64(control) !== header.controlChecksum) throw this.#checksumError("control part");
    // Decoded fields, such as xattrs, outlive the payload. As views, they would retain its chunk.
    return header.payloadSize < MIN_DIRECT_READ_SIZE ? control : new Uint8Array(control);
  }

  #readHeader(bytes: Uint8Array): VerifiedHeader {
    const input = new Reader(bytes);
    if (input.u32() !== MAGIC)
      throw this.#fail("BAD_MAGIC", "bad magic number: not the Kelp protocol");
    const header = {
      type: input.u16(),
      flags: input.u16(),
      correlation: input.u32(),
      controlSize: input.u32(),
      payloadSize: input.u32(),
      timeoutMs: input.u32(),
      controlChecksum: input.u64(),
      payloadChecksum: input.u64(),
    };
    if (xxh64(viewOf(bytes, 0, HEADER_CHECKSUM_OFFSET)) !== input.u64())
      throw this.#checksumError("header");
    this.#checkSize("control part", header.controlSize, this.#limits.maxControlSize);
    this.#checkSize("payload", header.payloadSize, this.#limits.maxPayloadSize);
    return header;
  }

  #checkSize(part: string, size: number, max: number): void {
    if (size > max) {
      throw this.#fail("TOO_LARGE", `${part} of ${size} bytes exceeds the limit of ${max}`);
    }
  }

  /** Returns the next `size` bytes. If fewer are available, buffers them and returns undefined. */
  #take(size: number, allocate = uninitializedBytes): Uint8Array | undefined {
    if (size === 0) return EMPTY_BYTES;
    let chunk = this.#chunks[this.#chunkIndex];
    if (this.#partial === undefined) {
      if (chunk === undefined) return undefined;
      const from = this.#chunkOffset;
      if (chunk.byteLength - from >= size) {
        this.#skip(chunk, size);
        return viewOf(chunk, from, size);
      }
      this.#partial = allocate(size);
      this.#partialSize = 0;
    }
    const partial = this.#partial;
    while (chunk !== undefined && this.#partialSize < size) {
      const from = this.#chunkOffset;
      const count = Math.min(size - this.#partialSize, chunk.byteLength - from);
      partial.set(viewOf(chunk, from, count), this.#partialSize);
      this.#partialSize += count;
      this.#skip(chunk, count);
      chunk = this.#chunks[this.#chunkIndex];
    }
    if (this.#partialSize < size) return undefined;
    this.#partial = undefined;
    return partial;
  }

  #skip(chunk: Uint8Array, count: number): void {
    this.#chunkOffset += count;
    if (this.#chunkOffset < chunk.byteLength) return;
    this.#chunkOffset = 0;
    this.#chunkIndex += 1;
    if (this.#chunkIndex < this.#chunks.length) return;
    this.#chunks = [];
    this.#chunkIndex = 0;
  }

  #throwIfFailed(): void {
    if (this.#hasFailed) throw this.#fail("BAD_STATE", "the decoder failed on an earlier frame");
  }

  #checksumError(part: string): CodecError {
    return this.#fail("BAD_CHECKSUM", `the ${part} does not match its checksum`);
  }

  #fail(code: CodecErrorCode, what: string): CodecError {
    return new CodecError(code, what, this.#frameOffset);
  }
}
