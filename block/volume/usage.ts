/**
 * Space usage according to the object map. Each data object counts as whole, plus the blocks that
 * its further forks retain. Only the objects know those blocks, so a large volume reads a sample.
 */

import { withFailFast } from "../../client/fencing.ts";
import { type ForkAddress, readForks } from "../../client/forks.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { PgUnavailableError } from "../../cluster/base/error.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { StrideSample } from "../../cluster/base/stride-sample.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import {
  countBlocks,
  FORK_BLOCK_SIZE,
  type Fork,
  NO_SLOT,
  ORIGINAL_FORK,
} from "../../cluster/message/fork-index.ts";
import type { ObjectClient } from "./environment.ts";
import { findVisible, listViews, type Version, type View } from "./layers.ts";
import { CONCURRENCY, ObjectMap, PAGE_OBJECTS } from "./object-map.ts";
import { isHidden, isHistoryPoint, type VolumeRecord } from "./record.ts";

const MAX_SAMPLED_OBJECTS = 512;

/** Sizes are before replication, and exclude the data that a clone reads from its parent. */
export interface Usage {
  /** Everything that the volume and its snapshots store, including uncollected garbage. */
  readonly totalBytes: number;
  /** The part that only hidden snapshots refer to, which is kept for their clones. */
  readonly retainedBytes: number;
  /** The part that purging the history would free. */
  readonly historyBytes: number;
  /** One entry per visible snapshot, followed by one for the volume itself unless it is removed. */
  readonly views: readonly ViewUsage[];
}

export interface ViewUsage {
  readonly snapshot: string | undefined;
  readonly referencedBytes: number;
  /** The part that no other view refers to, which removing a snapshot would free. */
  readonly exclusiveBytes: number;
}

interface Viewer {
  readonly view: View;
  readonly isVisible: boolean;
  readonly isHistory: boolean | undefined;
  readonly usage: { snapshot: string | undefined; referencedBytes: number; exclusiveBytes: number };
}

/** A data object, and the views that see each of its recorded forks. */
interface StoredObject {
  readonly address: ForkAddress;
  readonly forks: Map<number, Viewer[]>;
}

/** Returns an upper bound of the reads that `measureUsage` sends. */
export function estimateUsageReads({ objectSpan, snapshots }: VolumeRecord): number {
  const sampled = snapshots.length > 0 ? Math.min(objectSpan, MAX_SAMPLED_OBJECTS) : 0;
  return Math.ceil(objectSpan / PAGE_OBJECTS) + sampled;
}

export async function measureUsage(
  client: ObjectClient,
  volume: VolumeRecord,
  onProgress?: (fraction: number) => void,
): Promise<Usage> {
  const map = new ObjectMap(client, volume);
  const tally = new Tally(map, volume);
  const sample = new StrideSample<StoredObject>(MAX_SAMPLED_OBJECTS);
  for await (const page of map.scan(0, volume.objectSpan)) {
    onProgress?.((page.number * PAGE_OBJECTS) / volume.objectSpan);
    for (const [index, versions] of page.versions)
      for (const object of tally.addObjects(index, versions))
        if (object.forks.size > 1) sample.add(object);
  }
  const read = new Map<StoredObject, Fork[]>();
  let outage: PgUnavailableError | undefined;
  await forEachConcurrently(sample.items, new Semaphore(CONCURRENCY), async (object) => {
    const forks = await readForks(withFailFast(client), object.address).catch((error: unknown) => {
      if (error instanceof PgUnavailableError) outage = error;
      else if (!isOperationError(error, "IO")) throw error;
    });
    if (forks?.length) read.set(object, forks);
  });
  // The rest of the sample stands in for unavailable and lost objects.
  if (outage !== undefined && read.size === 0) throw outage;
  for (const [object, forks] of read) tally.addBlocks(object, forks, sample.count / read.size);
  return tally.finish();
}

class Tally {
  readonly #map: ObjectMap;
  readonly #objectSize: number;
  readonly #viewers: readonly Viewer[];
  readonly #totals = { totalBytes: 0, retainedBytes: 0, historyBytes: 0 };

  constructor(map: ObjectMap, volume: VolumeRecord) {
    const { objectSize, snapshots } = volume;
    const isPurgeable = snapshots.map((each) => isHistoryPoint(each) && each.cloneCount === 0);
    this.#map = map;
    this.#objectSize = objectSize;
    this.#viewers = listViews(volume).map((view, position) => ({
      view,
      isVisible: !isHidden(snapshots[position] ?? volume),
      isHistory: isPurgeable[position],
      usage: { snapshot: snapshots[position]?.name, referencedBytes: 0, exclusiveBytes: 0 },
    }));
  }

  /** Counts and returns the data objects at one index. */
  addObjects(index: number, versions: readonly Version[]): Iterable<StoredObject> {
    const viewersOf = new Map(versions.map((version) => [version, [] as Viewer[]]));
    for (const viewer of this.#viewers) {
      const visible = findVisible(viewer.view, versions);
      if (!visible?.hasData || index >= viewer.view.objectCount) continue;
      viewersOf.get(visible)?.push(viewer);
      viewer.usage.referencedBytes += this.#objectSize;
    }
    const objects = new Map<string, StoredObject>();
    for (const [version, viewers] of viewersOf) {
      const address = this.#map.dataAddress({ index, ...version });
      const object = objects.get(address.object) ?? { address, forks: new Map() };
      object.forks.set(address.fork ?? ORIGINAL_FORK, viewers);
      if (version.hasData) objects.set(address.object, object);
    }
    for (const { forks } of objects.values())
      this.#add(this.#objectSize, [...forks.values()].flat());
    return objects.values();
  }

  /** Counts the blocks that not all forks share, for `weight` objects like this one. */
  addBlocks(object: StoredObject, stored: readonly Fork[], weight: number): void {
    const forks = stored.filter(({ id }) => object.forks.has(id));
    const viewersOf = (some: Fork[]) => some.flatMap(({ id }) => object.forks.get(id) ?? []);
    const bytes = Math.round(FORK_BLOCK_SIZE * weight);
    for (let block = 0; block < countBlocks(this.#objectSize); block++) {
      if (forks.every(({ slots }) => slots[block] === forks[0]?.slots[block])) continue;
      const used = new Set(forks.map(({ slots }) => slots[block] ?? NO_SLOT));
      if (used.delete(NO_SLOT) && used.size === 0) continue;
      // The whole object was counted with one copy of this block.
      this.#add(-bytes, viewersOf(forks));
      for (const slot of used)
        this.#add(bytes, viewersOf(forks.filter(({ slots }) => slots[block] === slot)));
    }
  }

  finish(): Usage {
    const views = this.#viewers.filter(({ isVisible }) => isVisible).map(({ usage }) => usage);
    // A sample can overstate the blocks that hidden snapshots lack.
    return { ...this.#totals, retainedBytes: Math.max(0, this.#totals.retainedBytes), views };
  }

  #add(bytes: number, viewers: readonly Viewer[]): void {
    const totals = this.#totals;
    const [first] = viewers;
    totals.totalBytes += bytes;
    if (first === undefined) return;
    if (viewers.every(({ isHistory }) => isHistory)) totals.historyBytes += bytes;
    else if (!viewers.some(({ isVisible }) => isVisible)) totals.retainedBytes += bytes;
    if (viewers.length === 1) first.usage.exclusiveBytes += bytes;
  }
}
