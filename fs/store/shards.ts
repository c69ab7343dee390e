/** Reads and writes the objects that hold the metadata tables. */

import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import type { Log } from "../../cluster/base/log.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import { DamageError } from "./errors.ts";
import { type ItemChange, type ShardListChanges, splitChanges } from "./journal.ts";
import { checkResult, readRange, type StoreClient, succeedsWithin } from "./objects.ts";
import { emptyPage, type PageContents } from "./page-cache.ts";
import {
  type Counters,
  codecOf,
  decodeKey,
  encodeKey,
  inodeTable,
  isVersionTable,
  type Layout,
  shardAddress,
  shardOf,
  type Table,
} from "./schema.ts";
import { type CheckpointMark, markChanges, markCreation } from "./segments.ts";
import type { WriteFence } from "./write-fence.ts";

export const ITEMS_PER_READ = 256;
const MAX_CONCURRENT_WRITES = 8;
/** A checkpoint continues without a shard that takes longer than this. */
const MAX_WAIT_MS = 2_000;

/** The latest change of each item, by table and key. */
export type DirtyItems = Map<Table, Map<number, ItemChange>>;

export function markDirty(dirty: DirtyItems, change: ItemChange): void {
  const { table, key } = change;
  dirty.set(table, (dirty.get(table) ?? new Map()).set(key, change));
}

export interface ShardOptions {
  readonly client: StoreClient;
  readonly fence: WriteFence;
  readonly layout: Layout;
  readonly clock: Clock;
  readonly log: Log;
  readonly onDamage: (message: string) => void;
}

export class Shards {
  readonly #options: ShardOptions;
  /** The shards that must exist (invariant F7). */
  readonly #existing: Set<number>;
  readonly #missing = new Set<number>();
  /** At most one writer runs for each shard. It can outlast its checkpoint. */
  readonly #writers = new Map<number, Promise<void>>();
  readonly #written = new WeakSet<ItemChange>();
  #listChanges = new Map<number, boolean>();
  /** The shards that did not take all items of the last checkpoint. */
  #lagging = new Set<number>();

  constructor(options: ShardOptions, existing: Set<number>) {
    this.#options = options;
    this.#existing = existing;
  }

  get existing(): ReadonlySet<number> {
    return this.#existing;
  }

