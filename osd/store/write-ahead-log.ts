/**
 * Write-ahead log of the object store.
 *
 * A transaction is durable once its journal entry, which includes its small extents, is synced.
 * Concurrent transactions share an entry (group commit). Entries are applied to the metadata
 * database and the blob store later, in large batches, and are replayed at startup.
 *
 * Transactions commit in submission order. One that is too large for the journal waits for all
 * earlier entries to be applied, then writes to the databases directly.
 */

import { assertDefined } from "../../cluster/base/assert.ts";
import type { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { type KvStore, type Write, writeList, writeSize } from "../../cluster/kv/store.ts";
import { bytes, decode, list, record, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { BlobStore } from "../blob/blob-store.ts";
import { type DeferredDeletes, putDeleteList } from "./deferred-deletes.ts";
import type { ExtentStore } from "./extent-store.ts";
import {
  type ExtentRange,
  type IdAllocator,
  putAllocatorState,
  putAppliedRange,
  readAllocatorState,
} from "./id-allocator.ts";
import { type Journal, openJournal } from "./journal.ts";
import type { JournalFile } from "./journal-file.ts";
import { freesSpace, isMarkKey, numberedKey } from "./meta-keys.ts";
import type { Extent } from "./object-data.ts";
import { findReplacedExtents } from "./omap-values.ts";

const MAX_LIST_LENGTH = 1 << 24;
const DURABLE = { durable: true };
/** Maximum size of a journal entry, unless a single transaction is larger. */
const MAX_ENTRY_BYTES = 1 << 20;
/** Apply the journal after this many transactions or bytes. This affects only performance. */
const APPLY_AFTER_TRANSACTIONS = 128;
const APPLY_AFTER_BYTES = 2 << 20;
/** Upper bounds on the encoding overhead of a journal entry and of each write in it. */
const ENTRY_OVERHEAD = 32;
const RECORD_OVERHEAD = 16;

export const entryBody = versioned(
  1,
  record({
    /** The allocator's next ID when the entry was written. */
    nextId: u53,
    /** Number of earlier batches that bypassed the journal. Replay requires all of them. */
    bypassCount: u53,
    allocated: list(record({ first: u53, end: u53 }), { max: MAX_LIST_LENGTH }),
    extents: list(record({ number: u53, bytes }), { max: MAX_LIST_LENGTH }),
    writes: writeList,
  }),
);

export interface PreparedTransaction {
  readonly writes: readonly Write[];
  /**
   * Writes of object heads. A batch keeps only the newest write of each head. It compares keys by
   * identity, so all unapplied writes of one head must use the same `Uint8Array` instance.
   */
  readonly heads: readonly Write[];
  /** Extents to write through the journal. All must have their bytes. */
  readonly extents: readonly Extent[];
  /** All extents that the transaction allocated, journaled or not. */
  readonly allocated: ExtentRange | undefined;
  /** Called when the transaction has been applied to the databases. */
  readonly onApplied: () => void;
}

/** Transactions that are committed together, as one journal entry. */
class JournalBatch {
  readonly extents: Extent[] = [];
  readonly allocated: ExtentRange[] = [];
  readonly onApplied: (() => void)[] = [];
  /** Upper bound on the size of the encoded entry. */
  bytes = ENTRY_OVERHEAD;
  readonly #writes: Write[] = [];
  readonly #heads = new Map<Uint8Array, Write>();

  get writes(): Write[] {
    return this.#writes.concat([...this.#heads.values()]);
  }

  add({ writes, heads, extents, allocated, onApplied }: PreparedTransaction, bytes: number): void {
    for (const write of writes) this.#writes.push(write);
    for (const head of heads) this.#heads.set(head.key, head);
    for (const extent of extents) this.extents.push(extent);
    if (allocated !== undefined) this.allocated.push(allocated);
    this.onApplied.push(onApplied);
    this.bytes += bytes;
  }

  /** Adds the transactions of a later batch. */
  append(later: JournalBatch): void {
    for (const write of later.#writes) this.#writes.push(write);
    for (const head of later.#heads.values()) this.#heads.set(head.key, head);
    for (const extent of later.extents) this.extents.push(extent);
    for (const range of later.allocated) this.allocated.push(range);
    for (const callback of later.onApplied) this.onApplied.push(callback);
    this.bytes += later.bytes;
  }
}

/** A batch that waits to be journaled, with the promise that all its transactions share. */
class QueuedBatch extends JournalBatch {
  resolve!: () => void;
  reject!: (error: unknown) => void;
  readonly durable = new Promise<void>((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
}

export interface WriteAheadLogOptions {
  readonly journal: Journal;
  readonly meta: KvStore;
  readonly extents: ExtentStore;
  readonly allocator: IdAllocator;
  readonly deferredDeletes: Pick<DeferredDeletes, "add">;
  /** Reports a failed write, including a background one that no caller is waiting for. */
  readonly fail: (error: unknown) => unknown;
}

export class WriteAheadLog {
  /** Counts the transactions' writes that have reached the metadata database. */
  appliedWriteCount = 0;
  /** Durable writes to the index of marks that the database may still lack, oldest first. */
  readonly unappliedMarks: Write[] = [];
  readonly #options: WriteAheadLogOptions;
  /** Batches that wait to be journaled. New transactions join the last one. */
  readonly #queue: QueuedBatch[] = [];
  #running: Promise<void> | undefined;
  /** The transactions that are journaled but not yet applied. */
  #unapplied = new JournalBatch();
  #applying: Promise<void> | undefined;
  /** Sequence numbers of the last durable entry and the last applied entry. */
  #durableSequence: number;
  #appliedSequence: number;
  #failure: { readonly error: unknown } | undefined;

  constructor(options: WriteAheadLogOptions) {
    this.#options = options;
    this.#durableSequence = options.journal.sequence;
    this.#appliedSequence = this.#durableSequence;
  }

  get mayHaveUnappliedDeletes(): boolean {
    return this.#applying !== undefined || this.#unapplied.writes.some(freesSpace);
  }

  /** Resolves when the transaction is durable. */
  submit(transaction: PreparedTransaction): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure.error);
    const bytes = maxEncodedSize(transaction);
    let last = this.#queue.at(-1);
    if (last === undefined || last.bytes + bytes > MAX_ENTRY_BYTES) {
      last = new QueuedBatch();
      this.#queue.push(last);
    }
    last.add(transaction, bytes);
    this.#running ??= this.#run();
    return last.durable;
  }

  /** Applies every entry that is durable at the time of the call. */
  async flush(): Promise<void> {
    const until = this.#durableSequence;
    while (this.#appliedSequence < until) await this.#apply();
  }

  async close(): Promise<void> {
    await this.#running;
    try {
      if (this.#failure === undefined) await this.flush();
    } finally {
      await this.#options.journal.close();
    }
  }

  async #run(): Promise<void> {
    // Yield once, so that transactions submitted in the same tick share the first entry.
    await Promise.resolve();
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) {
      try {
        await this.#makeDurable(next);
        next.resolve();
      } catch (error) {
        this.#fail(error);
        for (const { reject } of [next, ...this.#queue.splice(0)]) reject(error);
      }
    }
    this.#running = undefined;
  }

  async #makeDurable(batch: JournalBatch): Promise<void> {
    const { journal, allocator } = this.#options;
    const { bytes: size, writes, extents, allocated } = batch;
    if (size > journal.maxBodyBytes) {
      await this.flush();
      allocator.bypassJournal();
      await this.#writeToDatabases(batch, this.#appliedSequence);
      return;
    }
    while (!journal.hasSpace(size)) await this.#apply();
    const { nextId, bypassCount } = allocator;
    const blobs = extents.map((each) => ({ number: each.number, bytes: requireBytes(each) }));
    await journal.append(entryBody, {
      nextId,
      bypassCount,
      allocated,
      extents: blobs,
      writes,
    });
    this.#durableSequence = journal.sequence;
    this.#unapplied.append(batch);
    for (const write of writes) if (isMarkKey(write.key)) this.unappliedMarks.push(write);
    const { onApplied, bytes: unappliedBytes } = this.#unapplied;
    if (onApplied.length < APPLY_AFTER_TRANSACTIONS && unappliedBytes < APPLY_AFTER_BYTES) return;
    this.#apply().catch(() => undefined); // Already reported through `fail`.
  }

  /** Applies the unapplied batches, or joins the apply that is in progress. */
  #apply(): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure.error);
    this.#applying ??= this.#applyUnapplied();
    return this.#applying;
  }

  async #applyUnapplied(): Promise<void> {
    const until = this.#durableSequence;
    const batch = this.#unapplied;
    const markCount = this.unappliedMarks.length;
    this.#unapplied = new JournalBatch();
    try {
      await this.#writeToDatabases(batch, until);
    } catch (error) {
      this.#fail(error);
      throw error;
    }
    this.unappliedMarks.splice(0, markCount);
    this.#options.journal.release(until);
    this.#applying = undefined;
  }

  async #writeToDatabases(batch: JournalBatch, until: number): Promise<void> {
    const { meta, extents, allocator, deferredDeletes } = this.#options;
    await extents.write(batch.extents);
    const { allocated, writes, onApplied } = batch;
    const writeCount = writes.length;
    const freed = { extents: await findReplacedExtents(meta, writes), omaps: [] };
    const freedKey = numberedKey("l", allocator.allocateId());
    if (freed.extents.length > 0) writes.push(putDeleteList(freedKey, freed));
    writes.push(...allocator.advanceLowWaterMark(allocated, until));
    await meta.batch(writes, DURABLE);
    this.#appliedSequence = until;
    this.appliedWriteCount += writeCount;
    if (freed.extents.length > 0) deferredDeletes.add(freedKey, freed);
    for (const callback of onApplied) callback();
  }

  #fail(error: unknown): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error };
    this.#options.fail(error);
  }
}

export interface ReplayTarget {
  readonly meta: ChecksummedStore;
  readonly blobs: BlobStore;
}

/**
 * Replays unapplied journal entries. Throws STORE_CORRUPT if a committed transaction is missing.
 */
export async function recoverJournal(file: JournalFile, target: ReplayTarget): Promise<Journal> {
  const { meta, blobs } = target;
  let state = await readAllocatorState(meta);
  if (state.journalId === 0n) {
    // Bind the store to this journal before the first append, so that a swapped file is detected.
    state = { ...state, journalId: file.id };
    await meta.batch([putAllocatorState(state)], DURABLE);
  }
  const { journal, entries, problem } = await openJournal(file, state.appliedSequence);
  const isForeign = state.journalId !== file.id;
  if (isForeign) throw meta.corruptionError("the journal is missing or belongs to another store");
  if (problem !== undefined) throw meta.corruptionError(problem);
  const bodies = entries.map(({ body }) => decode(entryBody, body));
  if (bodies.some(({ bypassCount }) => bypassCount !== state.bypassCount)) {
    throw meta.corruptionError("a batch that bypassed the journal is missing");
  }
  if (bodies.length > 0) {
    const extents = bodies.flatMap((entry) => entry.extents);
    if (extents.length > 0) await blobs.write(extents);
    const writes = bodies.flatMap((entry) => entry.writes);
    const freed = { extents: await findReplacedExtents(meta, writes), omaps: [] };
    // Resume allocation above every ID that the replayed entries used.
    const nextId = Math.max(state.nextId, ...bodies.map((entry) => entry.nextId));
    if (freed.extents.length > 0) writes.push(putDeleteList(numberedKey("l", nextId), freed));
    writes.push(...bodies.flatMap((entry) => entry.allocated.map(putAppliedRange)));
    writes.push(
      putAllocatorState({ ...state, nextId: nextId + 1, appliedSequence: journal.sequence }),
    );
    await meta.batch(writes, DURABLE);
  }
  journal.release(journal.sequence);
  return journal;
}

function maxEncodedSize({ writes, heads, extents }: PreparedTransaction): number {
  let size = RECORD_OVERHEAD;
  for (const write of writes) size += writeSize(write);
  for (const write of heads) size += writeSize(write);
  for (const extent of extents) size += RECORD_OVERHEAD + requireBytes(extent).byteLength;
  return size;
}

function requireBytes(extent: Extent): Uint8Array {
  return assertDefined(extent.bytes, "the bytes of a journaled extent");
}
