/**
 * One listing of each data pool for all file systems of a check. Otherwise the cost of a check would
 * be the number of file systems times the size of the pool. Repairs always list the pool themselves.
 */
import { type CheckContext, isUnavailable } from "../../client/damage.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { listObjects } from "./objects.ts";

/** At this limit, which is about 64 MB, the largest file system is dropped from the listing. */
const MAX_SHARED_OBJECTS = 4_000_000;

interface DataObjects {
  readonly numbers: number[];
  readonly sizes: number[];
}

/** By file system ID. */
type PoolListing = Map<string, DataObjects | "dropped">;

export class SharedListing {
  readonly #pools = new Map<PoolId, PoolListing | "unlisted" | "unavailable">();

  /**
   * Returns the data objects that the file system had earlier in this check, or undefined if the caller
   * has to list them. The first caller does, so that checking one file system needs no extra memory.
   */
  async find(context: CheckContext, id: string, pool: PoolId): Promise<DataObjects | undefined> {
    const known = this.#pools.get(pool);
    const listing = known === "unlisted" ? await listPool(context, pool) : (known ?? "unlisted");
    this.#pools.set(pool, listing);
    if (typeof listing === "string") return undefined;
    const objects = listing.get(id) ?? { numbers: [], sizes: [] };
    // A file system is checked again after a repair, which needs a new listing.
    listing.set(id, "dropped");
    return objects === "dropped" ? undefined : objects;
  }
}

async function listPool(context: CheckContext, pool: PoolId): Promise<PoolListing | "unavailable"> {
  const listing: PoolListing = new Map();
  let count = 0;
  try {
    for await (const { id, kind, number, size } of listObjects(context, pool)) {
      const objects = listing.get(id) ?? { numbers: [], sizes: [] };
      if (kind !== "data" || objects === "dropped") continue;
      listing.set(id, objects);
      objects.numbers.push(number);
      objects.sizes.push(size);
      if (++count > MAX_SHARED_OBJECTS) count -= dropLargest(listing);
    }
    return listing;
  } catch (error) {
    if (!isUnavailable(error)) throw error;
    return "unavailable";
  }
}

/** Returns the number of objects dropped. */
function dropLargest(listing: PoolListing): number {
  let largest = { id: "", count: 0 };
  for (const [id, objects] of listing)
    if (objects !== "dropped" && objects.numbers.length > largest.count)
      largest = { id, count: objects.numbers.length };
  listing.set(largest.id, "dropped");
  return largest.count;
}
