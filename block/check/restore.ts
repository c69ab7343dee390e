/**
 * Restores a lost catalog (invariant B9). Each volume gets the newest record among the backup and
 * the copies in its map pages, extended to cover all the objects that carry its ID.
 */

import {
  type CatalogState,
  recoveredName,
  renameDuplicates,
} from "../../client/catalog-checker.ts";
import type { CheckContext, Problem } from "../../client/damage.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { Catalog } from "../volume/catalog.ts";
import type { BlockEnvironment } from "../volume/environment.ts";
import { RESTORED_LAYER_GAP } from "../volume/layers.ts";
import { EVICT_MS } from "../volume/lock.ts";
import {
  CONCURRENCY,
  listPageNumbers,
  ObjectMap,
  PAGE_OBJECTS,
  withPages,
} from "../volume/object-map.ts";
import {
  createRecord,
  DEFAULT_OBJECT_SIZE,
  FIRST_LAYER,
  hiddenSnapshotName,
  isHidden,
  isUnusedSnapshot,
  MAX_BRANCHES,
  MAX_STORED_SNAPSHOTS,
  type Parent,
  restartPendingWork,
  type VolumeRecord,
} from "../volume/record.ts";
import { countClones } from "../volume/snapshots.ts";
import { listVolumeObjects, rebuildPages, SurvivorSearch } from "./rebuild.ts";

/** A summary of the objects that carry one volume's ID. */
interface Footprint {
  readonly pool: PoolId;
  /** The pages that exist or have data objects. */
  readonly pages: Set<number>;
  readonly dataPages: Set<number>;
  objectSpan: number;
  maxLayer: number;
  maxSize: number;
}

type Records = Map<string, VolumeRecord>;

/** Whether the backup or the data objects prove that the catalog has been reverted to an older version. */
export async function isCatalogStale(
  context: CheckContext,
  catalog: Catalog,
  pools: readonly PoolId[],
): Promise<boolean> {
  const saved = await catalog.readBackup(context);
  const before = await readCatalog(catalog);
  if (saved.some(({ id, revision }) => revision > (before.get(id)?.revision ?? revision)))
    return true;
  const footprints = await readFootprints(context, pools);
  const after = await readCatalog(catalog);
  return [...footprints].some(([id, { dataPages, maxLayer, objectSpan }]) => {
    const volume = after.get(id);
    if (dataPages.size === 0 || volume?.isRemoving) return false;
    if (volume === undefined) return !before.has(id);
    if (maxLayer > volume.layer || objectSpan > volume.objectSpan) return true;
    const map = new ObjectMap(context.client, volume);
    return [...dataPages].some((number) => !map.usesPage(number));
  });
}

/** Returns the best record of each volume, given those of the backup and the catalog. Changes nothing. */
export async function planRecords(
  { clock, newId }: BlockEnvironment,
  context: CheckContext,
  pools: readonly PoolId[],
  candidates: VolumeRecord[],
): Promise<VolumeRecord[]> {
  const footprints = await readFootprints(context, pools);
  const records: Records = new Map();
  for (const volume of candidates.sort((left, right) => left.revision - right.revision)) {
    if (footprints.has(volume.id) || !wasRemoved(context, volume)) records.set(volume.id, volume);
  }
  for (const [id, footprint] of footprints) {
    const known = await findNewestRecord(context, id, footprint, records.get(id));
    records.set(id, known ?? guessRecord(id, footprint, clock.wallMs()));
  }
  // A volume that has objects keeps its name.
  const rank = ({ id }: VolumeRecord) => Number(!footprints.has(id));
  const ranked = [...records.values()].sort((left, right) => rank(left) - rank(right));
  for (const volume of renameDuplicates(ranked)) records.set(volume.id, volume);
  relinkClones(records);
  replaceLostClones(records, newId);
  return [...records.values()].map((volume) => {
    const footprint = footprints.get(volume.id);
    return footprint ? coverObjects(volume, footprint) : volume;
  });
}

