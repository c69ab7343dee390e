/**
 * The redo log of a file system's metadata, stored in one object.
 *
 * A record is an omap entry with a batch of transactions: the items that they changed, and the
 * replies to the calls that caused them. One record is written at a time, and transactions that
 * arrive meanwhile share the next. A checkpoint marks the records that the shards contain, and
 * copies their replies to an entry that outlives them. It also updates the list of the shards that
 * must exist (invariant F7).
 */

import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { MAX_OMAP_ENTRIES, type ObjectStep } from "../../cluster/message/osd-op.ts";
import {
  type Codec,
  decode,
  encode,
  list,
  record,
  type TypeOf,
  tryDecode,
  u53,
} from "../../cluster/wire/codec.ts";
import { extended, versioned } from "../../cluster/wire/versioned.ts";
import { readAttributes, readRange, type StoreClient } from "./objects.ts";
import { type Reply, type ReplyGroup, replyCodec } from "./reply-cache.ts";
import {
  type Counters,
  codecOf,
  counters,
  countersWithConversion,
  countersWithSnapshots,
  decodeKey,
  END_KEY,
  encodeKey,
  INITIAL_COUNTERS,
  inodeTable,
  journalAddress,
  type Layout,
  measureItem,
  SNAPSHOT_TABLE,
  type SnapshotList,
  shardAddress,
  shardOf,
  type Table,
} from "./schema.ts";

/** A batch is closed at this size, which keeps its record below the limit for an omap value. */
const MAX_BATCH_BYTES = 512 << 10;
const MAX_LIST_LENGTH = 1 << 16;
/** The estimated memory of a reply, as `measureItem` gives for an item. */
const REPLY_BYTES = 160;
const READ_PAGE_SIZE = 2_000;
const RECORD_PREFIX = 1;
const REPLIES_PREFIX = 2;
const SHARD_PREFIX = 3;
const SNAPSHOTS_PREFIX = 4;
const ASSERT_EXISTS = { type: "assertExists" } as const;

export interface ItemChange {
  readonly table: Table;
  readonly key: number;
  /** Undefined deletes the item. */
  readonly item: object | undefined;
}

const itemChange: Codec<ItemChange> = {
  encode(out, { table, key, item }) {
    out.u53(table);
    out.u53(key);
    out.bool(item !== undefined);
    if (item !== undefined) codecOf(table).encode(out, item);
  },
  decode(input) {
    const table = input.u53() as Table;
    const key = input.u53();
    return { table, key, item: input.bool() ? codecOf(table).decode(input) : undefined };
  },
};

const journalRecord = versioned(
  1,
  record({
    changes: list(itemChange, { max: MAX_LIST_LENGTH }),
    replies: list(replyCodec, { max: MAX_LIST_LENGTH }),
  }),
);
export type JournalRecord = TypeOf<typeof journalRecord>;

const headAttribute = extended<Pick<JournalHead, "sequence" | "counters">>(
  extended<Pick<JournalHead, "sequence" | "counters">>(
    versioned(1, record({ sequence: u53, counters })),
    record({ sequence: u53, counters: countersWithSnapshots }),
    (head) => head.counters.snapshotRevision !== undefined,
  ),
  record({ sequence: u53, counters: countersWithConversion }),
  (head) => (head.counters.conversion ?? head.counters.baseBytes) !== undefined,
);

export interface JournalHead {
  /** The sequence number of the last record. The first record has number 1. */
  readonly sequence: number;
  /** The counters after the last record. */
  readonly counters: Counters;
  /** The shards contain the changes of all records up to this one. */
  readonly checkpoint: number;
  /** False if the last checkpoint was written by a build that did not list the shards. */
  readonly hasShardList: boolean;
}

export const EMPTY_HEAD: JournalHead = {
  sequence: 0,
  counters: INITIAL_COUNTERS,
  checkpoint: 0,
  hasShardList: true,
};

/** The shards that have been created (true) or emptied (false). */
export type ShardListChanges = ReadonlyMap<number, boolean>;

export function journalDamage(problem: string): ClusterError {
  return new ClusterError("STORE_CORRUPT", `the journal ${problem}`);
}

