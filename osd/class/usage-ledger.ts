/**
 * The usage ledger: the last reported usage of each index shard, and its sums (invariant G27).
 *
 *   range <bucket ID> NUL <position>   the shard that starts at this position
 *   bucket <bucket ID>                 the sum of a bucket's ranges, its owner and its name
 *   owner <user ID>                    the sum of a user's buckets
 *   cluster                            the sum of all buckets whose owner is recorded
 *
 * A report is absolute and replaces every entry in its key range, so it is idempotent, and splits,
 * merges and repairs need no special handling.
 */
import {
  addHistory,
  historyUsageFields,
  ledgerClass,
  type RangeReport,
  type UsageScope,
  type UsageTotal,
  usageTotal,
} from "../../client/class/bucket-index/usage-ledger.ts";
import { concatBytes, prefixEnd, utf8 } from "../../cluster/base/bytes.ts";
import { decode, encode, optional, str, u53 } from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";
import { implement, type MethodContext } from "./object-class.ts";

const REVISION_XATTR = "revision";
/** Maximum range entries that one call replaces. */
const MAX_REPLACED = 500;
const ZERO: UsageTotal = { objects: 0, bytes: 0, shards: 0, buckets: 0 };

const ledgerEntry = extendedRecord(
  { total: usageTotal, owner: optional(str), object: optional(str) },
  historyUsageFields,
);

export const ledgerMethods = implement(ledgerClass, {
  async total(context, { scope }) {
    return (await readEntry(context, scope)) ?? {};
  },

  async findBucket(context, { bucket }) {
    return { object: (await readEntry(context, { type: "bucket", name: bucket }))?.object };
  },

  revision: (context) => ({ revision: readRevision(context) }),

  async report(context, { revision, owners, reports, histories }) {
    // A slow gateway must not replace a newer report with what it read earlier.
    if (revision !== readRevision(context)) return {};
    advanceRevision(context);
    for (const { bucket, owner, object } of owners)
      await recordOwner(context, bucket, owner, object);
    let budget = MAX_REPLACED;
    for (const [index, report] of reports.entries()) {
      budget -= await replaceRange(context, { ...report, ...histories?.[index] }, budget);
      if (budget <= 0) return { appliedCount: index };
    }
    return { appliedCount: reports.length };
  },

  async forget(context, { bucket }) {
    if (!context.exists) return {};
    advanceRevision(context);
    const scope = { type: "bucket", name: bucket } as const;
    const { total = ZERO, owner } = (await readEntry(context, scope)) ?? {};
    await addToOwner(context, owner, add(ZERO, total, -1));
    context.setOmapValue(scopeKey(scope), undefined);
    const from = rangePrefix(bucket);
    if (hasRanges(total)) context.removeRange({ from, until: prefixEnd(from) });
    return {};
  },
});

async function recordOwner(
  context: MethodContext,
  bucket: string,
  owner: string,
  object: string,
): Promise<void> {
  const scope = { type: "bucket", name: bucket } as const;
  const { total = ZERO, owner: recorded } = (await readEntry(context, scope)) ?? {};
  if (recorded === owner) return;
  await addToOwner(context, recorded, add(ZERO, total, -1));
  context.setOmapValue(scopeKey(scope), encode(ledgerEntry, { total, owner, object, ...total }));
  await addToOwner(context, owner, total);
}

/** Returns the number of entries replaced, or `limit` if the range has more. */
async function replaceRange(
  context: MethodContext,
  { bucket, from, to, usage, ...history }: RangeReport,
  limit: number,
): Promise<number> {
  const prefix = rangePrefix(bucket);
  const start = concatBytes(prefix, from);
  const until = to === undefined ? prefixEnd(prefix) : concatBytes(prefix, to);
  const { entries, isComplete } = await context.getRange({ from: start, until, limit });
  const live = usage && { shards: 1, buckets: Number(from.byteLength === 0), ...usage };
  const total = { ...(live ?? ZERO), ...history };
  let change: UsageTotal = total;
  for (const { key, value } of entries) {
    change = add(change, decodeEntry(value).total, -1);
    context.setOmapValue(key, undefined);
  }
  if (hasRanges(total)) context.setOmapValue(start, encode(ledgerEntry, { total, ...total }));
  const owner = await addToScope(context, { type: "bucket", name: bucket }, change);
  await addToOwner(context, owner, change);
  return isComplete ? entries.length : limit;
}

async function addToOwner(context: MethodContext, owner: string | undefined, change: UsageTotal) {
  if (owner === undefined) return;
  await addToScope(context, { type: "owner", name: owner }, change);
  await addToScope(context, { type: "cluster", name: "" }, change);
}

/** Returns the owner, if the scope is a bucket whose owner is recorded. */
async function addToScope(context: MethodContext, scope: UsageScope, change: UsageTotal) {
  const { total: old = ZERO, owner, object } = (await readEntry(context, scope)) ?? {};
  const total = add(old, change, 1);
  const isUnused = !hasRanges(total) && owner === undefined;
  context.setOmapValue(
    scopeKey(scope),
    isUnused ? undefined : encode(ledgerEntry, { total, owner, object, ...total }),
  );
  return owner;
}

function add(left: UsageTotal, right: UsageTotal, sign: 1 | -1): UsageTotal {
  return {
    objects: left.objects + sign * right.objects,
    bytes: left.bytes + sign * right.bytes,
    shards: left.shards + sign * right.shards,
    buckets: left.buckets + sign * right.buckets,
    ...addHistory(left, right, sign),
  };
}

async function readEntry(context: MethodContext, scope: UsageScope) {
  const value = await context.getOmapValue(scopeKey(scope));
  return value && decodeEntry(value);
}

function decodeEntry(value: Uint8Array) {
  const entry = decode(ledgerEntry, value);
  return { ...entry, total: { ...entry.total, ...addHistory(entry, {}) } };
}

/** The ranges of a deleted bucket count only as history. */
function hasRanges({ shards, historyBytes = 0 }: UsageTotal): boolean {
  return shards > 0 || historyBytes > 0;
}

function scopeKey({ type, name }: UsageScope): Uint8Array {
  return utf8(`${type} ${name}`);
}

function rangePrefix(bucket: string): Uint8Array {
  return utf8(`range ${bucket}\0`);
}

function readRevision({ attributes }: MethodContext): number {
  const stored = attributes.get(REVISION_XATTR);
  return stored === undefined ? 0 : decode(u53, stored);
}

function advanceRevision(context: MethodContext): void {
  context.setAttribute(REVISION_XATTR, encode(u53, readRevision(context) + 1));
}
