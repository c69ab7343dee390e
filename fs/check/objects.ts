/** Compares the objects in the pools with an earlier copy of the metadata (invariant F4). */

import { type CheckContext, listParsedObjects } from "../../client/damage.ts";
import { inFork } from "../../client/forks.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { ORIGINAL_FORK } from "../../cluster/message/fork-index.ts";
import { haveSameObjects, listStoredParts, type StoredPart } from "../store/layers.ts";
import { checkResult, readForkIndex, type StoreClient } from "../store/objects.ts";
import {
  extentTable,
  forkAddress,
  type Layout,
  parseObjectName,
  SNAPSHOT_TABLE,
  versionTable,
} from "../store/schema.ts";
import { isLive } from "../store/versions.ts";
import type { FileExtent } from "./metadata.ts";
import { classifyFault, type Fault, withMetadataCopy } from "./metadata-copy.ts";

/** Few enough extents to check before the server trims the journal. */
const EXTENTS_PER_COPY = 256;
export const MAX_CONCURRENT_REQUESTS = 32;

export interface FaultyExtent extends FileExtent {
  readonly fault: Fault | "too short";
}

/** Yields the objects of all file systems in a pool. */
export function listObjects(context: CheckContext, pool: PoolId) {
  return listParsedObjects(context, pool, parseObjectName);
}

/** Returns the extents whose objects cannot supply their data. */
export async function findFaultyExtents(
  { client, onProgress }: CheckContext,
  layout: Layout,
  extents: Iterable<FileExtent> | AsyncIterable<FileExtent>,
): Promise<FaultyExtent[]> {
  const faulty: FaultyExtent[] = [];
  await forEachConcurrently(extents, new Semaphore(MAX_CONCURRENT_REQUESTS), async (extent) => {
    let fault: FaultyExtent["fault"] | undefined;
    for (const part of listStoredParts(extent))
      fault ??= await findFault(client, layout, part).catch(classifyFault);
    if (fault !== undefined) faulty.push({ ...extent, fault });
    onProgress(1);
  });
  return faulty;
}

/**
 * Drops the extents that a server has truncated or removed since the first copy. An object is
 * damaged only if it is too short while its extent does not change.
 */
export async function confirmFaults(
  context: CheckContext,
  layout: Layout,
  suspects: readonly FaultyExtent[],
): Promise<FaultyExtent[]> {
  const confirmed = suspects.filter(({ fault }) => fault === "unavailable");
  const remaining = suspects.filter(({ fault }) => fault !== "unavailable");
  while (remaining.length > 0) {
    const batch = remaining.splice(-EXTENTS_PER_COPY);
    await withMetadataCopy(context, layout, async (copy) => {
      const findItem = ({ ino, index }: FileExtent) => copy.get(extentTable(ino), index);
      await forEachConcurrently(batch, new Semaphore(MAX_CONCURRENT_REQUESTS), ({ ino, index }) =>
        copy.loadItem(extentTable(ino), index),
      );
      await copy.catchUp();
      const items = new Set(batch.flatMap((extent) => findItem(extent) ?? []));
      // The current extent may no longer be a fork or converted, so it must not inherit those fields.
      const current = batch
        .filter(findItem)
        .map((extent) => ({ ...extent, home: undefined, layers: undefined, ...findItem(extent) }));
      const faulty = await findFaultyExtents(context, layout, current);
      await copy.catchUp();
      for (const extent of faulty) {
        const item = findItem(extent);
        if (item !== undefined && items.has(item)) confirmed.push(extent);
      }
    });
  }
  return confirmed;
}

/** Drops the extents and old versions that a conversion has moved since the first copy. */
export async function dropMoved(
  context: CheckContext,
  layout: Layout,
  suspects: readonly FaultyExtent[],
): Promise<FaultyExtent[]> {
  const unmoved: FaultyExtent[] = [];
  for (const remaining = [...suspects]; remaining.length > 0;) {
    const batch = remaining.splice(-EXTENTS_PER_COPY);
    await withMetadataCopy(context, layout, async (copy) => {
      await forEachConcurrently(batch, new Semaphore(MAX_CONCURRENT_REQUESTS), async (extent) => {
        await copy.loadItem(extentTable(extent.ino), extent.index);
        await copy.loadItem(versionTable(extentTable(extent.ino)), extent.index);
      });
      await copy.catchUp();
      for (const extent of batch) {
        const table = extentTable(extent.ino);
        const old = copy.get(versionTable(table), extent.index)?.versions ?? [];
        const all = [...old.map(({ item }) => item), copy.get(table, extent.index)];
        const latest = all.find((item) => item !== undefined && item.stamp === extent.stamp);
        if (latest === undefined || haveSameObjects(latest, extent)) unmoved.push(extent);
      }
    });
  }
  return unmoved;
}

/** Returns the IDs of the snapshots that exist now, or undefined if their list is unreadable. */
export function listSnapshotIds(context: CheckContext, layout: Layout) {
  return withMetadataCopy(context, layout, async (copy) => {
    await copy.loadItem(SNAPSHOT_TABLE, 0);
    await copy.catchUp();
    const list = copy.get(SNAPSHOT_TABLE, 0);
    if (list?.revision !== copy.counters.snapshotRevision) return undefined;
    return new Set(list?.snapshots.filter(isLive).map(({ id }) => id));
  });
}

/**
 * Returns the data objects in a stored object, with their sizes: none if it has been deleted since
 * its listing, and undefined if it is unreadable.
 */
export async function listForks(
  client: StoreClient,
  layout: Layout,
  stored: StoredPart,
): Promise<StoredPart[] | undefined> {
  const home = stored.object;
  try {
    const forks = await readForkIndex(client, forkAddress(layout, stored));
    if (forks === undefined) return [stored];
    return forks.map(({ id, size: length }) =>
      id === ORIGINAL_FORK ? { object: home, length } : { object: id, length, home },
    );
  } catch (error) {
    if (classifyFault(error) === "unfound") return undefined;
    throw error;
  }
}

async function findFault(client: StoreClient, layout: Layout, part: StoredPart) {
  const address = forkAddress(layout, part);
  try {
    const result = await client.operate(address, inFork(address, [{ type: "stat" }]));
    const stat = checkResult(result, "NOT_FOUND")?.results.at(-1);
    if (stat?.type !== "stat") return "missing";
    return stat.size < part.length ? "too short" : undefined;
  } catch (error) {
    if (isClusterError(error, "POOL_MISSING")) return "missing";
    throw error;
  }
}
