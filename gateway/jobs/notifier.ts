/**
 * Delivers bucket notifications from the index shards to webhooks.
 *
 * A gateway delivers the events of its own writes at once. Only a queue of keys is kept in memory.
 * The events stay in the index until the webhook has accepted them (invariant G17), and
 * notification-sweep.ts queues those that are overdue.
 *
 * The events of one key are sent in order, each after the previous one was accepted. Two gateways
 * that work on the same key can send duplicates, but neither skips ahead.
 */

import { createHash } from "node:crypto";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { StoredEvent, WebhookRef } from "../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { encodeUri } from "../../client/s3/protocol/uri.ts";
import { toWellFormed } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Semaphore, Waiters } from "../../cluster/base/waiters.ts";
import { ServiceError } from "../service-error.ts";
import type { EventDelivery, IndexedKey } from "../store/bucket-index.ts";
import { isIndexError } from "../store/operation.ts";
import { isBacklogFull, type Webhook } from "../webhooks/webhook.ts";
import type { WebhookClient, WebhookMessage } from "../webhooks/webhook-client.ts";
import type { WebhookStore } from "../webhooks/webhook-store.ts";

/** Keys in progress per webhook. The limit applies to first attempts and to retries separately. */
export const MAX_CONCURRENT_KEYS = 16;
/** Keys queued per webhook. Retries may fill half of the queue. Other keys wait for a sweep. */
const MAX_QUEUED_KEYS = 10_000;
const EVENTS_PER_READ = 32;
const MIN_RETRY_MS = 500;
export const MAX_RETRY_MS = 15_000;
const CACHE_TTL_MS = 1_000;
const MAX_ERROR_LENGTH = 200;

export type DeliveryResult = "delivered" | "failed" | "discarded";

export interface NotifierOptions {
  readonly webhooks: WebhookStore;
  readonly sender: Pick<WebhookClient, "post" | "close">;
  readonly region: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly observe: (webhook: string, result: DeliveryResult) => void;
}

export class Notifier implements EventDelivery {
  readonly #options: NotifierOptions;
  /** Keyed by webhook ID. Queues share nothing, so a dead webhook does not delay the others. */
  readonly #queues = new Map<string, WebhookQueue>();
  readonly #lifetime = new AbortController();

  constructor(options: NotifierOptions) {
    this.#options = options;
  }

