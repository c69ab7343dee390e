/**
 * Summarizes when a bucket's objects were overwritten or deleted, as times to restore to.
 *
 * Changes are stored by key, so finding the latest ones takes a scan of the path. The scan is bounded,
 * and the result says whether it is complete.
 */
import { isPrefix, listChangePages, rangeOfPath } from "../../gateway/history/past.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import type { RestorePoint, TimelineView } from "../view/history.ts";
import type { HistoryTarget } from "./provider.ts";
import type { VisibleBuckets } from "./visible-buckets.ts";

const MAX_SCANNED_CHANGES = 10_000;
/** Also limits the requests, because each index shard takes one even if it has no changes. */
const MAX_SCANNED_PAGES = 100;
/** A folder's changes that follow each other within this time are undone together. */
const BURST_GAP_MS = 10_000;

interface Change {
  readonly key: string;
  readonly atMs: number;
}

/** Returns the times to restore to, newest first. Each precedes one burst of changes. */
export async function readBucketTimeline(
  visible: Pick<VisibleBuckets, "require" | "has">,
  target: HistoryTarget,
  signal?: AbortSignal,
): Promise<TimelineView> {
  const changes: Change[] = [];
  const buckets = (await visible.require(target)).reverse();
  let pageCount = 0;
  let changeCount = 0;
  let isComplete = true;
  for await (const { bucket, items, sinceMs = Infinity, nowMs } of scan(buckets, target.path)) {
    signal?.throwIfAborted();
    if (pageCount >= MAX_SCANNED_PAGES || changeCount >= MAX_SCANNED_CHANGES) {
      isComplete = false;
      break;
    }
    pageCount += 1;
    changeCount += items.length;
    for (const { key, change } of items) {
      const { atMs, version, wasCurrent } = change;
      const replacedObject = wasCurrent && version !== undefined && !version.isDeleteMarker;
      // `sinceMs` is the start of the shard's complete history. The state before a change is that
      // of `atMs - 1`.
      const isRestorable = atMs > sinceMs && atMs <= nowMs && visible.has(bucket, atMs - 1);
      if (replacedObject && isRestorable) changes.push({ key, atMs });
    }
  }
  const bursts = groupBursts(changes, isPrefix(target.path) ? BURST_GAP_MS : 0);
  return { points: bursts.map(toRestorePoint).reverse(), isComplete };
}

async function* scan(buckets: readonly Bucket[], path: string) {
  for (const bucket of buckets)
    for await (const page of listChangePages(bucket, rangeOfPath(path))) yield { bucket, ...page };
}

/** Changes that followed each other closely, and are offered as one restore point. */
interface Burst {
  readonly first: Change;
  readonly keys: Set<string>;
  lastMs: number;
}

/** Returns the bursts oldest first. */
function groupBursts(changes: readonly Change[], gapMs: number): Burst[] {
  const bursts: Burst[] = [];
  for (const change of changes.toSorted((left, right) => left.atMs - right.atMs)) {
    const { key, atMs } = change;
    const burst = bursts.at(-1);
    if (burst === undefined || atMs - burst.lastMs > gapMs) {
      bursts.push({ first: change, keys: new Set([key]), lastMs: atMs });
    } else {
      burst.keys.add(key);
      burst.lastMs = atMs;
    }
  }
  return bursts;
}

function toRestorePoint({ first, keys, lastMs }: Burst): RestorePoint {
  return { atMs: first.atMs - 1, undoes: { firstKey: first.key, keyCount: keys.size, lastMs } };
}
