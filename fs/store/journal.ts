/**
 * The redo log of a file system's metadata, stored in one object.
 *
 * A record is an omap entry with a batch of transactions: the rows that they changed, and the
 * replies to the calls that caused them. One record is written at a time, and transactions that
 * arrive meanwhile share the next. A checkpoint marks the records that the shards contain, and
 * copies their replies to an entry that outlives them.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { ALLOW_WHEN_FULL } from "../../cluster/client/class/space.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import {
  type Codec,
  decode,
  encode,
  list,
  record,
  type TypeOf,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { checkResult, readRange, type StoreClient } from "./objects.ts";
import { type Reply, type ReplyGroup, replyCodec } from "./reply-cache.ts";
import {
  type Counters,
  codecOf,
  counters,
  decodeKey,
  END_KEY,
  encodeKey,
  INITIAL_COUNTERS,
  journalAddress,
  type Layout,
  measureRow,
  type Table,
} from "./schema.ts";

/** A batch is closed at this size, which keeps its record below the limit for an omap value. */
const MAX_BATCH_BYTES = 512 << 10;
const MAX_LIST_LENGTH = 1 << 16;
/** The estimated memory of a reply, as `measureRow` gives for a row. */
const REPLY_BYTES = 160;
const READ_PAGE_SIZE = 2_000;
const RECORD_PREFIX = 1;
const REPLIES_PREFIX = 2;

export interface RowChange {
  readonly table: Table;
  readonly key: number;
  /** Undefined deletes the row. */
  readonly row: object | undefined;
}

const rowChange: Codec<RowChange> = {
  encode(out, { table, key, row }) {
    out.u53(table);
    out.u53(key);
    out.bool(row !== undefined);
    if (row !== undefined) codecOf(table).encode(out, row);
  },
  decode(input) {
    const table = input.u53() as Table;
    const key = input.u53();
    return { table, key, row: input.bool() ? codecOf(table).decode(input) : undefined };
  },
};

const journalRecord = versioned(
  1,
  record({
    changes: list(rowChange, { max: MAX_LIST_LENGTH }),
    replies: list(replyCodec, { max: MAX_LIST_LENGTH }),
  }),
);
export type JournalRecord = TypeOf<typeof journalRecord>;

const headAttribute = versioned(1, record({ sequence: u53, counters }));

export interface JournalHead {
  /** The sequence number of the last record. The first record has number 1. */
  readonly sequence: number;
  /** The counters after the last record. */
  readonly counters: Counters;
  /** The shards contain the changes of all records up to this one. */
  readonly checkpoint: number;
}

export async function readHead(client: StoreClient, layout: Layout): Promise<JournalHead> {
  const result = await client.operate(journalAddress(layout), [{ type: "getAttributes" }]);
  const first = checkResult(result, "NOT_FOUND")?.results[0];
  const attributes = first?.type === "attributes" ? first.attributes : undefined;
  const head = attributes?.get("head");
  // Starting with new counters would reuse object numbers, and overwrite the surviving data.
  if (head === undefined && layout.isInitialized)
    throw new ClusterError("STORE_CORRUPT", "the journal is missing; restore a backup");
  const checkpoint = attributes?.get("checkpoint");
  return {
    checkpoint: checkpoint ? decode(u53, checkpoint) : 0,
    ...(head ? decode(headAttribute, head) : { sequence: 0, counters: INITIAL_COUNTERS }),
  };
}

export async function readUsage(client: StoreClient, layout: Layout): Promise<Counters> {
  return (await readHead(client, layout)).counters;
}

/** Yields the stored records whose sequence number exceeds `after`. */
export function readRecords(client: StoreClient, layout: Layout, after: number) {
  return readEntries(client, layout, RECORD_PREFIX, after);
}

/** Yields the replies that each checkpoint has saved, as a record without changes. */
export function readSavedReplies(client: StoreClient, layout: Layout) {
  return readEntries(client, layout, REPLIES_PREFIX, 0);
}

async function* readEntries(client: StoreClient, layout: Layout, prefix: number, after: number) {
  const until = encodeKey(prefix, END_KEY);
  for (let sequence = after; ; ) {
    const range = { from: encodeKey(prefix, sequence + 1), until, limit: READ_PAGE_SIZE };
    const { rows, isComplete } = await readRange(client, journalAddress(layout), range);
    for (const { key, value } of rows) {
      sequence = decodeKey(key).key;
      yield { sequence, ...decode(journalRecord, value) };
    }
    if (isComplete) return;
  }
}

export function measureRecord({ changes, replies }: JournalRecord): number {
  return changes.reduce((sum, { row }) => sum + measureRow(row), replies.length * REPLY_BYTES);
}

interface Batch {
  readonly sequence: number;
  readonly changes: RowChange[];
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

  constructor(options: JournalOptions, { sequence, checkpoint }: JournalHead) {
    this.#options = options;
    this.#durableSequence = sequence;
    this.#checkpoint = checkpoint;
  }

  /** The sequence number of the record that has the latest transaction. */
  get lastSequence(): number {
    return this.#durableSequence + this.#batches.length;
  }

  append(transaction: JournalRecord, counters: Counters): void {
    this.#openBatch ??= this.#addBatch(counters);
    const batch = this.#openBatch;
    batch.changes.push(...transaction.changes);
    batch.replies.push(...transaction.replies);
    batch.counters = counters;
    batch.bytes += measureRecord(transaction);
    if (batch.bytes >= MAX_BATCH_BYTES) this.closeBatch();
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
  async checkpoint(sequence: number, replies: readonly Reply[]): Promise<void> {
    const until = encodeKey(RECORD_PREFIX, this.#checkpoint + 1);
    await this.#write([
      { type: "setAttributes", attributes: new Map([["checkpoint", encode(u53, sequence)]]) },
      storeReplies(sequence, replies),
      { type: "removeRange", from: encodeKey(RECORD_PREFIX, 0), until },
    ]);
    this.#checkpoint = sequence;
  }

  /** Replaces the saved replies of an earlier checkpoint. */
  rewriteReplies({ checkpoint, replies }: ReplyGroup): Promise<void> {
    return this.#write([storeReplies(checkpoint, replies)]);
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
      const key = encodeKey(RECORD_PREFIX, batch.sequence);
      await this.#write([
        { type: "setAttributes", attributes: new Map([["head", encode(headAttribute, batch)]]) },
        { type: "setRows", rows: [{ key, value: encode(journalRecord, batch) }] },
      ]);
      this.#durableSequence = batch.sequence;
      this.#batches.shift();
      batch.settled.release();
    }
  }

  /** The journal is bounded, and removing files needs it, so a full cluster accepts these writes. */
  async #write(steps: readonly ObjectStep[]): Promise<void> {
    const { client, layout } = this.#options;
    const result = await client.operate(journalAddress(layout), [...steps, ALLOW_WHEN_FULL]);
    if (result.type === "done") return;
    throw new ClusterError("REMOTE_FAILED", `cannot write the journal: ${result.failure.detail}`);
  }
}

function storeReplies(checkpoint: number, replies: readonly Reply[]): ObjectStep {
  const key = encodeKey(REPLIES_PREFIX, checkpoint);
  if (replies.length === 0) return { type: "removeRows", keys: [key] };
  const value = encode(journalRecord, { changes: [], replies });
  return { type: "setRows", rows: [{ key, value }] };
}
