/**
 * Flattening and garbage collection.
 *
 * A command only records the work in the catalog. The holder of the lock performs it, beside its
 * client's requests, and saves its position from time to time. After a handover or a crash, the
 * next holder continues from there.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { VolumeTransaction } from "./catalog.ts";
import { revertedError } from "./environment.ts";
import { BASE_LAYER, findGarbage, findVisible, pruneBranches } from "./layers.ts";
import type { VolumeLock } from "./lock.ts";
import { CONCURRENCY, type MapPage, type ObjectId, PAGE_OBJECTS, pageOf } from "./object-map.ts";
import { VolumeReader } from "./reader.ts";
import { isUnusedSnapshot, type VolumeRecord, type VolumeRef } from "./record.ts";
import type { PageCache } from "./resolver.ts";
import { countClones } from "./snapshots.ts";
import { UnsettledError } from "./writable-map.ts";
import type { VolumeWriter } from "./writer.ts";

const CHECKPOINT_MS = 1_000;
/** Objects per step. A handover of the lock waits for the current step. */
const COPY_BATCH = 16;
const DELETE_BATCH = 64;
const COPY_CONCURRENCY = 4;

export interface Progress {
  readonly task: "flatten" | "collect";
  /** The part of the volume's address space that is done, from 0 to 1. */
  readonly fraction: number;
}

export interface MaintenanceOptions {
  readonly clock: Clock;
  readonly cache: PageCache;
  readonly lock: VolumeLock;
  readonly writer: VolumeWriter;
  /** Checked between steps. */
  readonly shouldStop: () => boolean;
  readonly skipsFlatten?: boolean | undefined;
  /** Called after a flatten with the former parent, which may now have garbage. */
  readonly onParentReleased?: ((parent: VolumeRef) => void) | undefined;
  readonly onProgress?: ((progress: Progress) => void) | undefined;
}

/** Returns the pending work's progress according to the record, or undefined if there is none. */
export function progressOf({
  flattenFrom,
  collectFrom,
  objectSpan,
  snapshots,
}: VolumeRecord): Progress | undefined {
  if (snapshots.some(isUnusedSnapshot)) return { task: "collect", fraction: 0 };
  if (collectFrom !== undefined) return { task: "collect", fraction: collectFrom / objectSpan };
  return flattenFrom === undefined
    ? undefined
    : { task: "flatten", fraction: flattenFrom / objectSpan };
}

/**
 * Performs the volume's pending work, until it is done or `shouldStop` returns true. Returns
 * "deferred" if only deletions in unfound objects remain, which the block servers' sweep retries.
 */
export async function runMaintenance(options: MaintenanceOptions): Promise<"deferred" | undefined> {
  const { lock, writer } = options;
  const { collectFrom, flattenFrom, isRemoving, parent } = writer.volume;
  const finish = (
    commit: (transaction: VolumeTransaction, volume: VolumeRecord) => Promise<void>,
  ) =>
    lock.catalog.transact(async (transaction) => {
      const volume = await transaction.require(writer.volume);
      lock.checkHeld(volume);
      await commit(transaction, volume);
    });
  // One unfound object must not stop the expiry of others, a flatten or a backup.
  let outcome: "deferred" | undefined;
  const defer = (error: unknown): void => {
    if (!(error instanceof UnsettledError) || isRemoving) throw error;
    outcome = "deferred";
  };
  if (collectFrom !== undefined) {
    if (!(await runSteps(options, "collect", collect(writer, collectFrom, defer)))) return;
    if (isRemoving && !(await writer.map.deletePages(options.shouldStop))) return;
    await finish(async (transaction, volume) => {
      if (isRemoving) {
        await releaseParent(transaction, volume);
        transaction.delete(volume.name);
      } else if (outcome === "deferred") transaction.put({ ...volume, collectFrom: 0 });
      else transaction.put({ ...volume, collectFrom: undefined, branches: pruneBranches(volume) });
    });
  }
  if (flattenFrom === undefined || options.skipsFlatten) return outcome;
  if (!(await runSteps(options, "flatten", flatten(options, flattenFrom)))) return;
  await finish(async (transaction, volume) => {
    await releaseParent(transaction, volume);
    transaction.put({ ...volume, flattenFrom: undefined, parent: undefined });
  });
  if (parent !== undefined) options.onParentReleased?.(parent);
  return outcome;
}

