/**
 * Trims old OSD map history (invariant C7) and deletes znodes left by failed writes. History is
 * trimmed only up to the newest complete checkpoint at or below the requested epoch, so that every
 * retained epoch can be rebuilt. `floor` is the epoch of that checkpoint.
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
import { isCorruption, mapCorruptError, readEpochNode } from "./map-reader.ts";
import {
  checkpointPath,
  checkpointPiecePath,
  chunkPath,
  incPath,
  PATHS,
  parseEpochName,
  undoPath,
} from "./paths.ts";
import { readExistingNodes } from "./read-many.ts";

/** Znodes deleted per multi. */
const DELETE_BATCH_SIZE = 100;

export type TrimOutcome =
  /** `floor` is the epoch of the oldest retained checkpoint. All later epochs are retained. */
  | { readonly type: "trimmed"; readonly floor: Epoch; readonly removed: number }
  | { readonly type: "deposed" };

/**
 * Trims history older than `below`. It may run concurrently with publishing, but not with itself.
 */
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
  const published = await withRetries(client, () => readEpochNode(client));
  const checkpoints = await listChildEpochs(client, PATHS.mapFull);
  // Checkpoints newer than the one that the epoch znode refers to may still be being written.
  const complete = await filterComplete(client, checkpoints, published.checkpoint);
  const floor = complete.findLast((mapEpoch) => mapEpoch <= below) ?? epoch(0);
  const obsolete: string[] = [];
  for (const mapEpoch of await listChildEpochs(client, PATHS.mapInc)) {
    if (mapEpoch <= floor && mapEpoch < below) obsolete.push(incPath(mapEpoch));
  }
  for (const mapEpoch of await listChildEpochs(client, PATHS.mapUndo)) {
    if (mapEpoch <= floor && mapEpoch < below) obsolete.push(undoPath(mapEpoch));
  }
  for (const mapEpoch of checkpoints) {
    const isAbandoned = mapEpoch < published.checkpoint && !complete.includes(mapEpoch);
    if (mapEpoch < floor || isAbandoned)
      obsolete.push(...(await listCheckpointNodes(client, mapEpoch)));
  }
  if (!(await removeAll(term, obsolete))) return { type: "deposed" };
  const orphans = await findOrphanedChunks(client, { floor, published: published.epoch });
  if (!(await removeAll(term, orphans))) return { type: "deposed" };
  return { type: "trimmed", floor, removed: obsolete.length + orphans.length };
}

/** Returns epochs in ascending order. */
async function listChildEpochs(client: ZooKeeperClient, path: string): Promise<Epoch[]> {
  const { children } = await withRetries(client, () => client.getChildren(path));
  return children
    .map(parseEpochName)
    .filter((mapEpoch) => mapEpoch !== undefined)
    .toSorted((left, right) => left - right);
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
  const pieces = (listing?.children ?? []).map((name) =>
    checkpointPiecePath(mapEpoch, Number(name)),
  );
  return [...pieces, checkpointPath(mapEpoch)];
}

/**
 * Returns the chunks of trimmed epochs and of failed publish attempts. Chunks of unpublished epochs
 * are kept, because a publish may be in progress.
 */
async function findOrphanedChunks(
  client: ZooKeeperClient,
  { floor, published }: { readonly floor: Epoch; readonly published: Epoch },
): Promise<string[]> {
  const { children } = await withRetries(client, () => client.getChildren(PATHS.mapChunk));
  const byEpoch = new Map<Epoch, string[]>();
  for (const name of children) {
    const mapEpoch = epochOfChunk(name);
    if (mapEpoch !== undefined && mapEpoch <= published)
      byEpoch.set(mapEpoch, [...(byEpoch.get(mapEpoch) ?? []), name]);
  }
  const orphans: string[] = [];
  for (const [mapEpoch, names] of byEpoch) {
    const used = mapEpoch < floor ? new Set<string>() : await readChunkNames(client, mapEpoch);
    orphans.push(...names.filter((name) => !used.has(name)).map(chunkPath));
  }
  return orphans;
}

async function readChunkNames(client: ZooKeeperClient, mapEpoch: Epoch): Promise<Set<string>> {
  const nodes = await withRetries(client, () =>
    readExistingNodes(client, [incPath(mapEpoch), undoPath(mapEpoch)]),
  );
  const used = new Set<string>();
  for (const node of nodes) {
    const stored = node === undefined ? undefined : decodeBody(node);
    if (stored?.type === "chunks") for (const name of stored.names) used.add(name);
  }
  return used;
}

/** Returns false if leadership was lost. */
async function removeAll(term: LeaderTerm, paths: readonly string[]): Promise<boolean> {
  for (let from = 0; from < paths.length; from += DELETE_BATCH_SIZE) {
    if (!(await remove(term, paths.slice(from, from + DELETE_BATCH_SIZE)))) return false;
  }
  return true;
}

async function remove(term: LeaderTerm, paths: readonly string[]): Promise<boolean> {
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
