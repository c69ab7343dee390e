/**
 * Visits the index shards with undelivered bucket notifications, including those of deleted buckets.
 *
 * The sweep resumes the deliveries that a crashed gateway left behind (invariant G17). It also
 * counts each webhook's events, which is how the gateways learn that a backlog is full.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { MAX_PAGE_ITEMS } from "../../client/class/bucket-index/index-values.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { formatDuration, formatQuantity } from "../../cluster/base/format.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { Buckets } from "../store/buckets.ts";
import type { CollectorOptions } from "../store/collector.ts";
import { listMarkedShards, refreshMark } from "../store/marks.ts";
import { callIndex, isIndexError } from "../store/operation.ts";
import { type Backlog, isBacklogFull } from "../webhooks/webhook.ts";
import type { WebhookStore } from "../webhooks/webhook-store.ts";
import type { Notifier } from "./notifier.ts";

export const SWEEP_INTERVAL_MS = 15_000;
/** Younger events are left to the gateway that recorded them, to avoid duplicates. */
export const OVERDUE_MS = 5_000;
/** Age of a webhook's oldest event at which the health check is raised. */
export const DELAYED_MS = 60_000;
const CONCURRENCY = 16;

export interface SweepOptions
  extends Pick<CollectorOptions, "client" | "pool" | "clock" | "share"> {
  readonly buckets: Buckets;
  readonly webhooks: WebhookStore;
  readonly notifier: Notifier;
  readonly alerts: JobAlerts;
}

export async function sweepNotifications(
  options: SweepOptions,
  signal: AbortSignal,
): Promise<void> {
  const { webhooks, notifier, alerts, clock } = options;
  const defined = await webhooks.list();
  if (defined === undefined) return;
  const counted = new Map<string, Backlog>();
  let isComplete = true;
  const onUnavailable = (): void => {
    isComplete = false;
  };
  const shards = listMarkedShards({ ...options, onUnavailable }, "events");
  await forEachConcurrently(shards, new Semaphore(CONCURRENCY), async (shard) => {
    if (signal.aborted) return;
    await alerts.isolate("NOTIFICATIONS_DELAYED", shard.object, () =>
      sweepShard(options, shard, counted).catch((error: unknown) => {
        // The shard has been discarded, or a split is still filling it.
        if (isIndexError(error, "GONE", "BUSY")) return;
        onUnavailable();
        throw error;
      }),
    );
  });
  if (signal.aborted) return;
  const backlogs = new Map<string, Backlog>();
  for (const { webhook, backlog: previous } of defined) {
    const current = counted.get(webhook.id);
    // A partial count is a lower bound, so it can only raise the backlog (invariant G25).
    const found = isComplete || (current?.count ?? 0) > (previous?.count ?? 0) ? current : previous;
    if (found === undefined) continue;
    const backlog = { ...found, lastError: notifier.lastErrorOf(webhook.id) };
    backlogs.set(webhook.id, backlog);
    const ageMs = clock.wallMs() - backlog.oldestMs;
    if (ageMs < DELAYED_MS && !isBacklogFull(backlog)) continue;
    alerts.raise("NOTIFICATIONS_DELAYED", describeBacklog(webhook.name, backlog, ageMs));
  }
  await webhooks.setBacklogs(backlogs);
}

/** Queues the shard's overdue events, and adds all of its events to `counted`, by webhook ID. */
async function sweepShard(
  { client, pool, clock, buckets, notifier }: SweepOptions,
  { object, bucket }: { readonly object: string; readonly bucket: string },
  counted: Map<string, Backlog>,
): Promise<void> {
  const address = { pool, object };
  let from: Uint8Array | undefined;
  do {
    const query = { bucket, from, limit: MAX_PAGE_ITEMS };
    const { events, cursor } = await callIndex(client, address, indexClass.listEvents, query);
    for (const { key, webhook, timeMs } of events) {
      const { count = 0, oldestMs = timeMs } = counted.get(webhook.id) ?? {};
      counted.set(webhook.id, { count: count + 1, oldestMs: Math.min(oldestMs, timeMs) });
      // An event with a future timestamp comes from a wrong clock, and counts as overdue.
      if (Math.abs(clock.wallMs() - timeMs) < OVERDUE_MS) continue;
      notifier.redeliver(webhook, { bucketId: bucket, index: buckets.getIndex(bucket), key });
    }
    if (from === undefined && events.length === 0)
      await refreshMark({ client, pool }, { object, bucket }, "events");
    from = cursor;
  } while (from !== undefined);
}

function describeBacklog(name: string, backlog: Backlog, ageMs: number): string {
  const events = formatQuantity(backlog.count, "undelivered event");
  return [
    `webhook ${name} has ${events}, the oldest from ${formatDuration(Math.max(0, ageMs))} ago`,
    ...(isBacklogFull(backlog) ? ["writes that would notify it are refused"] : []),
    ...(backlog.lastError === undefined ? [] : [`last error: ${backlog.lastError}`]),
  ].join("; ");
}