/** `steps` yields the object index at which the task would resume. Returns true if it finished. */
async function runSteps(
  { clock, lock, writer, shouldStop, onProgress }: MaintenanceOptions,
  task: Progress["task"],
  steps: AsyncIterable<number>,
): Promise<boolean> {
  const { objectSpan } = writer.volume;
  let savedAtMs = clock.nowMs();
  for await (const next of steps) {
    const index = Math.min(next, objectSpan);
    onProgress?.({ task, fraction: index / objectSpan });
    const isStopping = shouldStop();
    if (isStopping || clock.nowMs() - savedAtMs >= CHECKPOINT_MS) {
      await lock.update((volume) => ({ ...volume, [`${task}From` as const]: index }));
      savedAtMs = clock.nowMs();
    }
    if (isStopping) return false;
  }
  return true;
}

async function* collect(
  writer: VolumeWriter,
  from: number,
  defer: (error: unknown) => void,
): AsyncGenerator<number> {
  const { map, reader, volume } = writer;
  if (from >= volume.objectSpan) return;
  for await (const page of map.scan(from, volume.objectSpan)) {
    const suspect = map.findSuspectMetadata(page.number);
    if (suspect !== undefined && !volume.isRemoving) throw revertedError(suspect);
    const garbage = listGarbage(writer, page);
    for (let start = 0; start < garbage.length; start += DELETE_BATCH) {
      const removed = garbage.slice(start, start + DELETE_BATCH);
      await map.settle(await map.commit(page.number, { removed })).catch(defer);
      yield (removed[0] as ObjectId).index;
    }
    // Older intents come last, because a lost object goes only with its last version.
    // An intent may belong to a write in progress, which holds the object's lock.
    await forEachConcurrently(page.intents, new Semaphore(CONCURRENCY), (object) =>
      reader.locks.run(object.index, () => map.settleOrphan(object)).catch(defer),
    );
    yield (page.number + 1) * PAGE_OBJECTS;
  }
}

function listGarbage({ views }: VolumeWriter, page: MapPage) {
  return [...page.versions].flatMap(([index, versions]) =>
    findGarbage(views, index, versions).map((version) => ({ index, ...version })),
  );
}

/**
 * Copies the parent's objects to the base layer, where the clone's snapshots see them too. Writes
 * go to the top layer, so they cannot be overwritten by a copy.
 */
async function* flatten(
  { lock, cache, writer }: MaintenanceOptions,
  from: number,
): AsyncGenerator<number> {
  const { parent, objectSize, objectSpan } = writer.volume;
  if (parent === undefined) return;
  const { client, catalog, mayHaveReverted } = lock;
  const source = new VolumeReader({ client, catalog, cache, mayHaveReverted }, parent, objectSize);
  const copy = async (index: number): Promise<void> => {
    const versions = await writer.map.readVersions(index);
    const isInherited = writer.views.some(
      (view) => index < view.objectCount && findVisible(view, versions) === undefined,
    );
    if (!isInherited) return;
    await writer.createVersion(
      { index, layer: BASE_LAYER },
      source.readLocked({ index, offset: 0, length: objectSize }),
    );
  };
  const copyAll = (indexes: readonly number[]) =>
    forEachConcurrently(indexes, new Semaphore(COPY_CONCURRENCY), (index) =>
      writer.reader.locks.run(index, () => copy(index)),
    );
  for (let start = from; start < objectSpan;) {
    const end = Math.min(objectSpan, (pageOf(start) + 1) * PAGE_OBJECTS);
    const page = await source.resolver.page(pageOf(start));
    const batch: number[] = [];
    for (; start < end && batch.length < COPY_BATCH; start++)
      if (page.hasData(start)) batch.push(start);
    await copyAll(batch);
    yield start;
  }
}

async function releaseParent(
  transaction: VolumeTransaction,
  { parent }: VolumeRecord,
): Promise<void> {
  if (parent === undefined) return;
  // A restored catalog may lack the parent.
  const origin = await transaction.find(parent);
  if (origin !== undefined && !origin.isRemoving)
    transaction.put(countClones(origin, parent.layer, -1));
}
