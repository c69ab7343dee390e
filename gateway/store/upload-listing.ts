/**
 * Fetches the pages of ListMultipartUploads. Most shards of a large bucket have no uploads, so after
 * the first few the listing visits only those with the mark "uploads" (invariant G25).
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { IndexPosition } from "../../client/class/bucket-index/index-keys.ts";
import type { ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import type { ClusterClient } from "../../client/cluster-client.ts";
import { compareBytes } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { BucketIndex, PageQuery } from "./bucket-index.ts";
import { listMarkedShards } from "./marks.ts";
import { CLUSTER_TIMEOUT_MS, type IndexPool } from "./operation.ts";
import { ignoreMissingShard, readHeader } from "./shard-locator.ts";
import { isAuditComplete } from "./usage-ledger.ts";

/** Listing the marks takes a request to each PG, which costs more than reading this many shards. */
const MAX_WALKED_SHARDS = 16;
const MAX_CONCURRENT_READS = 16;
/** A split can move uploads while the marks are read. The second pass finds the new shard. */
const MARK_PASSES = 2;

export interface UploadListingOptions extends IndexPool {
  /** Lists the marks. Without it, a listing visits every shard. */
  readonly lister?: Pick<ClusterClient, "list" | "mayHaveReverted">;
}

/** Returns the `fetchPage` function for one listing. */
export function createUploadPager(options: UploadListingOptions, index: BucketIndex) {
  let walked = 0;
  let marked: readonly ShardHeader[] | undefined;
  return async (query: PageQuery) => {
    const page = await index.listPage(indexClass.listUploads, query);
    if (page.end !== undefined || page.to === undefined) return page;
    walked += 1;
    if (walked === MAX_WALKED_SHARDS) marked = await findMarkedShards(options, query.bucket);
    return marked === undefined ? page : { items: page.items, to: skipUnmarked(marked, page.to) };
  };
}

/** Returns the headers in key order, or undefined if marks may be missing. */
async function findMarkedShards(options: UploadListingOptions, bucket: string) {
  const { lister, pool } = options;
  // A lost shard has no mark, and must fail the listing (invariant G18).
  if (lister === undefined || lister.mayHaveReverted(pool)) return undefined;
  if (!(await isAuditComplete(options))) return undefined;
  const list: ClusterClient["list"] = (_, page) =>
    lister.list(pool, { timeoutMs: CLUSTER_TIMEOUT_MS, ...page });
  const headers = new Map<string, ShardHeader>();
  for (let pass = 0; pass < MARK_PASSES; pass++) {
    const shards = listMarkedShards({ client: { list }, pool }, "uploads");
    await forEachConcurrently(shards, new Semaphore(MAX_CONCURRENT_READS), async (shard) => {
      if (shard.bucket !== bucket || headers.has(shard.object)) return;
      const header = await readHeader(options, shard.object).catch(ignoreMissingShard);
      if (header !== undefined) headers.set(shard.object, header);
    });
  }
  return [...headers.values()].sort((left, right) => compareBytes(left.from, right.from));
}

/** Returns the first position at or after `position` that lies in a marked shard. */
function skipUnmarked(marked: readonly ShardHeader[], position: IndexPosition) {
  const next = marked.find(({ to }) => to === undefined || compareBytes(to, position) > 0);
  return next && (compareBytes(next.from, position) > 0 ? next.from : position);
}
