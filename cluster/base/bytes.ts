/** Byte string and text helpers. Byte strings are ordered lexicographically, as in LevelDB. */

export const EMPTY_BYTES: Uint8Array = new Uint8Array(0);
const ZERO = new Uint8Array(1);

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const lossyDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

export function compareBytes(left: Uint8Array, right: Uint8Array): number {
  return Buffer.compare(left, right);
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
