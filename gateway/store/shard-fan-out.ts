/**
 * Visits all shards of a bucket in parallel, for a change of its settings or for its deletion.
 *
 * The directory divides the key space into ranges, which are processed a page at a time from last
 * to first. A range is done once the shards' own responses cover it, so neither a wrong directory
 * nor a concurrent split or merge can hide a key (invariant G1).
 */

import {
  type IndexPosition,
  LAST_POSITION,
  positionBeforeShard,
} from "../../client/class/bucket-index/index-keys.ts";
import type { ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import { compareBytes, EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { isIndexError } from "./operation.ts";
import { DIRECTORY_PAGE_SIZE } from "./shard-directory.ts";
import type { Shard } from "./shard-locator.ts";
import { completeMerge, type MergeContext } from "./shard-merger.ts";

/** Paces the fan-out, so that it takes no more from the OSDs than one busy client. */
const MAX_CONCURRENT_VISITS = 16;

export interface FanOut {
  /** Returns the end of the shard's range at the time of the visit. May be repeated for a shard. */
  readonly visit: (shard: Shard) => Promise<Pick<ShardHeader, "to">>;
  /** Called between pages. All positions at or after `from` have been visited. */
  readonly onProgress?: (from: IndexPosition) => Promise<void>;
  /** Returns the last position that an interrupted run passed to `onProgress`. */
  readonly loadProgress?: () => Promise<IndexPosition | undefined>;
}

export async function fanOut(
  context: MergeContext,
  { visit, onProgress, loadProgress }: FanOut,
): Promise<void> {
  const { locator } = context;
  /** Returns the position at which to continue. */
  const visitShard = async (shard: Shard): Promise<IndexPosition> => {
    if (shard.header.state === "sealed") {
      await completeMerge(context, shard);
      return shard.header.from;
    }
    try {
      return (await visit(shard)).to ?? LAST_POSITION;
    } catch (error) {
      if (!isIndexError(error, "ELSEWHERE", "GONE")) throw error;
      return shard.header.from;
    }
  };
  const visitRange = async (from: IndexPosition, until: IndexPosition): Promise<void> => {
    for (let at = from; compareBytes(at, until) < 0;)
      at = await visitShard(await locator.locate(at));
  };

  // The search for the last shard also rebuilds a missing directory.
  const last = await locator.locate(LAST_POSITION);
  await visitRange(await visitShard(last), LAST_POSITION);
  if (last.header.from.byteLength === 0) return;
  const slots = new Semaphore(MAX_CONCURRENT_VISITS);
  for (let until = (await loadProgress?.()) ?? last.header.from; ;) {
    const starts = (await locator.loadHints(positionBeforeShard(until))).map(({ from }) => from);
    if (starts.length === 0) return await visitRange(EMPTY_BYTES, until);
    await forEachConcurrently(starts.entries(), slots, ([at, from]) =>
      visitRange(from, starts[at - 1] ?? until),
    );
    until = starts.at(-1) ?? until;
    if (starts.length === DIRECTORY_PAGE_SIZE) await onProgress?.(until);
  }
}
