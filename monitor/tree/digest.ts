/**
 * The incremental tree digest, like ZooKeeper's AdHash: the sum of a hash of every znode and
 * session. A change subtracts the old hash and adds the new one, so its cost is independent of the
 * tree's size, and the sum depends only on the current contents.
 *
 * A hash has two 32-bit lanes, which JavaScript multiplies exactly and quickly. Each is mixed as in
 * MurmurHash3, with its own constants. The digest detects divergence caused by bugs or corruption.
 * It need not resist deliberate collisions, because all members apply the same input.
 */
const TWO_TO_32 = 2 ** 32;

export class Hasher {
  a = 0;
  b = 0;

  reset(): void {
    this.a = 0x9747b28c;
    this.b = 0x3c6ef372;
  }

  word(value: number): void {
    let mixed = Math.imul(value, 0xcc9e2d51);
    mixed = Math.imul((mixed << 15) | (mixed >>> 17), 0x1b873593);
    const a = this.a ^ mixed;
    this.a = (Math.imul((a << 13) | (a >>> 19), 5) + 0xe6546b64) | 0;
    mixed = Math.imul(value, 0x239b961b);
    mixed = Math.imul((mixed << 16) | (mixed >>> 16), 0xab0e9789 | 0);
    const b = this.b ^ mixed;
    this.b = (Math.imul((b << 17) | (b >>> 15), 5) + 0x561ccd1b) | 0;
  }

  /** Hashes a safe integer. */
  number(value: number): void {
    this.word(value | 0); // Takes the value modulo 2^32.
    this.word(Math.floor(value / TWO_TO_32) | 0);
  }

  text(value: string): void {
    const { length } = value;
    this.word(length);
    for (let index = 0; index + 1 < length; index += 2) {
      this.word(value.charCodeAt(index) | (value.charCodeAt(index + 1) << 16));
    }
    if (length % 2 === 1) this.word(value.charCodeAt(length - 1));
  }

  bytes(value: Uint8Array): void {
    const size = value.byteLength;
    this.word(size);
    const alignedSize = size & ~3;
    this.#words(new DataView(value.buffer, value.byteOffset, alignedSize));
    for (let index = alignedSize; index < size; index++) this.word(value[index] as number);
  }

  /**
   * Equivalent to calling `word` repeatedly. Keeping the lanes in locals is a third faster on large
   * data.
   */
  #words(view: DataView): void {
    let a = this.a | 0;
    let b = this.b | 0;
    for (let index = 0; index < view.byteLength; index += 4) {
      const value = view.getInt32(index, true);
      let mixed = Math.imul(value, 0xcc9e2d51);
      mixed = Math.imul((mixed << 15) | (mixed >>> 17), 0x1b873593);
      a ^= mixed;
      a = (Math.imul((a << 13) | (a >>> 19), 5) + 0xe6546b64) | 0;
      mixed = Math.imul(value, 0x239b961b);
      mixed = Math.imul((mixed << 16) | (mixed >>> 16), 0xab0e9789 | 0);
      b ^= mixed;
      b = (Math.imul((b << 17) | (b >>> 15), 5) + 0x561ccd1b) | 0;
    }
    this.a = a;
    this.b = b;
  }

  /** Applies the final avalanche, without which similar inputs have similar hashes. */
  finish(): void {
    this.a = finalMix(this.a ^ Math.imul(this.b, 0x5bd1e995));
    this.b = finalMix(this.b ^ Math.imul(this.a, 0x1b873593));
  }
}

function finalMix(word: number): number {
  let mixed = word;
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}

/** The two 32-bit lanes of a hash, or of a sum of hashes. */
export interface DigestSum {
  a: number;
  b: number;
}

export function addHash(sum: DigestSum, { a, b }: DigestSum): void {
  sum.a = (sum.a + a) | 0;
  sum.b = (sum.b + b) | 0;
}

export function subtractHash(sum: DigestSum, { a, b }: DigestSum): void {
  sum.a = (sum.a - a) | 0;
  sum.b = (sum.b - b) | 0;
}

export function toDigest({ a, b }: DigestSum): bigint {
  return (BigInt(a >>> 0) << 32n) | BigInt(b >>> 0);
}
