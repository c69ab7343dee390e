/**
 * The life cycle of data objects: reserved, in an extent, garbage, deleted (invariant F4).
 *
 * An object's number is reserved durably before the object is written, so a successor knows every
 * object that a crash can have left behind. Numbers are reserved in batches, and garbage is deleted
 * in the background.
 */
import type { Timer } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { MetadataStore, StoreOptions } from "../store/metadata-store.ts";
import { checkResult } from "../store/objects.ts";
import {
  dataAddress,
  GARBAGE_TABLE,
  MARKER,
  RESERVED_TABLE,
  type Table,
  TRIM_TABLE,
} from "../store/schema.ts";
import { continueTrim } from "./inodes.ts";

const BATCH_SIZE = 128;
const MAX_CONCURRENT_DELETES = 16;
/**
 * While clients are busy, a collection deletes one object at a time. After this long it runs at
 * full speed, so that garbage cannot accumulate without bound.
 */
const MAX_THROTTLED_MS = 30_000;
/** Lets the garbage of several calls accumulate. */
const COLLECT_DELAY_MS = 500;
const RETRY_DELAY_MS = 10_000;

export class ObjectAllocator {
  readonly #store: MetadataStore;
  readonly #options: StoreOptions;
  readonly #isBusy: () => boolean;
  readonly #reserved: number[] = [];
  #reserving: Promise<void> | undefined;
  #collecting: Promise<void> | undefined;
  #timer: Timer | undefined;
  #mayHaveGarbage = false;
  #isStopped = false;

  constructor(store: MetadataStore, options: StoreOptions, isBusy: () => boolean) {
    this.#store = store;
    this.#options = options;
    this.#isBusy = isBusy;
  }

  /** Discards the reservations of earlier servers. Call this before `allocate`. */
  async recover(): Promise<void> {
    for await (const objects of this.#listBatches(RESERVED_TABLE)) await this.discard(objects);
    this.scheduleCollection();
  }

  /** Returns a reserved object, which the caller must move to an extent or discard. */
  async allocate(): Promise<number> {
    for (;;) {
      const object = this.#reserved.shift();
      if (object !== undefined) return object;
      this.#reserving ??= this.#reserve().finally(() => {
        this.#reserving = undefined;
      });
      await this.#reserving;
    }
  }

  async discard(objects: readonly number[]): Promise<void> {
    await this.#store.transact((transaction) => {
      for (const object of objects) {
        transaction.delete(RESERVED_TABLE, object);
        transaction.put(GARBAGE_TABLE, object, MARKER);
      }
    });
    this.scheduleCollection();
  }

  scheduleCollection(delayMs = COLLECT_DELAY_MS): void {
    this.#mayHaveGarbage = true;
    if (this.#isStopped) return;
    this.#timer ??= this.#options.clock.after(delayMs, () => {
      this.#collecting = this.#collect();
    });
  }

  /** Resolves when the running collection has finished its current batch. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#collecting;
  }

  async #reserve(): Promise<void> {
    const objects = await this.#store.transact((transaction) =>
      Array.from({ length: BATCH_SIZE }, () => {
        const object = transaction.counters.nextObject++;
        transaction.put(RESERVED_TABLE, object, MARKER);
        return object;
      }),
    );
    this.#reserved.push(...objects);
  }

  /** An unfound object or shard is skipped and retried later, so that it delays no others. */
  async #collect(): Promise<void> {
    const { clock, log } = this.#options;
    const throttledUntilMs = clock.nowMs() + MAX_THROTTLED_MS;
    this.#mayHaveGarbage = false;
    let error: unknown;
    const onError = (cause: unknown): void => {
      error ??= cause;
    };
    try {
      for await (const inos of this.#listBatches(TRIM_TABLE))
        for (const ino of inos) await this.#trim(ino).catch(onError);
      for await (const objects of this.#listBatches(GARBAGE_TABLE)) {
        const isThrottled = this.#isBusy() && clock.nowMs() < throttledUntilMs;
        const slots = new Semaphore(isThrottled ? 1 : MAX_CONCURRENT_DELETES);
        await this.#delete(objects, slots, onError);
      }
    } catch (cause) {
      onError(cause);
    }
    this.#timer = undefined;
    if (error !== undefined && !this.#isStopped) {
      log.warn("cannot delete the data of removed files; will retry", { error });
      this.scheduleCollection(RETRY_DELAY_MS);
    } else if (this.#mayHaveGarbage) this.scheduleCollection();
  }

  async #trim(ino: number): Promise<void> {
    for (let isTrimming = true; isTrimming && !this.#isStopped; )
      isTrimming = await this.#store.transact((transaction) => continueTrim(transaction, ino));
  }

  async #delete(objects: readonly number[], slots: Semaphore, onError: (error: unknown) => void) {
    const deleted: number[] = [];
    await forEachConcurrently(objects, slots, (object) =>
      this.#store.client
        .operate(dataAddress(this.#options.layout, object), [{ type: "remove" }])
        .then((result) => checkResult(result, "NOT_FOUND"))
        .then(() => deleted.push(object), onError),
    );
    await this.#store.transact((transaction) => {
      for (const object of deleted) transaction.delete(GARBAGE_TABLE, object);
    });
  }

  async *#listBatches(table: Table): AsyncGenerator<number[]> {
    for (let from = 0; !this.#isStopped; ) {
      const range = { from, limit: BATCH_SIZE };
      const rows = await this.#store.transact((transaction) => transaction.scan(table, range));
      const keys = rows.map(({ key }) => key);
      if (keys.length > 0) yield keys;
      if (keys.length < BATCH_SIZE) return;
      from = Math.max(...keys) + 1;
    }
  }
}
