/** Rebuilds a lost or reverted catalog from its backup, the records' copies and the pools. */

import { recoveredName, renameDuplicates } from "../../client/catalog-checker.ts";
import type { CheckContext } from "../../client/damage.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { FileSystemEnvironment } from "../catalog/environment.ts";
import {
  type Catalog,
  DEFAULT_SETTINGS,
  type FileSystemRecord,
  SECRET_SIZE,
} from "../catalog/record.ts";
import { readRecordCopy } from "../catalog/record-copy.ts";
import { journalAddress, MAX_BASE_POOLS } from "../store/schema.ts";
import { listObjects } from "./objects.ts";

/** A summary of one file system's surviving objects. */
interface Remains {
  dataPool: PoolId;
  readonly basePools: Set<PoolId>;
  hasJournal: boolean;
}

/** Returns the records of the new catalog. Changes nothing. */
export async function rebuildRecords(
  environment: FileSystemEnvironment,
  catalog: Catalog,
  context: CheckContext,
  listed?: ReadonlyMap<string, Remains>,
): Promise<FileSystemRecord[]> {
  const { clock, randomBytes, syncMap } = environment;
  const fenceEpoch = await syncMap();
  const metadataPool = catalog.requirePool();
  const saved = await catalog.readBackup(context);
  const remains = listed ?? (await findRemains(environment, metadataPool, context));
  const records: FileSystemRecord[] = [];
  for (const [id, { dataPool, basePools: foundPools }] of remains) {
    const layout = { id, metadataPool, dataPool };
    const copy = await readRecordCopy(context.client, layout);
    const old = saved.find((each) => each.id === id);
    const newest = (old?.revision ?? 0) > (copy?.revision ?? 0) ? old : copy;
    const record = newest ?? {
      name: recoveredName(id),
      revision: 0,
      createdMs: Math.floor(clock.wallMs()),
      secret: randomBytes(SECRET_SIZE),
      root: { uid: 0, gid: 0, mode: 0o700 },
      settings: { ...DEFAULT_SETTINGS, clients: [] },
      fenceEpoch,
      isRemoving: false,
      bulkPool: foundPools.size === 1 ? [...foundPools][0] : undefined,
      ...layout,
    };
    // The owner in a copy is the holder's client, which is fenced when that hold ends.
    const holder = copy?.holder ?? newest?.holder;
    const owner = newest === copy && copy?.holder ? undefined : newest?.owner;
    const basePools = [...foundPools.union(new Set(newest?.basePools))].slice(0, MAX_BASE_POOLS);
    const pools = basePools.length > 0 && { basePools };
    records.push({ ...record, ...pools, owner, holder, isInitialized: true });
  }
  for (const record of saved) {
    // A file system that had objects and has none now was removed, unless they were lost.
    const wasRemoved =
      record.isInitialized && !context.isLost(metadataPool, journalAddress(record).object);
    if (!remains.has(record.id) && !wasRemoved) records.push(record);
  }
  return renameDuplicates(records).map((record) => {
    const { id } = record;
    // Without the journal, the generation may be stale. A new secret invalidates all old handles.
    const secret = remains.get(id)?.hasJournal ? record.secret : randomBytes(SECRET_SIZE);
    return { ...record, secret, fenceEpoch };
  });
}

/**
 * A lost PG may have continued with an outdated replica. Returns the records that are newer than the
 * catalog's or corrupt in it, and those of the file systems that have objects but no record.
 */
export async function findRevertedRecords(
  environment: FileSystemEnvironment,
  catalog: Catalog,
  context: CheckContext,
): Promise<FileSystemRecord[]> {
  const pool = catalog.requirePool();
  // The catalog is read twice, because file systems can be created and removed meanwhile.
  const revisions = new Map<string, number>();
  for (const { id } of (await catalog.survey()).records)
    revisions.set(id, Number.POSITIVE_INFINITY);
  const remains = await findRemains(environment, pool, context);
  const records = await rebuildRecords(environment, catalog, context, remains);
  const { records: intact, corrupt } = await catalog.survey();
  for (const { id, revision } of intact) revisions.set(id, revision);
  return records.filter(({ id, name, revision }) => {
    const current = revisions.get(id);
    return current === undefined ? remains.has(id) || corrupt.has(name) : revision > current;
  });
}

/** A record that the catalog still has keeps its holder, which may be serving it. */
export async function mergeRecord(catalog: Catalog, record: FileSystemRecord): Promise<void> {
  const { records } = await catalog.survey();
  // A removal or revival renames a record. The expiry of a duplicate would delete the files of both.
  const renamed = records.find(({ id, name }) => id === record.id && name !== record.name);
  await catalog.transact(async (transaction) => {
    const outdated = renamed && (await transaction.find(renamed));
    if (outdated && outdated.revision >= record.revision) return;
    if (outdated) transaction.delete(outdated.name);
    const { id, revision, settings, generation, moveCount, isInitialized } = record;
    const current = await transaction.read(record.name);
    if (current?.id !== id) await transaction.reserve(Number.POSITIVE_INFINITY);
    const holder = current?.holder ?? record.holder;
    if (current === undefined) transaction.put(record);
    else if (current.id !== id) {
      const name = recoveredName(id);
      if ((await transaction.read(name)) === undefined) transaction.put({ ...record, name });
    } else if (current.revision < revision)
      transaction.put({
        ...current,
        revision,
        settings,
        isCloning: record.isCloning,
        historyMs: record.historyMs,
        historyBudgetBytes: record.historyBudgetBytes,
        bulkPool: record.bulkPool,
        basePools: record.basePools,
        grants: record.grants,
        provisioner: record.provisioner,
        generation,
        moveCount,
        isInitialized,
        holder,
      });
  });
}

async function findRemains(
  { listPools, isErasureCoded }: FileSystemEnvironment,
  metadataPool: PoolId,
  context: CheckContext,
) {
  const byId = new Map<string, Remains>();
  for (const pool of listPools()) {
    for await (const { id, kind } of listObjects(context, pool)) {
      const remains = byId.get(id) ?? {
        dataPool: metadataPool,
        basePools: new Set(),
        hasJournal: false,
      };
      if (isErasureCoded(pool)) remains.basePools.add(pool);
      else if (kind === "data") remains.dataPool = pool;
      remains.hasJournal ||= kind === "journal";
      byId.set(id, remains);
    }
  }
  return byId;
}
