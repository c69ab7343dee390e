/** Assembles one page of a listing from as many index shards as it spans. */
import { compareBytes } from "../../cluster/base/bytes.ts";
import {
  type IndexPosition,
  positionAfterPrefix,
} from "../../cluster/client/class/bucket-index/index-keys.ts";
import type { Bucket } from "./buckets.ts";

export interface PageQuery {
  readonly bucket: string;
  readonly from: IndexPosition;
  readonly prefix: string;
  readonly delimiter: string;
  readonly limit: number;
}

export interface ShardPage<Item> {
  readonly items: readonly Item[];
  /** Where to resume within this shard. Undefined if the shard has no more items. */
  readonly end?: IndexPosition | undefined;
  /** Where the next shard starts. Undefined for the last shard. */
  readonly to?: IndexPosition | undefined;
}

export interface ListingQuery<Item> {
  /** Undefined if the listing is known to be empty. */
  readonly from: IndexPosition | undefined;
  readonly prefix: string;
  readonly delimiter: string;
  readonly limit: number;
  /** Fetches a page from the shard that owns `position`. */
  fetchPage(position: IndexPosition, page: PageQuery): Promise<ShardPage<Item>>;
}

interface ListingItem {
  readonly type: string;
  /** Set for a common prefix. */
  readonly prefix?: string;
}

export async function collectPages<Found extends ListingItem>(
  { id }: Pick<Bucket, "id">,
  { from: start, prefix, delimiter, limit, fetchPage }: ListingQuery<Found>,
): Promise<{ readonly items: readonly Found[]; readonly isComplete: boolean }> {
  const items: Found[] = [];
  let from = limit === 0 ? undefined : start;
  while (from !== undefined) {
    // With a limit of 0, the call only finds out whether more items follow.
    const remaining = limit - items.length;
    const page = await fetchPage(from, { bucket: id, from, prefix, delimiter, limit: remaining });
    items.push(...page.items);
    if (page.items.length >= remaining && page.end !== undefined)
      return { items, isComplete: false };
    from = page.end ?? (page.to && resumePosition(page.to, items.at(-1)));
  }
  return { items, isComplete: true };
}

/**
 * Returns the start of the next shard, or the end of a listed common prefix that extends into it.
 */
function resumePosition(
  to: IndexPosition,
  last: ListingItem | undefined,
): IndexPosition | undefined {
  if (last?.prefix === undefined) return to;
  const end = positionAfterPrefix(last.prefix);
  return end === undefined || compareBytes(end, to) > 0 ? end : to;
}
