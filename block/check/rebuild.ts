/** Rebuilds lost pages of the object map from the data objects and their forks (invariant B9). */

import { type CheckContext, listParsedObjects } from "../../client/damage.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { BASE_LAYER, listViews } from "../volume/layers.ts";
import {
  CONCURRENCY,
  type ObjectId,
  type ObjectMap,
  PAGE_OBJECTS,
  parseObjectName,
} from "../volume/object-map.ts";
import type { VolumeRecord } from "../volume/record.ts";

/** Maximum data objects kept in memory from one listing of a pool. */
export const MAX_LISTED_OBJECTS = 2_000_000;

interface MissingPages {
  readonly pool: PoolId;
  readonly numbers: Set<number>;
  /** The data objects by page number, for the pages that fitted into the last listing. */
  survivors: Map<number, ObjectId[]>;
}

/** Yields the pages and data objects of all volumes in a pool. */
export function listVolumeObjects(context: CheckContext, pool: PoolId) {
  return listParsedObjects(context, pool, parseObjectName);
}

/** Returns the versions that these data objects hold. Fails if one of them is unfound. */
export async function listVersions(map: ObjectMap, objects: readonly ObjectId[]) {
  const versions: ObjectId[] = [];
  await forEachConcurrently(objects, new Semaphore(CONCURRENCY), async ({ index, layer }) => {
    versions.push(...(await map.listStored(index, layer)));
  });
  return versions;
}

/**
 * Finds the data objects of missing pages, with one listing for all volumes of a pool. The listing
 * needs no lock and stays valid, because creating or deleting an object starts with a change to its page.
 * An object whose intent preceded the loss can be missed, but its write was never acknowledged.
 */
export class SurvivorSearch {
  readonly #volumes = new Map<string, MissingPages>();
  readonly #maxListed: number;

  constructor(maxListed = MAX_LISTED_OBJECTS) {
    this.#maxListed = maxListed;
  }

  setMissingPages({ id, pool }: VolumeRecord, numbers: ReadonlySet<number>): void {
    const known = this.#volumes.get(id)?.numbers;
    if (numbers.size === 0) this.#volumes.delete(id);
    else if (known?.size !== numbers.size || [...numbers].some((number) => !known.has(number)))
      this.#volumes.set(id, { pool, numbers: new Set(numbers), survivors: new Map() });
  }

  /** Yields the data objects of the volume's missing pages in batches, and forgets the volume. */
  async *take(context: CheckContext, { id }: VolumeRecord) {
    const missing = this.#volumes.get(id);
    this.#volumes.delete(id);
    while (missing !== undefined && missing.numbers.size > 0) {
      if (missing.survivors.size === 0) await this.#list(context, id, missing);
      yield missing.survivors;
      for (const number of missing.survivors.keys()) missing.numbers.delete(number);
      missing.survivors = new Map();
    }
  }

  /** Pages that do not fit are left for another listing. The first page of `first` always stays. */
  async #list(context: CheckContext, firstId: string, first: MissingPages): Promise<void> {
    const found = new Map<string, { missing: MissingPages; pages: Map<number, ObjectId[]> }>();
    for (const [id, missing] of [[firstId, first] as const, ...this.#volumes])
      if (missing.pool === first.pool)
        found.set(id, { missing, pages: new Map([...missing.numbers].map((each) => [each, []])) });
    const [, ...evictable] = [...found.values()].flatMap(({ pages }) =>
      Array.from(pages, ([number, objects]) => ({ pages, number, objects })),
    );
    let count = 0;
    for await (const { id, page, data } of listVolumeObjects(context, first.pool)) {
      const survivors = found.get(id)?.pages.get(page);
      if (data === undefined || survivors === undefined) continue;
      survivors.push(data);
      count += 1;
      while (count > this.#maxListed) {
        const last = evictable.pop();
        if (last === undefined) break;
        last.pages.delete(last.number);
        count -= last.objects.length;
      }
    }
    for (const { missing, pages } of found.values()) missing.survivors = pages;
  }
}

/**
 * A name in a lost PG may have had an object. If a view would have seen that object, it gets a
 * version entry too, so that reads fail instead of returning zeros or an older version.
 */
export async function rebuildPages(
  { wasLost, signal }: CheckContext,
  map: ObjectMap,
  volume: VolumeRecord,
  survivors: ReadonlyMap<number, readonly ObjectId[]>,
): Promise<void> {
  const views = listViews(volume);
  // The base layer holds only copies of the parent's data.
  const lowest = volume.parent === undefined ? BASE_LAYER : BASE_LAYER + 1;
  const isLost = (object: ObjectId) => wasLost(volume.pool, map.dataAddress(object).object);
  // History adds thousands of layers, so each view is searched only down to its first version.
  const findLost = (index: number, existing: readonly number[]): ObjectId[] => {
    const settled = new Set(existing);
    return views.flatMap(({ ranges, objectCount }) => {
      for (const [first, last] of index < objectCount ? ranges : []) {
        for (let layer = last; layer >= Math.max(first, lowest); layer--) {
          if (settled.has(layer)) return [];
          settled.add(layer);
          const object = { index, layer };
          if (isLost(object)) return object;
        }
      }
      return [];
    });
  };
  for (const [number, names] of survivors) {
    signal.throwIfAborted();
    const objects = await listVersions(map, names);
    // A lost object may have replaced the fork of an interrupted write (invariant B27).
    const replacements = objects.flatMap(({ index, layer, home }) =>
      home !== undefined && isLost({ index, layer }) ? { index, layer } : [],
    );
    const slots = Array.from({ length: PAGE_OBJECTS }, (): number[] => []);
    for (const { index, layer } of objects) slots[index % PAGE_OBJECTS]?.push(layer);
    const lost = slots.flatMap((existing, slot) =>
      findLost(number * PAGE_OBJECTS + slot, existing),
    );
    await map.restorePage(number, volume, [...objects, ...replacements, ...lost]);
  }
}
