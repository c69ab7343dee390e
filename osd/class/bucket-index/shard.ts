/**
 * Access to a bucket index shard from a class method. Every method checks the header first, because
 * only the shard itself decides which keys it owns (invariant G3). Rows (omap entries) are changed
 * through `Shard`, which maintains the header's counters and the change log of a split. A mutation
 * must end with `save`.
 */

import {
  INDEX_ERRORS,
  type IndexErrorCode,
  type KeyMutation,
  type SplitNeed,
} from "../../../client/class/bucket-index/index-class.ts";
import {
  afterRow,
  type IndexPosition,
  positionOfKey,
  positionOfRow,
  type RowKind,
  rangeOfKind,
  rowKey,
  SPLIT_LOG_PREFIX,
  sequenceSuffix,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  MAX_PAGE_ITEMS,
  type ShardCounts,
  type ShardHeader,
  shardHeader,
} from "../../../client/class/bucket-index/index-rows.ts";
import { compareBytes, concatBytes, prefixEnd } from "../../../cluster/base/bytes.ts";
import { type Codec, decode, encode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { MethodContext } from "../object-class.ts";

const HEADER_XATTR = "shard";
const RETIRED_HEADER_XATTR = "retired";
const storedHeader = versioned(1, shardHeader);

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/** Maximum rows removed one by one. More are removed as a range, to bound the transaction. */
export const MAX_SINGLE_REMOVALS = 100;
const SPLIT_THRESHOLD_ROWS = 10_000;
const SPLIT_THRESHOLD_BYTES = 16 << 20;
/** A split is overdue at this multiple of a threshold. */
const OVERDUE_FACTOR = 4;

/** Abort a split after this many concurrent changes. It is retried when the shard is less busy. */
const MAX_SPLIT_CHANGES = 10_000;

export class Shard {
  readonly context: MethodContext;
  readonly header: Mutable<ShardHeader>;
  readonly #counts: Mutable<ShardCounts>;

  constructor(context: MethodContext, header: ShardHeader) {
    this.context = context;
    this.#counts = { ...header.counts };
    this.header = { ...header, counts: this.#counts };
  }

  get wallMs(): number {
    return this.context.time.wallMs;
  }

  /**
   * Returns a mutation's timestamp: the later of the OSD's and the gateway's clocks, so that one
   * slow clock cannot make lifecycle rules expire new data.
   */
  timestampOf({ gatewayTimeMs }: KeyMutation): number {
    return Math.max(this.wallMs, gatewayTimeMs);
  }

  owns(position: IndexPosition): boolean {
    const { from, to } = this.header;
    return (
      compareBytes(position, from) >= 0 && (to === undefined || compareBytes(position, to) < 0)
    );
  }

  nextSequence(): number {
    this.header.sequence += 1;
    return this.header.sequence;
  }

  /**
   * Sets an omap entry. `oldSize` is the size of the value being replaced, or 0 for a new entry.
   */
  setRow(key: Uint8Array, value: Uint8Array, oldSize: number): void {
    this.#recordChange(key, oldSize, value.byteLength);
    this.context.setRow(key, value);
  }

  removeRow(key: Uint8Array, oldSize: number): void {
    this.#recordChange(key, oldSize, 0);
    this.context.setRow(key, undefined);
  }

  /**
   * Removes all omap entries under a prefix, which must lie within one S3 key. `rows` must list
   * every one of them.
   */
  removePrefix(prefix: Uint8Array, rows: readonly { key: Uint8Array; size: number }[]): void {
    if (rows.length <= MAX_SINGLE_REMOVALS) {
      for (const { key, size } of rows) this.removeRow(key, size);
      return;
    }
    const { split } = this.header;
    if (split !== undefined && compareBytes(positionOfRow(prefix), split.at) >= 0) {
      if (split.isFrozen) failWith(this.context, "BUSY");
      // The split's change log cannot record a range delete, so abort the split. A later write
      // restarts it.
      this.endSplit();
    }
    for (const { key, size } of rows) this.#recordChange(key, size, 0);
    this.context.removeRange({ from: prefix, until: prefixEnd(prefix) });
  }

  count({ keys = 0, objects = 0, bytes = 0, rows = 0, rowBytes = 0 }: Partial<ShardCounts>): void {
    const counts = this.#counts;
    counts.keys += keys;
    counts.objects += objects;
    counts.bytes += bytes;
    counts.rows += rows;
    counts.rowBytes += rowBytes;
  }

  /** Whether the shard should be split. The limits bound the duration of a split or a recovery. */
  get splitNeed(): SplitNeed {
    const { rows, rowBytes } = this.#counts;
    const fill = Math.max(rows / SPLIT_THRESHOLD_ROWS, rowBytes / SPLIT_THRESHOLD_BYTES);
    if (fill > OVERDUE_FACTOR) return "overdue";
    return fill > 1 ? "due" : "none";
  }

  endSplit(): void {
    if (this.header.split === undefined) return;
    this.header.split = undefined;
    this.context.removeRange({ from: SPLIT_LOG_PREFIX, until: prefixEnd(SPLIT_LOG_PREFIX) });
  }

  /** Moves the header aside, after which every method fails with GONE. */
  retire(): void {
    this.context.setAttribute(RETIRED_HEADER_XATTR, encode(storedHeader, this.header));
    this.context.setAttribute(HEADER_XATTR, undefined);
  }

  save(): void {
    this.context.setAttribute(HEADER_XATTR, encode(storedHeader, this.header));
    // During a split this omits the change log and the moved rows that await trimming.
    this.context.declareOmapBytes(Math.max(0, this.#counts.rowBytes));
  }

  /**
   * Accounts for a row change and logs it for a split. A size of 0 means that the row is absent.
   */
  #recordChange(key: Uint8Array, oldSize: number, newSize: number): void {
    const rows = Number(newSize > 0) - Number(oldSize > 0);
    this.count({ rows, rowBytes: rows * key.byteLength + newSize - oldSize });
    const { split } = this.header;
    if (split === undefined || compareBytes(positionOfRow(key), split.at) < 0) return;
    if (split.isFrozen) failWith(this.context, "BUSY");
    if (split.changes === MAX_SPLIT_CHANGES) {
      this.endSplit();
      return;
    }
    const changes = split.changes + 1;
    this.header.split = { ...split, changes };
    this.context.setRow(concatBytes(SPLIT_LOG_PREFIX, sequenceSuffix(changes)), key);
  }
}

export function failWith(context: MethodContext, code: IndexErrorCode, detail = ""): never {
  return context.fail(code, `${INDEX_ERRORS[code]}${detail === "" ? "" : `: ${detail}`}`);
}

export function readHeader(context: MethodContext): ShardHeader {
  const stored = context.attributes.get(HEADER_XATTR);
  return stored === undefined ? failWith(context, "GONE") : decode(storedHeader, stored);
}

export function openShard(context: MethodContext, bucket: string): Shard {
  const header = readHeader(context);
  if (header.bucket !== bucket) failWith(context, "GONE", `it belongs to bucket ${header.bucket}`);
  if (header.state === "detached") failWith(context, "GONE", "a repair has detached it");
  return new Shard(context, header);
}

/** Opens the shard for an S3 request. Fails unless it is in service and owns the position. */
export function openShardAt(
  context: MethodContext,
  bucket: string,
  position: IndexPosition,
): Shard {
  const shard = openShard(context, bucket);
  const { state } = shard.header;
  if (state === "closing") failWith(context, "CLOSING");
  if (state === "filling") failWith(context, "BUSY");
  if (!shard.owns(position)) failWith(context, "ELSEWHERE");
  return shard;
}

export interface KeyTarget {
  readonly bucket: string;
  readonly key: string;
}

export function openForKey(context: MethodContext, { bucket, key }: KeyTarget): KeyRows {
  const position = positionOfKey(key);
  return new KeyRows(openShardAt(context, bucket, position), position);
}

/** Rejects a mutation that was authorized against outdated bucket settings (invariant G1). */
export function openForMutation(context: MethodContext, mutation: KeyMutation): KeyRows {
  const rows = openForKey(context, mutation);
  if (mutation.generation < rows.shard.header.generation) failWith(context, "CONFLICT");
  const { generation, versioning } = mutation;
  // A PutBucketVersioning that failed halfway has changed the bucket record but not every shard.
  // Adopt the new state, or this write would overwrite a version that must be kept. Versioning
  // never returns to "off".
  if (versioning !== "off" && versioning !== rows.shard.header.versioning) {
    Object.assign(rows.shard.header, { generation, versioning });
    // The target shard of a split copied the old header, so abort the split.
    rows.shard.endSplit();
    rows.shard.save();
  }
  return rows;
}

/** Reads the omap entries that belong to one S3 key. */
export class KeyRows {
  readonly shard: Shard;
  readonly #position: IndexPosition;

  constructor(shard: Shard, position: IndexPosition) {
    this.shard = shard;
    this.#position = position;
  }

  rowKey(kind: RowKind, ...rest: readonly Uint8Array[]): Uint8Array {
    return rowKey(kind, this.#position, ...rest);
  }

  get(kind: RowKind, ...rest: readonly Uint8Array[]): ReturnType<MethodContext["getRow"]> {
    return this.shard.context.getRow(this.rowKey(kind, ...rest));
  }

  /** Yields the key's rows of one kind, up to the row key `until`. */
  async *list(kind: RowKind, until = prefixEnd(this.rowKey(kind))) {
    for (let from = this.rowKey(kind); ; ) {
      const page = await this.shard.context.getRange({ from, until, limit: MAX_PAGE_ITEMS });
      yield* page.rows;
      const last = page.rows.at(-1);
      if (page.isComplete || last === undefined) return;
      from = afterRow(last.key);
    }
  }

  async read<T>(codec: Codec<T>, kind: RowKind, ...rest: readonly Uint8Array[]) {
    const row = await this.get(kind, ...rest);
    return row === undefined ? undefined : decode(codec, row);
  }
}

/** Reads a page of the rows of one kind that the shard owns. */
export async function readPage(
  { context, header }: Shard,
  kind: RowKind,
  { from, limit }: { readonly from?: Uint8Array | undefined; readonly limit: number },
) {
  // This shard is the target of an unfinished split. The source shard still owns these entries, and
  // only the source knows which intents have committed.
  if (header.state === "filling") failWith(context, "BUSY");
  // Rows past the shard's end are left over from a split and belong to the next shard.
  const all = rangeOfKind(kind, { from: header.from, until: header.to });
  const range = {
    from: from ?? all.from,
    until: all.until,
    limit: Math.min(limit, MAX_PAGE_ITEMS),
  };
  const { rows, isComplete } = await context.getRange(range);
  const last = rows.at(-1);
  return { rows, cursor: isComplete || last === undefined ? undefined : afterRow(last.key) };
}
