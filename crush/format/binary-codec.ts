/**
 * Little-endian codecs for the binary CRUSH map. Counts are checked against the remaining input
 * before anything is allocated.
 */
import { CrushError, type CrushErrorCode } from "../map/error.ts";

export interface BinaryCodec<T> {
  /** Throws CrushError with the offset of malformed input. */
  read(input: ByteReader): T;
  write(output: ByteWriter, value: T): void;
}

export class ByteReader {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #offset = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get offset(): number {
    return this.#offset;
  }

  get isAtEnd(): boolean {
    return this.#offset === this.#bytes.length;
  }

  /** Skips `size` bytes and returns their offset. */
  skip(size: number, what: string): number {
    const offset = this.#offset;
    const bytesLeft = this.#bytes.length - offset;
    if (size > bytesLeft) {
      throw this.error("MALFORMED", `${what} takes ${size} bytes, but only ${bytesLeft} are left`);
    }
    this.#offset += size;
    return offset;
  }

  number(size: number, get: (view: DataView, offset: number) => number): number {
    return get(this.#view, this.skip(size, "a number"));
  }

  bytes(size: number): Uint8Array {
    const start = this.skip(size, "a name");
    return this.#bytes.subarray(start, start + size);
  }

  /** Throws if `count` exceeds `maxCount` or the remaining input is too short for it. */
  checkCount(count: number, minSize: number, maxCount: number): void {
    const bytesLeft = this.#bytes.length - this.#offset;
    if (count * minSize > bytesLeft) {
      throw this.error(
        "MALFORMED",
        `a count of ${count} does not fit into the ${bytesLeft} bytes left`,
      );
    }
    if (count > maxCount) {
      throw this.error("LIMIT", `a count of ${count} exceeds the limit of ${maxCount}`);
    }
  }

  error(code: CrushErrorCode, message: string, offset = this.#offset): CrushError {
    return new CrushError(code, message, { offset });
  }
}

export class ByteWriter {
  #bytes = new Uint8Array(4096);
  #view = new DataView(this.#bytes.buffer);
  #size = 0;

  number(size: number, set: (view: DataView, offset: number) => void): void {
    const start = this.#grow(size);
    set(this.#view, start);
  }

  bytes(bytes: Uint8Array): void {
    const start = this.#grow(bytes.length);
    this.#bytes.set(bytes, start);
  }

  finish(): Uint8Array {
    return this.#bytes.slice(0, this.#size);
  }

  #grow(size: number): number {
    const start = this.#size;
    this.#size += size;
    if (this.#size > this.#bytes.length) {
      const larger = new Uint8Array(2 * this.#size);
      larger.set(this.#bytes);
      this.#bytes = larger;
      this.#view = new DataView(larger.buffer);
    }
    return start;
  }
}

export const u8: BinaryCodec<number> = {
  read: (input) => input.number(1, (view, at) => view.getUint8(at)),
  write: (output, value) => output.number(1, (view, at) => view.setUint8(at, value)),
};

export const u16: BinaryCodec<number> = {
  read: (input) => input.number(2, (view, at) => view.getUint16(at, true)),
  write: (output, value) => output.number(2, (view, at) => view.setUint16(at, value, true)),
};

export const u32: BinaryCodec<number> = {
  read: (input) => input.number(4, (view, at) => view.getUint32(at, true)),
  write: (output, value) => output.number(4, (view, at) => view.setUint32(at, value, true)),
};

export const s32: BinaryCodec<number> = {
  read: (input) => input.number(4, (view, at) => view.getInt32(at, true)),
  write: (output, value) => output.number(4, (view, at) => view.setInt32(at, value, true)),
};

/** Limited to JavaScript's safe integers. */
export const s64: BinaryCodec<number> = {
  read(input) {
    const { offset } = input;
    const low = u32.read(input);
    const value = s32.read(input) * 2 ** 32 + low;
    if (Number.isSafeInteger(value)) return value;
    throw input.error("LIMIT", "a 64-bit number has more than 53 bits", offset);
  },
  write(output, value) {
    u32.write(output, value % 2 ** 32);
    s32.write(output, Math.floor(value / 2 ** 32));
  },
};

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

function readName(input: ByteReader, size: number): string {
  const { offset } = input;
  try {
    return decoder.decode(input.bytes(size));
  } catch (error) {
    if (error instanceof CrushError) throw error;
    throw input.error("MALFORMED", "a name is not UTF-8", offset);
  }
}

export const text: BinaryCodec<string> = {
  read: (input) => readName(input, u32.read(input)),
  write(output, value) {
    const bytes = encoder.encode(value);
    u32.write(output, bytes.length);
    output.bytes(bytes);
  },
};

/**
 * A name that follows its key in a name table. Names are never empty, so a zero length is really
 * the upper half of a 64-bit key from an old encoder, and is skipped.
 */
export const nameAfterKey: BinaryCodec<string> = {
  read: (input) => readName(input, u32.read(input) || u32.read(input)),
  write: text.write,
};

/** Encodes the fields in declaration order. */
export function record<T extends object>(
  codecs: { readonly [K in keyof T]: BinaryCodec<T[K]> },
): BinaryCodec<T> {
  const keys = Object.keys(codecs) as (keyof T)[];
  return {
    read(input) {
      const value: Partial<T> = {};
      for (const key of keys) value[key] = codecs[key].read(input);
      return value as T;
    },
    write(output, value) {
      for (const key of keys) codecs[key].write(output, value[key]);
    },
  };
}

/** A fixed number of elements, without a count prefix. */
export function fixedArray<T>(element: BinaryCodec<T>, count: number): BinaryCodec<readonly T[]> {
  return {
    read: (input) => Array.from({ length: count }, () => element.read(input)),
    write(output, values) {
      for (const value of values) element.write(output, value);
    },
  };
}

export interface ListBounds {
  /** Minimum encoded size of an element. */
  readonly minSize: number;
  readonly maxCount: number;
}

export function list<T>(
  count: BinaryCodec<number>,
  element: BinaryCodec<T>,
  bounds: ListBounds,
): BinaryCodec<readonly T[]> {
  return {
    read(input) {
      const length = count.read(input);
      input.checkCount(length, bounds.minSize, bounds.maxCount);
      return fixedArray(element, length).read(input);
    },
    write(output, values) {
      count.write(output, values.length);
      fixedArray(element, values.length).write(output, values);
    },
  };
}

/** A count followed by key-value pairs in ascending key order. */
export function table<T>(
  key: BinaryCodec<number>,
  value: BinaryCodec<T>,
): BinaryCodec<ReadonlyMap<number, T>> {
  const pair: BinaryCodec<readonly [number, T]> = {
    read: (input) => [key.read(input), value.read(input)],
    write(output, [left, right]) {
      key.write(output, left);
      value.write(output, right);
    },
  };
  const pairs = list(u32, pair, { minSize: 8, maxCount: MAX_TABLE_SIZE });
  return {
    read: (input) => new Map(pairs.read(input)),
    write: (output, map) =>
      pairs.write(
        output,
        [...map].sort(([a], [b]) => a - b),
      ),
  };
}

/** Maximum entries per table: enough for one name per device and bucket. */
const MAX_TABLE_SIZE = 2 ** 21;
