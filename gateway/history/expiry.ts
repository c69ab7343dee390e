/** The job that removes expired changes, lapsed holds and the records of expired buckets. */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { expirySlackOf } from "../../client/class/bucket-index/index-values.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { findHorizon, type HistoryClock } from "../../cluster/coordination/history-clock.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { isServiceError } from "../service-error.ts";
import {
  type HistorySetting,
  parseDeletedObjectName,
  readHistory,
  readIndexTime,
  removeLastDeleted,
} from "../store/bucket-history.ts";
import { annotateBucket, parseBucketObjectName, writeTombstone } from "../store/bucket-record.ts";
import { listMarked, markStep, parseIndexObject, type ShardRef } from "../store/marks.ts";
import { callIndex, isIndexError } from "../store/operation.ts";
import { ignoreMissingShard, readHeader } from "../store/shard-locator.ts";
import {
  changeHistory,
  findLive,
  type HistoryStore,
  hasEnded,
  isDeleted,
  readRecord,
} from "./retention.ts";

const CONCURRENCY = 4;

type ExpiryOptions = HistoryStore & {
  readonly clock: Clock;
  readonly historyClock: HistoryClock;
  readonly alerts: JobAlerts;
};

export async function expireHistory(options: ExpiryOptions, signal: AbortSignal): Promise<void> {
  const due = listMarked(options, "history", (markMs) => markMs <= options.clock.wallMs());
  await forEachConcurrently(due, new Semaphore(CONCURRENCY), async (object) => {
    if (signal.aborted) return;
    const shard = parseIndexObject(object);
    await options.alerts.isolate("GC_FAILED", object, () =>
      (shard ? expireShard(options, shard, signal) : updateRecord(options, object)).catch(
        ignoreRace,
      ),
    );
  });
}

/** The object keeps its mark for the next pass. */
function ignoreRace(error: unknown): void {
  const isClosing =
    isServiceError(error, "BUCKET_BUSY") || isServiceError(error, "BUCKET_NOT_FOUND");
  if (!isClosing && !isIndexError(error, "BUSY", "GONE")) throw error;
}

async function expireShard(
  options: ExpiryOptions,
  { object, bucket }: ShardRef,
  signal: AbortSignal,
): Promise<void> {
  const { client, pool, historyClock } = options;
  const { history, retained } = await readHeader(options, object);
  if (history === undefined || retained === undefined) return;
  const { periodMs } = history;
  const horizonMs = findHorizon(historyClock, periodMs);
  if (periodMs > 0 && horizonMs < retained.oldestMs + expirySlackOf(periodMs)) return;
  let from: Uint8Array | undefined;
  do {
    const input = { bucket, periodMs, horizonMs, from };
    ({ cursor: from } = await callIndex(client, { pool, object }, indexClass.expireChanges, input));
  } while (from !== undefined && !signal.aborted);
}

/** Takes one step for a bucket's record, and marks it with the time of the next. */
async function updateRecord(options: ExpiryOptions, object: string): Promise<void> {
  const name = parseBucketObjectName(object) ?? parseDeletedObjectName(object);
  const bucket = name && (await readRecord(options, name, object));
  if (bucket === undefined) return;
  const record = { object, ...bucket };
  const live = isDeleted(bucket) ? await findLive(options, bucket) : undefined;
  if (live !== undefined) {
    // The deletion was rolled back or undone, unless it is still in progress.
    if (live.closing === undefined) await options.buckets.deleted.remove(bucket);
    return;
  }
  const { earliestMs } = await readIndexTime(options, bucket);
  const setting = readHistory(bucket);
  const { periodMs, holds, deletedAtMs } = dropExpired(options, setting, earliestMs);
  if (periodMs < setting.periodMs || holds.size < setting.holds.size) {
    await changeHistory(options, bucket, (current) => dropExpired(options, current, earliestMs));
    return;
  }
  await bucket.index.configureHistory(bucket).catch(ignoreMissingShard);
  if (hasEnded(bucket)) {
    await removeLastDeleted(options, bucket);
    await writeTombstone(options, bucket);
    await options.buckets.deleted.remove(bucket);
    return;
  }
  const ends = Array.from(holds.values(), ({ untilMs }) => untilMs);
  if (ends.length === 0 && deletedAtMs !== undefined) {
    // After downtime, the horizon is further back than the period.
    const waitMs = Math.min(periodMs, deletedAtMs - findHorizon(options.historyClock, periodMs));
    ends.push(Math.min(earliestMs, deletedAtMs + periodMs) + Math.max(0, waitMs));
  }
  await annotateBucket(options, record, markStep("history", ends.length > 0, Math.min(...ends)));
}

function dropExpired(
  { historyClock }: ExpiryOptions,
  setting: HistorySetting,
  nowMs: number,
): HistorySetting {
  const { periodMs, deletedAtMs = Infinity } = setting;
  const holds = new Map([...setting.holds].filter(([, { untilMs }]) => untilMs > nowMs));
  const horizonMs = Math.min(findHorizon(historyClock, periodMs), nowMs - periodMs);
  return {
    ...setting,
    holds,
    periodMs: holds.size === 0 && deletedAtMs < horizonMs ? 0 : periodMs,
  };
}
