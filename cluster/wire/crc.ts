/** Reflected CRCs of any polynomial, computed by the WebAssembly kernel in cluster/wire/crc. */
import { CRC_BINARY } from "./crc-binary.ts";

/** The subset of the WebAssembly API used here. TypeScript declares it only in the DOM library. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: unknown };
};

interface Kernel {
  readonly memory: { readonly buffer: ArrayBuffer };
  prepare(width: number, polynomial: bigint): void;
  update(crc: bigint, size: number): bigint;
  skip(crc: bigint, size: bigint): bigint;
}

const MODULE = new WebAssembly.Module(
  Uint8Array.from(atob(CRC_BINARY), (character) => character.charCodeAt(0)),
);
/** Offset of the input buffer in the kernel's memory. */
const INPUT_OFFSET = 34 * 1024;
const INPUT_SIZE = 64 * 1024;

export class Crc {
  readonly #kernel: Kernel;
  readonly #input: Uint8Array;
  readonly #ones: bigint;

  /** `polynomial` is in reflected (bit-reversed) form. */
  constructor(width: 32 | 64, polynomial: bigint) {
    this.#kernel = new WebAssembly.Instance(MODULE).exports as Kernel;
    this.#input = new Uint8Array(this.#kernel.memory.buffer, INPUT_OFFSET, INPUT_SIZE);
    this.#ones = (1n << BigInt(width)) - 1n;
    this.#kernel.prepare(width, polynomial);
  }

  /** Returns the CRC of `bytes`, continuing from the CRC of any preceding data. */
  compute(bytes: Uint8Array, previous = 0n): bigint {
    let crc = previous ^ this.#ones;
    for (let from = 0; from < bytes.byteLength; from += INPUT_SIZE) {
      const chunk =
        from === 0 && bytes.byteLength <= INPUT_SIZE
          ? bytes
          : bytes.subarray(from, from + INPUT_SIZE);
      this.#input.set(chunk);
      crc = this.#kernel.update(crc, chunk.byteLength);
    }
    return (crc & this.#ones) ^ this.#ones;
  }

  /** Returns the CRC of two concatenated byte strings, like zlib's `crc32_combine`. */
  combine(first: bigint, second: bigint, secondSize: number): bigint {
    return (this.#kernel.skip(first, BigInt(secondSize)) & this.#ones) ^ second;
  }
}

export const CRC32C_POLYNOMIAL = 0x82f63b78;
/** CRC-32C (Castagnoli), used in LevelDB's blocks and log records and in Ceph's maps. */
export const CRC32C = new Crc(32, BigInt(CRC32C_POLYNOMIAL));

export function crc32c(bytes: Uint8Array, previous = 0): number {
  return Number(CRC32C.compute(bytes, BigInt(previous)));
}
