/**
 * ZooKeeper packet framing: a 4-byte big-endian length, then the body.
 *
 * The decoder returns a packet that lies within one chunk as a view. Other packets are reassembled
 * in a buffer that grows as data arrives, so a large length prefix alone cannot reserve memory. The
 * caller pulls packets, so it can change the size limit between two packets of one chunk. An
 * invalid length throws CodecError and is fatal to the stream.
 */
import { CodecError } from "../../wire/codec-error.ts";
import { viewOf } from "../../wire/reader.ts";
import { uninitializedBytes, Writer } from "../../wire/writer.ts";

/** Apache ZooKeeper's default for jute.maxbuffer. */
export const JUTE_MAXBUFFER = 0xfffff;
const LENGTH_PREFIX_SIZE = 4;
const MIN_BUFFER_SIZE = 4 * 1024;

export class PacketDecoder {
  readonly #maxSize: number;
  #chunks: Uint8Array[] = [];
  #chunkIndex = 0;
  /** Bytes consumed from the current chunk. */
  #chunkOffset = 0;
  /** Size of the current packet, once its prefix has been read. */
  #size: number | undefined;
  /** Reassembly buffer for data that spans chunks. */
  #buffer: Uint8Array | undefined;
  #bufferedSize = 0;
  /** Stream offset of the current packet. */
  #offset = 0;
  #hasFailed = false;

  constructor(maxSize: number = JUTE_MAXBUFFER) {
    this.#maxSize = maxSize;
  }

  /** Memory held for a partially received packet. */
  get bufferedBytes(): number {
    return this.#buffer?.byteLength ?? 0;
  }

  /** The chunk must not change until the packets in it have been used. */
  push(chunk: Uint8Array): void {
    this.#throwIfFailed();
    if (chunk.byteLength > 0) this.#chunks.push(chunk);
  }

  /**
   * Returns the next length prefix without validating it, or undefined if it has not arrived.
   * Servers use this to detect four-letter commands, which share the client port.
   */
  peekSize(): number | undefined {
    this.#throwIfFailed();
    this.#size ??= this.#takeSize();
    return this.#size;
  }

  /** Returns the next packet's body, or undefined if more input is needed. */
  next(): Uint8Array | undefined {
    const size = this.peekSize();
    if (size === undefined) return undefined;
    if (size < 0 || size > this.#maxSize) throw this.#fail(size);
    const packet = this.#take(size);
    if (packet === undefined) return undefined;
    this.#size = undefined;
    this.#offset += LENGTH_PREFIX_SIZE + size;
    return packet;
  }

  #takeSize(): number | undefined {
    const bytes = this.#take(LENGTH_PREFIX_SIZE);
    if (bytes === undefined) return undefined;
    return new DataView(bytes.buffer, bytes.byteOffset, LENGTH_PREFIX_SIZE).getInt32(0, false);
  }

  /** Returns the next `size` bytes. If fewer are available, buffers them and returns undefined. */
  #take(size: number): Uint8Array | undefined {
    if (size === 0) return new Uint8Array(0);
    while (this.#chunkIndex < this.#chunks.length) {
      const chunk = this.#chunks[this.#chunkIndex] as Uint8Array;
      const offset = this.#chunkOffset;
      const missing = size - this.#bufferedSize;
      const available = Math.min(missing, chunk.byteLength - offset);
      if (available === size) {
        this.#skip(chunk, available);
        return viewOf(chunk, offset, size);
      }
      this.#append(viewOf(chunk, offset, available), size);
      this.#skip(chunk, available);
      if (this.#bufferedSize === size) return this.#takeBuffer(size);
    }
    this.#chunks = [];
    this.#chunkIndex = 0;
    return undefined;
  }

  #skip(chunk: Uint8Array, size: number): void {
    this.#chunkOffset += size;
    if (this.#chunkOffset < chunk.byteLength) return;
    this.#chunkIndex += 1;
    this.#chunkOffset = 0;
  }

  #append(part: Uint8Array, size: number): void {
    const needed = this.#bufferedSize + part.byteLength;
    if (this.#buffer === undefined || needed > this.#buffer.byteLength) {
      const grown = uninitializedBytes(Math.min(size, Math.max(MIN_BUFFER_SIZE, 2 * needed)));
      if (this.#buffer !== undefined) grown.set(viewOf(this.#buffer, 0, this.#bufferedSize));
      this.#buffer = grown;
    }
    this.#buffer.set(part, this.#bufferedSize);
    this.#bufferedSize = needed;
  }

  #takeBuffer(size: number): Uint8Array {
    const packet = viewOf(this.#buffer as Uint8Array, 0, size);
    this.#buffer = undefined;
    this.#bufferedSize = 0;
    return packet;
  }

  #fail(size: number): CodecError {
    this.#hasFailed = true;
    this.#chunks = [];
    this.#buffer = undefined;
    const detail =
      size < 0
        ? `invalid size ${size}`
        : `packet of ${size} bytes exceeds the limit of ${this.#maxSize}`;
    return new CodecError(size < 0 ? "OUT_OF_RANGE" : "TOO_LARGE", detail, this.#offset);
  }

  #throwIfFailed(): void {
    if (!this.#hasFailed) return;
    throw new CodecError("BAD_STATE", "the decoder failed on an earlier packet", this.#offset);
  }
}

const SLAB_SIZE = 16 * 1024;

/** Prefixes packets with their length, and batches them into one chunk until `take`. */
export class PacketEncoder {
  readonly #out: Writer;

  constructor(slabSize = SLAB_SIZE) {
    this.#out = new Writer(slabSize);
  }

  /** Bytes appended since the last `take`. */
  get length(): number {
    return this.#out.length;
  }

  /** Returns the packet's size, excluding the length prefix. */
  append(write: (out: Writer) => void): number {
    const out = this.#out;
    const start = out.length;
    out.skip(LENGTH_PREFIX_SIZE);
    write(out);
    const size = out.length - start - LENGTH_PREFIX_SIZE;
    out.rewrite(start, () => out.i32be(size));
    return size;
  }

  /** Returns the appended packets as one immutable chunk. */
  take(): Uint8Array {
    return this.#out.finish();
  }
}
