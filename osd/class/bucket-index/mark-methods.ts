/**
 * Bucket index methods that clear marks. The shard decides from its current contents, so a job cannot
 * clear the mark of work that arrived during its visit (invariant G25).
 */
import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { MAX_PAGE_ITEMS, storedEvent } from "../../../client/class/bucket-index/index-values.ts";
import { EMPTY_BYTES, equalBytes } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { deferredCodec, expiryCodec, pendingCodec } from "./key-versions.ts";
import {
  MARKED_KINDS,
  markHistory,
  markUnreportedUsage,
  needsMaintenance,
  REPORTED_XATTR,
  reportedUsage,
  setMark,
} from "./marks.ts";
import { intentCodec } from "./objects.ts";
import { openShard, readHeader, readPage, type Shard } from "./shard.ts";

/** A shard with more entries of one kind is marked as due without reading the rest. */
const MAX_SCANNED_PAGES = 5;
const MAX_SCANNED_BYTES = 1 << 20;

const READ_TIME: Record<keyof typeof MARKED_KINDS, (value: Uint8Array) => number> = {
  intents: (value) => decode(intentCodec, value).renewedAtMs,
  deletes: (value) => decode(deferredCodec, value).queuedAtMs,
  events: (value) => decode(storedEvent, value).timeMs,
  expiry: (value) => decode(expiryCodec, value).expiresAtMs,
  uploads: () => 0,
  pending: (value) => decode(pendingCodec, value).queuedAtMs,
};

export const markMethods = {
  async refreshMark(context, { bucket, mark }) {
    const shard = openShard(context, bucket);
    if (mark !== "maintenance") setMark(context, mark, await findEarliestTime(shard, mark));
    else if (needsMaintenance(shard.header)) setMark(context, mark, shard.wallMs);
    markHistory(context, shard.header);
    return {};
  },

  confirmUsage(context, { state, to = EMPTY_BYTES, counts, ...history }) {
    const header = readHeader(context);
    context.setAttribute(REPORTED_XATTR, encode(reportedUsage, { ...counts, ...history }));
    const hasSameRange = header.state === state && equalBytes(header.to ?? EMPTY_BYTES, to);
    setMark(context, "usage", hasSameRange ? undefined : 0);
    setMark(context, "drift", undefined);
    markUnreportedUsage(context, header);
    return {};
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/** Returns undefined if the shard has no entries for this mark. */
async function findEarliestTime(shard: Shard, mark: keyof typeof MARKED_KINDS) {
  if (mark === "pending" && shard.header.backfillFrom !== undefined) return 0;
  let earliestMs: number | undefined;
  let from: Uint8Array | undefined;
  for (
    let [pages, bytes] = [0, 0];
    pages < MAX_SCANNED_PAGES && bytes < MAX_SCANNED_BYTES;
    pages++
  ) {
    const { entries, cursor } = await readPage(shard, MARKED_KINDS[mark], {
      from,
      limit: MAX_PAGE_ITEMS,
    });
    for (const { key, value } of entries) {
      earliestMs = Math.min(earliestMs ?? Infinity, READ_TIME[mark](value));
      bytes += key.byteLength + value.byteLength;
    }
    if (cursor === undefined) return earliestMs;
    from = cursor;
  }
  // The age of this mark is reported as the replication lag, so an estimate is better than 0.
  return mark === "pending" ? earliestMs : 0;
}