/** Replaces a catalog that is missing, stale or has corrupt records. */
export async function restoreCatalog(
  environment: BlockEnvironment,
  context: CheckContext,
  pools: readonly PoolId[],
): Promise<void> {
  const { clock, client } = environment;
  const catalog = new Catalog(environment);
  const saved = await catalog.readBackup(context);
  const suspended = await catalog.suspend();
  // The lock holders may be unknown, but they cannot renew their leases without the catalog.
  await sleep(clock, EVICT_MS);
  const records: Records = new Map();
  const planned = await planRecords(environment, context, pools, [...saved, ...suspended]);
  await forEachConcurrently(planned, new Semaphore(CONCURRENCY), async (volume) => {
    records.set(volume.id, await fence(environment, volume));
  });

  // Pages are rebuilt before the new top layers exist, in which nothing can have been lost.
  const search = new SurvivorSearch();
  for (const volume of records.values()) {
    const lost = listLostPages(context, volume);
    search.setMissingPages(volume, new Set(lost));
    records.set(volume.id, withPages(volume, lost));
  }
  for (const volume of records.values())
    for await (const survivors of search.take(context, volume))
      await rebuildPages(context, new ObjectMap(client, volume), volume, survivors);
  context.signal.throwIfAborted();
  const current = findCurrentRecords(context, catalog, suspended);
  const restored = [...records].map(([id, volume]) => resetRecord(volume, current.get(id)));
  await catalog.restore(restored, suspended);
}

/** Lists the grants that a restore cannot keep, as far as the backup and the catalog know them. */
export async function listDroppedGrants(
  context: CheckContext,
  catalog: Catalog,
  state: CatalogState,
): Promise<Problem[]> {
  const stored = state === "missing" ? [] : (await catalog.survey()).records;
  const current = findCurrentRecords(context, catalog, stored);
  const saved = await catalog.readBackup(context);
  const messages = new Set<string>();
  for (const { id, name, grants, initiators = [] } of [...saved, ...stored]) {
    if (current.has(id)) continue;
    const iscsiGrants = [...initiators].map(([initiator, { access }]) => [initiator, access]);
    for (const [client, access] of [...grants, ...iscsiGrants])
      messages.add(`the ${access} grant of ${client} for volume ${name} may have been revoked`);
  }
  const repair = "drop the grant; if it is still needed, run kelp volume grant afterwards";
  return [...messages].map((message) => ({ state: "damaged", message, repair }));
}

/** The catalog's intact records are current, unless it is in a lost PG. */
function findCurrentRecords({ isLost }: CheckContext, { address }: Catalog, all: VolumeRecord[]) {
  return new Map(isLost(address.pool, address.object) ? [] : all.map((each) => [each.id, each]));
}

/** Omits corrupt records. */
export async function readCatalog(catalog: Catalog): Promise<Records> {
  return new Map((await catalog.survey()).records.map((volume) => [volume.id, volume]));
}

async function readFootprints(context: CheckContext, pools: readonly PoolId[]) {
  const footprints = new Map<string, Footprint>();
  for (const pool of pools) {
    const objects = listVolumeObjects(context, pool);
    await forEachConcurrently(objects, new Semaphore(CONCURRENCY), async (object) => {
      const { id, page, data, size } = object;
      const { index, layer } = data ?? { index: page * PAGE_OBJECTS, layer: FIRST_LAYER };
      const found = footprints.get(id) ?? {
        pool,
        pages: new Set(),
        dataPages: new Set(),
        objectSpan: 0,
        maxLayer: 0,
        maxSize: 0,
      };
      footprints.set(id, found);
      found.pages.add(page);
      if (data !== undefined) found.dataPages.add(page);
      found.objectSpan = Math.max(found.objectSpan, index + 1);
      found.maxLayer = Math.max(found.maxLayer, layer);
      const reading = data && new ObjectMap(context.client, { pool, id }).listStored(index, layer);
      // The page of an unfound object has a record that covers its forks, or cannot be rebuilt.
      const versions = await reading?.catch((error: unknown) => {
        if (!isOperationError(error, "IO")) throw error;
      });
      for (const version of versions ?? []) {
        found.maxLayer = Math.max(found.maxLayer, version.layer);
        found.maxSize = Math.max(found.maxSize, version.size ?? size);
      }
    });
  }
  return footprints;
}

/** A stale record may lack a page, so this includes the pages that it does not list. */
function listLostPages({ client, isLost }: CheckContext, volume: VolumeRecord): number[] {
  const map = new ObjectMap(client, volume);
  return listPageNumbers(volume).filter((each) =>
    isLost(volume.pool, map.pageAddress(each).object),
  );
}

/** A volume without objects was removed after the backup if it had a page outside the lost PGs. */
function wasRemoved(context: CheckContext, volume: VolumeRecord): boolean {
  const map = new ObjectMap(context.client, withPages(volume, []));
  const lost = new Set(listLostPages(context, volume));
  return (
    volume.isRemoving ||
    listPageNumbers(volume).some((each) => map.usesPage(each) && !lost.has(each))
  );
}

async function findNewestRecord(
  { client }: CheckContext,
  id: string,
  { pool, pages }: Footprint,
  backedUp: VolumeRecord | undefined,
): Promise<VolumeRecord | undefined> {
  const map = new ObjectMap(client, { pool, id });
  let newest = backedUp;
  await forEachConcurrently(pages, new Semaphore(CONCURRENCY), async (number) => {
    for (const copy of (await map.readRecords(number)) ?? [])
      if (copy.revision > (newest?.revision ?? 0)) newest = copy;
  });
  return newest && { ...newest, pages: newest.isRemoving ? undefined : backedUp?.pages };
}

