/**
 * The fragments of an erasure-coded object.
 *
 * Positions 0 to k - 1 are consecutive slices of the object, padded with zeros to equal length, and
 * the other m are parity. A byte range is therefore contiguous in one fragment, or in a few.
 */
import { utf8 } from "../base/bytes.ts";
import { cachedXxh64, freshXxh64, payloadChecksum, xxh64OfChunks } from "../wire/checksum.ts";
import { record, type TypeOf, u8, u53, u64 } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ErasureProfile } from "./profile.ts";
import { computeFragments } from "./reed-solomon.ts";

export const fragmentHeader = versioned(
  1,
  record({
    /** The size of the whole object. */
    size: u53,
    position: u8,
    checksum: u64,
    /** Covers the object's name, size and data. It verifies a reconstruction (invariant E2). */
    objectChecksum: u64,
  }),
);
export type FragmentHeader = TypeOf<typeof fragmentHeader>;

export interface Fragment {
  readonly header: FragmentHeader;
  readonly data: Uint8Array;
}

/** The range to read for a fragment's header without its data. */
export const HEADER_ONLY = { offset: 0, length: 0 } as const;

type ChecksummedData = Pick<Fragment, "data"> & Pick<FragmentHeader, "checksum">;

export function fragmentSize({ k }: ErasureProfile, objectSize: number): number {
  return Math.ceil(objectSize / k);
}

/** Returns the first `count` positions. */
export function listPositions(count: number): number[] {
  return Array.from({ length: count }, (_, position) => position);
}

export function isIntact({ header, data }: Fragment): boolean {
  return payloadChecksum([data], cachedXxh64) === header.checksum;
}

/** Returns all fragments in position order. Those without padding are views of `object`. */
export function encodeObject(
  profile: ErasureProfile,
  name: string,
  object: Uint8Array,
): Fragment[] {
  const { k, m } = profile;
  const size = object.byteLength;
  const length = fragmentSize(profile, size);
  const slices = listPositions(k).map((position) => {
    const slice = object.subarray(position * length, (position + 1) * length);
    const data = slice.byteLength === length ? slice : Buffer.concat([slice], length);
    return { data, checksum: payloadChecksum([data], cachedXxh64) };
  });
  const known = new Map(slices.map(({ data }, position) => [position, data]));
  const parity = computeFragments(profile, known, listPositions(k + m).slice(k));
  const objectChecksum = checksumObject(name, size, slices);
  return [...slices, ...parity.map(withChecksum)].map(({ data, checksum }, position) => ({
    header: { size, position, checksum, objectChecksum },
    data,
  }));
}

/**
 * Computes the `wanted` positions from k intact fragments with different positions. Returns
 * undefined if they do not decode to the object that was written.
 */
export function rebuildFragments(
  profile: ErasureProfile,
  name: string,
  sources: readonly Fragment[],
  wanted: readonly number[],
): Fragment[] | undefined {
  const [first] = sources;
  const known = new Map(sources.map(({ header, data }) => [header.position, data]));
  if (first === undefined || known.size < profile.k) return undefined;
  const { size, objectChecksum } = first.header;
  const all: Fragment[] = [];
  for (const source of sources) {
    const { header, data } = source;
    const fits =
      header.position < profile.k + profile.m && data.byteLength === fragmentSize(profile, size);
    if (!fits || header.objectChecksum !== objectChecksum) return undefined;
    all[header.position] = source;
  }
  const absent = [...new Set([...listPositions(profile.k), ...wanted])].filter(
    (position) => !known.has(position),
  );
  const computed = computeFragments(profile, known, absent);
  for (const [index, position] of absent.entries()) {
    const { data, checksum } = withChecksum(computed[index] as Uint8Array);
    all[position] = { header: { size, position, checksum, objectChecksum }, data };
  }
  const headers = all.slice(0, profile.k).map(({ header }) => header);
  if (checksumObject(name, size, headers) !== objectChecksum) return undefined;
  return wanted.map((position) => all[position] as Fragment);
}

/** The block checksums are cached, so sending and storing the data does not hash it again. */
function withChecksum(data: Uint8Array): ChecksummedData {
  return { data, checksum: payloadChecksum([data], freshXxh64) };
}

function checksumObject(
  name: string,
  size: number,
  slices: readonly Pick<FragmentHeader, "checksum">[],
): bigint {
  const words = [BigInt(size), ...slices.map(({ checksum }) => checksum)];
  const bytes = Buffer.alloc(8 * words.length);
  for (const [index, word] of words.entries()) bytes.writeBigUInt64LE(word, 8 * index);
  return xxh64OfChunks([bytes, utf8(name)]);
}
