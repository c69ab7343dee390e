/** Reads and writes the objects that hold the metadata tables. */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { ALLOW_WHEN_FULL } from "../../cluster/client/class/space.ts";
import type { ObjectAddress } from "../../cluster/client/cluster-client.ts";
import type { OmapEntry } from "../../cluster/message/osd-op.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import { FileError } from "./errors.ts";
import type { RowChange } from "./journal.ts";
import { checkResult, readRange, type StoreClient } from "./objects.ts";
import type { PageContents } from "./page-cache.ts";
import {
  codecOf,
  decodeKey,
  encodeKey,
  type Layout,
  shardAddress,
  shardOf,
  type Table,
} from "./schema.ts";

const ROWS_PER_READ = 256;
/** Small enough for one operation even if every row is a symbolic link of maximum length. */
const ROWS_PER_WRITE = 512;
const MAX_CONCURRENT_WRITES = 8;

/** The latest change of each row, by table and key. */
export type DirtyRows = Map<Table, Map<number, RowChange>>;

/** Reads the rows of a range. The result covers only its beginning if there are many. */
export async function readPage(
  client: StoreClient,
  layout: Layout,
  { table, from, until }: { table: Table; from: number; until: number },
): Promise<PageContents> {
  const address = shardAddress(layout, shardOf(table));
  const stored = await readRange(client, address, {
    from: encodeKey(table, from),
    until: encodeKey(table, until),
    limit: ROWS_PER_READ,
  });
  const keys = stored.rows.map(({ key }) => decodeKey(key).key);
  const rows = stored.rows.map(({ value }) => {
    const row = tryDecode(codecOf(table), value);
    if (row !== undefined) return row;
    throw new FileError("IO", `object ${address.object} has a corrupt row; run kelp fs check`);
  });
  const end = stored.isComplete ? until : (keys.at(-1) as number) + 1;
  return { from, until: end, keys, rows, sequence: 0 };
}

export async function writeShards(client: StoreClient, layout: Layout, dirty: DirtyRows) {
  const byShard = new Map<number, RowChange[]>();
  for (const [table, rows] of dirty) {
    const changes = byShard.get(shardOf(table)) ?? [];
    byShard.set(shardOf(table), changes);
    for (const change of rows.values()) changes.push(change);
  }
  await forEachConcurrently(byShard, new Semaphore(MAX_CONCURRENT_WRITES), ([shard, changes]) =>
    writeShard(client, shardAddress(layout, shard), changes),
  );
}

/** Applies changes to a shard, and deletes the object if they leave it empty. */
async function writeShard(client: StoreClient, address: ObjectAddress, changes: RowChange[]) {
  for (let start = 0; start < changes.length; start += ROWS_PER_WRITE) {
    const rows: OmapEntry[] = [];
    const keys: Uint8Array[] = [];
    for (const { table, key, row } of changes.slice(start, start + ROWS_PER_WRITE)) {
      if (row === undefined) keys.push(encodeKey(table, key));
      else rows.push({ key: encodeKey(table, key), value: encode(codecOf(table), row) });
    }
    const steps = [
      { type: "setRows", rows },
      { type: "removeRows", keys },
      ALLOW_WHEN_FULL,
    ] as const;
    checkResult(await client.operate(address, steps));
  }
  if (changes.some(({ row }) => row !== undefined)) return;
  const remaining = await readRange(client, address, { from: EMPTY_BYTES, limit: 1 });
  if (remaining.rows.length === 0)
    checkResult(await client.operate(address, [{ type: "remove" }]), "NOT_FOUND");
}
