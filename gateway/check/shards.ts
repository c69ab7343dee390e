/**
 * Fills the gaps in a bucket's chain of index shards, and merges unlinked shards (invariant G19).
 *
 * A gap starts at a shard that is linked but missing, and ends at the next shard that survived. The
 * repair creates one empty shard for the whole gap, under the name that the link already has. That
 * single exclusive creation restores the chain and changes no surviving shard, so it cannot conflict
 * with writes, splits or another repair.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  objectKeyOf,
  omapKey,
} from "../../client/class/bucket-index/index-keys.ts";
import { sequenceFloorAt } from "../../client/class/bucket-index/version-id.ts";
import type { Location, Problem } from "../../client/damage.ts";
import { compareBytes, EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { privateAcl } from "../s3/access/acl.ts";
import { storedAcl } from "../s3/handlers/stored-settings.ts";
import { isServiceError } from "../service-error.ts";
import { historyPolicyOf, readHistory } from "../store/bucket-history.ts";
import { type BucketIndex, NEW_SHARD } from "../store/bucket-index.ts";
import { bucketSubject, type StoredBucket } from "../store/bucket-record.ts";
import { shardReplicationOf } from "../store/bucket-replication.ts";
import { parseIndexObject } from "../store/marks.ts";
import { callIndex, isIndexError, listObjectNames, type PoolListing } from "../store/operation.ts";
import type { ShardRange } from "../store/range-cache.ts";
import { firstShardName, ShardDirectory, shardNamePrefix } from "../store/shard-directory.ts";
import {
  ignoreMissingShard,
  readHeader,
  type Shard,
  ShardLocator,
  successorOfShard,
} from "../store/shard-locator.ts";
import { recoverSplit } from "../store/splitter.ts";
import { ignoreUnreadable, type Scan, toProblem } from "./scan.ts";

/** Added to the highest surviving sequence number, in case the clock is behind. */
const SEQUENCE_MARGIN = 2 ** 34;

/** The keys from an unreadable shard up to `successor`, or to the end of the bucket. */
export interface Gap extends ShardRange {
  readonly error: unknown;
  readonly successor: Shard | undefined;
}

/**
 * Finds a bucket's shards without following links, sorted by `from`. Includes split targets, but not
 * sealed shards, which hold nothing and may be unlinked.
 */
export async function searchShards(
  scan: Scan & { readonly bucket: string },
  listing: PoolListing,
  onUnreadable = ignoreMissingShard,
): Promise<Shard[]> {
  const shards: Shard[] = [];
  for await (const object of listObjectNames(listing)) {
    if (!object.startsWith(shardNamePrefix(scan.bucket))) continue;
    const header = await readHeader(scan, object).catch(onUnreadable);
    if (header?.bucket === scan.bucket && header.state !== "sealed")
      shards.push({ object, header });
  }
  return shards.sort((left, right) => compareBytes(left.header.from, right.header.from));
}

/** Returns the IDs of the buckets that have a shard, linked or not, in a PG that was lost. */
export async function findRevertibleBuckets(scan: Scan): Promise<ReadonlySet<string>> {
  const buckets = new Set<string>();
  for await (const object of listObjectNames(scan.partialListing)) {
    const shard = parseIndexObject(object);
    if (shard?.isShard && scan.context.wasLost(scan.pool, object)) buckets.add(shard.bucket);
  }
  return buckets;
}

/** Makes the shard directory match the links, which must have no gaps. */
export async function rebuildDirectory(scan: Scan, bucket: string): Promise<void> {
  async function* listRanges(): AsyncGenerator<ShardRange> {
    for await (const { object, header } of new ShardLocator({ ...scan, bucket }).list())
      yield { object, from: header.from };
  }
  const directory = new ShardDirectory({ ...scan.writer, clock: scan.clock, bucket });
  await directory.rebuild(listRanges()).catch((error: unknown) => {
    // A repair must work on a full cluster, and while a bucket is deleted.
    if (!isServiceError(error, "CLUSTER_FULL")) ignoreMissingShard(error);
  });
}

