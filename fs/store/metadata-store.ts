/**
 * A transactional store for the metadata of one file system (invariant F1).
 *
 * A transaction takes effect in memory at once, so the next one need not wait for the journal. Its
 * result is withheld until everything that it read or wrote is durable. Changed items stay in
 * memory until a checkpoint has written them to the shards. If a shard is unavailable, the
 * checkpoint journals its items again, so that it does not hold up changes to other shards.
 */

import type { Clock, Timer } from "../../cluster/base/clock.ts";
import { ClusterError, PgUnavailableError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { FileError } from "./errors.ts";
import {
  type ItemChange,
  Journal,
  type JournalHead,
  type JournalRecord,
  journalDamage,
  measureRecord,
  readHead,
  readRecords,
  readSavedReplies,
  readShardList,
} from "./journal.ts";
import { isPoolLoss, isStall, type StoreClient, translatePoolLoss } from "./objects.ts";
import { type Page, type PageCache, type PageContents, PageIndex, setItem } from "./page-cache.ts";
import { PageLoader } from "./page-loader.ts";
import { type Reply, ReplyCache, type ReplyGroup } from "./reply-cache.ts";
import { type ByteString, type Counters, type Layout, shardOf, type Table } from "./schema.ts";
import { type DirtyItems, markDirty, Shards } from "./shards.ts";
import type { StoreBudget } from "./store-budget.ts";
import { CacheMiss, MetadataTransaction } from "./transaction.ts";
import { preserveVersions } from "./versions.ts";
import { WriteFence } from "./write-fence.ts";

/** A checkpoint starts when this much has been journaled, or CHECKPOINT_DELAY_MS after a change. */
const CHECKPOINT_BYTES = 2 << 20;
const CHECKPOINT_DELAY_MS = 5_000;
/** Above this size, changes wait for a checkpoint. This bounds memory and replay time. */
const MAX_UNFLUSHED_BYTES = 4 << 20;
/** Changes to lagging shards wait once a checkpoint has carried this much over to the next. */
const THROTTLE_CARRIED_BYTES = 1 << 20;
/** All changes wait once a checkpoint has carried this much over to the next. */
const MAX_CARRIED_BYTES = 16 << 20;

export interface StoreOptions {
  readonly client: StoreClient;
  readonly layout: Layout;
  readonly clock: Clock;
  readonly log: Log;
  readonly cache: PageCache;
  readonly budget: StoreBudget;
  /** Returns undefined while no other server can have taken over. Rejects once one may have. */
  readonly waitForLease: () => Promise<void> | undefined;
  /** Pauses garbage collection while it returns true (invariant L15). */
  readonly mayHaveReverted?: () => boolean;
  /** Called when the store stops after an error. Operations may still be in flight. */
  readonly onFailure: (error: unknown) => void;
  /** Called when a shard or data object turns out to be missing or corrupt. */
  readonly onDamage: (message: string) => void;
}

const isFinalResult = (error: unknown) => error instanceof FileError || isOperationError(error);

export class MetadataStore {
  /** The client for shards and data. It fails fast, because waiting calls would hold memory. */
  readonly client: StoreClient;
  readonly fence: WriteFence;
  /** Called when a transaction takes effect in memory. */
  onCommit: ((transaction: MetadataTransaction) => void) | undefined;
  readonly #shards: Shards;
  readonly #checkpointEnded = new Waiters();
  readonly #replies = new ReplyCache();
  /** The groups of replies that are smaller in memory than in the journal. */
  readonly #thinnedGroups = new Set<ReplyGroup>();
  readonly #options: StoreOptions;
  readonly #journal: Journal;
  readonly #pages: PageIndex;
  readonly #loader: PageLoader;
  #counters: Counters;
  /** The changes since the latest checkpoint started. */
  #dirty: DirtyItems = new Map();
  /** The changes that the running checkpoint writes. */
  #flushing: DirtyItems | undefined;
  #unflushedBytes = 0;
  /** The size of the items that the last checkpoint could not write. */
  #carriedBytes = 0;
  #checkpointCount = 0;
  #runningCheckpoint: Promise<void> | undefined;
  #checkpointTimer: Timer | undefined;
  #stopReason: Error | undefined;

  /** Replays the journal. The previous server must have been fenced. */
  static async open(options: StoreOptions): Promise<MetadataStore> {
    const { client, layout } = options;
    const head = await readHead(client, layout);
    const shards = await readShardList(client, layout, head);
    const store = new MetadataStore(options, head, shards);
    if (!head.hasShardList) await store.#journal.saveShardList(shards);
    await store.#replay(head).catch((error: unknown) => {
      store.stop(error);
      throw error;
    });
    store.#scheduleCheckpoint();
    return store;
  }

  private constructor(options: StoreOptions, head: JournalHead, shards: Set<number>) {
    this.#options = options;
    this.#counters = head.counters;
    this.#pages = new PageIndex(options.cache);
    this.#loader = new PageLoader(this.#pages, (...range) => this.#load(...range));
    this.client = {
      operate: (address, steps, options) =>
        this.#operate(address, steps, { failFast: true, ...options }),
    };
    this.fence = new WriteFence(this.client, this.#fail);
    this.#shards = new Shards({ ...options, client: this.client, fence: this.fence }, shards);
    this.#journal = new Journal(
      { ...options, client: { operate: this.#operate }, onFailure: this.#fail },
      head,
    );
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
  async transact<T>(body: (transaction: MetadataTransaction) => T): Promise<T> {
    const pinned: Page[] = [];
    try {
      for (;;) {
        this.#throwIfStopped();
        const transaction = new MetadataTransaction(this.#pages, this.#counters);
        let result: T;
        try {
          result = body(transaction);
          preserveVersions(transaction);
        } catch (error) {
          if (isFinalResult(error)) await this.#confirm(transaction.readSequence);
          if (!(error instanceof CacheMiss)) throw error;
          pinned.push(await this.#loader.loadAndPin(error));
          this.#options.cache.evict();
          continue;
        }
        const isChange =
          transaction.changes.length + transaction.replies.length > 0 ||
          transaction.counters.conversion !== this.#counters.conversion;
        const backlog = isChange ? this.#waitForBacklog(transaction) : undefined;
        if (backlog !== undefined) {
          await backlog;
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

  /**
   * Call this before deleting data, because a reverted shard can list objects as unused that files
   * now use (invariant L15). The store's client can learn of the loss before the job runner does.
   */
  throwIfReverted(): void {
    if (this.#options.mayHaveReverted?.())
      throw new FileError("IO", "a PG of the metadata pool was declared lost; run kelp check");
  }

  /** Returns the shards that may have items, in ascending order. */
  listShards(): number[] {
    const dirtyTables = [...this.#dirty.keys(), ...(this.#flushing?.keys() ?? [])];
    const shards = new Set([...this.#shards.existing, ...dirtyTables.map(shardOf)]);
    return [...shards].sort((left, right) => left - right);
  }

  /**
   * Waits until the shards have every earlier change, so that losing the journal undoes none.
   * Returns false if a shard is not accepting changes.
   */
  async waitForCheckpoint(): Promise<boolean> {
    await this.#runningCheckpoint;
    if (this.#isDirty) await this.#startCheckpoint();
    this.#throwIfStopped();
    return this.#carriedBytes === 0;
  }

  /** Runs a last checkpoint and stops. Rejects if a timed-out write may still execute. */
  async close(): Promise<void> {
    do {
      if (!this.#isDirty) await this.#saveEvictions();
      if (this.#isDirty) await this.#startCheckpoint();
      await this.#shards.waitForWriters();
      this.#throwIfStopped();
    } while (this.#unflushedBytes > 0 || this.#runningCheckpoint !== undefined);
    this.stop(undefined);
    if (!this.fence.isSettled)
      throw new ClusterError("TIMEOUT", "the outcome of an earlier write is unknown");
  }

  stop(cause: unknown): void {
    // The cause can be a FileError, which would tell waiting callers that nothing has changed.
    this.#stopReason ??= new ClusterError("INTERRUPTED", "the file system has stopped", { cause });
    this.#checkpointTimer?.cancel();
    this.#journal.stop();
    this.#pages.clear();
    this.#options.budget.report(this, undefined);
    this.#checkpointEnded.wakeAll();
  }

  async #replay(head: JournalHead): Promise<void> {
    const { client, layout, clock } = this.#options;
    for await (const { sequence, replies } of readSavedReplies(client, layout)) {
      this.#replies.add(replies);
      this.#replies.closeGroup(sequence, clock.nowMs());
      this.#evictReplies();
    }
    let missingCount = head.sequence - head.checkpoint;
    for await (const record of readRecords(client, layout, head.checkpoint, head)) {
      this.#apply(record);
      missingCount -= 1;
    }
    if (missingCount !== 0) throw journalDamage(`lacks ${missingCount} records`);
  }

  #evictReplies(): void {
    const { clock, budget } = this.#options;
    for (const group of this.#replies.evict(clock.nowMs(), budget.maxReplies(this)))
      this.#thinnedGroups.add(group);
    this.#reportUsage();
  }

  async #saveEvictions(): Promise<void> {
    this.#evictReplies();
    for (const group of this.#thinnedGroups) await this.#journal.rewriteReplies(group);
    this.#thinnedGroups.clear();
  }

  #reportUsage(): void {
    if (this.#stopReason !== undefined) return;
    const dirtyBytes = this.#unflushedBytes + this.#carriedBytes;
    this.#options.budget.report(this, { dirtyBytes, replyCount: this.#replies.size });
  }

  get #isDirty(): boolean {
    return this.#unflushedBytes + this.#carriedBytes > 0;
  }

  /** Returns undefined if the journal has room. Throws if only a lagging shard can make room. */
  #waitForBacklog({ changes }: MetadataTransaction): Promise<void> | undefined {
    const { maxDirtyBytes } = this.#options.budget;
    if (this.#unflushedBytes >= Math.min(MAX_UNFLUSHED_BYTES, maxDirtyBytes))
      return this.#startCheckpoint();
    if (this.#carriedBytes < Math.min(THROTTLE_CARRIED_BYTES, maxDirtyBytes)) return undefined;
    const isLagging = changes.some(({ table }) => this.#shards.isLagging(shardOf(table)));
    if (!isLagging && this.#carriedBytes < MAX_CARRIED_BYTES) return undefined;
    throw new PgUnavailableError("a shard is not accepting changes", async (signal) => {
      if (this.#isDirty && this.#stopReason === undefined) await this.#checkpointEnded.wait(signal);
    });
  }

  /**
   * Stops the store after any error but a stall, and sends nothing once it has stopped. The loss of a
   * pool of bases affects only their data.
   */
  readonly #operate: StoreClient["operate"] = async (address, steps, options) => {
    this.#throwIfStopped();
    try {
      return await this.#options.client.operate(address, steps, options);
    } catch (error) {
      const { metadataPool, dataPool } = this.#options.layout;
      const isBase = address.pool !== metadataPool && address.pool !== dataPool;
      if (isBase && isPoolLoss(error)) return translatePoolLoss(error, steps);
      if (!isStall(error)) this.#fail(error);
      throw error;
    }
  };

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

  #commit(transaction: MetadataTransaction): number {
    this.#counters = transaction.counters;
    this.#journal.append(transaction, transaction.counters);
    this.#apply(transaction);
    transaction.onCommit?.();
    this.onCommit?.(transaction);
    this.#scheduleCheckpoint();
    return this.#journal.lastSequence;
  }

  #apply(record: JournalRecord): void {
    for (const change of record.changes) {
      const { table, key, item } = change;
      markDirty(this.#dirty, change);
      this.#pages.update(table, key, item, this.#journal.lastSequence);
    }
    this.#replies.add(record.replies);
    this.#unflushedBytes += measureRecord(record);
    this.#reportUsage();
  }

  async #load(table: Table, from: number, until: number): Promise<() => void> {
    const checkpointCount = this.#checkpointCount;
    const page = await this.#shards.readPage(table, from, until);
    return () => this.#addPage(table, page, checkpointCount);
  }

  #addPage(table: Table, page: PageContents, checkpointCount: number): void {
    this.#throwIfStopped();
    // The read may have missed changes that a checkpoint has since dropped from memory.
    if (checkpointCount !== this.#checkpointCount) return;
    if (!this.#pages.fitIntoGap(table, page)) return;
    for (const dirty of [this.#flushing, this.#dirty]) {
      for (const { key, item } of dirty?.get(table)?.values() ?? []) {
        if (key < page.from || key >= page.until) continue;
        setItem(page, key, item);
        page.sequence = this.#journal.lastSequence;
      }
    }
    this.#pages.add(table, page);
  }

  #scheduleCheckpoint(): void {
    if (this.#runningCheckpoint || this.#stopReason || !this.#isDirty) return;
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
      this.#checkpointEnded.wakeAll();
      this.#scheduleCheckpoint();
    }, this.#fail);
    return this.#runningCheckpoint;
  }

  async #checkpoint(): Promise<void> {
    const { clock } = this.#options;
    const counters = this.#counters;
    this.#journal.closeBatch();
    const sequence = this.#journal.lastSequence;
    const bytes = this.#unflushedBytes;
    const replies = this.#replies.closeGroup(sequence, clock.nowMs());
    this.#flushing = this.#dirty;
    this.#dirty = new Map();
    await this.#journal.untilSettled(sequence);
    const { unwritten, listChanges } = await this.#shards.write(this.#flushing, counters);
    if (unwritten.length > 0) await this.#carryOver(unwritten);
    await this.#journal.checkpoint(sequence, replies, listChanges);
    await this.#shards.deleteEmptied(listChanges);
    await this.#saveEvictions();
    this.#flushing = undefined;
    this.#checkpointCount += 1;
    this.#unflushedBytes -= bytes;
    this.#carriedBytes = measureRecord({ changes: unwritten, replies: [] });
    this.#reportUsage();
  }

  /**
   * Resolves once each item, or a newer version of it, is durable in a record after the checkpoint.
   */
  async #carryOver(changes: readonly ItemChange[]): Promise<void> {
    this.#throwIfStopped();
    for (const change of changes) {
      if (this.#dirty.get(change.table)?.has(change.key)) continue;
      this.#journal.append({ changes: [change], replies: [] }, this.#counters);
      markDirty(this.#dirty, change);
    }
    await this.#journal.untilSettled(this.#journal.lastSequence);
  }
}
