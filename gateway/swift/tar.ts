/** Reads the regular files of a tar stream in ustar, pax or GNU format. */
import { concatBytes } from "../../cluster/base/bytes.ts";
import type { ByteSource } from "../service/object-data.ts";
import { SwiftError } from "./swift-error.ts";

const BLOCK_BYTES = 512;
const CHUNK_BYTES = 256 << 10;
const MAX_EXTENDED_HEADER_BYTES = 64 << 10;
/** Maximum headers per archive, including those of directories and extended headers. */
const MAX_HEADERS = 100_000;
const CHECKSUM = { start: 148, end: 156 };

export interface TarFile {
  readonly name: string;
  readonly size: number;
  /** The pax attributes. */
  readonly attributes: ReadonlyMap<string, string>;
  /** Valid until the next file is requested. Unread bytes are skipped. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

export async function* readTar(source: ByteSource): AsyncGenerator<TarFile> {
  const readExactly = async (size: number): Promise<Buffer> => {
    const bytes = size === 0 ? new Uint8Array() : concatBytes(...(await source.next(size)));
    if (bytes.byteLength < size) throw invalidTar("it is truncated");
    return Buffer.from(bytes.buffer, bytes.byteOffset, size);
  };
  let unreadBytes = 0;
  async function* readData(): AsyncGenerator<Uint8Array> {
    while (unreadBytes > 0) {
      const chunk = await readExactly(Math.min(unreadBytes, CHUNK_BYTES));
      unreadBytes -= chunk.byteLength;
      yield chunk;
    }
  }
  let attributes = new Map<string, string>();
  for (let count = 0; count < MAX_HEADERS; count++) {
    const block = await readExactly(BLOCK_BYTES);
    if (block.every((byte) => byte === 0)) {
      // The checksum of a compressed archive is verified only at the end of the stream.
      while ((await source.next(CHUNK_BYTES)).length > 0);
      return;
    }
    const { name, size: headerSize, type } = parseHeader(block);
    // The size field of a file of 8 GiB or more is zero, and a pax attribute has its size.
    const paxSize = "xLK".includes(type) ? undefined : attributes.get("size");
    if (paxSize !== undefined && !/^\d{1,15}$/.test(paxSize)) throw invalidTar("a size is invalid");
    const size = Number(paxSize ?? headerSize);
    unreadBytes = size;
    if (type === "x" || type === "L") {
      if (size > MAX_EXTENDED_HEADER_BYTES) throw invalidTar("an extended header is too large");
      const data = await readExactly(size);
      unreadBytes = 0;
      attributes = type === "x" ? parseAttributes(data) : attributes.set("path", readText(data));
    } else if (type !== "K") {
      if (type === "S" || attributes.has("GNU.sparse.name") || attributes.has("GNU.sparse.size")) {
        throw invalidTar("sparse files are not supported");
      }
      const path = attributes.get("path") ?? name;
      if (type === "0") yield { name: path, size, attributes, chunks: readData() };
      attributes = new Map();
    }
    unreadBytes += (BLOCK_BYTES - (size % BLOCK_BYTES)) % BLOCK_BYTES;
    for await (const _skipped of readData());
  }
  throw invalidTar(`it has more than ${MAX_HEADERS} entries`);
}

function parseHeader(block: Buffer): { name: string; size: number; type: string } {
  const field = (start: number, end: number) => readText(block.subarray(start, end));
  const octal = (start: number, end: number) => {
    const text = field(start, end).trim();
    if (!/^[0-7]+$/.test(text)) throw invalidTar("a header has an invalid number");
    return Number.parseInt(text, 8);
  };
  // The checksum is computed with spaces in its own field.
  const sum = block.reduce(
    (total, byte, at) => total + (at >= CHECKSUM.start && at < CHECKSUM.end ? 0x20 : byte),
    0,
  );
  if (sum !== octal(CHECKSUM.start, CHECKSUM.end)) throw invalidTar("a header has a bad checksum");
  const prefix = field(257, 263) === "ustar" ? field(345, 500) : "";
  const name = prefix === "" ? field(0, 100) : `${prefix}/${field(0, 100)}`;
  return { name, size: octal(124, 136), type: field(156, 157) || "0" };
}

function readText(bytes: Buffer): string {
  const end = bytes.indexOf(0);
  return bytes.toString("utf8", 0, end < 0 ? undefined : end);
}

/** Each record is `<length> <name>=<value>\n`, where the length counts the whole record. */
function parseAttributes(data: Buffer): Map<string, string> {
  const attributes = new Map<string, string>();
  for (let start = 0; start < data.length;) {
    const [space, equals] = [data.indexOf(" ", start), data.indexOf("=", start)];
    const end = start + Number(data.toString("latin1", start, Math.max(start, space)));
    if (!(Number.isInteger(end) && space < equals && equals < end && end <= data.length)) {
      throw invalidTar("an extended header is malformed");
    }
    attributes.set(
      data.toString("utf8", space + 1, equals),
      data.toString("utf8", equals + 1, end - 1),
    );
    start = end;
  }
  return attributes;
}

function invalidTar(reason: string): SwiftError {
  return new SwiftError(400, `Invalid Tar File: ${reason}.`);
}
