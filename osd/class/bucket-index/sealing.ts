/**
 * Merges an empty shard into its predecessor (invariant G24). A gateway drives the merge and may
 * crash after any step:
 *
 *   seal      the empty shard permanently stops serving its range
 *   absorb    the predecessor takes over the range and the link to the next shard
 *   discard   the sealed shard is removed
 *
 * A merge cannot be aborted. Any gateway that finds a sealed shard completes it.
 */

import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { ENTRY_KINDS, rangeOfKind } from "../../../client/class/bucket-index/index-keys.ts";
import {
  isRetaining,
  needsMerge,
  type ShardHeader,
} from "../../../client/class/bucket-index/index-values.ts";
import type { MethodContext, MethodsOf } from "../object-class.ts";
import { failWith, openShard, type Shard } from "./shard.ts";

export const sealingMethods = {
  async seal(context, { bucket, isBucketDeleted }) {
    const shard = openShard(context, bucket);
    const { header } = shard;
    if (header.state === "sealed") return { header };
    const canSeal = needsMerge(header, isBucketDeleted) && !(await hasEntries(context, header));
    if (!canSeal) failWith(context, "NOT_EMPTY");
    header.state = "sealed";
    shard.endSplit();
    shard.save();
    return { header };
  },

  async absorb(context, { bucket, object, header: sealed }) {
    const shard = openShard(context, bucket);
    const { header } = shard;
    if (header.state === "filling" || header.state === "sealed") failWith(context, "BUSY");
    if (header.next !== object) failWith(context, "ELSEWHERE");
    // Entries that an interrupted split has not trimmed would come back to life.
    if (await hasEntries(context, sealed)) failWith(context, "NOT_EMPTY");
    // The target of a split has copied the old end of the range.
    shard.endSplit();
    header.to = sealed.to;
    header.next = sealed.next;
    // The shard may have had these bounds before a split, and then also the keys that it moved.
    shard.advanceStamp();
    header.sequence = Math.max(header.sequence, sealed.sequence);
    if ((sealed.fencedThroughMs ?? -1) > (header.fencedThroughMs ?? -1))
      header.fencedThroughMs = sealed.fencedThroughMs;
    shard.applySettings(sealed);
    absorbHistory(shard, sealed);
    shard.save();
    return {};
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/** The history of the merged range starts when the later of the two does (invariant H4). */
function absorbHistory(shard: Shard, { history: sealed }: ShardHeader): void {
  if (sealed !== undefined) shard.applyHistoryPolicy(sealed);
  const { history } = shard.header;
  if (history === undefined) return;
  const sinceMs = sealed !== undefined && isRetaining(sealed) ? sealed.sinceMs : shard.wallMs;
  shard.header.history = { ...history, sinceMs: Math.max(history.sinceMs, sinceMs) };
}

/** Reads the omap itself, so that a wrong counter cannot cause data loss. */
async function hasEntries(context: MethodContext, { from, to }: ShardHeader): Promise<boolean> {
  for (const kind of ENTRY_KINDS) {
    const range = rangeOfKind(kind, { from, until: to });
    const { entries } = await context.getRange({ ...range, limit: 1, keysOnly: true });
    if (entries.length > 0) return true;
  }
  return false;
}
