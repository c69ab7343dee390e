/** Finds and records the data objects that a reverted page of the object map lacks (invariant B9). */

import type { CheckContext } from "../../client/damage.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { BlockEnvironment } from "../volume/environment.ts";
import type { Version } from "../volume/layers.ts";
import { VolumeLock } from "../volume/lock.ts";
import {
  listPageNumbers,
  mayReplace,
  type ObjectId,
  ObjectMap,
  pageOf,
} from "../volume/object-map.ts";
import { restartPendingWork, type VolumeRecord } from "../volume/record.ts";
import { WritableMap } from "../volume/writable-map.ts";
import { listVersions, listVolumeObjects, MAX_LISTED_OBJECTS } from "./rebuild.ts";

/** The data objects of the pages in lost PGs, by page name. */
interface Listing {
  readonly pages: Map<string, { id: string; page: number; objects: ObjectId[] }>;
  covers(volumeId: string, page: number): boolean;
}

export class UnrecordedObjects {
  /** A listing stays valid, because the unrecorded objects are older than the loss. */
  readonly #listings = new Map<PoolId, Listing>();
  readonly #maxListed: number;

  constructor(maxListed = MAX_LISTED_OBJECTS) {
    this.#maxListed = maxListed;
  }

  async report(context: CheckContext, volume: VolumeRecord): Promise<void> {
    const { name, objectSize: length } = volume;
    if (context.isSelected) return;
    for await (const { index } of this.#find(context, volume)) {
      context.report({
        subject: { kind: "volume", name },
        location: { type: "byte-range", offset: index * length, length },
        state: "damaged",
        message: "the object map has reverted to an older version",
        repair: "add the surviving data to the map",
      });
    }
  }

  async adopt(environment: BlockEnvironment, context: CheckContext, current: VolumeRecord) {
    if ((await this.#find(context, current).next()).done) return;
    const { signal } = context;
    const { lock, volume } = await VolumeLock.acquire(environment, current, { signal });
    try {
      await lock.update(restartPendingWork);
      const map = new WritableMap(lock, volume);
      for await (const object of this.#find(context, volume)) {
        await map.commit(pageOf(object.index), {
          added: { hasData: true, ...object },
          removed: [],
        });
      }
    } finally {
      await lock.release();
    }
  }

  async *#find(context: CheckContext, volume: VolumeRecord): AsyncGenerator<ObjectId> {
    const map = new ObjectMap(context.client, volume);
    for (const number of volume.isRemoving ? [] : listPageNumbers(volume)) {
      const { pool, object: page } = map.pageAddress(number);
      if (!map.usesPage(number) || !context.isLost(pool, page) || !(await map.readRecords(number)))
        continue;
      const objects = (await this.#list(context, volume, number)).pages.get(page)?.objects ?? [];
      const { versions } = await map.readPage(number);
      for (const object of await listVersions(map, objects)) {
        if (!mayReplace(object, findLayer(versions.get(object.index), object))) continue;
        if (await isUnrecorded(map, object)) yield object;
      }
    }
  }

  /** Lists the whole pool, or if that is too large, a range of this volume's pages from `first`. */
  async #list(context: CheckContext, volume: VolumeRecord, first: number): Promise<Listing> {
    const { pool } = volume;
    const known = this.#listings.get(pool);
    if (known?.covers(volume.id, first)) return known;
    const pages: Listing["pages"] = new Map();
    let [count, span] = [0, Infinity];
    const covers = (id: string, page: number) =>
      span === Infinity || (id === volume.id && page >= first && page < first + span);
    for await (const { id, page, data } of listVolumeObjects(context, pool)) {
      const { object } = new ObjectMap(context.client, { pool, id }).pageAddress(page);
      if (data === undefined || !covers(id, page) || !context.isLost(pool, object)) continue;
      if (!pages.has(object)) pages.set(object, { id, page, objects: [] });
      pages.get(object)?.objects.push(data);
      if (++count <= this.#maxListed) continue;
      span = Math.min(Math.ceil(span / 2), [...listPageNumbers(volume)].length);
      for (const [name, each] of pages)
        if (!covers(each.id, each.page) && pages.delete(name)) count -= each.objects.length;
    }
    this.#listings.set(pool, { pages, covers });
    return { pages, covers };
  }
}

async function isUnrecorded(map: ObjectMap, object: ObjectId): Promise<boolean> {
  return await map.isUnrecorded(object, findLayer(await map.readVersions(object.index), object));
}

function findLayer(versions: readonly Version[] | undefined, { layer }: ObjectId) {
  return versions?.find((version) => version.layer === layer);
}
