/**
 * Reads the OSD map and its history from the coordinator. The newest map is the latest checkpoint
 * plus the later incrementals, and each epoch's digest is verified. A reader that finds a znode
 * trimmed starts again from the epoch znode (invariant C1).
 */

import { ClusterError, configError } from "../base/error.ts";
import { type Epoch, epoch } from "../base/ids.ts";
import {
  applyRecord,
  type EpochRecord,
  epochRecord,
  type UndoRecord,
  undoRecord,
} from "../map/epoch-record.ts";
import { UnknownFeatureError } from "../map/features.ts";
import { EMPTY_MAP } from "../map/incremental.ts";
import type { OsdMap } from "../map/osd-map.ts";
import { decode } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import type { WatchListener, ZooKeeperClient } from "../zookeeper/client/client.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { readCheckpoint } from "./checkpoint.ts";
import { decodeBody, type EpochNode, epochNode, joinChunks } from "./map-nodes.ts";
import { chunkPath, incPath, PATHS, parseEpochName, undoPath } from "./paths.ts";
import { readAllNodes, readExistingNodes } from "./read-many.ts";

/** Incrementals read per batch. */
const BATCH_SIZE = 64;
/** After this many attempts, a missing znode is treated as corruption rather than trimming. */
const MAX_ATTEMPTS = 5;

export interface VersionedEpochNode extends EpochNode {
  /** Znode version, which the next publish must expect. */
  readonly version: number;
}

export interface NewestMap {
  readonly map: OsdMap;
  readonly version: number;
  readonly checkpoint: Epoch;
}

/** An epoch's record with its published encoding, which is kept for forwarding to peers. */
export interface Incremental {
  readonly record: EpochRecord;
  readonly bytes: Uint8Array;
}

/** Throws CONFIG_INVALID if no cluster exists, and MAP_CORRUPT if the node cannot be decoded. */
export async function readEpochNode(
  client: ZooKeeperClient,
  watch?: WatchListener,
): Promise<VersionedEpochNode> {
  const read = await ignoreError("NONODE", client.getData(PATHS.mapEpoch, { watch }));
  if (read === undefined) {
    throw configError("no cluster found at the coordinator; run kelp cluster init");
  }
  const node = await reportCorruption(PATHS.mapEpoch, async () => decode(epochNode, read.data));
  return { ...node, version: read.stat.version };
}

/**
 * Throws MAP_CORRUPT if the znodes do not form a valid map even after a retry. Request errors
 * propagate. A newly elected controller sees every published epoch, because no other leader can
 * have written since the election.
 */
export async function readNewestMap(client: ZooKeeperClient): Promise<NewestMap> {
  let failure = "";
  let corruptReads = 0;
  for (let attempt = 0; attempt < MAX_ATTEMPTS && corruptReads < 2; attempt++) {
    const node = await readEpochNode(client);
    const { version, checkpoint } = node;
    try {
      const map = await buildMap(client, node);
      if (map !== undefined) return { map, version, checkpoint };
      failure = `map znodes are missing between checkpoint ${checkpoint} and epoch ${node.epoch}`;
    } catch (error) {
      if (!isCorruption(error)) throw error;
      if (error instanceof UnknownFeatureError) throw error.toClusterError();
      failure = error.message;
      corruptReads += 1;
    }
  }
  throw mapCorruptError(failure);
}

/** Returns undefined if a required znode is missing. */
async function buildMap(client: ZooKeeperClient, node: EpochNode): Promise<OsdMap | undefined> {
  const { checkpoint } = node;
  const base = checkpoint === 0 ? EMPTY_MAP : await readCheckpoint(client, checkpoint);
  return base && (await advanceMap(client, base, node));
}

/** Applies the incrementals after `base`. Returns undefined if one is missing. */
async function advanceMap(client: ZooKeeperClient, base: OsdMap, node: EpochNode) {
  let map = base;
  while (map.epoch < node.epoch) {
    const incrementals = await readIncrementals(client, { after: map.epoch, node });
    if (incrementals === undefined) return undefined;
    for (const { record } of incrementals) map = applyRecord(map, record);
  }
  if (map.digest === node.digest) return map;
  throw new CodecError("BAD_CHECKSUM", `digest mismatch at epoch ${map.epoch}`, 0);
}

/**
 * Reads the next batch of incrementals following `after`, up to the epoch of `node`. Uses the
 * incremental embedded in `node` if there is one. Returns undefined if any is missing.
 */
export async function readIncrementals(
  client: ZooKeeperClient,
  { after, node }: { readonly after: Epoch; readonly node: EpochNode },
): Promise<Incremental[] | undefined> {
  const last = Math.min(node.epoch, after + BATCH_SIZE);
  const isEmbedded = last === node.epoch && node.incremental !== undefined;
  const lastRead = isEmbedded ? last - 1 : last;
  const bodies = await readBodies(client, pathsBetween(incPath, epoch(after + 1), lastRead));
  if (isEmbedded && node.incremental !== undefined) bodies.push(node.incremental);
  const incrementals: Incremental[] = [];
  for (const body of bodies) {
    if (body === undefined) return undefined;
    incrementals.push(decodeIncremental(body));
  }
  return incrementals;
}

