/**
 * The history operations for buckets (see provider.ts).
 *
 * Each shard of a bucket's index keeps an undo log for its keys. An entry, called a "change", has
 * the time of a write and the version that it replaced or removed (invariant H2).
 */
import { retainedVersionOf } from "../../client/class/bucket-index/history-class.ts";
import {
  positionAfterKey,
  positionAfterPrefix,
} from "../../client/class/bucket-index/index-keys.ts";
import { type IndexedVersion, MAX_TIME_MS } from "../../client/class/bucket-index/index-values.ts";
import { historyUsageOf } from "../../client/class/bucket-index/usage-ledger.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import * as past from "../../gateway/history/past.ts";
import { changeHistory, type HistoryStore, purgeHistory } from "../../gateway/history/retention.ts";
import { checkKeySize } from "../../gateway/s3/protocol/names.ts";
import { historyPolicyOf, readHistory, readIndexTime } from "../../gateway/store/bucket-history.ts";
import type { Bucket } from "../../gateway/store/buckets.ts";
import { isIndexError } from "../../gateway/store/operation.ts";
import type { OperationContext } from "../core/context.ts";
import { formatBucketName, parseBucketName } from "../view/buckets.ts";
import { PATH_HINT, type PastEntry } from "../view/history.ts";
import { restoreBucket } from "./bucket-restore.ts";
import { readBucketTimeline } from "./bucket-timeline.ts";
import { type HistoryEntry, type HistoryProvider, toProblem } from "./provider.ts";
import { hasAny, openVisibleBuckets, type VisibleBuckets } from "./visible-buckets.ts";

const PAGE_ENTRIES = 100;
/** `listFolder` reads small pages, because it discards the rest of one at each subfolder. */
const SEEK_PAGE_SIZE = 16;

export async function openBucketHistory(context: OperationContext): Promise<HistoryProvider> {
  const { author, signal } = context.caller;
  const visible = await openVisibleBuckets(context);
  const { store } = visible;
  return {
    listSubjects: (name) => listBucketSubjects(visible, name),
    async *listEntries(target) {
      try {
        for (const bucket of await visible.require(target))
          yield* listStates(bucket, target.path, (await measureHistory(store, bucket)).sinceMs);
      } catch (error) {
        explainLostShard(error);
      }
    },
    readTimeline: (target) => readBucketTimeline(visible, target, signal).catch(explainLostShard),
    async browse(target, atMs, after) {
      const { source } = await visible.findAt(target, atMs).catch(explainLostShard);
      return await listFolder(source, target.path, atMs, after).catch(explainLostShard);
    },
    async setPeriod(name, periodMs, confirm) {
      const bucket = { author, ...(await store.buckets.get(parseBucketName(name))) };
      const changed = await changeHistory(store, bucket, (current) => {
        if (periodMs < current.periodMs) confirm();
        return { periodMs };
      });
      // Turning history off erases it at once, except what a running backup or restore holds. Any
      // other period is left to the expiry job, which allows for wrong clocks (invariant H1).
      if (periodMs === 0)
        await purgeHistory(bucket, "", historyPolicyOf(changed)?.heldFromMs, signal);
    },
    restore: (input) => restoreBucket(context, visible, input).catch(explainLostShard),
    async previewPurge({ name, path }, untilMs) {
      const ranges = [];
      for (const bucket of await visible.require({ name, path })) {
        if (path !== "") {
          const changes = past.listChanges(bucket, past.rangeOfPath(path));
          const hasChanges = await hasAny(changes).catch(explainLostShard);
          if (!hasChanges) continue;
        }
        const measured = await measurePurge(store, bucket, path, untilMs).catch(toProblem);
        ranges.push({ ...measured, untilMs, removedAtMs: readHistory(bucket).deletedAtMs });
      }
      if (ranges.length > 0) return ranges;
      throw errorWithHint("NOT_FOUND", `${path} has no history`, PATH_HINT);
    },
    async purge({ name, path }, untilMs) {
      for (const bucket of await visible.require({ name, path })) {
        const endMs = Math.min(untilMs, MAX_TIME_MS);
        await purgeHistory(bucket, path, endMs, signal).catch(explainLostShard);
        const { deletedAtMs = Infinity } = readHistory(bucket);
        if (path !== "" || deletedAtMs > untilMs) continue;
        // The purge covers the bucket's deletion, so let the bucket expire, with a period of 0.
        // Check again that it is deleted: it may have been brought back meanwhile.
        await changeHistory(store, bucket, (now) => (now.deletedAtMs ? { periodMs: 0 } : {}));
      }
    },
  };
}

/**
 * Rethrows an error, with advice if an index shard is lost. The index reports that only for a live
 * bucket, since the shards of a deleted one may have expired.
 */
function explainLostShard(error: unknown): never {
  if (!isIndexError(error, "GONE")) throw error;
  throw errorWithHint("IO", `cannot read the history: ${error.message}`, "Run kelp check.", error);
}

