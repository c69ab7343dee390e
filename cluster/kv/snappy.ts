/** Decompressor for Snappy's block format, which LevelDB uses for table blocks. */

/** Returns undefined if the input is malformed or would exceed `maxSize`. */
export function snappyUncompress(bytes: Uint8Array, maxSize: number): Uint8Array | undefined {
  const reader = { bytes, at: 0 };
  const size = readVarint(reader);
  if (size === undefined || size > maxSize) return undefined;
  const out = new Uint8Array(size);
  let length = 0;
  while (reader.at < bytes.byteLength) {
    const tag = bytes[reader.at] ?? 0;
    reader.at += 1;
    const readElement = (tag & 3) === 0 ? readLiteral : readCopy;
    const end = readElement(reader, tag, { out, length });
    if (end === undefined) return undefined;
    length = end;
  }
  return length === size ? out : undefined;
}

export interface ByteReader {
  readonly bytes: Uint8Array;
  at: number;
}

/** Returns undefined if the input is truncated or the value exceeds 2^53 - 1. */
export function readVarint(reader: ByteReader): number | undefined {
  let value = 0;
  for (let factor = 1; factor <= 2 ** 49; factor *= 128) {
    const byte = reader.bytes[reader.at];
    if (byte === undefined) return undefined;
    reader.at += 1;
    value += (byte & 0x7f) * factor;
    if (byte < 0x80) return value <= Number.MAX_SAFE_INTEGER ? value : undefined;
  }
  return undefined;
}

/** Reads a varint length and that many bytes, or fewer if the input is truncated. */
export function readSizedBytes(reader: ByteReader): Uint8Array {
  const size = readVarint(reader) ?? 0;
  reader.at += size;
  return reader.bytes.subarray(reader.at - size, reader.at);
}

interface Output {
  readonly out: Uint8Array;
  readonly length: number;
}

function readLiteral(reader: ByteReader, tag: number, { out, length }: Output): number | undefined {
  const short = tag >> 2;
  const lengthSize = short < 60 ? 0 : short - 59;
  const size = lengthSize === 0 ? short + 1 : readLittleEndian(reader, lengthSize) + 1;
  const literal = reader.bytes.subarray(reader.at, reader.at + size);
  reader.at += size;
  if (literal.byteLength !== size || length + size > out.byteLength) return undefined;
  out.set(literal, length);
  return length + size;
}

function readCopy(reader: ByteReader, tag: number, { out, length }: Output): number | undefined {
  const kind = tag & 3;
  const size = kind === 1 ? ((tag >> 2) & 7) + 4 : (tag >> 2) + 1;
  const offset =
    kind === 1
      ? (tag >> 5) * 256 + readLittleEndian(reader, 1)
      : readLittleEndian(reader, kind === 2 ? 2 : 4);
  if (offset === 0 || offset > length || length + size > out.byteLength) return undefined;
  // Copy byte by byte: the source may overlap the destination, which repeats the pattern.
  for (let at = length; at < length + size; at++) out[at] = out[at - offset] as number;
  return length + size;
}

/** Reads missing bytes as zeros. Truncation is left for later checks to detect. */
function readLittleEndian(reader: ByteReader, size: number): number {
  let value = 0;
  for (let index = 0; index < size; index++) {
    value += (reader.bytes[reader.at + index] ?? 0) * 256 ** index;
  }
  reader.at += size;
  return value;
}
