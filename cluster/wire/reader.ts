/**
 * Decodes the output of a Writer. The input is untrusted: every method returns a value or throws
 * CodecError, and sizes are checked against the remaining input before anything is allocated.
 */
import { decodeUtf8, decodeUtf8Lossy } from "../base/bytes.ts";
import { CodecError, type CodecErrorCode } from "./codec-error.ts";

/** Up to this length, decoding ASCII by hand is faster than calling TextDecoder. */
const MAX_SHORT_STRING_LENGTH = 12;
const MAX_U53_HIGH_WORD = 2 ** 21 - 1;
const word = new DataView(new ArrayBuffer(8));

export class Reader {
  readonly #bytes: Uint8Array;
  readonly #size: number;
  #offset = 0;
  /** Caches `#bytes.buffer`, whose getter is too slow to call for every field. */
  #buffer: ArrayBufferLike | undefined;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#size = bytes.length;
  }

  get offset(): number {
    return this.#offset;
  }

  get remaining(): number {
    return this.#size - this.#offset;
  }

  u8(): number {
    const at = this.#advance(1);
    return this.#bytes[at] as number;
  }

  u16(): number {
    const at = this.#advance(2);
    return (this.#bytes[at] as number) | ((this.#bytes[at + 1] as number) << 8);
  }

  u32(): number {
    return this.i32() >>> 0;
  }

  i32(): number {
    const bytes = this.#bytes;
    const at = this.#advance(4);
    return (
      (bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24)
    );
  }

  /** Big-endian, for external formats such as the ZooKeeper protocol. */
  i32be(): number {
    const bytes = this.#bytes;
    const at = this.#advance(4);
    return (
      ((bytes[at] as number) << 24) |
      ((bytes[at + 1] as number) << 16) |
      ((bytes[at + 2] as number) << 8) |
      (bytes[at + 3] as number)
    );
  }

  i64be(): bigint {
    return this.#word().getBigInt64(0, false);
  }

  u53(): number {
    const low = this.u32();
    const high = this.u32();
    if (high > MAX_U53_HIGH_WORD) throw this.fail("OUT_OF_RANGE", "integer exceeds 53 bits", 8);
    return high * 2 ** 32 + low;
  }

  u64(): bigint {
    return this.#word().getBigUint64(0, true);
  }

  i64(): bigint {
    return this.#word().getBigInt64(0, true);
  }

  f64(): number {
    return this.#word().getFloat64(0, true);
  }

  bool(): boolean {
    const value = this.u8();
    if (value > 1) throw this.fail("OUT_OF_RANGE", `invalid boolean value ${value}`, 1);
    return value === 1;
  }

  /** Returns a view of the input. Copy it if it is to be kept for long. */
  bytes(): Uint8Array {
    return this.raw(this.u32());
  }

  /** Returns a view of the next `size` bytes, which have no length prefix. */
  raw(size: number): Uint8Array {
    const at = this.#advance(size);
    this.#buffer ??= this.#bytes.buffer;
    return new Uint8Array(this.#buffer, this.#bytes.byteOffset + at, size);
  }

  skip(size: number): void {
    this.#advance(size);
  }

  str(): string {
    const size = this.u32();
    const at = this.#advance(size);
    const short = size <= MAX_SHORT_STRING_LENGTH ? this.#ascii(at, at + size) : undefined;
    if (short !== undefined) return short;
    const text = tryDecodeUtf8(viewOf(this.#bytes, at, size));
    if (text === undefined) throw this.fail("BAD_TEXT", "invalid UTF-8", size);
    return text;
  }

  /** Decodes `size` bytes of UTF-8, replacing invalid sequences with U+FFFD. */
  lossyText(size: number): string {
    const at = this.#advance(size);
    const short = size <= MAX_SHORT_STRING_LENGTH ? this.#ascii(at, at + size) : undefined;
    return short ?? decodeUtf8Lossy(viewOf(this.#bytes, at, size));
  }

  /** Creates an error for the value that starts `back` bytes before the current offset. */
  fail(code: CodecErrorCode, detail: string, back = 0): CodecError {
    return new CodecError(code, detail, this.#offset - back);
  }

  #advance(size: number): number {
    const at = this.#offset;
    if (size > this.#size - at) {
      throw this.fail("TRUNCATED", `${size} bytes expected, ${this.remaining} left`);
    }
    this.#offset = at + size;
    return at;
  }

  #ascii(from: number, to: number): string | undefined {
    const bytes = this.#bytes;
    let text = "";
    for (let index = from; index < to; index++) {
      const byte = bytes[index] as number;
      if (byte >= 0x80) return undefined;
      text += String.fromCharCode(byte);
    }
    return text;
  }

  /** Copies the next eight bytes to a shared view, which is cheaper than a view of the input. */
  #word(): DataView {
    const at = this.#advance(8);
    for (let index = 0; index < 8; index++) word.setUint8(index, this.#bytes[at + index] as number);
    return word;
  }
}

/** Like `subarray`, but returns a plain Uint8Array even for a Buffer. */
export function viewOf(bytes: Uint8Array, from: number, size: number): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset + from, size);
}

function tryDecodeUtf8(bytes: Uint8Array): string | undefined {
  try {
    return decodeUtf8(bytes);
  } catch {
    return undefined;
  }
}