/** Describes data objects for which neither a record nor a page has survived. */
function guessRecord(id: string, { pool, objectSpan, maxSize }: Footprint, wallMs: number) {
  const objectSize = Math.max(DEFAULT_OBJECT_SIZE, 2 ** Math.ceil(Math.log2(maxSize)));
  const size = objectSpan * objectSize;
  return createRecord({ name: recoveredName(id), id, pool, objectSize, size }, wallMs);
}

function coverObjects(
  volume: VolumeRecord,
  { pages, objectSpan, maxLayer }: Footprint,
): VolumeRecord {
  const covered = withPages({ ...volume, layer: Math.max(volume.layer, maxLayer) }, [...pages]);
  if (objectSpan <= volume.objectSpan) return covered;
  return { ...covered, objectSpan, size: objectSpan * volume.objectSize };
}

/** The records of a clone and its parent can be of different ages, so clones are counted again. */
function relinkClones(records: Records): void {
  for (const [id, volume] of records) {
    const snapshots = volume.snapshots.map((each) => ({ ...each, cloneCount: 0 }));
    records.set(id, { ...volume, snapshots });
  }
  for (const [id, clone] of records) {
    const { parent } = clone;
    if (parent === undefined) continue;
    const found = records.get(parent.id);
    const origin = found && !found.isRemoving ? withSnapshot(found, parent, clone) : undefined;
    if (origin !== undefined) {
      records.set(origin.id, countClones(origin, parent.layer, 1));
      records.set(id, { ...clone, parent: { ...parent, name: origin.name } });
    } else if (clone.flattenFrom !== undefined)
      // The snapshot could be removed only after the flatten had finished.
      records.set(id, { ...clone, parent: undefined, flattenFrom: undefined });
  }
}

/**
 * A clone that was never written has no objects, and is lost if it is newer than the backup. Each
 * hidden snapshot without clones gets a new one, so that it is not collected (invariant B14).
 */
function replaceLostClones(records: Records, newId: () => string): void {
  for (let volume of [...records.values()])
    for (const { name, layer, size, createdMs } of volume.snapshots.filter(isUnusedSnapshot)) {
      const { pool, objectSize } = volume;
      const id = newId();
      const clone = createRecord(
        { name: recoveredName(id), id, pool, objectSize, size },
        createdMs,
      );
      const parent = { name: volume.name, id: volume.id, snapshot: name, layer };
      volume = countClones(volume, layer, 1);
      records.set(volume.id, volume).set(id, { ...clone, parent });
    }
}

/** Adds a clone's snapshot to a record that predates it. Returns undefined if it was removed. */
function withSnapshot(
  volume: VolumeRecord,
  { snapshot, layer }: Parent,
  { createdMs }: VolumeRecord,
): VolumeRecord | undefined {
  const { snapshots, size } = volume;
  if (snapshots.some((each) => each.layer === layer)) return volume;
  if (layer < volume.layer || snapshots.length === MAX_STORED_SNAPSHOTS) return undefined;
  const name = snapshots.some((each) => each.name === snapshot)
    ? recoveredName(`${layer}`)
    : snapshot;
  const added = {
    name: isHidden(volume) ? hiddenSnapshotName(layer) : name,
    layer,
    size,
    createdMs,
    cloneCount: 0,
  };
  return {
    ...volume,
    snapshots: [...snapshots, added].sort((left, right) => left.layer - right.layer),
  };
}

async function fence({ blocklist }: BlockEnvironment, volume: VolumeRecord): Promise<VolumeRecord> {
  if (volume.lock === undefined) return volume;
  return { ...volume, lock: undefined, fenceEpoch: await blocklist(volume.lock.holder.client) };
}

/** Starts an unused layer and restarts pending work. Only a current record keeps its grants. */
function resetRecord(volume: VolumeRecord, current: VolumeRecord | undefined): VolumeRecord {
  const { branches, snapshots } = volume;
  const layer = Math.max(volume.layer, snapshots.at(-1)?.layer ?? 0) + 1 + RESTORED_LAYER_GAP;
  return {
    ...restartPendingWork(volume),
    layer,
    // The skipped layers are empty, so the branch can be omitted if there is no room for it.
    branches: [...branches, { layer, base: volume.layer }].slice(0, MAX_BRANCHES),
    attachments: [],
    grants: current?.grants ?? new Map(),
    initiators: current?.initiators,
  };
}
