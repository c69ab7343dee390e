/**
 * Sends the pending versions of one bucket, for as long as its settings and its target stay the same.
 *
 * Each pass reads the marked shards a page at a time, and starts a task per key. A pass does not wait
 * for its tasks, so a huge object delays only the later versions of its own key. A version leaves
 * the queue only after the target has stored it (invariant G38).
 */
import {
  MAX_OUTCOMES,
  type PendingOutcome,
  type PendingVersion,
} from "../../client/class/bucket-index/index-class.ts";
import { isQueued } from "../../client/class/bucket-index/index-values.ts";
import { S3ClientError } from "../../client/s3/client-error.ts";
import { toWellFormed } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { coalesce } from "../../cluster/base/concurrency.ts";
import { isClusterError, messageOf } from "../../cluster/base/error.ts";
import type { Semaphore } from "../../cluster/base/waiters.ts";
import { pause } from "../../cluster/base/waiters.ts";
import { findRule, type Replication } from "../store/bucket-replication.ts";
import type { Bucket } from "../store/buckets.ts";
import { settlePending } from "../store/pending-versions.ts";
import { Copier, LARGE_BYTES } from "./copy.ts";
import {
  formatReceipt,
  type LocalSource,
  type LocalVersion,
  type VersionRef,
} from "./local-source.ts";
import type { PendingQueue } from "./pending-queue.ts";
import type { ReplicaTarget } from "./transfer.ts";
import { UncopyableError } from "./versions.ts";

const MIN_RETRY_MS = 2_000;
const MAX_RETRY_MS = 300_000;
/** A scan of entries that cannot be sent is followed by a pause that is this many times as long. */
export const REST_FACTOR = 10;
/** While the target is full or overloaded, one key is tried at this interval. */
const FULL_PAUSE_MS = 2_000;
/** Acknowledgments are collected for this long, which saves most of their index transactions. */
const BATCH_MS = 100;
const MAX_REASON_LENGTH = 400;

export interface SenderOptions {
  readonly bucket: Bucket;
  readonly replication: Replication;
  readonly queue: PendingQueue;
  readonly source: LocalSource;
  readonly target: ReplicaTarget;
  /** All buckets of a remote share these. Small keys have their own, so that they keep flowing. */
  readonly slots: Readonly<Record<"smallKeys" | "largeKeys" | "largeTransfers", Semaphore>>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Aborts the signal if the whole target is unusable. */
  checkTarget(): Promise<void>;
  requestPass(): void;
  onSent(version: LocalVersion, targetId: string): void;
}

/** Resolves with the reason, if any, for which the key's later versions must wait. */
type KeyTask = Promise<string | undefined>;

export class Sender {
  /** The error of a target that is full or overloaded. */
  refusal: string | undefined;
  readonly #options: SenderOptions;
  readonly #copier: Copier<VersionRef, LocalVersion>;
  readonly #tasks = new Map<string, KeyTask>();
  readonly #outcomes: PendingOutcome[] = [];
  readonly #flush = coalesce(() => settlePending(this.#options.bucket, this.#outcomes.splice(0)));
  readonly #flushSoon = coalesce(() =>
    pause(this.#options.clock, BATCH_MS, this.#options.signal).then(this.#flush),
  );
  /** Keys that a pass has skipped because they had a task. */
  readonly #deferred = new Set<string>();
  #retriedAtMs = -Infinity;
  #retryDelayMs = MIN_RETRY_MS;
  #restMs = 0;

  constructor(options: SenderOptions) {
    this.#options = options;
    this.#copier = new Copier(options.source, options.target, options.slots.largeTransfers);
  }

  /** When a pass will next include the failed versions. */
  get retryAtMs(): number {
    return this.#retriedAtMs + Math.max(this.#retryDelayMs, this.#restMs);
  }

  async drain(): Promise<void> {
    await Promise.all(this.#tasks.values());
  }

  async runPass(): Promise<void> {
    const { bucket, queue, clock, signal } = this.#options;
    const retries = clock.nowMs() >= this.retryAtMs;
    if (retries) this.#retryDelayMs = Math.min(2 * this.#retryDelayMs, MAX_RETRY_MS);
    let retryingMs = 0;
    let last: { key: string; task: KeyTask | undefined } | undefined;
    for await (const { key, items } of queue.scan(bucket, retries ? "all" : "fresh", signal)) {
      const isRetry = items.every(({ error }) => error !== undefined);
      if (isRetry && !retries) continue;
      // The versions of a key can span pages.
      const previous = last?.key === key ? last.task : undefined;
      const isBusy: boolean = last?.key === key ? previous === undefined : this.#tasks.has(key);
      if (isBusy) this.#defer(key);
      const waitedMs = isBusy ? 0 : await this.#acquireSlot(items);
      if (isRetry) retryingMs += waitedMs;
      last = { key, task: isBusy ? undefined : this.#startTask(key, items, previous) };
    }
    if (!retries) return;
    this.#retriedAtMs = clock.nowMs();
    this.#restMs = Math.min(REST_FACTOR * retryingMs, REST_FACTOR * MAX_RETRY_MS);
  }

  #defer(key: string): void {
    if (this.#tasks.has(key)) this.#deferred.add(key);
    else this.#options.requestPass();
  }

  #slotsFor(items: readonly PendingVersion[]): Semaphore {
    const { smallKeys, largeKeys } = this.#options.slots;
    return items.some(({ size }) => size > LARGE_BYTES) ? largeKeys : smallKeys;
  }

  async #acquireSlot(items: readonly PendingVersion[]): Promise<number> {
    const { clock, signal } = this.#options;
    if (this.refusal !== undefined) await pause(clock, FULL_PAUSE_MS, signal);
    const startMs = clock.nowMs();
    await this.#slotsFor(items).acquire();
    return clock.nowMs() - startMs;
  }

