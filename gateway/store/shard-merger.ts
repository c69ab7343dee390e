/**
 * Merges an empty index shard into its predecessor, so that listings do not have to visit it
 * (invariant G24). osd/class/bucket-index/sealing.ts describes the steps. Each is idempotent, and
 * several gateways can run them at once.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { positionBeforeShard } from "../../client/class/bucket-index/index-keys.ts";
import { needsMerge } from "../../client/class/bucket-index/index-values.ts";
import { callIndex, isIndexError } from "./operation.ts";
import type { IndexAddress } from "./shard-directory.ts";
import { ignoreMissingShard, type Shard, type ShardLocator } from "./shard-locator.ts";
import { recoverSplit, trimShard } from "./splitter.ts";

export interface MergeContext extends IndexAddress {
  readonly locator: ShardLocator;
  /** Allows closed shards to be merged. */
  readonly isBucketDeleted?: boolean;
}

/** Returns true if the shard has been removed. `header` may be out of date. */
export async function mergeIfEmpty(context: MergeContext, shard: Shard): Promise<boolean> {
  if (!needsMerge(shard.header, context.isBucketDeleted)) return false;
  const header = shard.header.state === "sealed" ? shard.header : await seal(context, shard);
  if (header === undefined) return false;
  await completeMerge(context, { object: shard.object, header });
  return true;
}

async function seal(context: MergeContext, { object, header }: Shard) {
  const { client, pool, bucket, locator, isBucketDeleted = false } = context;
  // A sealed range is unavailable until it is absorbed, so check that the predecessor responds.
  const previous = await locator.locate(positionBeforeShard(header.from));
  if (previous.header.next !== object) return undefined;
  try {
    const input = { bucket, isBucketDeleted };
    return (await callIndex(client, { pool, object }, indexClass.seal, input)).header;
  } catch (error) {
    if (!isIndexError(error, "NOT_EMPTY", "GONE")) throw error;
    return undefined;
  }
}

export async function completeMerge(context: MergeContext, sealed: Shard): Promise<void> {
  const { client, pool, bucket, locator } = context;
  const { object, header } = sealed;
  for (let isUnlinked = false; !isUnlinked;) {
    const previous = await locator.locate(positionBeforeShard(header.from));
    if (previous.header.state === "sealed") await completeMerge(context, previous);
    else isUnlinked = previous.header.next !== object || (await absorb(context, previous, sealed));
  }
  await locator.forget({ object, from: header.from });
  await callIndex(client, { pool, object }, indexClass.discard, { bucket }).catch(
    ignoreMissingShard,
  );
}

/** Returns false if the caller must find the predecessor again and retry. */
async function absorb(context: MergeContext, { object, header }: Shard, sealed: Shard) {
  const { client, pool, bucket } = context;
  try {
    if (header.state === "filling") await recoverSplit(context, object);
    await callIndex(client, { pool, object }, indexClass.absorb, { bucket, ...sealed });
    return true;
  } catch (error) {
    if (!isIndexError(error, "NOT_EMPTY", "BUSY", "ELSEWHERE", "GONE")) throw error;
    if (error.code === "NOT_EMPTY") await trimShard(context, object).catch(ignoreMissingShard);
    return false;
  }
}
