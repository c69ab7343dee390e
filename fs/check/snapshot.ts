/**
 * A consistent copy of metadata that a server may be changing.
 *
 * A stored row differs from its value at a checkpoint only if a later journal record has changed
 * it (invariant F1). The shards can therefore be read at any time, provided that all records since
 * that checkpoint are applied on top.
 */
import { EMPTY_BYTES, successorOf, toHex } from "../../cluster/base/bytes.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { FileError } from "../store/errors.ts";
import { type JournalHead, readHead, readRecords } from "../store/journal.ts";
import { readRange, type StoreClient } from "../store/objects.ts";
import {
  type Counters,
  codecOf,
  decodeKey,
  encodeKey,
  kindOf,
  type Layout,
  shardAddress,
  shardOf,
  type Table,
  type TableKind,
} from "../store/schema.ts";
import { Problems } from "./problems.ts";

const MAX_ATTEMPTS = 10;
const ROWS_PER_READ = 2_000;
const KEY_SIZE = 16;

/** The server has trimmed journal records that the snapshot still needed. */
class JournalGap extends Error {}

/** Runs `read` on an empty snapshot, and starts over if the snapshot falls behind the journal. */
export async function withSnapshot<T>(
  client: StoreClient,
  layout: Layout,
  read: (snapshot: Snapshot) => Promise<T>,
): Promise<T> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    try {
      return await read(new Snapshot(client, layout, await readHead(client, layout)));
    } catch (error) {
      if (!(error instanceof JournalGap)) throw error;
    }
  }
  throw new ClusterError(
    "OVERLOADED",
    `the check fell behind the journal ${MAX_ATTEMPTS} times; retry when the file system is less busy`,
  );
}

/** Whether an error means that stored data is lost or corrupt, rather than that a request failed. */
export function isDamage(error: unknown): error is Error {
  return (
    error instanceof FileError ||
    isClusterError(error, "STORE_CORRUPT") ||
    error instanceof CodecError
  );
}

/** The rows and counters are consistent after each `catchUp`. */
export class Snapshot {
  readonly problems = new Problems();
  counters: Counters;
  readonly #client: StoreClient;
  readonly #layout: Layout;
  /** A row that the journal has deleted is undefined, so that loading a shard cannot restore it. */
  readonly #tables = new Map<Table, Map<number, object | undefined>>();
  #sequence: number;

  constructor(client: StoreClient, layout: Layout, { checkpoint, counters }: JournalHead) {
    this.#client = client;
    this.#layout = layout;
    this.#sequence = checkpoint;
    this.counters = counters;
  }

  /** Returns the same object until a journal record replaces the row. */
  get<Row extends object>(table: Table<Row>, key: number): Row | undefined {
    return this.#tables.get(table)?.get(key) as Row | undefined;
  }

  *listTables<Row extends object>(kind: TableKind): Generator<Table<Row>> {
    for (const table of this.#tables.keys()) if (kindOf(table) === kind) yield table as Table<Row>;
  }

  /** Yields keys and rows in no particular order. */
  *listRows<Row extends object>(table: Table<Row>): Generator<[number, Row]> {
    for (const entry of this.#tables.get(table) ?? [])
      if (entry[1] !== undefined) yield entry as [number, Row];
  }

  /** Loads all rows of a shard, and catches up after each page. */
  async loadShard(shard: number, onPage: (rowCount: number) => void): Promise<void> {
    for (let from: Uint8Array = EMPTY_BYTES; ; ) {
      const { rows, isComplete } = await this.#load(shard, { from });
      await this.catchUp();
      onPage(rows.length);
      if (isComplete) return;
      from = successorOf((rows.at(-1) as OmapEntry).key);
    }
  }

  async loadRow(table: Table, key: number): Promise<void> {
    await this.#load(shardOf(table), {
      from: encodeKey(table, key),
      until: encodeKey(table, key + 1),
    });
  }

  /** Applies the journal up to its current head. */
  async catchUp(): Promise<void> {
    const head = await readHead(this.#client, this.#layout);
    this.counters = head.counters;
    if (this.#sequence === head.sequence) return;
    for await (const { sequence, changes } of readRecords(
      this.#client,
      this.#layout,
      this.#sequence,
    )) {
      if (sequence !== this.#sequence + 1) break;
      for (const { table, key, row } of changes) this.#openTable(table).set(key, row);
      this.#sequence = sequence;
      if (sequence === head.sequence) return;
    }
    const { checkpoint } = await readHead(this.#client, this.#layout);
    if (checkpoint > this.#sequence) throw new JournalGap();
    throw new ClusterError("STORE_CORRUPT", `record ${this.#sequence + 1} is missing`);
  }

  async #load(shard: number, range: { from: Uint8Array; until?: Uint8Array }) {
    const address = shardAddress(this.#layout, shard);
    const report = (problem: string) =>
      this.problems.add("unreadable", `object ${address.object}: ${problem}`);
    try {
      const page = await readRange(this.#client, address, { limit: ROWS_PER_READ, ...range });
      for (const entry of page.rows)
        if (!this.#addRow(shard, entry)) report(`row ${toHex(entry.key)} is corrupt`);
      return page;
    } catch (error) {
      if (!(error instanceof FileError)) throw error;
      report(error.message);
      return { rows: [], isComplete: true };
    }
  }

  /** Returns false if the entry is not a valid row of this shard. */
  #addRow(shard: number, entry: OmapEntry): boolean {
    if (entry.key.byteLength !== KEY_SIZE) return false;
    const { prefix, key } = decodeKey(entry.key);
    const table = prefix as Table;
    if (kindOf(table) === undefined || shardOf(table) !== shard) return false;
    const rows = this.#openTable(table);
    const row = tryDecode(codecOf(table), entry.value);
    if (!rows.has(key)) rows.set(key, row);
    return row !== undefined;
  }

  #openTable(table: Table) {
    const rows = this.#tables.get(table) ?? new Map<number, object | undefined>();
    this.#tables.set(table, rows);
    return rows;
  }
}