  /** Reads the items of a range. The result covers only its beginning if there are many. */
  async readPage(table: Table, from: number, until: number): Promise<PageContents> {
    const shard = shardOf(table);
    const { client, layout } = this.#options;
    const hasExisted = this.#existing.has(shard);
    const page = await readShardPage(client, layout, table, { from, until });
    if (page !== undefined) return page;
    if (hasExisted && this.#existing.has(shard)) throw missingShard(shard);
    return emptyPage(from, until);
  }

  /** Throws if the shard lags because it is missing, since waiting for it would not help. */
  isLagging(shard: number): boolean {
    if (this.#missing.has(shard)) throw missingShard(shard);
    return this.#lagging.has(shard);
  }

  /** Writes the items of a checkpoint. The journal must keep those that are returned as unwritten. */
  async write(dirty: DirtyItems, { nextIno, nextObject }: Counters) {
    const mark = { nextStamp: nextObject, wallMs: Math.floor(this.#options.clock.wallMs()) };
    const byShard = new Map<number, ItemChange[]>();
    for (const [table, items] of dirty) {
      const changes = byShard.get(shardOf(table)) ?? [];
      for (const change of items.values()) if (!this.#written.has(change)) changes.push(change);
      if (changes.length > 0) byShard.set(shardOf(table), changes);
    }
    const slots = new Semaphore(MAX_CONCURRENT_WRITES);
    await forEachConcurrently(byShard, slots, async ([shard, changes]) => {
      if (this.#writers.has(shard)) return;
      const wasLagging = this.#lagging.has(shard);
      const writer = this.#writeShard(shard, changes, nextIno, mark)
        .catch((error: unknown) => {
          if (error instanceof DamageError) this.#options.onDamage(error.message);
          if (!wasLagging)
            this.#options.log.warn(`cannot write shard ${shard}; will retry`, { error });
        })
        .finally(() => this.#writers.delete(shard));
      this.#writers.set(shard, writer);
      await succeedsWithin(this.#options.clock, MAX_WAIT_MS, writer);
    });
    const unwritten = [...byShard.values()].flat().filter((change) => !this.#written.has(change));
    const listChanges: ShardListChanges = this.#listChanges;
    this.#lagging = new Set(unwritten.map(({ table }) => shardOf(table)));
    this.#listChanges = new Map();
    return { unwritten, listChanges };
  }

  /** Call this once the journal has the list changes. A failure leaves only an empty object. */
  async deleteEmptied(listChanges: ShardListChanges): Promise<void> {
    const { client, clock, layout } = this.#options;
    const emptied = [...listChanges].filter(([, exists]) => !exists);
    await forEachConcurrently(emptied, new Semaphore(MAX_CONCURRENT_WRITES), ([shard]) => {
      const removal = client.operate(shardAddress(layout, shard), [{ type: "remove" }]);
      return succeedsWithin(clock, MAX_WAIT_MS, removal);
    });
  }

  async waitForWriters(): Promise<void> {
    await Promise.all(this.#writers.values());
  }

  async #writeShard(
    shard: number,
    changes: readonly ItemChange[],
    nextIno: number,
    mark: CheckpointMark,
  ) {
    const { client, layout } = this.#options;
    const address = shardAddress(layout, shard);
    if (!this.#existing.has(shard)) {
      // The creation carries no items, so that it is harmless if it executes late.
      const creation = { type: "create", isExclusive: false } as const;
      checkResult(await client.operate(address, [creation, markCreation(mark)]));
      this.#existing.add(shard);
      this.#listChanges.set(shard, true);
    }
    // A reader in another process must find an old version once its item is gone (invariant F19).
    const versions = changes.filter(({ table }) => isVersionTable(table));
    const others = changes.filter(({ table }) => !isVersionTable(table));
    for (const batch of splitChanges([...versions, ...others]))
      await this.#writeItems(shard, batch, mark);
    // Only a shard that can get no new inodes stays empty.
    if (shard >= shardOf(inodeTable(nextIno)) || changes.some(({ item }) => item)) return;
    const remaining = await readRange(client, address, { from: EMPTY_BYTES, limit: 1 });
    if (remaining?.entries.length !== 0) return;
    this.#existing.delete(shard);
    this.#listChanges.set(shard, false);
  }

  async #writeItems(shard: number, changes: readonly ItemChange[], mark: CheckpointMark) {
    const entries: OmapEntry[] = [];
    const keys: Uint8Array[] = [];
    for (const { table, key, item } of changes) {
      if (item === undefined) keys.push(encodeKey(table, key));
      else entries.push({ key: encodeKey(table, key), value: encode(codecOf(table), item) });
    }
    const result = await this.#options.fence.write(shardAddress(this.#options.layout, shard), [
      { type: "assertExists" },
      { type: "setOmapValues", entries },
      { type: "removeOmapKeys", keys },
      markChanges(changes, mark),
      ALLOW_WHEN_FULL,
    ]);
    if (checkResult(result, "NOT_FOUND") === undefined) {
      this.#missing.add(shard);
      throw missingShard(shard);
    }
    this.#missing.delete(shard);
    for (const change of changes) this.#written.add(change);
  }
}

/** Returns undefined if the table's shard does not exist. */
export async function readShardPage(
  client: StoreClient,
  layout: Layout,
  table: Table,
  { from, until }: Pick<PageContents, "from" | "until">,
): Promise<PageContents | undefined> {
  const shard = shardOf(table);
  const stored = await readRange(client, shardAddress(layout, shard), {
    from: encodeKey(table, from),
    until: encodeKey(table, until),
    limit: ITEMS_PER_READ,
  });
  if (stored === undefined) return undefined;
  const keys = stored.entries.map(({ key }) => decodeKey(key).key);
  const items = stored.entries.map(({ value }) => {
    const item = tryDecode(codecOf(table), value);
    if (item !== undefined) return item;
    throw new DamageError(`shard ${shard} has a corrupt item`);
  });
  const end = stored.isComplete ? until : (keys.at(-1) as number) + 1;
  return { from, until: end, keys, items, sequence: 0 };
}

export function missingShard(shard: number): DamageError {
  return new DamageError(`shard ${shard} is missing`);
}
