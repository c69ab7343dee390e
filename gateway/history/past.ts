/**
 * Reads a live or deleted bucket as it was at an earlier time. A path is a prefix if it is empty or
 * ends with a slash, and otherwise one key.
 */
import type { ListedChange, PastRef } from "../../client/class/bucket-index/history-class.ts";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  keyContaining,
  positionAfterKey,
  positionAfterPrefix,
  positionOfKey,
  positionOfPrefix,
} from "../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  isExpired,
  MAX_PAGE_ITEMS,
  type VersionDetails,
} from "../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { compareBytes } from "../../cluster/base/bytes.ts";
import { MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import type { Bucket } from "../store/buckets.ts";
import { isIndexError } from "../store/operation.ts";

export interface KeyRange {
  readonly from: IndexPosition;
  readonly until: IndexPosition | undefined;
  readonly pageSize?: number;
}

export interface PastKey {
  readonly key: string;
  /** Undefined if a GET would not have found the key. */
  readonly version: IndexedVersion | undefined;
  /** The changes from this sequence number onwards came later. */
  readonly from: number;
  readonly isChanged: boolean;
}

export function isPrefix(path: string): boolean {
  return path === "" || path.endsWith("/");
}

export function rangeOfKey(key: string): KeyRange {
  return { from: positionOfKey(key), until: positionAfterKey(key), pageSize: 16 };
}

export function rangeOfPath(path: string): KeyRange {
  return isPrefix(path)
    ? { from: positionOfPrefix(path), until: positionAfterPrefix(path) }
    : rangeOfKey(path);
}

/** Yields the retained changes by key, oldest first. A page ends at the end of its shard. */
export async function* listChangePages({ id, index }: Bucket, range: KeyRange) {
  let limit = range.pageSize ?? MAX_PAGE_ITEMS;
  for (let from: IndexPosition | undefined = range.from; from !== undefined;) {
    const input = { bucket: id, from, until: range.until, limit };
    const page: TypeOf<typeof indexClass.listChanges.output> = await index.callAt(
      indexClass.listChanges,
      from,
      input,
    );
    yield page;
    [from, limit] = [page.end, Math.min(2 * limit, MAX_PAGE_ITEMS)];
  }
}

/**
 * Yields all retained changes by key, oldest first. With `atMs`, throws unless they include every change
 * after that time (invariant H4).
 */
export async function* listChanges(
  bucket: Bucket,
  range: KeyRange,
  atMs?: number,
): AsyncGenerator<ListedChange & { readonly isPostdated: boolean }> {
  for await (const { items, sinceMs, nowMs } of listChangePages(bucket, range)) {
    if (atMs !== undefined && atMs < (sinceMs ?? Infinity)) {
      const limit = sinceMs === undefined ? "" : ` before ${new Date(sinceMs).toISOString()}`;
      throw new OperationError("REJECTED", `bucket ${bucket.name} has no history${limit}`, {
        reason: "BEFORE_HISTORY",
      });
    }
    for (const item of items)
      yield { isPostdated: item.change.atMs > nowMs + MAX_CLOCK_SKEW_MS, ...item };
  }
}

/** Yields the keys that have changes. Only those that have changed since `atMs` can have a `version`. */
export async function* listChangedKeys(
  bucket: Bucket,
  range: KeyRange,
  atMs: number,
): AsyncGenerator<PastKey> {
  let state: PastKey | undefined;
  let isFinal = false;
  for await (const { key, sequence, change, isPostdated } of listChanges(bucket, range, atMs)) {
    if (!change.wasCurrent) continue;
    if (state !== undefined && state.key !== key) {
      yield state;
      [state, isFinal] = [undefined, false];
    }
    if (isFinal) continue;
    if (change.atMs <= atMs)
      state = { key, version: undefined, from: sequence + 1, isChanged: false };
    else if (!state?.isChanged)
      state = { key, version: toVisible(change.version, atMs), from: sequence, isChanged: true };
    // A change that a wrong clock has dated in the future is no later than the next one.
    isFinal = state.isChanged && !isPostdated;
  }
  if (state !== undefined) yield state;
}

/**
 * Yields the keys that existed at `atMs`, in order. Changes are read after the current versions, and so
 * undo any concurrent write.
 */
export async function* listPast(
  bucket: Bucket,
  range: KeyRange,
  atMs: number,
): AsyncGenerator<PastKey & { readonly isDeleted: boolean }> {
  for await (const page of listCurrent(bucket, range)) {
    const changed = listChangedKeys(bucket, { ...range, ...page }, atMs);
    let next = await changed.next();
    for (const live of [...page.items, undefined]) {
      let state = live && {
        key: live.key,
        version: toVisible(live.version, atMs),
        from: 0,
        isChanged: false,
      };
      for (
        ;
        !next.done && !(live && isAfter(next.value.key, live.key));
        next = await changed.next()
      ) {
        const past = next.value;
        if (past.key === state?.key) state = past.isChanged ? past : { ...state, from: past.from };
        else if (past.version !== undefined) yield { isDeleted: true, ...past };
      }
      if (state?.version !== undefined) yield { isDeleted: false, ...state };
    }
  }
}

/** Yields the current versions other than delete markers, in pages that together cover the range. */
export async function* listCurrent(bucket: Bucket, range: KeyRange) {
  const isInRange = (at: IndexPosition) =>
    range.until === undefined || compareBytes(at, range.until) < 0;
  let limit = range.pageSize ?? MAX_PAGE_ITEMS;
  for (let from: IndexPosition | undefined = range.from; from && isInRange(from);) {
    const start: IndexPosition = from;
    const page = await readPage(bucket, start, limit);
    const lastKey = page.end && keyContaining(page.end);
    from = lastKey === undefined ? (page.end ?? page.to) : positionAfterKey(lastKey);
    const items = page.items.flatMap((item) =>
      item.type === "version" && isInRange(positionOfKey(item.key)) ? [item] : [],
    );
    yield { items, from: start, until: from && isInRange(from) ? from : range.until };
    limit = Math.min(2 * limit, MAX_PAGE_ITEMS);
  }
}

export function readPage(
  { id, index }: Bucket,
  from: IndexPosition,
  limit: number,
  hasAllVersions = false,
) {
  const query = { bucket: id, from, prefix: "", delimiter: "", limit, hasAllVersions };
  return index.listPage(indexClass.listWithExtras, query).catch(async (error: unknown) => {
    if (!isIndexError(error, "CLOSING")) throw error;
    // A closed shard has no versions.
    return { items: [], end: undefined, to: (await index.locate(from)).header.to };
  });
}

/** Returns the details that the version had then, and where its data is now. */
export async function readPast(
  { index }: Bucket,
  { key, version, from }: Pick<PastKey, "key" | "from"> & { readonly version: IndexedVersion },
) {
  let details: VersionDetails | undefined;
  for (let ref: PastRef | undefined = { id: formatVersionId(version), from }; ref !== undefined;) {
    const step: TypeOf<typeof indexClass.readPast.output> = await index.callByKey(
      indexClass.readPast,
      key,
      { ref },
    );
    const { found, next } = step;
    details ??= step.details;
    // After a purge, the ID "null" can lead to a later version.
    if (found?.version.summary.etag === version.summary.etag) {
      const { stored, holder } = found;
      return {
        summary: found.version.summary,
        details: details ?? stored.details,
        data: stored.data,
        holder,
      };
    }
    ref = next !== undefined && next.from > ref.from ? next : undefined;
  }
  throw new OperationError("NOT_FOUND", "the version is no longer in the history", {
    reason: "NOT_IN_HISTORY",
  });
}

function toVisible(version: IndexedVersion | undefined, atMs: number): IndexedVersion | undefined {
  return version === undefined || version.isDeleteMarker || isExpired(version, atMs)
    ? undefined
    : version;
}

function isAfter(key: string, other: string): boolean {
  return compareBytes(positionOfKey(key), positionOfKey(other)) > 0;
}