/** Yields a bucket's shards and gaps in key order. `search` is called at the first gap. */
async function* walk(
  scan: Scan,
  bucket: string,
  search: () => Promise<readonly Shard[]>,
  locator = new ShardLocator({ ...scan, bucket }),
): AsyncGenerator<Shard | Gap> {
  let survivors: readonly Shard[] | undefined;
  let range: ShardRange | undefined = { object: firstShardName(bucket), from: EMPTY_BYTES };
  while (range !== undefined) {
    const { object, from }: ShardRange = range;
    try {
      const shard: Shard = await locator.follow(range);
      if (equalBytes(shard.header.from, from)) yield shard;
      range = successorOfShard(shard.header);
    } catch (error) {
      ignoreUnreadableShard(error);
      survivors ??= await search();
      // Only the unreadable source of a split knows whether its target is complete.
      const successor: Shard | undefined = survivors.find(
        ({ header }) =>
          header.state !== "detached" &&
          header.state !== "filling" &&
          compareBytes(header.from, from) > 0,
      );
      yield { object, from, error, successor };
      range = successor && { object: successor.object, from: successor.header.from };
    }
  }
}

/** Yields the shards that can be read, and the key ranges for which there is none. */
export async function* surveyShards(
  scan: Scan,
  bucket: string,
  locator?: ShardLocator,
): AsyncGenerator<Shard | (ShardRange & { to: IndexPosition | undefined; problem: Problem })> {
  let searchProblem: Problem | undefined;
  const searchIn = (listing: PoolListing) =>
    searchShards({ ...scan, bucket }, listing, ignoreUnreadableShard);
  const search = () =>
    searchIn(scan.listing).catch((error: unknown) => {
      // Any gap may now contain shards that are only unavailable.
      searchProblem = toProblem(error);
      return searchIn(scan.partialListing);
    });
  for await (const item of walk(scan, bucket, search, locator)) {
    if ("header" in item) yield item;
    else {
      const problem = searchProblem ?? toShardProblem(item.error, item.object);
      yield { ...item, to: item.successor?.header.from, problem };
    }
  }
}

/**
 * Returns the shards that are in service but not linked, because an earlier shard has reverted to
 * before a split, or they have reverted to before their merge. A split links its target before it
 * opens it, so the links are read after the shards.
 */
export async function findUnlinkedShards(scan: Scan, bucket: string): Promise<Shard[]> {
  const shards = await searchShards({ ...scan, bucket }, scan.listing);
  const linked = new Set<string>();
  for await (const { object } of walk(scan, bucket, async () => shards)) linked.add(object);
  const unlinked: Shard[] = [];
  for (const { object, header: listed } of shards) {
    if (listed.state === "filling" || linked.has(object)) continue;
    // The shard may have been merged since it was listed.
    const header = await readHeader(scan, object).catch(ignoreMissingShard);
    if (header !== undefined && header.state !== "sealed") unlinked.push({ object, header });
  }
  return unlinked;
}

/** Copies the versions of unlinked shards to the linked ones, which must have no gaps. */
export async function mergeUnlinkedShards(
  scan: Scan,
  bucket: string,
  index: BucketIndex,
): Promise<void> {
  const { client, pool } = scan.writer;
  const unlinked = await findUnlinkedShards(scan, bucket);
  for (const { object } of unlinked) {
    const { header } = await callIndex(client, { pool, object }, indexClass.detach, {});
    // The target of a committed split must be opened while a link still proves that it is complete.
    if (header.next !== undefined)
      await recoverSplit({ client, pool, bucket }, header.next).catch(ignoreMissingShard);
    for (const isCurrent of [true, false])
      await mergeVersions(scan, index, { object, header }, isCurrent);
    // Two undo logs of one key cannot be combined (invariant H12).
    for (let from = header.history && header.from; from !== undefined;) {
      const range = { bucket, from, until: header.to };
      ({ end: from } = await index.callAt(indexClass.restartHistory, from, range));
    }
    await callIndex(client, { pool, object }, indexClass.retire, { bucket });
  }
  // A gateway may have split an unlinked shard meanwhile.
  if (unlinked.length > 0) await mergeUnlinkedShards(scan, bucket, index);
}

async function mergeVersions(
  { client, pool, context }: Scan,
  index: BucketIndex,
  { object, header: { sequence } }: Shard,
  isCurrent: boolean,
): Promise<void> {
  let from: Uint8Array | undefined;
  do {
    const page = await callIndex(client, { pool, object }, indexClass.readDetached, {
      isCurrent,
      from,
    });
    const results = await Promise.all(
      page.versions.map(({ key, ...item }) => {
        const fallbackAcl = encode(storedAcl, privateAcl(item.version.summary.owner));
        const input = { isCurrent, sequence, fallbackAcl, ...item };
        return index.callByKey(indexClass.mergeVersion, key, input);
      }),
    );
    const trigger = page.versions.findLast((_, at) => results[at]?.needsSplit);
    if (trigger !== undefined) {
      await index.split(trigger.key).catch((error: unknown) => {
        // Garbage collection waits for the repair, which must therefore work on a full cluster.
        if (!isServiceError(error, "CLUSTER_FULL")) throw error;
      });
    }
    context.onProgress(page.versions.length);
    from = page.cursor;
  } while (from !== undefined);
}

