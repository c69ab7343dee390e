/**
 * Binary writer. Numbers are little-endian, except in methods ending in `be`, which are for
 * external protocols. Strings and byte strings have a u32 length prefix.
 *
 * A Writer is also a slab allocator: `finish` returns a view of the written bytes, and writing
 * continues after them. Returned bytes never change, so they can be queued on a socket without
 * copying. They keep the whole slab alive, so copy a small result that is to be kept for long.
 *
 * Writing a value that does not fit its type is a bug and fails an assertion.
 */
import { AssertionError, assert } from "../base/assert.ts";

const SLAB_SIZE = 1024;
/** Up to this length, encoding ASCII by hand is faster than calling TextEncoder. */
const MAX_SHORT_STRING_LENGTH = 64;
const UTF8_BYTES_PER_UNIT = 3;

const encoder = new TextEncoder();

export class Writer {
  readonly #slabSize: number;
  #bytes: Uint8Array;
  #view: DataView;
  /** Bytes before `#start` have been returned by `finish` and must not change. */
  #start = 0;
  #position = 0;
  /** The regular slab to return to after an oversized result is finished. */
  #savedSlab: { readonly bytes: Uint8Array; readonly start: number } | undefined;

  constructor(slabSize = SLAB_SIZE) {
    this.#slabSize = slabSize;
    this.#bytes = uninitializedBytes(slabSize);
    this.#view = dataViewOf(this.#bytes);
  }

  /** Bytes written since the last `finish`. */
  get length(): number {
    return this.#position - this.#start;
  }

  u8(value: number): void {
    if (value >>> 0 !== value || value > 0xff) throw outOfRange("u8", value);
    const at = this.#advance(1);
    this.#bytes[at] = value;
  }

  u16(value: number): void {
    if (value >>> 0 !== value || value > 0xffff) throw outOfRange("u16", value);
    const at = this.#advance(2);
    this.#view.setUint16(at, value, true);
  }

  u32(value: number): void {
    if (value >>> 0 !== value) throw outOfRange("u32", value);
    const at = this.#advance(4);
    this.#view.setUint32(at, value, true);
  }

  i32(value: number): void {
    if ((value | 0) !== value) throw outOfRange("i32", value);
    const at = this.#advance(4);
    this.#view.setInt32(at, value, true);
  }

  i32be(value: number): void {
    if ((value | 0) !== value) throw outOfRange("i32", value);
    const at = this.#advance(4);
    this.#view.setInt32(at, value, false);
  }

  i64be(value: bigint): void {
    if (BigInt.asIntN(64, value) !== value) throw outOfRange("i64", value);
    const at = this.#advance(8);
    this.#view.setBigInt64(at, value, false);
  }