export async function readHead(client: StoreClient, layout: Layout): Promise<JournalHead> {
  const attributes = await readAttributes(client, journalAddress(layout));
  const stored = attributes?.get("head");
  if (attributes === undefined || stored === undefined) {
    // Starting with new counters would reuse object numbers, and overwrite the surviving data.
    if (layout.isInitialized) throw journalDamage("is missing");
    return EMPTY_HEAD;
  }
  const head = tryDecode(headAttribute, stored);
  if (head === undefined) throw journalDamage("has a corrupt head");
  const checkpoint = attributes.get("checkpoint");
  return {
    checkpoint: checkpoint ? decode(u53, checkpoint) : 0,
    hasShardList: checkpoint === undefined || attributes.has("hasShardList"),
    ...head,
  };
}

export async function readUsage(client: StoreClient, layout: Layout): Promise<Counters> {
  return (await readHead(client, layout)).counters;
}

/**
 * Yields the records after sequence number `after`, up to the head. Skips corrupt records, so the
 * caller must check for gaps.
 */
export async function* readRecords(
  client: StoreClient,
  layout: Layout,
  after: number,
  head: JournalHead,
) {
  if (after >= head.sequence) return;
  const range = { from: after + 1, until: head.sequence + 1 };
  for await (const { key, value } of readEntries(client, layout, RECORD_PREFIX, range)) {
    const record = tryDecode(journalRecord, value);
    if (record !== undefined) yield { sequence: key, ...record };
  }
}

/** Yields the replies that each checkpoint has saved. */
export async function* readSavedReplies(client: StoreClient, layout: Layout) {
  for await (const { key, value } of readEntries(client, layout, REPLIES_PREFIX)) {
    const record = tryDecode(journalRecord, value);
    if (record === undefined) throw journalDamage(`has corrupt replies at checkpoint ${key}`);
    yield { sequence: key, replies: record.replies };
  }
}

/** Returns the shards that must exist. All items of other shards are in the journal. */
export async function readShardList(client: StoreClient, layout: Layout, head: JournalHead) {
  const shards = new Set<number>();
  if (head.hasShardList) {
    for await (const { key } of readEntries(client, layout, SHARD_PREFIX)) shards.add(key);
    return shards;
  }
  // Shard 0 holds the root, so it is never empty.
  shards.add(0);
  for (let shard = 1; shard <= shardOf(inodeTable(head.counters.nextIno - 1)); shard++)
    if (await readAttributes(client, shardAddress(layout, shard))) shards.add(shard);
  return shards;
}

/** Returns the journal's copy of the list of snapshots, which only a check reads (invariant F21). */
export async function readSnapshotListCopy(client: StoreClient, layout: Layout) {
  const stored = (await readEntries(client, layout, SNAPSHOTS_PREFIX).next()).value;
  return (stored && tryDecode(itemChange, stored.value)?.item) as SnapshotList | undefined;
}

async function* readEntries(
  client: StoreClient,
  layout: Layout,
  prefix: number,
  keys = { from: 0, until: END_KEY },
) {
  const until = encodeKey(prefix, keys.until);
  for (let next = keys.from; ;) {
    const range = { from: encodeKey(prefix, next), until, limit: READ_PAGE_SIZE };
    const page = await readRange(client, journalAddress(layout), range);
    if (page === undefined && layout.isInitialized) throw journalDamage("is missing");
    for (const item of page?.entries ?? []) {
      const { key } = decodeKey(item.key);
      yield { key, value: item.value };
      next = key + 1;
    }
    if (page?.isComplete !== false) return;
  }
}

export function measureRecord({ changes, replies }: JournalRecord): number {
  return changes.reduce((sum, { item }) => sum + measureItem(item), replies.length * REPLY_BYTES);
}

interface Batch {
  readonly sequence: number;
  readonly changes: ItemChange[];
  readonly replies: Reply[];
  /** Released when the batch is durable or the journal has stopped. */
  readonly settled: Latch;
  counters: Counters;
  bytes: number;
}

export interface JournalOptions {
  readonly client: StoreClient;
  readonly layout: Layout;
  readonly clock: Clock;
  readonly onFailure: (error: unknown) => void;
}

