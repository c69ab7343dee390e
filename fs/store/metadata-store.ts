/**
 * A transactional store for the metadata of one file system (invariant F1).
 *
 * A transaction takes effect in memory at once, so the next one need not wait for the journal. Its
 * result is withheld until everything that it read or wrote is durable. Changed rows stay in memory
 * until a checkpoint has written them to the shards.
 */
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { FileError } from "./errors.ts";
import {
  Journal,
  type JournalHead,
  type JournalRecord,
  measureRecord,
  readHead,
  readRecords,
  readSavedReplies,
} from "./journal.ts";
import type { StoreClient } from "./objects.ts";
import { findKeyPosition, type Page, type PageCache, PageIndex, setRow } from "./page-cache.ts";
import { type Reply, ReplyCache } from "./reply-cache.ts";
import type { ByteString, Counters, Layout, Table } from "./schema.ts";
import { type DirtyRows, readPage, writeShards } from "./shards.ts";
import { CacheMiss, Transaction } from "./transaction.ts";

/** A checkpoint starts when this much has been journaled, or CHECKPOINT_DELAY_MS after a change. */
const CHECKPOINT_BYTES = 2 << 20;
const CHECKPOINT_DELAY_MS = 5_000;
/** Above this size, changes wait for a checkpoint. This bounds memory and replay time. */
const MAX_UNFLUSHED_BYTES = 4 << 20;

export interface StoreOptions {
  readonly client: StoreClient;
  readonly layout: Layout;
  readonly clock: Clock;
  readonly log: Log;
  readonly cache: PageCache;
  readonly maxReplies: () => number;
  /** Returns undefined while no other server can have taken over. Rejects once one may have. */
  readonly waitForLease: () => Promise<void> | undefined;
  /** Called when the store stops after an error. Operations may still be in flight. */
  readonly onFailure: (error: unknown) => void;
}

export class MetadataStore {
  /** Stops the store if any operation rejects, even a read, and sends nothing afterwards. */
  readonly client: StoreClient;
  readonly #replies = new ReplyCache();
  readonly #options: StoreOptions;
  readonly #journal: Journal;
  readonly #pages: PageIndex;
  readonly #loads = new Map<string, Promise<void>>();
  #counters: Counters;
  /** The changes since the latest checkpoint started. */
  #dirty: DirtyRows = new Map();
  /** The changes that the running checkpoint writes. */
  #flushing: DirtyRows | undefined;
  #unflushedBytes = 0;
  #checkpointCount = 0;
  #runningCheckpoint: Promise<void> | undefined;
  #checkpointTimer: Timer | undefined;
  #stopReason: Error | undefined;

  /** Replays the journal. The previous server must have been fenced. */
  static async open(options: StoreOptions): Promise<MetadataStore> {
    const { client, layout, clock } = options;
    const head = await readHead(client, layout);
    const store = new MetadataStore(options, head);
    for await (const { sequence, replies } of readSavedReplies(client, layout)) {
      store.#replies.add(replies);
      store.#replies.closeGroup(sequence, clock.nowMs());
    }
    let missingCount = head.sequence - head.checkpoint;
    for await (const record of readRecords(client, layout, head.checkpoint)) {
      store.#apply(record);
      missingCount -= 1;
    }
    if (missingCount !== 0)
      throw new ClusterError("STORE_CORRUPT", `the journal lacks ${missingCount} records`);
    store.#scheduleCheckpoint();
    return store;
  }

  private constructor(options: StoreOptions, head: JournalHead) {
    this.#options = options;
    this.#counters = head.counters;
    this.#pages = new PageIndex(options.cache);
    this.client = {
      operate: async (address, steps, operateOptions) => {
        this.#throwIfStopped();
        try {
          return await options.client.operate(address, steps, operateOptions);
        } catch (error) {
          this.#fail(error);
          throw error;
        }
      },
    };
    this.#journal = new Journal({ ...options, client: this.client, onFailure: this.#fail }, head);
  }

  get counters(): Counters {
    return this.#counters;
  }

  /** The reply is durable unless its transaction is still running. */
  findReply(callId: ByteString): Reply | undefined {
    this.#throwIfStopped();
    return this.#replies.get(callId);
  }

