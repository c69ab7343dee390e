/**
 * Seeded PRNG: xoshiro128** (Blackman and Vigna, "Scrambled linear pseudorandom number generators",
 * 2018), seeded with SplitMix64. It uses only 32-bit arithmetic, which is fast and exact in
 * JavaScript. It is not cryptographically secure.
 *
 * A Prng is plain data, so it can be stored in a state machine's state and cloned with it.
 *
 * A seed produces the same sequence on every platform.
 */
import { assert } from "./assert.ts";

const TWO_TO_26 = 0x400_0000;
const TWO_TO_32 = 0x1_0000_0000;
const TWO_TO_53 = 0x20_0000_0000_0000;

export interface Prng {
  a: number;
  b: number;
  c: number;
  d: number;
}

export function createPrng(seed: number | bigint): Prng {
  let state = BigInt.asUintN(64, BigInt(seed));
  const splitMix64 = (): bigint => {
    state = BigInt.asUintN(64, state + 0x9e3779b97f4a7c15n);
    let z = state;
    z = BigInt.asUintN(64, (z ^ (z >> 30n)) * 0xbf58476d1ce4e5b9n);
    z = BigInt.asUintN(64, (z ^ (z >> 27n)) * 0x94d049bb133111ebn);
    return z ^ (z >> 31n);
  };
  const first = splitMix64();
  const second = splitMix64();
  return {
    a: Number(first & 0xffffffffn),
    b: Number(first >> 32n),
    c: Number(second & 0xffffffffn),
    d: Number(second >> 32n),
  };
}

/** The next 32 random bits, as an unsigned number. */
export function randomU32(prng: Prng): number {
  const scrambled = Math.imul(rotateLeft(Math.imul(prng.b, 5), 7), 9);
  const shifted = prng.b << 9;
  prng.c ^= prng.a;
  prng.d ^= prng.b;
  prng.b ^= prng.c;
  prng.a ^= prng.d;
  prng.c ^= shifted;
  prng.d = rotateLeft(prng.d, 11);
  return scrambled >>> 0;
}

/** A number in [0, 1) with 53 random bits. */
export function randomFloat(prng: Prng): number {
  const high = randomU32(prng) >>> 5;
  const low = randomU32(prng) >>> 6;
  return (high * TWO_TO_26 + low) / TWO_TO_53;
}

/** Uniform integer in [0, bound), for bounds below 2^53. */
export function randomInt(prng: Prng, bound: number): number {
  assert(
    Number.isSafeInteger(bound) && bound > 0,
    `bound must be a positive integer, got ${bound}`,
  );
  if (bound > TWO_TO_32) return Math.floor(randomFloat(prng) * bound);
  // Rejection sampling avoids modulo bias.
  const limit = TWO_TO_32 - (TWO_TO_32 % bound);
  for (;;) {
    const value = randomU32(prng);
    if (value < limit) return value % bound;
  }
}

/** Uniform integer in [min, max], inclusive. */
export function randomBetween(prng: Prng, min: number, max: number): number {
  return min + randomInt(prng, max - min + 1);
}

/** True with the given probability; 0 and 1 are exact. */
export function randomChance(prng: Prng, probability: number): boolean {
  return randomFloat(prng) < probability;
}

export function randomPick<T>(prng: Prng, list: readonly T[]): T {
  assert(list.length > 0, "cannot pick from an empty list");
  return list[randomInt(prng, list.length)] as T;
}

/** Shuffles in place (Fisher-Yates). */
export function randomShuffle<T>(prng: Prng, list: T[]): T[] {
  for (let index = list.length - 1; index > 0; index--) {
    const other = randomInt(prng, index + 1);
    const swapped = list[index] as T;
    list[index] = list[other] as T;
    list[other] = swapped;
  }
  return list;
}

export function randomBytes(prng: Prng, size: number): Uint8Array {
  const bytes = new Uint8Array(size);
  for (let index = 0; index < size; index += 4) {
    const word = randomU32(prng);
    for (let part = 0; part < 4 && index + part < size; part++) {
      bytes[index + part] = word >>> (8 * part);
    }
  }
  return bytes;
}

/** Derives an independent generator, so that draws by one component do not affect another. */
export function forkPrng(prng: Prng): Prng {
  const high = BigInt(randomU32(prng)) << 32n;
  return createPrng(high | BigInt(randomU32(prng)));
}

function rotateLeft(word: number, bits: number): number {
  return (word << bits) | (word >>> (32 - bits));
}
