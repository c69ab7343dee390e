/**
 * Backups of the catalogs and the key store (invariant C13).
 *
 * They are stored in the znode tree, so they depend on no PG and are part of every snapshot of that
 * tree. Keys and webhook secrets stay encrypted, and CHAP secrets are omitted.
 * Entries are hashed into partitions, one znode each, so that a change rewrites little. An update
 * is atomic unless it exceeds one transaction; each entry is then either the old or the new one.
 */

import type { ObjectAddress } from "../../client/cluster-client.ts";
import type { ObjectBackup } from "../../client/damage.ts";
import { compareBytes, EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { BACKUPS_PATH } from "../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../cluster/coordination/read-many.ts";
import { MAX_OMAP_ENTRIES, type OmapEntry } from "../../cluster/message/osd-op.ts";
import { xxh64 } from "../../cluster/wire/checksum.ts";
import { bytes, decode, encode, list, record, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";

const PARTITION_COUNT = 256n;
/** Leaves room for paths and ACLs within ZooKeeper's request limit of 1 MiB. */
const MAX_TRANSACTION_BYTES = 768 << 10;

/** The data of a backup's parent znode, which is empty until the first backup is complete. */
const catalogBackupHeader = versioned(1, record({ createdMs: u53 }));
const partition = versioned(
  1,
  record({ entries: list(record({ key: bytes, value: bytes }), { max: MAX_OMAP_ENTRIES }) }),
);

/** The znodes of one backup, as they were last read or written. */
export interface StoredBackup {
  readonly path: string;
  readonly header: Uint8Array;
  /** Every transaction checks the parent's version, so a deposed controller cannot undo an update. */
  readonly version: number;
  readonly partitions: ReadonlyMap<string, Uint8Array>;
}

export async function loadBackup(
  client: ZooKeeperClient,
  { pool, object }: ObjectAddress,
): Promise<StoredBackup> {
  const path = childPath(BACKUPS_PATH, `${pool}.${object}`);
  const node = await withRetries(client, async () => {
    await client.sync(path);
    return await ignoreError("NONODE", client.getData(path));
  });
  const partitions = await readChildNodes(client, path);
  return { path, header: node?.data ?? EMPTY_BYTES, version: node?.stat.version ?? 0, partitions };
}

export function isComplete(stored: StoredBackup): boolean {
  return stored.header.byteLength > 0;
}

export function decodeBackup(stored: StoredBackup): ObjectBackup | undefined {
  if (!isComplete(stored)) return undefined;
  const entries = [...stored.partitions.values()]
    .flatMap((data) => decode(partition, data).entries)
    .sort((left, right) => compareBytes(left.key, right.key));
  return { entries };
}

/** Throws BADVERSION if `old` is outdated. */
export async function storeBackup(
  client: ZooKeeperClient,
  old: StoredBackup,
  entries: readonly OmapEntry[],
): Promise<StoredBackup> {
  const { path } = old;
  const partitions = encodePartitions(entries);
  await ensurePath(client, path);
  let { version } = old;
  let [transaction, size] = [client.transaction(), 0];
  for (const [name, data] of partitions) {
    const stored = old.partitions.get(name);
    if (stored !== undefined && equalBytes(stored, data)) continue;
    if (size + data.byteLength > MAX_TRANSACTION_BYTES) {
      await transaction.setData(path, old.header, version++).commit();
      [transaction, size] = [client.transaction(), 0];
    }
    if (stored === undefined) transaction.create(childPath(path, name), data);
    else transaction.setData(childPath(path, name), data);
    size += data.byteLength;
  }
  for (const name of old.partitions.keys()) {
    if (!partitions.has(name)) transaction.delete(childPath(path, name));
  }
  const data = encode(catalogBackupHeader, { createdMs: Math.floor(client.clock.wallMs()) });
  await transaction.setData(path, data, version++).commit();
  return { path, header: data, version, partitions };
}

export function encodePartitions(all: readonly OmapEntry[]): Map<string, Uint8Array> {
  const groups = new Map<string, OmapEntry[]>();
  for (const entry of all) {
    const name = String(xxh64(entry.key) % PARTITION_COUNT);
    const entries = groups.get(name) ?? [];
    groups.set(name, entries);
    entries.push(entry);
  }
  return new Map(
    [...groups].map(([name, entries]) => {
      const data = encode(partition, { entries });
      if (data.byteLength <= MAX_TRANSACTION_BYTES) return [name, data];
      throw new ClusterError("OVERLOADED", `partition ${name} is too large for a znode`);
    }),
  );
}