  /** Runs `body` atomically. It may run several times, and changes nothing if it throws. */
  async transact<T>(body: (transaction: Transaction) => T): Promise<T> {
    const pinned: Page[] = [];
    try {
      for (;;) {
        this.#throwIfStopped();
        const transaction = new Transaction(this.#pages, this.#counters);
        let result: T;
        try {
          result = body(transaction);
        } catch (error) {
          if (error instanceof FileError) await this.#confirm(transaction.readSequence);
          if (!(error instanceof CacheMiss)) throw error;
          pinned.push(await this.#loadAndPin(error));
          this.#options.cache.evict();
          continue;
        }
        const isChange = transaction.changes.length + transaction.replies.length > 0;
        if (isChange && this.#unflushedBytes >= MAX_UNFLUSHED_BYTES) {
          await this.#startCheckpoint();
          continue;
        }
        await this.#confirm(isChange ? this.#commit(transaction) : transaction.readSequence);
        return result;
      }
    } finally {
      for (const page of pinned) page.pinCount -= 1;
      this.#options.cache.evict();
    }
  }

  /** Writes all changes to the shards, and stops. No transaction may be running. */
  async close(): Promise<void> {
    while (this.#unflushedBytes > 0 && this.#stopReason === undefined)
      await this.#startCheckpoint();
    this.#throwIfStopped();
    this.stop(undefined);
  }

  stop(cause: unknown): void {
    // The cause can be a FileError, which would tell waiting callers that nothing has changed.
    this.#stopReason ??= new ClusterError("INTERRUPTED", "the file system has stopped", { cause });
    this.#checkpointTimer?.cancel();
    this.#journal.stop();
    this.#pages.clear();
  }

  readonly #fail = (error: unknown): void => {
    if (this.#stopReason !== undefined) return;
    this.stop(error);
    this.#options.onFailure(error);
  };

  #throwIfStopped(): void {
    if (this.#stopReason !== undefined) throw this.#stopReason;
  }

  /** Waits until a result that depends on a journal record is neither volatile nor stale. */
  async #confirm(sequence: number): Promise<void> {
    await this.#journal.untilSettled(sequence);
    await this.#options.waitForLease();
    this.#throwIfStopped();
  }

  #commit(transaction: Transaction): number {
    this.#counters = transaction.counters;
    this.#journal.append(transaction, transaction.counters);
    this.#apply(transaction);
    transaction.onCommit?.();
    this.#scheduleCheckpoint();
    return this.#journal.lastSequence;
  }

  #apply(record: JournalRecord): void {
    for (const change of record.changes) {
      const { table, key, row } = change;
      this.#dirty.set(table, (this.#dirty.get(table) ?? new Map()).set(key, change));
      this.#pages.update(table, key, row, this.#journal.lastSequence);
    }
    this.#replies.add(record.replies);
    this.#unflushedBytes += measureRecord(record);
  }

  async #loadAndPin({ table, key, pageStart }: CacheMiss): Promise<Page> {
    // The start only advances, in case the pages before the key are evicted as they arrive.
    for (let from = pageStart; ; ) {
      const page = this.#pages.find(table, key);
      if (page !== undefined) {
        page.pinCount += 1;
        return page;
      }
      const gap = this.#pages.findGap(table, key);
      from = Math.max(from, gap.from);
      const id = `${table}.${from}`;
      if (!this.#loads.has(id)) {
        const forget = () => this.#loads.delete(id);
        this.#loads.set(id, this.#load(table, from, gap.until).finally(forget));
      }
      await this.#loads.get(id);
    }
  }

  async #load(table: Table, from: number, until: number): Promise<void> {
    const checkpointCount = this.#checkpointCount;
    const page = await readPage(this.client, this.#options.layout, { table, from, until });
    this.#throwIfStopped();
    // The read may have missed changes that a checkpoint has since dropped from memory.
    if (checkpointCount !== this.#checkpointCount) return;
    if (this.#pages.find(table, from) !== undefined) return;
    page.until = Math.min(page.until, this.#pages.findGap(table, from).until);
    page.keys.length = findKeyPosition(page.keys, page.until);
    page.rows.length = page.keys.length;
    for (const dirty of [this.#flushing, this.#dirty]) {
      for (const { key, row } of dirty?.get(table)?.values() ?? []) {
        if (key < from || key >= page.until) continue;
        setRow(page, key, row);
        page.sequence = this.#journal.lastSequence;
      }
    }
    this.#pages.add(table, page);
  }

  #scheduleCheckpoint(): void {
    if (this.#runningCheckpoint || this.#stopReason || this.#unflushedBytes === 0) return;
    const start = () => void this.#startCheckpoint();
    if (this.#unflushedBytes >= CHECKPOINT_BYTES) start();
    else this.#checkpointTimer ??= this.#options.clock.after(CHECKPOINT_DELAY_MS, start);
  }

  /** Returns the running checkpoint, if there is one. Never rejects. */
  #startCheckpoint(): Promise<void> {
    this.#checkpointTimer?.cancel();
    this.#checkpointTimer = undefined;
    this.#runningCheckpoint ??= this.#checkpoint().then(() => {
      this.#runningCheckpoint = undefined;
      this.#scheduleCheckpoint();
    }, this.#fail);
    return this.#runningCheckpoint;
  }

  async #checkpoint(): Promise<void> {
    const { layout, clock, maxReplies } = this.#options;
    this.#journal.closeBatch();
    const sequence = this.#journal.lastSequence;
    const bytes = this.#unflushedBytes;
    const replies = this.#replies.closeGroup(sequence, clock.nowMs());
    this.#flushing = this.#dirty;
    this.#dirty = new Map();
    await this.#journal.untilSettled(sequence);
    await writeShards(this.client, layout, this.#flushing);
    await this.#journal.checkpoint(sequence, replies);
    for (const group of this.#replies.evict(clock.nowMs(), maxReplies()))
      await this.#journal.rewriteReplies(group);
    this.#flushing = undefined;
    this.#checkpointCount += 1;
    this.#unflushedBytes -= bytes;
  }
}
