/**
 * The value of a leaf's item in its parent. It has all that a later backup needs to take over the leaf
 * without reading it (invariant P28). Earlier builds write an empty value, and ignore this one.
 */
import {
  list,
  map,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { CHUNK_SIZE } from "./series.ts";
import { CACHED_PACKS, MAX_NODE_ITEMS, type TreeItem } from "./tree.ts";

export const leafSummary = versioned(
  1,
  record({
    /** The total size of the blobs. */
    size: u53,
    flawCount: u32,
    /** The number of items that the source's `census` counts. */
    count: u32,
    /** The positions of the blobs that have their own chunks. */
    runs: list(record({ first: u32, end: u32 }), { max: MAX_NODE_ITEMS }),
    /** The bytes used in each pack, by position. */
    packs: map(u32, u32, { max: MAX_NODE_ITEMS }),
    /** A digest of the leaf's key range and of the source's version of it. Unset unless the two were equal. */
    token: optional(str),
  }),
);
export type LeafSummary = TypeOf<typeof leafSummary>;

export function summarizeLeaf(items: readonly TreeItem[], count = 0): LeafSummary {
  const runs: { first: number; end: number }[] = [];
  const packs = new Map<number, number>();
  let size = 0;
  let flawCount = 0;
  for (const { blob, flaw } of items) {
    if (flaw !== undefined) flawCount += 1;
    if (blob === undefined) continue;
    const { position, length, digest } = blob;
    const run = runs.at(-1);
    size += length;
    if (digest === undefined) packs.set(position, (packs.get(position) ?? 0) + length);
    else if (run?.end === position) run.end += 1;
    else runs.push({ first: position, end: position + 1 });
  }
  return { size, flawCount, count, runs, packs };
}

/** Returns the packs that contribute least to a leaf, if a restore could not cache all of them. */
export function findScatteredPacks({ packs }: LeafSummary): Set<number> {
  const minor = [...packs].filter(([, bytes]) => bytes < CHUNK_SIZE / 4);
  const excess = minor.sort((left, right) => right[1] - left[1]).slice(CACHED_PACKS / 2);
  return new Set(excess.map(([position]) => position));
}
