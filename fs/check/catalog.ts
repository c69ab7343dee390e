/** Rebuilds a lost catalog from its backup, the records' copies and the objects in the pools. */
import type { PoolId } from "../../cluster/base/ids.ts";
import type { CheckContext } from "../../cluster/client/damage.ts";
import { CATALOG_OBJECT } from "../../cluster/client/record-catalog.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import type { FileSystemEnvironment } from "../catalog/environment.ts";
import {
  DEFAULT_SETTINGS,
  type FileSystemRecord,
  fileSystemRecord,
  SECRET_SIZE,
} from "../catalog/record.ts";
import { readRecordCopy } from "../catalog/record-copy.ts";
import { journalAddress } from "../store/schema.ts";
import { listObjects } from "./objects.ts";

/** What the pools hold of one file system. */
interface Remains {
  dataPool: PoolId;
  hasJournal: boolean;
}

/** Returns the records of the new catalog. Changes nothing. */
export async function rebuildRecords(
  environment: FileSystemEnvironment,
  metadataPool: PoolId,
  context: CheckContext,
): Promise<FileSystemRecord[]> {
  const { clock, randomBytes, syncMap } = environment;
  const fenceEpoch = await syncMap();
  const backup = await context.readBackup({ pool: metadataPool, object: CATALOG_OBJECT });
  const saved = backup?.rows.flatMap(({ value }) => tryDecode(fileSystemRecord, value) ?? []) ?? [];
  const remains = await findRemains(environment, metadataPool, context);
  const records: FileSystemRecord[] = [];
  for (const [id, { dataPool }] of remains) {
    const layout = { id, metadataPool, dataPool };
    const copy = await readRecordCopy(context.client, layout);
    const old = saved.find((each) => each.id === id);
    const newest = (old?.revision ?? 0) > (copy?.revision ?? 0) ? old : copy;
    const record = newest ?? {
      name: `recovered-${id}`,
      revision: 0,
      createdMs: Math.floor(clock.wallMs()),
      secret: randomBytes(SECRET_SIZE),
      root: { uid: 0, gid: 0, mode: 0o700 },
      settings: { ...DEFAULT_SETTINGS, clients: [] },
      fenceEpoch,
      isRemoving: false,
      ...layout,
    };
    records.push({ ...record, isInitialized: true });
  }
  for (const record of saved) {
    // A file system that had objects and has none now was removed, unless they were lost.
    const wasRemoved =
      record.isInitialized && !context.isLost(metadataPool, journalAddress(record).object);
    if (!remains.has(record.id) && !wasRemoved) records.push(record);
  }
  return records.map((record) => {
    const { id, name } = record;
    const isFirst = records.find((each) => each.name === name) === record;
    // Without the journal, the generation may be stale. A new secret invalidates all old handles.
    const secret = remains.get(id)?.hasJournal ? record.secret : randomBytes(SECRET_SIZE);
    return { ...record, name: isFirst ? name : `recovered-${id}`, secret, fenceEpoch };
  });
}

async function findRemains(
  { listPools }: FileSystemEnvironment,
  metadataPool: PoolId,
  context: CheckContext,
) {
  const byId = new Map<string, Remains>();
  for (const pool of listPools()) {
    for await (const { id, kind } of listObjects(context, pool)) {
      const remains = byId.get(id) ?? { dataPool: metadataPool, hasJournal: false };
      if (kind === "data") remains.dataPool = pool;
      remains.hasJournal ||= kind === "journal";
      byId.set(id, remains);
    }
  }
  return byId;
}
