/** Finds and records the data objects that a reverted page of the object map lacks (invariant B9). */

import type { CheckContext } from "../../client/damage.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { BlockEnvironment } from "../volume/environment.ts";
import type { Version } from "../volume/layers.ts";
import { VolumeLock } from "../volume/lock.ts";
import { listPageNumbers, type ObjectId, ObjectMap, pageOf } from "../volume/object-map.ts";
import { restartPendingWork, type VolumeRecord } from "../volume/record.ts";
import { WritableMap } from "../volume/writable-map.ts";
import { listVolumeObjects } from "./rebuild.ts";

export class UnrecordedObjects {
  /**
   * The data objects of the pages in lost PGs, by pool and page name. One listing serves all volumes
   * and stays valid, because the unrecorded objects are older than the loss.
   */
  readonly #listings = new Map<PoolId, Map<string, ObjectId[]>>();

  async report(context: CheckContext, volume: VolumeRecord): Promise<void> {
    const { name, objectSize: length } = volume;
    if (context.isSelected) return;
    for (const { index } of await this.#find(context, volume)) {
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
    const objects = await this.#find(context, current);
    if (objects.length === 0) return;
    const { signal } = context;
    const { lock, volume } = await VolumeLock.acquire(environment, current, { signal });
    try {
      await lock.update(restartPendingWork);
      const map = new WritableMap(lock, volume);
      for (const object of objects) {
        if (!(await isUnrecorded(map, object))) continue;
        await map.commit(pageOf(object.index), {
          added: { hasData: true, ...object },
          removed: [],
        });
      }
    } finally {
      await lock.release();
    }
  }

  async #find(context: CheckContext, volume: VolumeRecord): Promise<ObjectId[]> {
    const map = new ObjectMap(context.client, volume);
    const found: ObjectId[] = [];
    for (const number of volume.isRemoving ? [] : listPageNumbers(volume)) {
      const { pool, object: page } = map.pageAddress(number);
      if (!map.usesPage(number) || !context.isLost(pool, page) || !(await map.readRecords(number)))
        continue;
      const objects = (await this.#list(context, pool)).get(page) ?? [];
      const { versions } = await map.readPage(number);
      for (const object of objects) {
        if (findLayer(versions.get(object.index), object)?.hasData) continue;
        if (await isUnrecorded(map, object)) found.push(object);
      }
    }
    return found;
  }

  async #list(context: CheckContext, pool: PoolId): Promise<Map<string, ObjectId[]>> {
    const known = this.#listings.get(pool);
    if (known !== undefined) return known;
    const pages = new Map<string, ObjectId[]>();
    for await (const { id, page, data } of listVolumeObjects(context, pool)) {
      const { object } = new ObjectMap(context.client, { pool, id }).pageAddress(page);
      if (data === undefined || !context.isLost(pool, object)) continue;
      if (!pages.has(object)) pages.set(object, []);
      pages.get(object)?.push(data);
    }
    this.#listings.set(pool, pages);
    return pages;
  }
}

async function isUnrecorded(map: ObjectMap, object: ObjectId): Promise<boolean> {
  return await map.isUnrecorded(object, findLayer(await map.readVersions(object.index), object));
}

function findLayer(versions: readonly Version[] | undefined, { layer }: ObjectId) {
  return versions?.find((version) => version.layer === layer);
}
