/**
 * Sets the marks of an index shard, in the transaction that creates the work (invariant G25). Only
 * the first such write changes a mark. The jobs clear marks through mark-methods.ts.
 */
import {
  expirySlackOf,
  isRetaining,
  needsMerge,
  type ShardHeader,
} from "../../../client/class/bucket-index/index-values.ts";
import {
  historyUsageFields,
  historyUsageOf,
} from "../../../client/class/bucket-index/usage-ledger.ts";
import {
  decodeMark,
  encodeMark,
  MARK_XATTRS,
  type Mark,
} from "../../../cluster/message/object-mark.ts";
import { decode, u53 } from "../../../cluster/wire/codec.ts";
import { extendedRecord } from "../../../cluster/wire/versioned.ts";
import type { MethodContext } from "../object-class.ts";

/** The shard's usage as the ledger has it. */
export const REPORTED_XATTR = "reported";
export const reportedUsage = extendedRecord({ objects: u53, bytes: u53 }, historyUsageFields);
/**
 * A smaller relative change of a shard's usage is reported at a low rate. Otherwise, random keys in a
 * large bucket would cause one report for each write.
 */
const MAX_DRIFT = 0.01;

export const MARKED_KINDS = {
  intents: "i",
  deletes: "x",
  events: "n",
  expiry: "t",
  uploads: "m",
  pending: "r",
} as const;
const MARKS_BY_KIND = new Map<number | undefined, Mark>(
  Object.entries(MARKED_KINDS).map(([mark, kind]) => [kind.charCodeAt(0), mark as Mark]),
);

/** An undefined time clears the mark. */
export function setMark(context: MethodContext, mark: Mark, timeMs: number | undefined): void {
  context.setAttribute(MARK_XATTRS[mark], timeMs === undefined ? undefined : encodeMark(timeMs));
}

export function readMark({ attributes }: MethodContext, mark: Mark): number | undefined {
  const stored = attributes.get(MARK_XATTRS[mark]);
  return stored && decodeMark(stored);
}

function hasMark({ attributes }: MethodContext, mark: Mark): boolean {
  return attributes.has(MARK_XATTRS[mark]);
}

/** Marks the shard if a job must process the omap entry `key`, which is not older than `timeMs`. */
export function markEntry(context: MethodContext, key: Uint8Array, timeMs: number): void {
  const mark = MARKS_BY_KIND.get(key[0]);
  if (mark === undefined) return;
  const old = context.attributes.get(MARK_XATTRS[mark]);
  if (old === undefined || decodeMark(old) > timeMs) setMark(context, mark, timeMs);
}

export function needsMaintenance(header: ShardHeader): boolean {
  const { state, split } = header;
  if (needsMerge(header)) return true;
  if (state === "closing") return !isRetaining(header.history);
  return state === "filling" || split?.isFrozen === true;
}

/** Marks the shard with the time at which it has changes to expire. */
export function markHistory(context: MethodContext, { history, retained }: ShardHeader): void {
  if (history === undefined) return;
  const { periodMs, heldFromMs = Infinity } = history;
  const canExpire = retained !== undefined && retained.oldestMs < heldFromMs;
  const dueMs = canExpire
    ? periodMs && retained.oldestMs + periodMs + expirySlackOf(periodMs)
    : undefined;
  if (dueMs !== readMark(context, "history")) setMark(context, "history", dueMs);
}

/** Updates the marks that follow from the header. `before` is the header that the method found. */
export function markHeader(context: MethodContext, before: ShardHeader, header: ShardHeader): void {
  const isNeeded = needsMaintenance(header);
  if (isNeeded !== hasMark(context, "maintenance"))
    setMark(context, "maintenance", isNeeded ? context.time.wallMs : undefined);
  markHistory(context, header);
  if (header.backfillFrom !== undefined && !hasMark(context, "pending"))
    setMark(context, "pending", 0);
  if (hasMark(context, "usage")) return;
  if (before.state !== header.state || before.to !== header.to) setMark(context, "usage", 0);
  else markUnreportedUsage(context, header);
}

export function markUnreportedUsage(context: MethodContext, header: ShardHeader): void {
  const stored = context.attributes.get(REPORTED_XATTR);
  const reported = stored && decode(reportedUsage, stored);
  const { historyObjects, historyBytes } = historyUsageOf(header);
  const drift = Math.max(
    driftOf(header.counts.objects, reported?.objects),
    driftOf(header.counts.bytes, reported?.bytes),
    driftOf(historyObjects, reported?.historyObjects),
    driftOf(historyBytes, reported?.historyBytes),
  );
  if (drift === 0) return;
  const mark = drift <= MAX_DRIFT ? "drift" : "usage";
  if (!hasMark(context, mark)) setMark(context, mark, 0);
}

function driftOf(actual = 0, reported = 0): number {
  return actual === reported ? 0 : Math.abs(actual - reported) / reported;
}
