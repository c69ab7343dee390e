/** A page of a listing, from as many shards as it takes. */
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
  readonly end?: IndexPosition | undefined;
  readonly to?: IndexPosition | undefined;
}

export interface ListingQuery<Item> {
  /** Undefined if nothing can be there. */
  readonly from: IndexPosition | undefined;
  readonly prefix: string;
  readonly delimiter: string;
  readonly limit: number;
  /** The shard that has the position. */
  ask(position: IndexPosition, page: PageQuery): Promise<ShardPage<Item>>;
}

interface Item {
  readonly type: string;
  /** Of a group. */
  readonly prefix?: string;
}

export async function collectPages<Found extends Item>(
  { id }: Pick<Bucket, "id">,
  { from: start, prefix, delimiter, limit, ask }: ListingQuery<Found>,
): Promise<{ readonly items: readonly Found[]; readonly isComplete: boolean }> {
  const items: Found[] = [];
  let from = limit === 0 ? undefined : start;
  while (from !== undefined) {
    // When the page is full, what is left to find out is whether there are more.
    const wanted = limit - items.length;
    const page = await ask(from, { bucket: id, from, prefix, delimiter, limit: wanted });
    items.push(...page.items);
    if (page.items.length >= wanted && page.end !== undefined) return { items, isComplete: false };
    from = page.end ?? (page.to && behind(page.to, items.at(-1)));
  }
  return { items, isComplete: true };
}

/** Where the next shard begins, or behind a group that goes on there and was listed already. */
function behind(to: IndexPosition, last: Item | undefined): IndexPosition | undefined {
  if (last?.prefix === undefined) return to;
  const end = positionAfterPrefix(last.prefix);
  return end === undefined || compareBytes(end, to) > 0 ? end : to;
}