  #startTask(
    key: string,
    items: readonly PendingVersion[],
    previous: KeyTask | undefined,
  ): KeyTask {
    const task = this.#sendKey(items, previous)
      .finally(() => this.#slotsFor(items).release())
      .finally(this.#flushSoon)
      // The outcome could not be recorded, so the version is still queued.
      .catch(describeError)
      .finally(() => {
        if (this.#tasks.get(key) !== task) return;
        this.#tasks.delete(key);
        if (this.#deferred.delete(key)) this.#options.requestPass();
      });
    this.#tasks.set(key, task);
    return task;
  }

  async #sendKey(items: readonly PendingVersion[], previous: KeyTask | undefined): KeyTask {
    const { signal } = this.#options;
    let blockedBy = await previous;
    const order = { isChecked: false };
    for (const item of items) {
      if (signal.aborted) break;
      if (blockedBy !== undefined) await this.#fail(item, blockedBy);
      else blockedBy = await this.#send(item, order).catch((error) => this.#onError(item, error));
    }
    return blockedBy;
  }

  async #send(item: PendingVersion, order: { isChecked: boolean }): Promise<undefined> {
    const { source, target, replication, onSent } = this.#options;
    const version = await source.describe(item);
    // The page can be older than the outcome of the key's previous task.
    if (version === undefined || !isQueued(version.indexed.delivery)) return;
    const earlierId = version.receipt.targetId;
    if (!isSelected(replication, version)) {
      if (earlierId !== undefined) await target.update(version, earlierId);
      await this.#settle(version, { state: "skipped" });
      return;
    }
    const targetId = await this.#copier.send(version, earlierId);
    if (!target.keepsOrder && !version.isCurrent && targetId !== earlierId && !order.isChecked) {
      // This copy now hides any newer one, which must therefore be sent again (invariant G39).
      const hidden = await source.findNewerCopy(version);
      if (hidden !== undefined) {
        await this.#settle(hidden, { state: "pending", receipt: "" });
        this.#deferred.add(item.key);
      }
      order.isChecked = true;
    }
    if (this.refusal !== undefined) this.#retrySoon();
    this.refusal = undefined;
    onSent(version, targetId);
    const { key, sequence, revision } = version;
    const receipt = formatReceipt(version, { targetId });
    this.#outcomes.push({ key, sequence, revision, receipt, state: "completed" });
    if (this.#outcomes.length >= MAX_OUTCOMES) await this.#flush();
    else void this.#flushSoon();
  }

  /** A temporary error holds back the key's later versions, to keep their order. */
  async #onError(item: PendingVersion, error: unknown): KeyTask {
    const { signal, checkTarget } = this.#options;
    const reason = describeError(error);
    if (!(error instanceof UncopyableError || isClusterError(error))) await checkTarget();
    if (signal.aborted) return reason;
    const isRemote = error instanceof S3ClientError;
    const isFull =
      isRemote && ([503, 507].includes(error.status ?? 0) || error.s3Code.includes("Quota"));
    if (isFull) this.refusal = reason;
    await this.#fail(item, reason);
    return isFull || isClusterError(error) || (isRemote && error.isTransient) ? reason : undefined;
  }

  async #fail(item: PendingVersion, error: string): Promise<void> {
    if (item.error === undefined || this.refusal !== undefined) this.#retrySoon();
    if (item.error !== error) await this.#settle(item, { state: "failed", error });
  }

  #retrySoon(): void {
    if (this.#retryDelayMs === MIN_RETRY_MS) return;
    this.#retryDelayMs = MIN_RETRY_MS;
    this.#options.requestPass();
  }

  /** Outcomes that arrive during one write to the index share the next. */
  #settle(
    { key, sequence, revision }: VersionRef & { readonly revision: number },
    outcome: Pick<PendingOutcome, "state" | "error" | "receipt">,
  ): Promise<void> {
    this.#outcomes.push({ key, sequence, revision, ...outcome });
    return this.#flush();
  }
}

export function isSelected({ rules }: Replication, version: LocalVersion): boolean {
  return (
    findRule(rules, version.key, version.isDeleteMarker ? undefined : version.tags) !== undefined
  );
}

/** Omits the object's name, which could leave no room for the cause. */
export function describeError(error: unknown): string {
  const text = error instanceof S3ClientError && error.status ? error.problem : messageOf(error);
  return toWellFormed(text.replaceAll("\n  ", ". ").slice(0, MAX_REASON_LENGTH));
}
