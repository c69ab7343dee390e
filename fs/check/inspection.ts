/**
 * Reads a file system for a check or a repair, which any process can do while the server is active.
 * It does not read file data, which the OSDs verify in deep scrubs.
 */

import { type CheckContext, isUnavailable } from "../../client/damage.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { FileSystemRecord } from "../catalog/record.ts";
import {
  EMPTY_HEAD,
  readHead,
  readSavedReplies,
  readShardList,
  readSnapshotListCopy,
  readUsage,
} from "../store/journal.ts";
import type { StoredPart } from "../store/layers.ts";
import {
  GARBAGE_TABLE,
  journalAddress,
  type Layout,
  RESERVED_TABLE,
  ROOT_INO,
  SNAPSHOT_TABLE,
  shardAddress,
  shardOf,
} from "../store/schema.ts";
import { Metadata, VERIFIED } from "./metadata.ts";
import { type Fault, MetadataCopy, withMetadataCopy } from "./metadata-copy.ts";
import { listForks, listObjects, MAX_CONCURRENT_REQUESTS } from "./objects.ts";
import type { SharedListing } from "./shared-listing.ts";

export type Target = Layout & Pick<FileSystemRecord, "name" | "root">;

const OUTDATED_JOURNAL = "the journal is older than other objects";

export interface Inspection {
  readonly metadata: Metadata;
  /** Every shard that must exist, with its fault if it has one. */
  readonly shards: ReadonlyMap<number, Fault | undefined>;
  /** Set if the journal has to be reset. */
  readonly journalProblem: string | undefined;
  /** The data objects that no file uses, with their sizes, by number. */
  readonly orphanObjects: ReadonlyMap<number, StoredPart>;
  /** Set if an unavailable PG ended the listing of a pool. */
  readonly listingError: Error | undefined;
}

interface InspectOptions {
  readonly shared?: SharedListing | undefined;
  /** Looks for forks even in the stored objects that match their extent, at one request each. */
  readonly findsAllForks?: boolean;
}

/** Returns undefined if no server has opened the file system yet. */
export async function inspect(
  context: CheckContext,
  target: Target,
  { shared, findsAllForks }: InspectOptions = {},
): Promise<Inspection | undefined> {
  const { copy, shards, problem } = await loadMetadata(context, target).catch((error: unknown) => {
    if (!isClusterError(error, "STORE_CORRUPT")) throw error;
    return salvageMetadata(context, target, error.message);
  });
  const stored = copy.counters;
  if (problem === undefined && stored.nextIno === ROOT_INO) return undefined;
  const list = await findSnapshotList(context, target, copy);
  const metadata = await new Metadata(copy, list).reconcile(target.root);
  const { counters } = metadata;
  const addresses = [...shards.keys()].map((shard) => shardAddress(target, shard));
  // Lost or reverted metadata does not tell which objects have forks.
  findsAllForks ||=
    problem !== undefined ||
    [...metadata.losses, ...metadata.mismatches].some(({ repair }) => repair) ||
    [journalAddress(target), ...addresses].some(({ pool, object }) => context.isLost(pool, object));
  const objects = await listData(context, target, metadata, { shared, findsAllForks });
  const { orphanObjects } = objects;
  const latest = problem === undefined ? await readUsage(context.client, target) : stored;
  const isOutdated =
    counters.nextIno > stored.nextIno ||
    counters.nextObject > stored.nextObject ||
    [...orphanObjects.keys()].some((object) => object >= latest.nextObject);
  const journalProblem = problem ?? (isOutdated ? OUTDATED_JOURNAL : undefined);
  const mayHaveReverted = [
    journalAddress(target),
    shardAddress(target, shardOf(RESERVED_TABLE)),
  ].some(({ pool, object }) => context.isLost(pool, object));
  for (const object of orphanObjects.keys()) {
    // If metadata was lost or has reverted, a reserved object may hold acknowledged data.
    const isReserved =
      object >= stored.nextObject || (!mayHaveReverted && copy.get(RESERVED_TABLE, object));
    if (isReserved && journalProblem === undefined) orphanObjects.delete(object);
    else counters.nextObject = Math.max(counters.nextObject, object + 1);
  }
  return { metadata, shards, journalProblem, ...objects };
}

