/** The two ways to read the tables that hold snapshots: in the server, or from another process. */
import { coalesce, forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { DamageError, ignoring } from "../store/errors.ts";
import {
  type JournalHead,
  journalDamage,
  readHead,
  readRecords,
  readShardList,
} from "../store/journal.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import { readAttributes, type StoreClient } from "../store/objects.ts";
import { emptyPage, type PageContents, setItem } from "../store/page-cache.ts";
import {
  END_KEY,
  isVersionTable,
  type Layout,
  SNAPSHOT_TABLE,
  type Snapshot,
  type SnapshotList,
  shardAddress,
  shardOf,
  type Table,
  type Versions,
} from "../store/schema.ts";
import { findSegments, listMarks } from "../store/segments.ts";
import {
  type DirtyItems,
  ITEMS_PER_READ,
  markDirty,
  missingShard,
  readShardPage,
} from "../store/shards.ts";
import { isLive, readSnapshots } from "../store/versions.ts";

/** A direct reader starts over this often if the server's checkpoints overtake it. */
const MAX_ATTEMPTS = 10;
const MAX_CONCURRENT_READS = 16;

export interface SnapshotSource {
  readonly client: StoreClient;
  /** Returns the snapshots that exist now, oldest first. */
  listSnapshots(): Promise<readonly Snapshot[]>;
  /**
   * Reads the beginning of a range. Each item is at least as new as the listed snapshots. If an item
   * has been replaced, a later read of the version table finds its old version.
   */
  readPage(table: Table, from: number, until: number): Promise<PageContents>;
  /** Makes later reads reflect every change that the server has checkpointed so far. */
  refresh(): Promise<void>;
}

export async function* scanTable<Item extends object>(
  source: Pick<SnapshotSource, "readPage">,
  table: Table<Item>,
  from = 0,
  until = END_KEY,
): AsyncGenerator<[key: number, item: Item]> {
  for (let next = from; next < until;) {
    const page = await source.readPage(table, next, until);
    for (const [position, key] of page.keys.entries()) yield [key, page.items[position] as Item];
    next = page.until;
  }
}

export function createServerSource(store: MetadataStore): SnapshotSource {
  return {
    client: store.client,
    refresh: async () => {},
    listSnapshots: async () => (await store.transact(readSnapshots)).filter(isLive),
    async readPage(table, from, until) {
      const range = { from, until, limit: ITEMS_PER_READ };
      const found = await store.transact((transaction) => transaction.scan(table, range));
      const keys = found.map(({ key }) => key);
      const end = (keys[ITEMS_PER_READ - 1] ?? until - 1) + 1;
      return { from, until: end, keys, items: found.map(({ item }) => item), sequence: 0 };
    },
  };
}

/**
 * Reads the shards without a server, or while one changes them (invariant F19). A snapshot never
 * changes, so the journal is read again only when the list of snapshots has, or data has moved.
 */
export class DirectSource implements SnapshotSource {
  readonly client: StoreClient;
  readonly #layout: Layout;
  #list: SnapshotList | undefined;
  /** The items that the shards lacked when the list was read. */
  #journaled: DirtyItems = new Map();
  #sequence = 0;

  /** The client must have the newest map, so that its reads fence earlier servers (invariant F2). */
  constructor(client: StoreClient, layout: Layout) {
    this.client = client;
    this.#layout = layout;
  }

  async listSnapshots(): Promise<readonly Snapshot[]> {
    let problem: Error | undefined;
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const head = await readHead(this.client, this.#layout);
      const { snapshotRevision } = head.counters;
      if (snapshotRevision === undefined) return [];
      if (this.#list?.revision === snapshotRevision) return this.#list.snapshots.filter(isLive);
      if (!(await this.#readJournal(head))) {
        problem = journalDamage("lacks records");
        continue;
      }
      const list = (await this.readPage(SNAPSHOT_TABLE, 0, 1)).items[0] as SnapshotList | undefined;
      if (list?.revision === snapshotRevision) {
        this.#list = list;
        return list.snapshots.filter(isLive);
      }
      problem = new DamageError("the list of snapshots is missing or outdated");
    }
    throw problem;
  }

  async readPage(table: Table, from: number, until: number): Promise<PageContents> {
    // A journal that is read later may omit items that reach the shard only after this read.
    const journaled = this.#journaled.get(table);
    const page = await this.#readShard(table, from, until);
    for (const { key, item } of journaled?.values() ?? []) {
      if (key < from || key >= page.until) continue;
      const stored = setItem(page, key, item);
      if (stored === undefined || !isVersionTable(table)) continue;
      // Either list can be the newer one.
      const lists = [item, stored] as (Versions | undefined)[];
      setItem(page, key, { versions: lists.flatMap((list) => list?.versions ?? []) });
    }
    return page;
  }

  readonly refresh = coalesce(async () => {
    const { sequence } = await readHead(this.client, this.#layout);
    if (sequence !== this.#sequence) await this.#readWholeJournal();
  });

  /**
   * Presents the live files as a snapshot that contains every current item. It is not consistent:
   * a read may or may not reflect later changes, so use it only for statistics.
   */
  async openLive(): Promise<{ source: SnapshotSource; snapshot: Snapshot }> {
    const { inodeCount, usedBytes } = (await this.#readWholeJournal()).counters;
    const bounds = { id: END_KEY - 1, nextIno: END_KEY, inodeCount, usedBytes };
    const snapshot = { name: "live", createdMs: 0, isDeleting: false, ...bounds };
    const listSnapshots = async () => [snapshot];
    const { client, refresh } = this;
    const readPage = this.readPage.bind(this);
    return { source: { client, listSnapshots, readPage, refresh }, snapshot };
  }

  /** Returns the shards that can have items of the listed snapshots, in ascending order. */
  async listShards(): Promise<number[]> {
    const journaled = [...this.#journaled.keys()].map(shardOf);
    return [...new Set([...journaled, ...(await this.#readShardList())])].sort((a, b) => a - b);
  }

  /** Returns the versions that the segments have in a listed snapshot, where known (invariant P32). */
  async readSegmentVersions({ id }: Snapshot, shards: readonly number[]) {
    const journaled = findSegments([...this.#journaled.keys()]);
    const versions = new Map<number, string>();
    await forEachConcurrently(shards, new Semaphore(MAX_CONCURRENT_READS), async (shard) => {
      const read = readAttributes(this.client, shardAddress(this.#layout, shard));
      for (const { segment, mark } of listMarks(shard, await ignoring(["IO"], read)))
        if (mark !== undefined && mark.nextStamp <= id && !journaled.has(segment))
          versions.set(segment, `${segment} ${mark.nextStamp} ${mark.wallMs}`);
    });
    return versions;
  }

  async #readShardList(): Promise<Set<number>> {
    const head = await readHead(this.client, this.#layout);
    return await readShardList(this.client, this.#layout, head);
  }

  async #readWholeJournal(): Promise<JournalHead> {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const head = await readHead(this.client, this.#layout);
      if (await this.#readJournal(head)) return head;
    }
    throw journalDamage("lacks records");
  }

  /** Returns false if records are missing, which is normal after two further checkpoints. */
  async #readJournal(head: JournalHead): Promise<boolean> {
    const journaled: DirtyItems = new Map();
    let missingCount = head.sequence - head.checkpoint;
    for await (const { changes } of readRecords(this.client, this.#layout, head.checkpoint, head)) {
      for (const change of changes) markDirty(journaled, change);
      missingCount -= 1;
    }
    if (missingCount === 0 && head.sequence > this.#sequence) {
      this.#journaled = journaled;
      this.#sequence = head.sequence;
    }
    return missingCount === 0;
  }

  async #readShard(table: Table, from: number, until: number): Promise<PageContents> {
    const shard = shardOf(table);
    // A checkpoint can create or delete the shard between any two of these reads (invariant F7).
    for (let attempt = 0; attempt < 2; attempt++) {
      const page = await readShardPage(this.client, this.#layout, table, { from, until });
      if (page !== undefined) return page;
      if (!(await this.#readShardList()).has(shard)) return emptyPage(from, until);
    }
    throw missingShard(shard);
  }
}
