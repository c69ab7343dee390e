/**
 * The history operations for volumes (see provider.ts).
 *
 * A "point" is a snapshot that belongs to the history, and a "timeline" is a volume with its
 * points. Removed volumes keep their points, so one name can have several timelines. A restore
 * copies no data: it rolls the volume back in one catalog transaction, or creates a clone
 * (invariant H8).
 */
import {
  addPoint,
  findUndoTime,
  isUnchangedSince,
  requirePoint,
  timelineOf,
} from "../../block/volume/history.ts";
import {
  checkName,
  checkNotRemoving,
  isHistoryPoint,
  isRemoved,
  type Snapshot,
  type VolumeRecord,
  visibleNameOf,
} from "../../block/volume/record.ts";
import { hideSnapshots } from "../../block/volume/removal.ts";
import { rollBack, type Volumes } from "../../block/volume/volumes.ts";
import { assert } from "../../cluster/base/assert.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import {
  errorWithHint,
  isOperationError,
  refusalError,
} from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { OperationContext } from "../core/context.ts";
import { openVolumes } from "../volumes/volumes.ts";
import {
  type HistoryProvider,
  type HistoryTarget,
  type RestoreInput,
  type RestoreReport,
  toProblem,
} from "./provider.ts";
import { choosePoint, rangeOfPurged, selectPurged } from "./timeline.ts";

/**
 * A restore in place is refused at this many points, to leave room for users' snapshots and clones.
 */
const MAX_POINTS = 256;
/** Maximum concurrent reads in `#findLoss`. */
const MAX_PROBES = 32;
const CLONE_NOTE = "The volume is a clone, without the original's grants and snapshots.";

export async function openVolumeHistory(context: OperationContext): Promise<HistoryProvider> {
  return new VolumeHistory((await openVolumes(context)).volumes, context.caller.signal);
}

export class VolumeHistory implements HistoryProvider {
  readonly #volumes: Volumes;
  readonly #signal: AbortSignal | undefined;

  constructor(volumes: Volumes, signal?: AbortSignal) {
    this.#volumes = volumes;
    this.#signal = signal;
  }

  async *listSubjects(name?: string) {
    for (const { volume, points, ...setting } of await this.#listTimelines(name)) {
      const { id, historyBudgetBytes: budgetBytes } = volume;
      const sinceMs = points[0]?.atMs;
      const measure = () => this.#measure(volume);
      yield { ...setting, id, name: visibleNameOf(volume), sinceMs, budgetBytes, measure };
    }
  }

