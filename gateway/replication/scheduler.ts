/**
 * Decides in which order the pending keys of one bucket are sent, with one task per key at a time.
 *
 * Four loops start tasks. For small and for large keys, one loop looks up the keys that clients have
 * just written, and one scans the whole queue. The loops of all buckets take turns at the remote's
 * slots, so neither a backlog nor a huge object holds up the rest. Recent keys are only hints: the
 * scans find every pending version without them.
 */
import type { PendingVersion } from "../../client/class/bucket-index/index-class.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { pause, Semaphore, Wakeup } from "../../cluster/base/waiters.ts";
import type { Bucket } from "../store/buckets.ts";
import { LARGE_BYTES, MAX_LARGE_TRANSFERS } from "./copy.ts";
import type { PendingKey, PendingQueue } from "./pending-queue.ts";

/** Even an idle bucket's queue, settings and target are checked this often. */
export const SWEEP_INTERVAL_MS = 15_000;
/** A scan of entries that cannot be sent is followed by a pause that is this many times as long. */
export const REST_FACTOR = 10;
/** The approximate time that a scan takes to read one entry. */
const SCAN_MS_PER_ENTRY = 0.02;
const MIN_RETRY_MS = 2_000;
const MAX_RETRY_MS = 300_000;
/** While the target is full or overloaded, each loop tries one key at this interval. */
const FULL_PAUSE_MS = 2_000;
const MAX_RECENT_KEYS = 4_096;
const MAX_KEYS_PER_LOOKUP = 256;
/** Pages of a key's versions that wait for its earlier ones. They hold no shared slot. */
const MAX_WAITING_PAGES = 64;

export interface SchedulerOptions {
  readonly bucket: Bucket;
  readonly queue: PendingQueue;
  /** All buckets of a remote share these. */
  readonly slots: Readonly<Record<"smallKeys" | "largeVersions" | "transfers", Semaphore>>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Resolves with the reason, if any, for which the key's later versions must wait. */
export type KeyTask = Promise<string | undefined>;

interface KeySender {
  /** The error of a target that is full or overloaded. */
  readonly refusal: string | undefined;
  /** Releases the slot after the transfers, and resolves when their outcomes are in the index. */
  sendKey(
    items: readonly PendingVersion[],
    previous: KeyTask | undefined,
    slots: Semaphore,
  ): KeyTask;
}

/** The state of the two loops for keys of one size. */
class Lane {
  readonly recentKeys = new Set<string>();
  readonly lookupDue: Wakeup;
  readonly scanDue: Wakeup;
  retryDelayMs = MIN_RETRY_MS;

  constructor(clock: Clock) {
    this.lookupDue = new Wakeup(clock);
    this.scanDue = new Wakeup(clock);
  }
}

export class Scheduler {
  readonly #options: SchedulerOptions;
  readonly #sender: KeySender;
  readonly #small: Lane;
  readonly #large: Lane;
  readonly #tasks = new Map<string, KeyTask>();
  readonly #pageSlots = new Semaphore(MAX_WAITING_PAGES);
  /** Keys to look up again when their task ends. */
  readonly #deferred = new Set<string>();

  constructor(options: SchedulerOptions, sender: KeySender) {
    this.#options = options;
    this.#sender = sender;
    this.#small = new Lane(options.clock);
    this.#large = new Lane(options.clock);
  }