async function loadMetadata(context: CheckContext, layout: Layout) {
  const { client, onProgress, isLost } = context;
  // A server cannot start unless the saved replies decode.
  for await (const _ of readSavedReplies(client, layout));
  const listShards = async () => readShardList(client, layout, await readHead(client, layout));
  // A reverted journal does not list the newer shards.
  const { pool, object } = journalAddress(layout);
  const found = isLost(pool, object) ? await searchShards(context, layout) : [];
  return await withMetadataCopy(context, layout, async (copy) => {
    const shards = new Map<number, Fault | undefined>();
    for (const shard of new Set([...(await listShards()), ...found].sort((a, b) => a - b))) {
      const fault = await copy.loadShard(shard, async (itemCount) => {
        await copy.catchUp();
        onProgress(itemCount);
      });
      // The server may have emptied and deleted the shard meanwhile.
      if (fault !== "missing" || (await listShards()).has(shard)) shards.set(shard, fault);
    }
    await copy.catchUp();
    return { copy, shards, problem: undefined };
  });
}

/** Combines the shards in the pool with any readable records of a damaged journal. */
async function salvageMetadata(context: CheckContext, layout: Layout, problem: string) {
  const { client, onProgress } = context;
  const head = await readHead(client, layout).catch((error: unknown) => {
    if (isClusterError(error, "STORE_CORRUPT")) return EMPTY_HEAD;
    throw error;
  });
  const copy = new MetadataCopy(context, layout, head);
  await copy.applyRecords(head);
  const shards = new Map<number, Fault | undefined>();
  for (const shard of await searchShards(context, layout))
    shards.set(shard, await copy.loadShard(shard, onProgress));
  return { copy, shards, problem };
}

/** Returns the newest list of snapshots that survives in shard 0 or the journal (invariant F21). */
async function findSnapshotList(context: CheckContext, layout: Layout, copy: MetadataCopy) {
  const { nextObject, snapshotRevision } = copy.counters;
  const stored = copy.getStored(SNAPSHOT_TABLE, 0);
  const current = copy.get(SNAPSHOT_TABLE, 0);
  if (stored !== undefined && stored.revision >= nextObject) return stored;
  if (snapshotRevision === undefined) return undefined;
  if (current?.revision === snapshotRevision) return current;
  return (await readSnapshotListCopy(context.client, layout)) ?? current;
}

async function searchShards(context: CheckContext, layout: Layout): Promise<number[]> {
  const shards: number[] = [];
  for await (const { id, kind, number } of listObjects(context, layout.metadataPool))
    if (id === layout.id && kind === "shard") shards.push(number);
  return shards.sort((a, b) => a - b);
}

/** A shared listing is older than the copy, and includes objects that a server has since deleted. */
async function* listStored(
  context: CheckContext,
  layout: Layout,
  listedPool: PoolId,
  shared: SharedListing | undefined,
): AsyncGenerator<StoredPart> {
  const pool = listedPool === layout.dataPool ? undefined : listedPool;
  try {
    const earlier = await shared?.find(context, layout.id, listedPool);
    if (earlier !== undefined)
      for (const [at, object] of earlier.numbers.entries())
        yield { object, length: earlier.sizes[at] ?? 0, pool };
    else
      for await (const { id, kind, number, size } of listObjects(context, listedPool))
        if (id === layout.id && kind === "data") yield { object: number, length: size, pool };
  } catch (error) {
    // The owner may delete a pool after a conversion has emptied it.
    if (pool === undefined || !isClusterError(error, "POOL_MISSING")) throw error;
  }
}

async function listData(
  context: CheckContext,
  layout: Layout,
  { copy, extentLengths, homes, counters }: Metadata,
  { shared, findsAllForks }: InspectOptions,
) {
  const orphanObjects = new Map<number, StoredPart>();
  const pools = [
    layout.dataPool,
    ...(layout.basePools ?? []),
    ...(counters.baseBytes?.keys() ?? []),
  ];
  async function* listAllPools() {
    for (const pool of new Set(pools)) yield* listStored(context, layout, pool, shared);
  }
  const add = (found: StoredPart) => {
    const length = extentLengths.get(found.object);
    if (length > 0 && found.length >= length) extentLengths.set(found.object, VERIFIED);
    if (length === 0 && !copy.get(GARBAGE_TABLE, found.object))
      orphanObjects.set(found.object, found);
  };
  try {
    const slots = new Semaphore(MAX_CONCURRENT_REQUESTS);
    await forEachConcurrently(listAllPools(), slots, async (stored) => {
      const length = extentLengths.get(stored.object);
      const isHome = homes.get(stored.object) !== 0;
      // The listed size of an object with forks proves nothing about any of them (invariant F24).
      const mayHaveForks = stored.pool === undefined && (findsAllForks || isHome);
      const isPlain = !mayHaveForks && length > 0 && length === stored.length;
      const forks = isPlain ? [stored] : await listForks(context.client, layout, stored);
      for (const fork of forks ?? []) add(fork);
      if (forks === undefined && !isHome && length === 0) add(stored);
    });
    return { orphanObjects, listingError: undefined };
  } catch (error) {
    if (!isUnavailable(error)) throw error;
    return { orphanObjects, listingError: error };
  }
}
