/**
 * Systematic Reed-Solomon coding over GF(256), computed by the SIMD kernel in assembly/.
 *
 * The code is that of ISA-L's `gf_gen_cauchy1_matrix`: the parity fragment at position p is the sum
 * of data[j] / (p XOR j). It is part of the stored format.
 */

import { assert } from "../base/assert.ts";
import { uninitializedBytes } from "../wire/writer.ts";
import type { ErasureProfile } from "./profile.ts";
import { REED_SOLOMON_BINARY } from "./reed-solomon-binary.ts";
import { SCALAR_BINARY } from "./scalar-binary.ts";

/** The subset of the WebAssembly API used here. TypeScript declares it only in the DOM library. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object) => { readonly exports: unknown };
  validate(bytes: Uint8Array): boolean;
};

interface Kernel {
  readonly memory: { readonly buffer: ArrayBuffer };
  prepare(): void;
  multiply(left: number, right: number): number;
  divide(dividend: number, divisor: number): number;
  combine(factors: number, blocks: number, count: number, size: number): void;
  updateSignature(signature: bigint, at: number, size: number): bigint;
}

// Buffers in the kernel's memory. The blocks are small enough to stay in the CPU's L2 cache.
const FACTORS_OFFSET = 24 << 10;
const BLOCKS_OFFSET = 32 << 10;
const BLOCKS_SIZE = 96 << 10;
/** The kernel requires block sizes to be multiples of this. */
const BLOCK_ALIGNMENT = 64;

let loaded: { readonly kernel: Kernel; readonly memory: Uint8Array } | undefined;

function loadKernel(): NonNullable<typeof loaded> {
  if (loaded !== undefined) return loaded;
  const simd = Buffer.from(REED_SOLOMON_BINARY, "base64");
  // SIMD needs SSE4.1, which QEMU's default CPU model lacks.
  const binary = WebAssembly.validate(simd) ? simd : Buffer.from(SCALAR_BINARY, "base64");
  const kernel = new WebAssembly.Instance(new WebAssembly.Module(binary)).exports as Kernel;
  kernel.prepare();
  loaded = { kernel, memory: new Uint8Array(kernel.memory.buffer) };
  return loaded;
}

/**
 * Encodes or decodes. `known` maps at least k positions to the same byte range of their fragments.
 * Returns that range of each wanted position in a new buffer, computed from the first k entries.
 */
export function computeFragments(
  { k, m }: ErasureProfile,
  known: ReadonlyMap<number, Uint8Array>,
  wanted: readonly number[],
): Uint8Array[] {
  const positions = [...known.keys()].slice(0, k);
  const sources = [...known.values()].slice(0, k);
  const size = sources[0]?.byteLength ?? 0;
  const isPosition = (value: number) => Number.isInteger(value) && value >= 0 && value < k + m;
  const hasEqualSizes = sources.every((source) => source.byteLength === size);
  assert(sources.length === k && hasEqualSizes, "coding needs k fragments of equal size");
  assert([...positions, ...wanted].every(isPosition), "fragment positions must be below k + m");
  if (wanted.length === 0) return [];

  const { kernel, memory } = loadKernel();
  const factors = wanted.flatMap((target) => computeFactors(kernel, positions, target));
  memory.subarray(FACTORS_OFFSET, BLOCKS_OFFSET).set(factors);
  const results = wanted.map(() => uninitializedBytes(size));
  const step = Math.floor(BLOCKS_SIZE / (k + 1) / BLOCK_ALIGNMENT) * BLOCK_ALIGNMENT;
  for (let from = 0; from < size; from += step) {
    const length = Math.min(step, size - from);
    const blockSize = Math.ceil(length / BLOCK_ALIGNMENT) * BLOCK_ALIGNMENT;
    for (const [index, source] of sources.entries()) {
      memory.set(source.subarray(from, from + length), BLOCKS_OFFSET + index * blockSize);
    }
    const sumOffset = BLOCKS_OFFSET + k * blockSize;
    const sum = memory.subarray(sumOffset, sumOffset + length);
    for (const [index, result] of results.entries()) {
      kernel.combine(FACTORS_OFFSET + index * k, BLOCKS_OFFSET, k, blockSize);
      result.set(sum, from);
    }
  }
  return results;
}

/**
 * Returns the factor of each of the k source positions in the fragment at `target`.
 *
 * A Cauchy code is a generalized Reed-Solomon code: position x holds f(x) / w(x), where f is a
 * polynomial of degree below k, and w(x) is the product of x XOR j over the other data positions j.
 * Lagrange interpolation of f therefore gives the factors without a matrix inversion.
 */
function computeFactors(kernel: Kernel, sources: readonly number[], target: number): number[] {
  return sources.map((source) => {
    let dividend = 1;
    let divisor = 1;
    for (let data = 0; data < sources.length; data++) {
      if (data !== source) dividend = kernel.multiply(dividend, source ^ data);
      if (data !== target) divisor = kernel.multiply(divisor, target ^ data);
    }
    for (const other of sources) {
      if (other === source) continue;
      dividend = kernel.multiply(dividend, target ^ other);
      divisor = kernel.multiply(divisor, source ^ other);
    }
    return kernel.divide(dividend, divisor);
  });
}

/**
 * Returns an 8-byte algebraic signature: a CRC whose symbols are bytes instead of bits. It is linear
 * over GF(256), so the parity of the data fragments' signatures is the signature of their parity.
 */
export function fragmentSignature(fragment: Uint8Array): Uint8Array {
  const { kernel, memory } = loadKernel();
  let signature = 0n;
  for (let from = 0; from < fragment.byteLength; from += BLOCKS_SIZE) {
    const block = fragment.subarray(from, from + BLOCKS_SIZE);
    memory.set(block, BLOCKS_OFFSET);
    signature = kernel.updateSignature(signature, BLOCKS_OFFSET, block.byteLength);
  }
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigInt64(0, signature, true);
  return bytes;
}