export class Journal {
  readonly #options: JournalOptions;
  /** The batches that are not durable yet, oldest first. */
  readonly #batches: Batch[] = [];
  #openBatch: Batch | undefined;
  #durableSequence: number;
  #checkpoint: number;
  /** Each record is conditional on the stored head, so it cannot recreate a lost journal. */
  #storedHead: Uint8Array | undefined;

  constructor(options: JournalOptions, { sequence, counters, checkpoint }: JournalHead) {
    this.#storedHead = sequence === 0 ? undefined : encode(headAttribute, { sequence, counters });
    this.#options = options;
    this.#durableSequence = sequence;
    this.#checkpoint = checkpoint;
  }

  /** The sequence number of the record that has the latest transaction. */
  get lastSequence(): number {
    return this.#durableSequence + this.#batches.length;
  }

  append(transaction: JournalRecord, counters: Counters): void {
    const bytes = measureRecord(transaction);
    if ((this.#openBatch?.bytes ?? 0) + bytes > MAX_BATCH_BYTES) this.closeBatch();
    this.#openBatch ??= this.#addBatch(counters);
    const batch = this.#openBatch;
    batch.changes.push(...transaction.changes);
    batch.replies.push(...transaction.replies);
    batch.counters = counters;
    batch.bytes += bytes;
  }

  /** Makes the next transaction start a new record. */
  closeBatch(): void {
    this.#openBatch = undefined;
  }

  /** Resolves when a record is durable or the journal has stopped. Undefined if it is durable. */
  untilSettled(sequence: number): Promise<void> | undefined {
    if (sequence <= this.#durableSequence) return undefined;
    return this.#batches[sequence - this.#durableSequence - 1]?.settled.released;
  }

  /**
   * Records a checkpoint with its replies. Records stay for one more checkpoint, so that a
   * consistency check can follow the journal.
   */
  async checkpoint(
    sequence: number,
    replies: readonly Reply[],
    shards: ShardListChanges,
  ): Promise<void> {
    await this.#write([
      ASSERT_EXISTS,
      setAttribute("checkpoint", encode(u53, sequence)),
      ...updateShardList(shards),
      storeReplies(sequence, replies),
      removeEntries(RECORD_PREFIX, this.#checkpoint + 1),
    ]);
    this.#checkpoint = sequence;
  }

  /** Replaces the saved replies of an earlier checkpoint. */
  rewriteReplies({ checkpoint, replies }: ReplyGroup): Promise<void> {
    return this.#write([ASSERT_EXISTS, storeReplies(checkpoint, replies)]);
  }

  saveShardList(shards: Iterable<number>): Promise<void> {
    return this.#write([ASSERT_EXISTS, ...replaceShardList(shards)]);
  }

  stop(): void {
    for (const { settled } of this.#batches.splice(0)) settled.release();
  }

  #addBatch(counters: Counters): Batch {
    const { clock, onFailure } = this.#options;
    const sequence = this.lastSequence + 1;
    const batch = { sequence, changes: [], replies: [], settled: new Latch(), counters, bytes: 0 };
    if (this.#batches.push(batch) === 1) clock.soon(() => void this.#drain().catch(onFailure));
    return batch;
  }

  async #drain(): Promise<void> {
    for (let batch = this.#batches[0]; batch !== undefined; batch = this.#batches[0]) {
      if (batch === this.#openBatch) this.closeBatch();
      const head = encode(headAttribute, batch);
      await this.#write([
        { type: "compareAttribute", name: "head", value: this.#storedHead },
        setAttribute("head", head),
        storeRecord(batch.sequence, batch),
        ...copySnapshotList(batch.changes),
      ]);
      this.#storedHead = head;
      this.#durableSequence = batch.sequence;
      this.#batches.shift();
      batch.settled.release();
    }
  }

  #write(steps: readonly ObjectStep[]): Promise<void> {
    return writeJournal(this.#options.client, this.#options.layout, steps);
  }
}

export interface RepairTransaction {
  /** The sequence number that precedes the new records. */
  readonly after: number;
  /** Discards all earlier records and replies, and creates the journal if necessary. */
  readonly isReset: boolean;
  readonly changes: readonly ItemChange[];
  readonly counters: Counters;
  readonly shards: Iterable<number>;
}

/** Commits changes of any size atomically: their records are invisible until the head moves. */
export async function commitRepair(
  client: StoreClient,
  layout: Layout,
  repair: RepairTransaction,
): Promise<void> {
  const { after, isReset, counters } = repair;
  const guards = isReset ? [] : [ASSERT_EXISTS];
  let sequence = after;
  for (const changes of splitChanges(repair.changes))
    await writeJournal(client, layout, [
      ...guards,
      storeRecord(++sequence, { changes, replies: [] }),
    ]);
  const reset = [
    setAttribute("checkpoint", encode(u53, after)),
    removeEntries(RECORD_PREFIX, after + 1),
    removeEntries(REPLIES_PREFIX),
  ];
  await writeJournal(client, layout, [
    ...(isReset ? reset : guards),
    ...replaceShardList(repair.shards),
    ...copySnapshotList(repair.changes),
    setAttribute("head", encode(headAttribute, { sequence, counters })),
  ]);
}

/** Yields at least one batch. Each fits into a record or an operation. */
export function* splitChanges(changes: Iterable<ItemChange>): Generator<ItemChange[]> {
  const batch: ItemChange[] = [];
  let bytes = 0;
  for (const change of changes) {
    if (bytes >= MAX_BATCH_BYTES) {
      yield batch.splice(0);
      bytes = 0;
    }
    batch.push(change);
    bytes += measureItem(change.item);
  }
  yield batch;
}

/** The journal is bounded, and removing files needs it, so a full cluster accepts these writes. */
export async function writeJournal(
  client: StoreClient,
  layout: Layout,
  steps: readonly ObjectStep[],
): Promise<void> {
  const result = await client.operate(journalAddress(layout), [...steps, ALLOW_WHEN_FULL]);
  if (result.type === "done") return;
  const { code, detail } = result.failure;
  if (code === "NOT_FOUND" || code === "MISMATCH") throw journalDamage("is missing or outdated");
  throw new ClusterError("REMOTE_FAILED", `cannot write the journal: ${detail}`);
}

function setAttribute(name: string, value: Uint8Array): ObjectStep {
  return { type: "setAttributes", attributes: new Map([[name, value]]) };
}

function removeEntries(prefix: number, until = END_KEY): ObjectStep {
  return { type: "removeRange", from: encodeKey(prefix, 0), until: encodeKey(prefix, until) };
}

function storeRecord(sequence: number, record: JournalRecord): ObjectStep {
  const key = encodeKey(RECORD_PREFIX, sequence);
  return { type: "setOmapValues", entries: [{ key, value: encode(journalRecord, record) }] };
}

function copySnapshotList(changes: readonly ItemChange[]): ObjectStep[] {
  const change = changes.findLast(({ table }) => table === SNAPSHOT_TABLE);
  if (change === undefined) return [];
  const key = encodeKey(SNAPSHOTS_PREFIX, 0);
  return [{ type: "setOmapValues", entries: [{ key, value: encode(itemChange, change) }] }];
}

function replaceShardList(shards: Iterable<number>): ObjectStep[] {
  const changes = new Map(Array.from(shards, (shard) => [shard, true]));
  return [removeEntries(SHARD_PREFIX), ...updateShardList(changes)];
}

function* updateShardList(changes: ShardListChanges): Generator<ObjectStep> {
  const added: Uint8Array[] = [];
  const removed: Uint8Array[] = [];
  for (const [shard, exists] of changes)
    (exists ? added : removed).push(encodeKey(SHARD_PREFIX, shard));
  yield setAttribute("hasShardList", EMPTY_BYTES);
  while (removed.length > 0)
    yield { type: "removeOmapKeys", keys: removed.splice(-MAX_OMAP_ENTRIES) };
  while (added.length > 0) {
    const entries = added.splice(-MAX_OMAP_ENTRIES).map((key) => ({ key, value: EMPTY_BYTES }));
    yield { type: "setOmapValues", entries };
  }
}

function storeReplies(checkpoint: number, replies: readonly Reply[]): ObjectStep {
  const key = encodeKey(REPLIES_PREFIX, checkpoint);
  if (replies.length === 0) return { type: "removeOmapKeys", keys: [key] };
  const value = encode(journalRecord, { changes: [], replies });
  return { type: "setOmapValues", entries: [{ key, value }] };
}