  /** Resolves when the signal has aborted and all tasks have ended. `onError` must abort it. */
  async run(onError: (error: unknown) => void): Promise<void> {
    const { smallKeys } = this.#options.slots;
    const loops = [
      this.#keepLookingUp(this.#small, smallKeys),
      this.#keepScanning(this.#small, smallKeys),
      // A large key can take days, so these take turns for each request instead (transfer.ts).
      this.#keepLookingUp(this.#large, new Semaphore(MAX_LARGE_TRANSFERS)),
      this.#keepScanning(this.#large, new Semaphore(MAX_LARGE_TRANSFERS)),
    ];
    await Promise.all(loops.map((loop) => loop.catch(onError)));
    await Promise.all(this.#tasks.values());
  }

  requestKey(key: string, lane = this.#small): void {
    if (this.#tasks.has(key)) this.#deferred.add(key);
    else if (lane.recentKeys.size >= MAX_RECENT_KEYS) this.requestScan();
    else {
      lane.recentKeys.add(key);
      lane.lookupDue.set();
    }
  }

  requestScan(): void {
    for (const lane of [this.#small, this.#large]) lane.scanDue.set();
  }

  retrySoon(): void {
    for (const lane of [this.#small, this.#large]) {
      if (lane.retryDelayMs > MIN_RETRY_MS) lane.scanDue.set();
      lane.retryDelayMs = MIN_RETRY_MS;
    }
  }

  async #keepLookingUp(lane: Lane, slots: Semaphore): Promise<void> {
    const { bucket, queue, signal } = this.#options;
    while (!signal.aborted) {
      const keys = [...lane.recentKeys].slice(0, MAX_KEYS_PER_LOOKUP);
      for (const key of keys) lane.recentKeys.delete(key);
      await this.#startTasks(queue.lookUp(bucket, keys, signal), slots, (pending) => {
        if (hasFailed(pending)) return "skipPage";
        if (this.#laneOf(pending) === lane) return "send";
        this.requestKey(pending.key, this.#laneOf(pending));
        return "skipKey";
      });
      if (lane.recentKeys.size === 0) await lane.lookupDue.wait(SWEEP_INTERVAL_MS, signal);
    }
  }

  async #keepScanning(lane: Lane, slots: Semaphore): Promise<void> {
    const { bucket, queue, clock, signal } = this.#options;
    let retried = { atMs: -Infinity, restMs: 0 };
    const untilRetryMs = () =>
      retried.atMs + Math.max(lane.retryDelayMs, retried.restMs) - clock.nowMs();
    while (!signal.aborted) {
      const retries = untilRetryMs() <= 0;
      if (retries) lane.retryDelayMs = Math.min(2 * lane.retryDelayMs, MAX_RETRY_MS);
      const scan = queue.scan(bucket, retries ? "all" : "fresh", signal);
      const { retryingMs, skippingMs } = await this.#startTasks(scan, slots, (pending) => {
        if (hasFailed(pending) && !retries) return "skipPage";
        return this.#laneOf(pending) === lane ? "send" : "skipKey";
      });
      if (retries)
        retried = { atMs: clock.nowMs(), restMs: REST_FACTOR * Math.min(retryingMs, MAX_RETRY_MS) };
      if (skippingMs > 0) await pause(clock, REST_FACTOR * skippingMs, signal);
      await lane.scanDue.wait(Math.min(untilRetryMs(), SWEEP_INTERVAL_MS), signal);
    }
  }

  #laneOf({ items }: PendingKey): Lane {
    return items.some(({ size }) => size > LARGE_BYTES) ? this.#large : this.#small;
  }

  /** The versions of a key can span pages. Its later pages follow the first, to keep their order. */
  async #startTasks(
    keys: AsyncIterable<PendingKey>,
    keySlots: Semaphore,
    select: (pending: PendingKey) => "send" | "skipPage" | "skipKey",
  ) {
    const { clock, signal } = this.#options;
    const spent = { retryingMs: 0, skippingMs: 0 };
    let last: { key: string; task: KeyTask | undefined } | undefined;
    for await (const pending of keys) {
      if (signal.aborted) break;
      const { key, items } = pending;
      const previous = last?.key === key ? last.task : undefined;
      const inherited = previous === undefined ? "skipKey" : "send";
      const choice = last?.key === key ? inherited : select(pending);
      if (choice !== "send") {
        if (choice === "skipKey") last = { key, task: undefined };
        spent.skippingMs += SCAN_MS_PER_ENTRY * items.length;
        continue;
      }
      if (this.#sender.refusal !== undefined) await pause(clock, FULL_PAUSE_MS, signal);
      const startMs = clock.nowMs();
      const slots = previous === undefined ? keySlots : this.#pageSlots;
      await slots.acquire();
      if (hasFailed(pending)) spent.retryingMs += clock.nowMs() - startMs;
      last = { key, task: this.#startTask(pending, previous, slots) };
    }
    return spent;
  }

  /** Returns undefined if the key already has a task other than `previous` (invariant X39). */
  #startTask({ key, items }: PendingKey, previous: KeyTask | undefined, slots: Semaphore) {
    if ((this.#tasks.get(key) ?? previous) !== previous) {
      slots.release();
      this.requestKey(key);
      return undefined;
    }
    const task: KeyTask = this.#sender.sendKey(items, previous, slots).finally(() => {
      if (this.#tasks.get(key) !== task) return;
      this.#tasks.delete(key);
      if (this.#deferred.delete(key)) this.requestKey(key);
    });
    this.#tasks.set(key, task);
    return task;
  }
}

function hasFailed({ items }: PendingKey): boolean {
  return items.every(({ error }) => error !== undefined);
}