  async *listEntries(target: HistoryTarget) {
    const points = (await this.#requireTimelines(target)).flatMap((each) => each.points);
    points.sort((a, b) => a.atMs - b.atMs);
    for (const [index, { atMs, size }] of points.entries())
      yield { path: "", fromMs: atMs, untilMs: points[index + 1]?.atMs, size };
  }

  async setPeriod(name: string, periodMs: number, confirm: () => void): Promise<void> {
    const signal = this.#signal;
    const changed = await this.#volumes.changeDated({ name, signal }, (volume, atMs) => {
      checkNotRemoving(volume);
      const old = timelineOf(volume);
      if (periodMs < old.periodMs) confirm();
      const next = { ...volume, historyMs: periodMs || undefined };
      if (periodMs === 0) return hideSnapshots(next, old.points);
      return old.periodMs === 0 ? addPoint(next, "scheduled", atMs) : next;
    });
    await this.#volumes.finishPendingWork(changed, { signal, skipsFlatten: true });
  }

  async setBudget(name: string, historyBudgetBytes: number | undefined): Promise<void> {
    const ref = { name: checkName("volume", name) };
    await this.#volumes.catalog.update(ref, (volume) => ({ ...volume, historyBudgetBytes }));
  }

  async findPoint(name: string, atMs: number) {
    const timelines = await this.#requireTimelines({ name, path: "" });
    const { timeline, point } = choosePoint(`volume ${name}`, timelines, atMs);
    const { volume, points, ...setting } = timeline;
    // Only the last point can be current. A volume that was restored to an earlier point equals it,
    // but has had other data in between.
    const isCurrent =
      !isRemoved(volume) && point === points.at(-1) && isUnchangedSince(volume, point);
    const { wallMs: nowMs } = await this.#volumes.catalog.readTime();
    return { ...setting, id: volume.id, atMs: point.atMs, isCurrent, nowMs };
  }

  async restore(input: RestoreInput): Promise<RestoreReport> {
    const timelines = await this.#requireTimelines(input);
    const { timeline, point } = choosePoint(`volume ${input.name}`, timelines, input.atMs);
    const problem = input.checksData ? await this.#findLoss(timeline.volume, point) : undefined;
    const isInPlace = (input.to ?? input).name === input.name;
    const replacesData = isInPlace && !isUnchangedSince(timeline.volume, point);
    if (problem !== undefined && replacesData) input.confirm?.(problem);
    // A damaged point is still restored, but is reported as failed.
    const report = await this.#restorePoint(timeline.volume, point, input);
    if (problem === undefined) return report;
    const items = [{ path: "", outcome: "failed", bytes: 0, problem } as const];
    return { ...report, restored: 0, unchanged: 0, failed: 1, bytes: 0, items };
  }

  /** Reads a byte of each object, and returns the first problem (invariant H17). */
  async #findLoss(volume: VolumeRecord, { name, size }: Snapshot): Promise<string | undefined> {
    const reader = this.#volumes.readSnapshot(volume, name, requirePoint);
    const objects = reader.listAllocated({ offset: 0, length: size });
    try {
      await forEachConcurrently(objects, new Semaphore(MAX_PROBES), async ({ index }) => {
        this.#signal?.throwIfAborted();
        await reader.read({ offset: index * volume.objectSize, length: 1 });
      });
      return undefined;
    } catch (error) {
      if (!isOperationError(error, "IO")) throw error;
      return `the data of that time is damaged: ${error.message}`;
    }
  }

  /**
   * Rolls the volume back, or clones the point if the destination has another name. A removed
   * volume is always cloned, because its record no longer has its name.
   */
  async #restorePoint(volume: VolumeRecord, point: Snapshot, input: RestoreInput) {
    const { isDryRun, to = input } = input;
    const name = checkName("volume", to.name);
    const signal = this.#signal;
    const items = [{ path: "", outcome: "restored", bytes: point.size } as const];
    const counts = { restored: 1, unchanged: 0, deleted: 0, failed: 0, bytes: point.size };
    const report = { ...counts, usedMs: point.createdMs, items, notes: [] };
    if (name !== volume.name) {
      const holder = await this.#volumes.catalog.find({ name });
      if (holder !== undefined && !holder.isRemoving)
        throw errorWithHint("EXISTS", `another volume is named ${name}`, "Restore to a new name.");
      if (!isDryRun) await this.#clonePoint(volume, point, name);
      return { ...report, notes: [CLONE_NOTE] };
    }
    if (isUnchangedSince(volume, point) && volume.transfer === undefined)
      return { ...report, restored: 0, unchanged: 1, bytes: 0, items: [] };
    let undoMs: number | undefined;
    await this.#volumes.changeDated({ ...volume, signal }, (current, nowMs) => {
      // A dry run also calls this, because it throws if the restore would be refused.
      const restored = returnToPoint(current, point, nowMs);
      if (isDryRun) return current;
      // An unfinished import gets no point, so the undo goes to the state before the import, if
      // any.
      undoMs = current.transfer ? findUndoTime(current) : nowMs;
      return restored;
    });
    return { ...report, undoMs };
  }

  async #clonePoint(volume: VolumeRecord, point: Snapshot, name: string): Promise<void> {
    const { historyMs, rateLimit, historyBudgetBytes } = volume;
    const options = { signal: this.#signal, isRestore: true, historyMs, rateLimit };
    await this.#volumes.clone(volume, point.name, name, options);
    if (historyBudgetBytes) await this.setBudget(name, historyBudgetBytes);
  }

  async previewPurge(target: HistoryTarget, untilMs: number) {
    const ranges = [];
    for (const { volume, ...timeline } of await this.#requireTimelines(target)) {
      const purged = selectPurged(timeline, untilMs);
      if (purged.length === 0) continue;
      // Measure a copy of the record in which the kept points are hidden. Hidden snapshots count as
      // needed, so only the purged points remain as history.
      const kept = timeline.points.filter((each) => !purged.includes(each));
      const usage = await this.#measure(hideSnapshots(volume, kept)).catch(toProblem);
      ranges.push({ ...rangeOfPurged(timeline, purged), ...usage });
    }
    return ranges;
  }

  async purge(target: HistoryTarget, untilMs: number): Promise<void> {
    for (const { volume, ...timeline } of await this.#requireTimelines(target)) {
      const purged = selectPurged(timeline, untilMs);
      assert(purged.every(isHistoryPoint), "a purge must not remove a user's snapshot");
      await this.#volumes.catalog.update(volume, (current) => hideSnapshots(current, purged));
      await this.#volumes.finishPendingWork(volume, { signal: this.#signal, skipsFlatten: true });
    }
  }

  async #measure(volume: VolumeRecord) {
    return { bytes: (await this.#volumes.measure(volume)).historyBytes };
  }

  /** Returns the timelines of a name, or none if the volume has no history. */
  async #requireTimelines({ name }: HistoryTarget) {
    const timelines = await this.#listTimelines(checkName("volume", name));
    // This throws if the volume does not exist. It may also exist without history.
    if (timelines.length === 0) await this.#volumes.catalog.require({ name });
    return timelines;
  }

  async #listTimelines(name: string | undefined) {
    const all: ReturnType<typeof timelineOf>[] = [];
    for await (const volume of this.#volumes.catalog.list())
      if (volume.historyMs && (!name || name === visibleNameOf(volume)))
        all.push(timelineOf(volume));
    return all.filter(({ volume, points }) => points.length > 0 || !isRemoved(volume));
  }
}

/**
 * Returns the record after a rollback, with a new point for the replaced data. Throws to refuse.
 */
function returnToPoint(volume: VolumeRecord, { name }: Snapshot, nowMs: number): VolumeRecord {
  checkNotRemoving(volume);
  if (timelineOf(volume).points.length >= MAX_POINTS)
    throw refusalError(`the history of volume ${volume.name} is full`, "Restore to a new name.");
  const restored = rollBack(addPoint(volume, "saved", nowMs), requirePoint(volume, name));
  // Mark the volume as unwritten since the rollback, for `isUnchangedSince`.
  return { ...restored, emptyLayer: restored.layer };
}
