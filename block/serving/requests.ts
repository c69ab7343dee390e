/** The parts of request handling that the NBD server and the iSCSI target share. */
import type { ByteRange } from "../../client/striping.ts";
import type { ReadPart, VolumeReader } from "../volume/reader.ts";

/** The memory charged for each object operation. It also bounds their number in the process. */
export const OPERATION_COST = 16 << 10;
/** Commands without a payload work on about this many objects at a time. */
export const MAX_CHARGED_OPERATIONS = 32;
/** A list of extents covers at most this many objects. The client asks again for the rest. */
export const MAX_STATUS_OBJECTS = 8_192;
/** Shared by all connections. Never modify it. */
export const ZEROS = Buffer.alloc(4 << 20);

export interface Extent {
  length: number;
  readonly isAllocated: boolean;
}

/** Estimates the memory that a request needs, in bytes. */
export function estimateMemory(range: ByteRange, objectSize: number, hasData: boolean): number {
  const { offset, length } = range;
  const objectCount = Math.max(1, Math.ceil(((offset % objectSize) + length) / objectSize));
  if (hasData) return length + objectCount * OPERATION_COST;
  return Math.min(objectCount, MAX_CHARGED_OPERATIONS) * OPERATION_COST;
}

export function* fillHoles(parts: readonly ReadPart[]): Generator<Uint8Array> {
  for (const part of parts) {
    if (typeof part !== "number") yield part;
    else for (let rest = part; rest > 0; rest -= ZEROS.length) yield ZEROS.subarray(0, rest);
  }
}

/** Returns consecutive extents from the start of the range. They may not reach its end. */
export async function listExtents(
  reader: VolumeReader,
  range: ByteRange,
  maxCount: number,
): Promise<Extent[]> {
  const { objectSize } = reader;
  const { offset } = range;
  const length = Math.min(range.length, MAX_STATUS_OBJECTS * objectSize - (offset % objectSize));
  const extents: Extent[] = [];
  let position = offset;
  const extendTo = (end: number, isAllocated: boolean): void => {
    const last = extents.at(-1);
    if (last?.isAllocated === isAllocated) last.length += end - position;
    else if (end > position) extents.push({ length: end - position, isAllocated });
    position = end;
  };
  for await (const part of reader.listAllocated({ offset, length })) {
    const start = part.index * objectSize + part.offset;
    extendTo(start, false);
    extendTo(start + part.length, true);
    if (extents.length > maxCount) break;
  }
  extendTo(offset + length, false);
  return extents.slice(0, maxCount);
}
