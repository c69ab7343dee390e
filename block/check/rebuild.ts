/** Rebuilds lost pages of the object map from the names of the data objects (invariant B9). */

import { type CheckContext, listParsedObjects } from "../../client/damage.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { BASE_LAYER, findGarbage, listLayers, listViews } from "../volume/layers.ts";
import {
  type ObjectId,
  type ObjectMap,
  PAGE_OBJECTS,
  parseObjectName,
} from "../volume/object-map.ts";
import type { VolumeRecord } from "../volume/record.ts";

interface MissingPages {
  readonly pool: PoolId;
  readonly numbers: ReadonlySet<number>;
  /** The data objects by page number, once the pool has been listed. */
  survivors?: Map<number, ObjectId[]>;
}

/** Yields the pages and data objects of all volumes in a pool. */
export function listVolumeObjects(context: CheckContext, pool: PoolId) {
  return listParsedObjects(context, pool, parseObjectName);
}

/**
 * Finds the data objects of missing pages, with one listing for all volumes of a pool. The listing
 * needs no lock and stays valid, because creating or deleting an object starts with a change to its page.
 */
export class SurvivorSearch {
  readonly #volumes = new Map<string, MissingPages>();

  setMissingPages({ id, pool }: VolumeRecord, numbers: ReadonlySet<number>): void {
    const known = this.#volumes.get(id)?.numbers;
    if (numbers.size === 0) this.#volumes.delete(id);
    else if (known?.size !== numbers.size || [...numbers].some((number) => !known.has(number)))
      this.#volumes.set(id, { pool, numbers });
  }

  /** Returns the data objects of each of the volume's missing pages, and forgets the volume. */
  async take(context: CheckContext, { id, pool }: VolumeRecord): Promise<Map<number, ObjectId[]>> {
    const missing = this.#volumes.get(id);
    if (missing !== undefined && missing.survivors === undefined) await this.#list(context, pool);
    this.#volumes.delete(id);
    return missing?.survivors ?? new Map();
  }

  async #list(context: CheckContext, pool: PoolId): Promise<void> {
    const found = new Map<string, { missing: MissingPages; pages: Map<number, ObjectId[]> }>();
    for (const [id, missing] of this.#volumes)
      if (missing.pool === pool)
        found.set(id, { missing, pages: new Map([...missing.numbers].map((each) => [each, []])) });
    for await (const { id, page, data } of listVolumeObjects(context, pool))
      if (data !== undefined) found.get(id)?.pages.get(page)?.push(data);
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
  const layers = new Set(views.flatMap(listLayers));
  // The base layer holds only copies of the parent's data.
  if (volume.parent !== undefined) layers.delete(BASE_LAYER);
  const findLost = (index: number, existing: readonly number[]): ObjectId[] => {
    const lost = [...layers].filter(
      (layer) =>
        wasLost(volume.pool, map.dataAddress({ index, layer }).object) && !existing.includes(layer),
    );
    const all = [...existing, ...lost].sort((left, right) => left - right);
    const versions = all.map((layer) => ({ layer, hasData: true }));
    const hidden = new Set(findGarbage(views, index, versions).map(({ layer }) => layer));
    return lost.filter((layer) => !hidden.has(layer)).map((layer) => ({ index, layer }));
  };
  for (const [number, objects] of survivors) {
    signal.throwIfAborted();
    const slots = Array.from({ length: PAGE_OBJECTS }, (): number[] => []);
    for (const { index, layer } of objects) slots[index % PAGE_OBJECTS]?.push(layer);
    const lost = slots.flatMap((existing, slot) =>
      findLost(number * PAGE_OBJECTS + slot, existing),
    );
    await map.restorePage(number, volume, [...objects, ...lost]);
  }
}