/** Rejects unless the whole index pool can be listed, because any PG may hold a surviving shard. */
export async function fillGaps(scan: Scan, bucket: StoredBucket): Promise<void> {
  const { client, pool } = scan.writer;
  const { id, generation, versioning, closing } = bucket;
  const replication = shardReplicationOf(bucket);
  const policy = historyPolicyOf(bucket);
  let survivors: readonly Shard[] = [];
  const search = async () => {
    survivors = await searchShards({ ...scan, bucket: id }, scan.listing);
    return survivors;
  };
  for await (const gap of walk(scan, id, search)) {
    if ("header" in gap) continue;
    ignoreMissingShard(gap.error);
    const lost = toKeyRange({ from: gap.from, to: gap.successor?.header.from });
    const range = toRefillRange(bucket, lost);
    const message = range ? "a range of keys was lost" : "a deleted bucket's history was lost";
    await scan.context.recordLoss(bucketSubject(bucket), message, range);
    // The garbage collector would delete these split targets, or a gateway would open them.
    const attached = survivors.filter(({ header }) => header.state !== "detached");
    for (const { object } of attached.filter((shard) => startsIn(gap, shard))) {
      await callIndex(client, { pool, object }, indexClass.retire, { bucket: id }).catch(
        ignoreMissingShard,
      );
    }
    // The lost keys count as purged, so that the others can still be restored.
    const sinceMs = attached[0]?.header.history?.sinceMs ?? Math.floor(scan.clock.wallMs());
    const header = {
      ...NEW_SHARD,
      history: policy && { ...policy, sinceMs },
      bucket: id,
      versioning,
      replication,
      // A deletion in progress may have closed the lost shard. Its rollback opens the new one.
      ...(closing === undefined
        ? { generation }
        : { generation: generation - 1, state: "closing" as const }),
      from: gap.from,
      to: gap.successor?.header.from,
      next: gap.successor?.object,
      sequence: chooseSequence(scan, survivors, replication?.term),
    };
    await callIndex(client, { pool, object: gap.object }, indexClass.create, { header }).catch(
      (error: unknown) => {
        if (!isIndexError(error, "EXISTS")) throw error;
      },
    );
  }
}

/** The keys of a deleted bucket must not be refilled into the next bucket with its name. */
export function toRefillRange(bucket: StoredBucket, range: Location): Location | undefined {
  return readHistory(bucket).deletedAtMs === undefined ? range : undefined;
}

function startsIn({ from, successor }: Gap, { header }: Shard): boolean {
  const isBeforeEnd =
    successor === undefined || compareBytes(header.from, successor.header.from) < 0;
  return compareBytes(header.from, from) > 0 && isBeforeEnd;
}

/** New versions must sort above the lost ones, which a replica may still have. */
function chooseSequence({ clock }: Scan, survivors: readonly Shard[], term?: number): number {
  const highest = survivors.reduce((max, { header }) => Math.max(max, header.sequence), 0);
  // The counters of a replicated bucket must not get ahead of the clock (invariant X32).
  const margin = term === undefined ? SEQUENCE_MARGIN : 0;
  return Math.max(highest + margin, sequenceFloorAt(term ?? 0, clock.wallMs()));
}

function ignoreUnreadableShard(error: unknown): undefined {
  return isIndexError(error, "GONE") ? undefined : ignoreUnreadable(error);
}

export function toShardProblem(error: unknown, object: string): Problem {
  if (!isIndexError(error, "GONE")) return toProblem(error);
  const repair = "replace it with an empty shard";
  return { state: "damaged", message: `index shard ${object} is missing`, repair };
}

export function toKeyRange({
  from,
  to,
}: {
  readonly from: IndexPosition;
  readonly to?: IndexPosition | undefined;
}): Location {
  const keyAt = (position: IndexPosition) => objectKeyOf(omapKey("e", position));
  return { type: "key-range", from: keyAt(from), ...(to && { until: keyAt(to) }) };
}
