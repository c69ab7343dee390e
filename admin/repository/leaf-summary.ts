/**
 * The summary of a tree's leaf (see tree.ts), which is stored as the value of the leaf's item in
 * its parent. It has all that a later backup needs to reuse the leaf without reading it
 * (invariant P28). Earlier builds write an empty value, and ignore this one.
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
    /** The positions of the blobs that have their own chunks, as ranges. `end` is exclusive. */
    runs: list(record({ first: u32, end: u32 }), { max: MAX_NODE_ITEMS }),
    /** The bytes used in each pack, by position. */
    packs: map(u32, u32, { max: MAX_NODE_ITEMS }),
    /**
     * A digest of the leaf's key range and of the source's version of that range. A later backup
     * that computes the same token knows that the leaf is unchanged. Unset if the leaf has flaws,
     * was not fully compared with the source, or the source had no version.
     */
    token: optional(str),
  }),
);
export type LeafSummary = TypeOf<typeof leafSummary>;

/** Returns a summary without a token. `count` is stored as it is. */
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

/**
 * Returns the positions of the packs from which a leaf's blobs should be moved, so that a restore
 * can cache the remaining ones. Of the packs that hold little of the leaf, the largest CACHED_PACKS
 * / 2 may stay.
 */
export function findScatteredPacks({ packs }: LeafSummary): Set<number> {
  const minor = [...packs].filter(([, bytes]) => bytes < CHUNK_SIZE / 4);
  const excess = minor.sort((left, right) => right[1] - left[1]).slice(CACHED_PACKS / 2);
  return new Set(excess.map(([position]) => position));
}
