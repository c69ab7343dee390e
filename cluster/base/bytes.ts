/** Byte string and text helpers. Byte strings are ordered lexicographically, as in LevelDB. */

export const EMPTY_BYTES: Uint8Array = new Uint8Array(0);
const ZERO = new Uint8Array(1);

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const lossyDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Bytes compared in JavaScript before a native call becomes worthwhile. */
const MAX_INLINE_COMPARISON = 64;

/** Returns -1, 0 or 1. */
export function compareBytes(left: Uint8Array, right: Uint8Array): number {
  const common = Math.min(left.length, right.length);
  for (let index = 0; index < common; index++) {
    if (index === MAX_INLINE_COMPARISON) return Buffer.compare(left, right);
    const difference = (left[index] as number) - (right[index] as number);
    if (difference !== 0) return difference < 0 ? -1 : 1;
  }
  return Math.sign(left.length - right.length);
}

const SLAB_SIZE = 16 << 10;
let slab = new ArrayBuffer(SLAB_SIZE);
let slabUsed = 0;

/**
 * Allocates zeroed bytes from a shared slab, which is ten times cheaper than a new ArrayBuffer.
 * The result keeps its slab in memory, so use it only for short-lived data.
 */
export function transientBytes(size: number): Uint8Array {
  if (size > SLAB_SIZE / 8) return new Uint8Array(size);
  if (slabUsed + size > SLAB_SIZE) {
    slab = new ArrayBuffer(SLAB_SIZE);
    slabUsed = 0;
  }
  slabUsed += size;
  return new Uint8Array(slab, slabUsed - size, size);
}

/** Returns a copy of `bytes` prefixed with `tag`, allocated with `transientBytes`. */
export function prependByte(tag: number, bytes: Uint8Array): Uint8Array {
  const tagged = transientBytes(1 + bytes.length);
  tagged[0] = tag;
  tagged.set(bytes, 1);
  return tagged;
}

/** Writes a non-negative safe integer as a big-endian u64, so that keys sort numerically. */
export function writeU53BE(bytes: Uint8Array, offset: number, value: number): void {
  const high = Math.floor(value / 2 ** 32);
  for (let index = 0; index < 4; index++) {
    bytes[offset + index] = high >>> (24 - 8 * index);
    bytes[offset + 4 + index] = value >>> (24 - 8 * index);
  }
}

export function readU53BE({ buffer, byteOffset, byteLength }: Uint8Array, offset: number): number {
  const view = new DataView(buffer, byteOffset, byteLength);
  return view.getUint32(offset) * 2 ** 32 + view.getUint32(offset + 4);
}

export function readU32BE({ buffer, byteOffset, byteLength }: Uint8Array, offset: number): number {
  return new DataView(buffer, byteOffset, byteLength).getUint32(offset);
}

export function equalBytes(left: Uint8Array, right: Uint8Array): boolean {
  return left.byteLength === right.byteLength && Buffer.compare(left, right) === 0;
}

/** Returns the smallest byte string that sorts after `bytes`. */
export function successorOf(bytes: Uint8Array): Uint8Array {
  return Buffer.concat([bytes, ZERO]);
}

/** A single part is returned without copying. */
export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array {
  if (parts.length === 1) return parts[0] as Uint8Array;
  return Buffer.concat(parts);
}

export function utf8(text: string): Uint8Array {
  return encoder.encode(text);
}

/** Length of `text` in UTF-8 bytes. */
export function utf8Size(text: string): number {
  return Buffer.byteLength(text);
}

/**
 * Replaces unpaired surrogates (left by truncation, for example) with U+FFFD, so that the text can
 * be encoded.
 */
export function toWellFormed(text: string): string {
  return text.replace(/\p{Surrogate}/gu, "\ufffd");
}

/** Throws TypeError on invalid UTF-8, because replacement characters would hide corruption. */
export function decodeUtf8(bytes: Uint8Array): string {
  return decoder.decode(bytes);
}

/** Decodes UTF-8, replacing invalid sequences with U+FFFD. */
export function decodeUtf8Lossy(bytes: Uint8Array): string {
  return lossyDecoder.decode(bytes);
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("hex");
}

/** Returns undefined unless `text` is an even number of hexadecimal digits. */
export function fromHex(text: string): Uint8Array | undefined {
  if (text.length % 2 !== 0 || !/^[0-9a-fA-F]*$/.test(text)) return undefined;
  return Buffer.from(text, "hex");
}

/** Returns the exclusive upper bound for a prefix scan, or undefined if the prefix is all 0xff. */
export function prefixEnd(prefix: Uint8Array): Uint8Array | undefined {
  let size = prefix.byteLength;
  while (size > 0 && prefix[size - 1] === 0xff) size -= 1;
  if (size === 0) return undefined;
  const end = Uint8Array.from(prefix.subarray(0, size)); // Buffer's `slice` would not copy.
  end[size - 1] = (end[size - 1] as number) + 1;
  return end;
}

/** Removes trailing characters in linear time. A pattern such as `/x+$/` takes quadratic time. */
export function trimTrailing(text: string, characters: string): string {
  let end = text.length;
  while (end > 0 && characters.includes(text.charAt(end - 1))) end -= 1;
  return text.slice(0, end);
}

export function sizeOf(chunks: readonly Uint8Array[]): number {
  return chunks.reduce((sum, { byteLength }) => sum + byteLength, 0);
}