  checkBacklog(webhook: WebhookRef): void {
    if (!this.#queueOf(webhook).isBacklogFull()) return;
    const message = `Webhook ${webhook.name} has too many undelivered notifications.`;
    throw new ServiceError("BACKLOG_FULL", message);
  }

  deliver(webhook: WebhookRef, target: IndexedKey): void {
    this.#queueOf(webhook).add(target, false);
  }

  /** Like `deliver`, for events that are overdue. They never delay the events of new writes. */
  redeliver(webhook: WebhookRef, target: IndexedKey): void {
    this.#queueOf(webhook).add(target, true);
  }

  /** Returns undefined unless this gateway's last attempt for the webhook failed. */
  lastErrorOf(webhookId: string): string | undefined {
    return this.#queues.get(webhookId)?.lastError;
  }

  stop(): void {
    this.#lifetime.abort();
    for (const queue of this.#queues.values()) queue.wake();
    this.#options.sender.close();
  }

  #queueOf(webhook: WebhookRef): WebhookQueue {
    const queue =
      this.#queues.get(webhook.id) ??
      new WebhookQueue(this.#options, webhook, this.#lifetime.signal);
    this.#queues.set(webhook.id, queue);
    return queue;
  }
}

interface Task {
  readonly target: IndexedKey;
  /** Whether the key may have events that this task has not delivered. */
  hasWork: boolean;
}

class WebhookQueue {
  readonly #options: NotifierOptions;
  readonly #ref: WebhookRef;
  readonly #signal: AbortSignal;
  /** Keyed by bucket ID and key. */
  readonly #tasks = new Map<string, Task>();
  readonly #firstSlots = new Semaphore(MAX_CONCURRENT_KEYS);
  readonly #retrySlots = new Semaphore(MAX_CONCURRENT_KEYS);
  readonly #backoffs = new Waiters();
  #cached: { readonly webhook: Promise<Webhook | undefined>; expiresAtMs: number } | undefined;
  #isBacklogFull = false;
  #failure: { readonly sinceMs: number; readonly message: string } | undefined;

  constructor(options: NotifierOptions, ref: WebhookRef, signal: AbortSignal) {
    this.#options = options;
    this.#ref = ref;
    this.#signal = signal;
  }

  get lastError(): string | undefined {
    return this.#failure?.message;
  }

  /** Returns the last known state and refreshes it in the background, so that no write waits. */
  isBacklogFull(): boolean {
    // Deliveries report a failure to read the webhook.
    this.#getWebhook().catch(() => {});
    return this.#isBacklogFull;
  }

  add(target: IndexedKey, isRetry: boolean): void {
    const name = `${target.bucketId} ${target.key}`;
    const queued = this.#tasks.get(name);
    if (queued !== undefined) queued.hasWork = true;
    else if (this.#hasRoom(isRetry)) void this.#run(name, { target, hasWork: true }, isRetry);
  }

  wake(): void {
    this.#backoffs.wakeAll();
  }

  #hasRoom(isRetry: boolean): boolean {
    return this.#tasks.size < MAX_QUEUED_KEYS / (isRetry ? 2 : 1);
  }

  async #run(name: string, task: Task, startsAsRetry: boolean): Promise<void> {
    this.#tasks.set(name, task);
    for (let isRetry = startsAsRetry; task.hasWork && !this.#signal.aborted;) {
      const slots = isRetry ? this.#retrySlots : this.#firstSlots;
      await slots.acquire();
      try {
        if (isRetry) await this.#backOff();
        if (!this.#signal.aborted) await this.#deliverPage(task);
      } catch (error) {
        this.#recordFailure(error);
        isRetry = true;
        task.hasWork = this.#hasRoom(isRetry);
      } finally {
        slots.release();
      }
    }
    this.#tasks.delete(name);
  }

  /** Waits as long as the webhook has been failing, which doubles the delay with each attempt. */
  async #backOff(): Promise<void> {
    if (this.#failure === undefined || this.#signal.aborted) return;
    const { clock } = this.#options;
    const failingMs = Math.max(MIN_RETRY_MS, clock.nowMs() - this.#failure.sinceMs);
    await this.#backoffs.waitWithTimeout(clock, Math.min(failingMs, MAX_RETRY_MS));
  }

  async #deliverPage(task: Task): Promise<void> {
    const { sender, region, observe } = this.#options;
    const { index, bucketId, key } = task.target;
    const { id, name } = this.#ref;
    task.hasWork = false;
    const { events, isComplete } = await index
      .callByKey(indexClass.readEvents, key, { webhook: id, limit: EVENTS_PER_READ })
      .catch(ignoreDiscardedShard);
    if (!isComplete) task.hasWork = true;
    const sequences: number[] = [];
    try {
      for (const event of events) {
        const webhook = await this.#getWebhook();
        if (webhook !== undefined) {
          await sender.post(webhook, formatEventMessage({ region, bucketId, key }, event));
        }
        sequences.push(event.sequence);
        observe(name, webhook === undefined ? "discarded" : "delivered");
      }
    } finally {
      if (sequences.length > 0) {
        await index
          .callByKey(indexClass.removeEvents, key, { webhook: id, sequences })
          .catch(ignoreDiscardedShard);
      }
    }
    if (sequences.length > 0) this.#failure = undefined;
  }

  #recordFailure(error: unknown): void {
    if (this.#signal.aborted) return;
    const { clock, log, observe } = this.#options;
    const { name } = this.#ref;
    const text = messageOf(error);
    const message = toWellFormed(text.slice(0, MAX_ERROR_LENGTH));
    if (this.#failure === undefined) log.warn(`cannot notify webhook ${name}: ${message}`);
    this.#failure = { sinceMs: this.#failure?.sinceMs ?? clock.nowMs(), message };
    observe(name, "failed");
  }

  /**
   * Returns undefined if the webhook has been removed. It existed before any rule or event could
   * refer to it, and IDs are never reused, so even a cached absence is final.
   */
  #getWebhook(): Promise<Webhook | undefined> {
    const { webhooks, clock } = this.#options;
    if (this.#cached !== undefined && clock.nowMs() < this.#cached.expiresAtMs) {
      return this.#cached.webhook;
    }
    const webhook = webhooks
      .get(this.#ref.name)
      .then((found) => {
        const state = found?.webhook.id === this.#ref.id ? found : undefined;
        this.#isBacklogFull = isBacklogFull(state?.backlog);
        return state?.webhook;
      })
      .finally(() => {
        cached.expiresAtMs = clock.nowMs() + CACHE_TTL_MS;
      });
    const cached = { webhook, expiresAtMs: Infinity };
    this.#cached = cached;
    return webhook;
  }
}

/** A shard of a deleted bucket is discarded only after all of its events have been removed. */
function ignoreDiscardedShard(error: unknown) {
  if (!isIndexError(error, "GONE")) throw error;
  return { events: [], isComplete: true };
}

// Formats a recorded event as an Amazon S3 event message.

interface EventLocation {
  readonly region: string;
  readonly bucketId: string;
  readonly key: string;
}

function formatEventMessage(
  { region, bucketId, key }: EventLocation,
  { event, sequence, timeMs, size, etag, version, versionId }: StoredEvent,
): WebhookMessage {
  const { type, tenant, bucketName } = event;
  const [group] = type.split(":", 1);
  const isCreation = group === "ObjectCreated";
  const isRemoval = group === "ObjectRemoved";
  const isExpiration = group === "LifecycleExpiration";
  const record = {
    eventVersion: isCreation || isRemoval ? "2.1" : "2.3",
    eventSource: "aws:s3",
    awsRegion: region,
    eventTime: new Date(timeMs).toISOString(),
    eventName: type,
    userIdentity: { principalId: isExpiration ? "s3.amazonaws.com" : event.principal },
    requestParameters: { sourceIPAddress: event.sourceAddress },
    responseElements: { "x-amz-request-id": event.requestId, "x-amz-id-2": "" },
    s3: {
      s3SchemaVersion: "1.0",
      configurationId: event.rule,
      bucket: {
        name: bucketName,
        ownerIdentity: { principalId: event.owner },
        arn: `arn:aws:s3::${tenant}:${bucketName}`,
      },
      object: {
        key: encodeUri(key).replaceAll("%20", "+"),
        size: isCreation ? size : undefined,
        eTag: isRemoval || isExpiration ? undefined : etag,
        versionId: version && formatVersionId({ id: versionId, ...version }),
        sequencer: sequence.toString(16).toUpperCase().padStart(16, "0"),
      },
    },
  };
  const id = createHash("sha256").update(`${bucketId} ${sequence} ${key}`).digest("hex");
  return { id: id.slice(0, 32), body: JSON.stringify({ Records: [record] }) };
}
