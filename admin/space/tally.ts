/**
 * Sums sizes by target, and finds the largest targets in bounded memory.
 *
 * A *target* names a bucket, a volume, a file system or a path in one. When too many are tracked,
 * the smaller half is dropped. The total still includes them.
 */
import {
  type Breakdown,
  NO_SIZES,
  SIZE_NAMES,
  type Sizes,
  type SpaceEntry,
} from "../view/space.ts";

const MAX_LISTED_ENTRIES = 50;
const MAX_TRACKED_ENTRIES = 10_000;

export class Tally {
  #total: Sizes = NO_SIZES;
  readonly #entries = new Map<string, SpaceEntry>();
  #hasDropped = false;

  add(entry: SpaceEntry): void {
    const known = this.#entries.get(entry.target) ?? { ...entry, ...NO_SIZES };
    // A removed bucket, volume or file system can have the name of a live one. Their shared entry
    // counts as removed only if both are.
    const isRemoved = known.isRemoved && entry.isRemoved;
    this.#entries.set(entry.target, { ...known, ...addSizes(known, entry), isRemoved });
    this.#total = addSizes(this.#total, entry);
    if (this.#entries.size <= MAX_TRACKED_ENTRIES) return;
    for (const { target } of this.#sort().slice(MAX_TRACKED_ENTRIES / 2))
      this.#entries.delete(target);
    this.#hasDropped = true;
  }

  /** Returns the largest entries and the total. Pass false if some entries were never added. */
  finish(isComplete = true): Breakdown {
    const largest = this.#sort().slice(0, MAX_LISTED_ENTRIES);
    // An entry that was dropped and added again lacks a part of its size.
    const entries = largest.map((each) =>
      this.#hasDropped ? { ...each, isEstimate: true } : each,
    );
    return { entries, total: this.#total, isComplete };
  }

  #sort(): SpaceEntry[] {
    return [...this.#entries.values()].sort((a, b) => knownBytes(b) - knownBytes(a));
  }
}

/**
 * Returns the size to sort by. A volume that is too large to scan has no total, but may have live
 * and history sizes from the controller.
 */
function knownBytes({ totalBytes, liveBytes = 0, historyBytes = 0 }: Sizes): number {
  return totalBytes ?? liveBytes + historyBytes;
}

/** A sum is unknown if one of its terms is. */
function addSizes(left: Sizes, right: Sizes): Sizes {
  const sums = SIZE_NAMES.map((name) => {
    const [first, second] = [left[name], right[name]];
    return [name, first === undefined || second === undefined ? undefined : first + second];
  });
  return { isEstimate: left.isEstimate || right.isEstimate, ...Object.fromEntries(sums) };
}
