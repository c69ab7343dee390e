/**
 * Trims old OSD map history (invariant O29) and deletes znodes left by failed writes. History is
 * trimmed only up to the newest complete checkpoint at or below the requested epoch, so that every
 * retained epoch can be rebuilt.
 *
 * Deletes are fenced and batched. If a trim is interrupted, the next one finishes it.
 */
import { type Epoch, epoch } from "../base/ids.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { isZooKeeperError } from "../zookeeper/protocol/errors.ts";
import type { MultiOp } from "../zookeeper/protocol/multi-records.ts";
import { ANY_VERSION } from "../zookeeper/protocol/records.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { guardedWrite, type LeaderTerm } from "./guarded-write.ts";
import { decodeBody, epochOfChunk } from "./map-nodes.ts";
import { isCorruption, listChildEpochs, mapCorruptError, readEpochNode } from "./map-reader.ts";
import {
  checkpointChunkPath,
  checkpointPath,
  chunkPath,
  incPath,
  PATHS,
  undoPath,
} from "./paths.ts";
import { readExistingNodes } from "./read-many.ts";

/** Znodes deleted per multi. */
const DELETE_BATCH_SIZE = 100;

export type TrimOutcome =
  /** `oldestEpoch` is that of the oldest remaining checkpoint. Later epochs are all retained. */
  | { readonly type: "trimmed"; readonly oldestEpoch: Epoch; readonly deletedCount: number }
  | { readonly type: "deposed" };

/** Trims history older than `below`. May overlap with publishing, but not with another trim. */
export async function trimMap(term: LeaderTerm, below: Epoch): Promise<TrimOutcome> {
  try {
    return await trim(term, below);
  } catch (error) {
    if (isZooKeeperError(error, "SESSIONEXPIRED")) return { type: "deposed" };
    throw isCorruption(error) ? mapCorruptError(error.message, error) : error;
  }
}

async function trim(term: LeaderTerm, below: Epoch): Promise<TrimOutcome> {
  const { client } = term;
  const epochNode = await withRetries(client, () => readEpochNode(client));
  const checkpoints = await listChildEpochs(client, PATHS.mapFull);
  // Checkpoints newer than the one that the epoch znode refers to may still be being written.
  const completeCheckpoints = await filterComplete(client, checkpoints, epochNode.checkpoint);
  const oldestEpoch = completeCheckpoints.findLast((mapEpoch) => mapEpoch <= below) ?? epoch(0);
  const isTrimmed = (mapEpoch: Epoch): boolean => mapEpoch <= oldestEpoch && mapEpoch < below;
  const obsoletePaths = [
    ...(await listChildEpochs(client, PATHS.mapInc)).filter(isTrimmed).map(incPath),
    ...(await listChildEpochs(client, PATHS.mapUndo)).filter(isTrimmed).map(undoPath),
  ];
  for (const mapEpoch of checkpoints) {
    const isAbandoned = mapEpoch < epochNode.checkpoint && !completeCheckpoints.includes(mapEpoch);
    if (mapEpoch < oldestEpoch || isAbandoned)
      obsoletePaths.push(...(await listCheckpointNodes(client, mapEpoch)));
  }
  if (!(await deleteAll(term, obsoletePaths))) return { type: "deposed" };
  const orphans = await findOrphanedChunks(client, { oldestEpoch, newestEpoch: epochNode.epoch });
  if (!(await deleteAll(term, orphans))) return { type: "deposed" };
  return { type: "trimmed", oldestEpoch, deletedCount: obsoletePaths.length + orphans.length };
}

async function filterComplete(
  client: ZooKeeperClient,
  checkpoints: readonly Epoch[],
  newest: Epoch,
): Promise<Epoch[]> {
  const referenced = checkpoints.filter((mapEpoch) => mapEpoch <= newest);
  const headers = await withRetries(client, () =>
    readExistingNodes(client, referenced.map(checkpointPath)),
  );
  return referenced.filter((_, index) => (headers[index]?.byteLength ?? 0) > 0);
}

/** Returns a checkpoint's znodes in deletion order. */
async function listCheckpointNodes(client: ZooKeeperClient, mapEpoch: Epoch): Promise<string[]> {
  const listing = await withRetries(client, () =>
    ignoreError("NONODE", client.getChildren(checkpointPath(mapEpoch))),
  );
  const chunks = (listing?.children ?? []).map((name) =>
    checkpointChunkPath(mapEpoch, Number(name)),
  );
  return [...chunks, checkpointPath(mapEpoch)];
}

/**
 * Returns the chunks of trimmed epochs and of failed publish attempts. Chunks of unpublished epochs
 * are kept, because a publish may be in progress.
 */
async function findOrphanedChunks(
  client: ZooKeeperClient,
  { oldestEpoch, newestEpoch }: { oldestEpoch: Epoch; newestEpoch: Epoch },
): Promise<string[]> {
  const { children } = await withRetries(client, () => client.getChildren(PATHS.mapChunk));
  const byEpoch = new Map<Epoch, string[]>();
  for (const name of children) {
    const mapEpoch = epochOfChunk(name);
    if (mapEpoch !== undefined && mapEpoch <= newestEpoch)
      byEpoch.set(mapEpoch, [...(byEpoch.get(mapEpoch) ?? []), name]);
  }
  const orphans: string[] = [];
  for (const [mapEpoch, names] of byEpoch) {
    const namesInUse =
      mapEpoch < oldestEpoch ? new Set<string>() : await readChunkNames(client, mapEpoch);
    orphans.push(...names.filter((name) => !namesInUse.has(name)).map(chunkPath));
  }
  return orphans;
}

async function readChunkNames(client: ZooKeeperClient, mapEpoch: Epoch): Promise<Set<string>> {
  const nodes = await withRetries(client, () =>
    readExistingNodes(client, [incPath(mapEpoch), undoPath(mapEpoch)]),
  );
  const namesInUse = new Set<string>();
  for (const node of nodes) {
    const stored = node === undefined ? undefined : decodeBody(node);
    if (stored?.type === "chunks") for (const name of stored.names) namesInUse.add(name);
  }
  return namesInUse;
}

/** Returns false if leadership was lost. */
async function deleteAll(term: LeaderTerm, paths: readonly string[]): Promise<boolean> {
  for (let from = 0; from < paths.length; from += DELETE_BATCH_SIZE) {
    if (!(await deleteBatch(term, paths.slice(from, from + DELETE_BATCH_SIZE)))) return false;
  }
  return true;
}

async function deleteBatch(term: LeaderTerm, paths: readonly string[]): Promise<boolean> {
  const { client } = term;
  let remaining = paths;
  while (remaining.length > 0) {
    const [first = ""] = remaining;
    const ops = remaining.map((path): MultiOp => ({ type: "delete", path, version: ANY_VERSION }));
    const isDeleted = async (): Promise<boolean> => (await client.exists(first)) === undefined;
    try {
      return (await guardedWrite(term, ops, isDeleted)).type === "done";
    } catch (error) {
      if (!isZooKeeperError(error, "NONODE")) throw error;
      // An earlier trim whose response was lost has deleted some of these.
      const nodes = await withRetries(client, () => readExistingNodes(client, remaining));
      remaining = remaining.filter((_, index) => nodes[index] !== undefined);
    }
  }
  return true;
}