export async function* listBucketSubjects(visible: VisibleBuckets, name?: string) {
  for await (const bucket of visible.list(name)) {
    const { periodMs, deletedAtMs: removedAtMs } = readHistory(bucket);
    if (periodMs === 0) continue;
    const measured = await measureHistory(visible.store, bucket).catch(toProblem);
    yield { name: formatBucketName(bucket), periodMs, removedAtMs, ...measured };
  }
}

/** Returns the history's size, and the time from which it is complete in every shard. */
async function measureHistory(store: HistoryStore, bucket: Bucket) {
  const { wallMs } = await readIndexTime(store, bucket);
  const subject = { sinceMs: 0, bytes: 0 };
  for await (const { header } of bucket.index.shards()) {
    const { sinceMs = wallMs } = header.history ?? {};
    // Shards ignore a start that a wrong clock has put in the future.
    if (sinceMs <= wallMs + MAX_CLOCK_SKEW_MS) subject.sinceMs = Math.max(subject.sinceMs, sinceMs);
    subject.bytes += historyUsageOf(header).historyBytes ?? 0;
  }
  return subject;
}

async function measurePurge(store: HistoryStore, bucket: Bucket, path: string, untilMs: number) {
  const { sinceMs, bytes: totalBytes } = await measureHistory(store, bucket);
  const fromMs = sinceMs < untilMs ? sinceMs : undefined;
  if (path === "" && untilMs === Infinity) return { fromMs, bytes: totalBytes };
  let bytes = 0;
  for await (const { change } of past.listChanges(bucket, past.rangeOfPath(path)))
    if (change.atMs <= untilMs) bytes += retainedVersionOf(change)?.summary.size ?? 0;
  return { fromMs, bytes };
}

/**
 * Yields the successive states of each key that has changes, oldest first. A change describes the
 * state that it ended, so the last state of each key is read from the current index.
 */
async function* listStates(bucket: Bucket, prefix: string, sinceMs: number) {
  // The state that began with the last change. Its end and its version are not known yet.
  let last: HistoryEntry | undefined;
  for await (const { key: path, change } of past.listChanges(bucket, past.rangeOfPath(prefix))) {
    if (last !== undefined && last.path !== path) {
      yield await withCurrentVersion(bucket, last);
      last = undefined;
    }
    const { version, atMs: untilMs, wasCurrent, isRemoved } = change;
    const createdMs = Math.min(version?.modifiedAtMs ?? 0, untilMs - 1);
    const fromMs = last?.fromMs ?? Math.max(sinceMs, createdMs);
    const entry = { path, fromMs, untilMs, ...describeVersion(version) };
    // The time before a key's first version is not a state.
    const isState = last !== undefined || version !== undefined;
    if (wasCurrent && isState && fromMs < untilMs) yield entry;
    else if (isRemoved && entry.versionId) yield { ...entry, isNoncurrent: true };
    if (wasCurrent) last = { path, fromMs: Math.max(sinceMs, untilMs) };
  }
  if (last !== undefined) yield await withCurrentVersion(bucket, last);
}

async function withCurrentVersion(bucket: Bucket, entry: HistoryEntry): Promise<HistoryEntry> {
  const { value: page } = await past.listCurrent(bucket, past.rangeOfKey(entry.path)).next();
  return { ...entry, ...describeVersion(page?.items[0]?.version) };
}

/** Returns no fields if the key had no object. */
function describeVersion(version: IndexedVersion | undefined) {
  if (version === undefined || version.isDeleteMarker) return {};
  return { size: version.summary.size, versionId: formatVersionId(version) };
}

/** Lists one page of a folder's objects and subfolders at `atMs`. `next` is the next `after`. */
async function listFolder(bucket: Bucket, folder: string, atMs: number, after = "") {
  checkKeySize(after);
  const seekPast = (key: string) =>
    key.includes("/", folder.length) ? positionAfterPrefix(key) : positionAfterKey(key);
  const range = { ...past.rangeOfPath(folder), pageSize: SEEK_PAGE_SIZE };
  const entries: PastEntry[] = [];
  // The listing starts again after each subfolder, to skip the keys in it.
  let from = after ? seekPast(after) : range.from;
  while (from !== undefined) {
    const keys = past.listPast(bucket, { ...range, from }, atMs);
    from = undefined;
    for await (const { key, version, isDeleted, isChanged } of keys) {
      if (entries.length === PAGE_ENTRIES) return { entries, next: entries.at(-1)?.key };
      const subfolder = key.slice(0, key.indexOf("/", folder.length) + 1);
      if (subfolder !== "") {
        entries.push({ key: subfolder });
        from = seekPast(subfolder);
        break;
      }
      const change = isDeleted ? "deleted" : "changed";
      entries.push({ key, size: version?.summary.size, ...(isChanged && { change }) });
    }
  }
  return { entries };
}
