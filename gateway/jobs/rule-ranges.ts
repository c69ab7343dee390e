/** Restricts the scans of a bucket index to the keys that lifecycle rules can match. */
import { MAX_KEY_SIZE } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionAfterPrefix,
  positionOfPrefix,
} from "../../client/class/bucket-index/index-keys.ts";
import type { ClassMethod } from "../../client/class/class-method.ts";
import { compareBytes, utf8Size } from "../../cluster/base/bytes.ts";
import type { LifecycleRule } from "../s3/protocol/lifecycle.ts";
import type { PageQuery, ShardPage } from "../store/bucket-index.ts";
import type { Bucket } from "../store/buckets.ts";

const PAGE_SIZE = 1_000;

type KeyRange = Readonly<{ from: IndexPosition; to?: IndexPosition | undefined }>;
export type PrefixRange = KeyRange & { readonly prefix: string };

/** Returns disjoint ranges, in key order, that cover the prefixes of the enabled rules. */
export function listRuleRanges(rules: readonly LifecycleRule[]): PrefixRange[] {
  const ranges: PrefixRange[] = [];
  const prefixes = rules.flatMap(({ isEnabled, filter }) => (isEnabled ? filter.prefix || "" : []));
  for (const prefix of prefixes.sort()) {
    // An overlong prefix matches no key, and the index cannot list it.
    if (utf8Size(prefix) > MAX_KEY_SIZE) continue;
    const last = ranges.at(-1);
    if (last !== undefined && prefix.startsWith(last.prefix)) continue;
    ranges.push({ prefix, from: positionOfPrefix(prefix), to: positionAfterPrefix(prefix) });
  }
  return ranges.sort((left, right) => compareBytes(left.from, right.from));
}

/** Returns the parts of `ranges` that lie within the bounds. */
export function clipRanges(ranges: readonly PrefixRange[], bounds: KeyRange): PrefixRange[] {
  return ranges.flatMap((range) => {
    const from = isBefore(range.from, bounds.from) ? bounds.from : range.from;
    const to = range.to && isBefore(range.to, bounds.to) ? range.to : bounds.to;
    return isBefore(from, to) ? { prefix: range.prefix, from, to } : [];
  });
}

/** Lists the ranges, including any part that a concurrent split moves to another shard. */
export async function* scanRanges<Item>(
  { id: bucket, index }: Bucket,
  ranges: readonly PrefixRange[],
  method: ClassMethod<PageQuery, ShardPage<Item>>,
): AsyncGenerator<Item> {
  for (const { prefix, from: start, to } of ranges) {
    for (let from: IndexPosition | undefined = start; from && isBefore(from, to);) {
      const query: PageQuery = { bucket, from, prefix, delimiter: "", limit: PAGE_SIZE };
      const page: ShardPage<Item> = await index.listPage(method, query);
      yield* page.items;
      from = page.end ?? page.to;
    }
  }
}

function isBefore(position: IndexPosition, end: IndexPosition | undefined): boolean {
  return end === undefined || compareBytes(position, end) < 0;
}
