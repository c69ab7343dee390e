/**
 * Ceph's "rbd diff v1" format. A banner is followed by records that each start with a tag byte.
 * Integers are little-endian. The first three kinds are optional, and precede all others.
 *
 *   f  u32 length, name     the start snapshot
 *   t  u32 length, name     the end snapshot
 *   s  u64 size             the size at the end
 *   w  u64 offset, u64 length, data
 *   z  u64 offset, u64 length          a range of zeros
 *   e                                  the end of the diff
 */

import type { ByteRange } from "../../client/striping.ts";
import { decodeUtf8Lossy, equalBytes, utf8 } from "../../cluster/base/bytes.ts";
import { type OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { checkName, MAX_VOLUME_SIZE } from "../volume/record.ts";
import type { Extent, Input } from "./transfer.ts";

const BANNER = utf8("rbd diff v1\n");
const MAX_NAME_BYTES = 128;

export interface DiffHeader {
  readonly from?: string | undefined;
  readonly to?: string | undefined;
  readonly size?: number | undefined;
}

export interface DiffRecord extends ByteRange {
  readonly hasData: boolean;
  /** The offset in the input just after the record's fields, which is where its data starts. */
  readonly position: number;
}

export async function* encodeDiff(
  { from, to, size }: DiffHeader,
  extents: AsyncIterable<Extent> | Iterable<Extent>,
): AsyncGenerator<Uint8Array> {
  yield BANNER;
  if (from !== undefined) yield encodeName("f", from);
  if (to !== undefined) yield encodeName("t", to);
  if (size !== undefined) yield encodeIntegers("s", size);
  for await (const { offset, length, data } of extents) {
    yield encodeIntegers(data === undefined ? "z" : "w", offset, length);
    if (data !== undefined) yield data;
  }
  yield utf8("e");
}

function encodeName(tag: string, name: string): Uint8Array {
  const bytes = Buffer.from(`${tag}\0\0\0\0${name}`);
  bytes.writeUInt32LE(bytes.byteLength - 5, 1);
  return bytes;
}

function encodeIntegers(tag: string, ...values: readonly number[]): Uint8Array {
  const bytes = Buffer.alloc(1 + 8 * values.length, tag);
  for (const [at, value] of values.entries()) bytes.writeBigUInt64LE(BigInt(value), 1 + 8 * at);
  return bytes;
}

/** Parses a diff in constant memory. Malformed input throws OperationError with the code INVALID. */
export class DiffReader {
  readonly #input: Input;
  #position = 0;
  /** The tag that ended the header. */
  #tag = "";

  constructor(input: Input) {
    this.#input = input;
  }

  async readHeader(): Promise<DiffHeader> {
    if (!equalBytes(await this.#input.read(0, BANNER.byteLength), BANNER))
      throw usageError('the input is not a diff in the format "rbd diff v1"');
    this.#position = BANNER.byteLength;
    const header: { from?: string; to?: string; size?: number } = {};
    for (;;) {
      this.#tag = await this.#readTag();
      if (this.#tag === "f" && header.from === undefined) header.from = await this.#readName();
      else if (this.#tag === "t" && header.to === undefined) header.to = await this.#readName();
      else if (this.#tag === "s" && header.size === undefined) {
        header.size = Number((await this.#take(8)).readBigUInt64LE());
        if (header.size > MAX_VOLUME_SIZE) throw this.#malformed("the volume size is too large");
      } else return header;
    }
  }

  /**
   * Yields the records after the header, which must lie within `size` bytes. With a pipe, the caller
   * must read all the data of one record before it asks for the next.
   */
  async *readRecords(size: number): AsyncGenerator<DiffRecord> {
    for (let tag = this.#tag; tag !== "e"; tag = await this.#readTag()) {
      if (tag !== "w" && tag !== "z")
        throw this.#malformed(`unexpected record type 0x${tag.charCodeAt(0).toString(16)}`);
      const fields = await this.#take(16);
      const [offset, length] = [fields.readBigUInt64LE(0), fields.readBigUInt64LE(8)];
      if (offset + length > size)
        throw this.#malformed(`${length} bytes at offset ${offset} exceed the size of ${size}`);
      const [position, hasData] = [this.#position, tag === "w"];
      if (hasData) this.#position += Number(length);
      yield { offset: Number(offset), length: Number(length), hasData, position };
    }
    if ((await this.#input.read(this.#position, 1)).byteLength > 0)
      throw this.#malformed("data follows the end record");
  }

  async readData(position: number, length: number): Promise<Uint8Array> {
    const data = await this.#input.read(position, length);
    if (data.byteLength === length) return data;
    throw usageError("the diff is truncated: it has no end record");
  }

  async #readTag(): Promise<string> {
    return (await this.#take(1)).toString("latin1");
  }

  async #readName(): Promise<string> {
    const length = (await this.#take(4)).readUInt32LE();
    if (length > MAX_NAME_BYTES) throw this.#malformed(`a snapshot name has ${length} bytes`);
    return checkName("snapshot", decodeUtf8Lossy(await this.#take(length)));
  }

  async #take(length: number): Promise<Buffer> {
    const bytes = Buffer.from(await this.readData(this.#position, length));
    this.#position += length;
    return bytes;
  }

  #malformed(problem: string): OperationError {
    return usageError(`the diff is corrupt near byte ${this.#position}: ${problem}`);
  }
}