  /** Writes a non-negative safe integer as eight bytes. */
  u53(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) throw outOfRange("u53", value);
    const at = this.#advance(8);
    this.#view.setUint32(at, value, true); // Takes the value modulo 2^32.
    this.#view.setUint32(at + 4, value / 2 ** 32, true);
  }

  u64(value: bigint): void {
    if (BigInt.asUintN(64, value) !== value) throw outOfRange("u64", value);
    const at = this.#advance(8);
    this.#view.setBigUint64(at, value, true);
  }

  i64(value: bigint): void {
    if (BigInt.asIntN(64, value) !== value) throw outOfRange("i64", value);
    const at = this.#advance(8);
    this.#view.setBigInt64(at, value, true);
  }

  f64(value: number): void {
    const at = this.#advance(8);
    this.#view.setFloat64(at, value, true);
  }

  bool(value: boolean): void {
    const at = this.#advance(1);
    this.#bytes[at] = value ? 1 : 0;
  }

  bytes(value: Uint8Array): void {
    this.u32(value.length);
    this.raw(value);
  }

  str(value: string): void {
    this.#text(value, true);
  }

  strBe(value: string): void {
    this.#text(value, false);
  }

  /** Writes bytes without a length prefix. */
  raw(value: Uint8Array): void {
    const at = this.#advance(value.length);
    this.#bytes.set(value, at);
  }

  /** Reserves space to be filled by `rewrite`. */
  skip(size: number): void {
    this.#advance(size);
  }

  /** Runs `write` at `position`, overwriting earlier output. It must not extend the output. */
  rewrite(position: number, write: () => void): void {
    const end = this.#position;
    this.#position = this.#start + position;
    write();
    assert(this.#position <= end, "rewrite must not extend the output");
    this.#position = end;
  }

  /** Returns a view of the output in [from, to), valid until the next write. */
  written(from: number, to: number): Uint8Array {
    assert(from >= 0 && from <= to && to <= this.length, "range is outside the written output");
    return new Uint8Array(this.#view.buffer, this.#start + from, to - from);
  }

  /** Returns an immutable view of everything written since the last call. */
  finish(): Uint8Array {
    const bytes = this.written(0, this.length);
    this.#start = this.#position;
    // Stop using an oversized slab, or later small results would keep it alive.
    if (this.#bytes.length > this.#slabSize) this.#restoreSlab();
    return bytes;
  }

  /** Discards everything written since the last `finish`. */
  reset(): void {
    this.#position = this.#start;
  }

  /** Reserves `size` bytes and returns their offset in the slab. */
  #advance(size: number): number {
    const at = this.#position;
    if (at + size > this.#bytes.length) return this.#grow(size);
    this.#position = at + size;
    return at;
  }

  /** Moves the unfinished output to a new slab. */
  #grow(size: number): number {
    const { length } = this;
    const unfinished = this.#bytes.subarray(this.#start, this.#position);
    // Grow geometrically for small writes, without overallocating for one large value.
    const slabSize = Math.max(this.#slabSize, 2 * length + size);
    if (slabSize > this.#slabSize) this.#savedSlab ??= { bytes: this.#bytes, start: this.#start };
    this.#useSlab(uninitializedBytes(slabSize), 0);
    this.#bytes.set(unfinished);
    this.#position = length + size;
    return length;
  }

  #restoreSlab(): void {
    const saved = this.#savedSlab;
    this.#savedSlab = undefined;
    if (saved === undefined) this.#useSlab(uninitializedBytes(this.#slabSize), 0);
    else this.#useSlab(saved.bytes, saved.start);
  }

  #useSlab(bytes: Uint8Array, start: number): void {
    this.#bytes = bytes;
    this.#view = dataViewOf(bytes);
    this.#start = start;
    this.#position = start;
  }

  #text(value: string, isLittleEndian: boolean): void {
    if (value.length <= MAX_SHORT_STRING_LENGTH && this.#ascii(value, isLittleEndian)) return;
    const bound = value.length * UTF8_BYTES_PER_UNIT;
    const at = this.#advance(4 + bound);
    const { written } = encoder.encodeInto(value, this.#bytes.subarray(at + 4));
    // TextEncoder silently replaces unpaired surrogates, so the string would not round-trip.
    assert(
      written === value.length || !/\p{Surrogate}/u.test(value),
      "string contains an unpaired surrogate",
    );
    this.#view.setUint32(at, written, isLittleEndian);
    this.#position = at + 4 + written;
  }

  /** Returns false, having written nothing, if `value` is not ASCII. */
  #ascii(value: string, isLittleEndian: boolean): boolean {
    const size = value.length;
    const at = this.#advance(4 + size);
    const bytes = this.#bytes;
    for (let index = 0; index < size; index++) {
      const unit = value.charCodeAt(index);
      if (unit >= 0x80) {
        this.#position = at;
        return false;
      }
      bytes[at + 4 + index] = unit;
    }
    this.#view.setUint32(at, size, isLittleEndian);
    return true;
  }
}

/** Allocates without zeroing. The caller must write every byte before it is read. */
export function uninitializedBytes(size: number): Uint8Array {
  return new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
}

function dataViewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

function outOfRange(type: string, value: unknown): AssertionError {
  return new AssertionError(`${String(value)} does not fit into ${type}`);
}