/** Copies `body`, which may be a view of a larger network buffer. Throws CodecError. */
export function decodeIncremental(body: Uint8Array): Incremental {
  const bytes = Uint8Array.from(body);
  return { record: decode(epochRecord, bytes), bytes };
}

/** The last map that each client read. A read from the checkpoint fetches up to 500 incrementals. */
const lastMaps = new WeakMap<ZooKeeperClient, OsdMap>();

/** Like `readNewestMap`, but fetches only the epochs since this client's previous read. */
export async function readMap(client: ZooKeeperClient): Promise<OsdMap> {
  const last = lastMaps.get(client);
  const updated = last && (await updateMap(client, last));
  const map = updated ?? (await readNewestMap(client)).map;
  lastMaps.set(client, map);
  return map;
}

/** Syncs first, so the result includes every epoch published before the call. */
export async function readLatestMap(client: ZooKeeperClient): Promise<OsdMap> {
  return await withRetries(client, async () => {
    await client.sync(PATHS.mapEpoch);
    return await readMap(client);
  });
}

/** Returns undefined if the published map does not follow from `last`, as after a restore. */
async function updateMap(client: ZooKeeperClient, last: OsdMap): Promise<OsdMap | undefined> {
  const node = await readEpochNode(client);
  if (last.epoch < node.checkpoint || last.epoch > node.epoch) return undefined;
  try {
    return await advanceMap(client, last, node);
  } catch (error) {
    if (isCorruption(error)) return undefined;
    throw error;
  }
}

/** Yields the retained epochs of the range, oldest first. Throws MAP_CORRUPT. */
export async function* readHistory(
  client: ZooKeeperClient,
  { from, to }: { readonly from: Epoch; readonly to: Epoch },
): AsyncGenerator<EpochRecord> {
  const all = await listChildEpochs(client, PATHS.mapInc);
  const epochs = all.filter((mapEpoch) => mapEpoch >= from && mapEpoch <= to);
  for (let start = 0; start < epochs.length; start += BATCH_SIZE) {
    const paths = epochs.slice(start, start + BATCH_SIZE).map(incPath);
    yield* await reportCorruption(PATHS.mapInc, async () => {
      const bodies = await withRetries(client, () => readBodies(client, paths));
      return bodies.flatMap((body) => (body === undefined ? [] : [decode(epochRecord, body)]));
    });
  }
}

/** Returns the epochs that name the children of `path`, in ascending order. */
export async function listChildEpochs(client: ZooKeeperClient, path: string): Promise<Epoch[]> {
  const { children } = await withRetries(client, () => client.getChildren(path));
  return children
    .map(parseEpochName)
    .filter((mapEpoch) => mapEpoch !== undefined)
    .toSorted((left, right) => left - right);
}

/** Returns undefined if the epoch was trimmed or never published. Throws MAP_CORRUPT. */
export function readUndo(
  client: ZooKeeperClient,
  mapEpoch: Epoch,
): Promise<UndoRecord | undefined> {
  return reportCorruption(undoPath(mapEpoch), async () => {
    const [body] = await withRetries(client, () => readBodies(client, [undoPath(mapEpoch)]));
    return body === undefined ? undefined : decode(undoRecord, body);
  });
}

/** Reads each body and its chunks. Returns undefined for a body with any part missing. */
async function readBodies(
  client: ZooKeeperClient,
  paths: readonly string[],
): Promise<(Uint8Array | undefined)[]> {
  const bodies: (Uint8Array | undefined)[] = [];
  for (const data of await readExistingNodes(client, paths)) {
    const stored = data === undefined ? undefined : decodeBody(data);
    if (stored?.type !== "chunks") bodies.push(stored?.body);
    else {
      const parts = await readAllNodes(client, stored.names.map(chunkPath));
      bodies.push(parts === undefined ? undefined : joinChunks(stored, parts));
    }
  }
  return bodies;
}

function pathsBetween(path: (mapEpoch: Epoch) => string, from: Epoch, to: number): string[] {
  return Array.from({ length: Math.max(0, to - from + 1) }, (_, index) =>
    path(epoch(from + index)),
  );
}

export function isCorruption(error: unknown): error is CodecError {
  return error instanceof CodecError;
}

export function mapCorruptError(detail: string, cause?: unknown): ClusterError {
  if (cause instanceof UnknownFeatureError) return cause.toClusterError();
  const hint = "it is corrupt or was written by a newer version of Kelp";
  return new ClusterError("MAP_CORRUPT", `cannot read the cluster map: ${detail}; ${hint}`, {
    cause,
  });
}

async function reportCorruption<T>(where: string, read: () => Promise<T>): Promise<T> {
  try {
    return await read();
  } catch (error) {
    if (!isCorruption(error)) throw error;
    throw mapCorruptError(`${where}: ${error.message}`, error);
  }
}

/** Returns undefined if the epoch does not exist or was trimmed. */
export async function readEpoch(
  client: ZooKeeperClient,
  target: Epoch,
): Promise<EpochRecord | undefined> {
  for await (const record of readHistory(client, { from: target, to: target })) return record;
  return undefined;
}
