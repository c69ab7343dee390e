/**
 * A shard as a method sees it: its header, which every method looks at first, and rows whose number and size the header counts.
 * A method that changes anything ends with `save`.
 */

import { compareBytes, concatBytes, prefixEnd } from "../../../cluster/base/bytes.ts";
import {
  INDEX_REFUSALS,
  type IndexRefusal,
  type KeyMutation,
} from "../../../cluster/client/class/bucket-index/index-class.ts";
import {
  CHANGED_ROWS,
  type IndexPosition,
  positionOfKey,
  positionOfRow,
  type RowKind,
  rowKey,
  sequenceSuffix,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import {
  type ShardCounts,
  type ShardHeader,
  shardHeader,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { type Codec, decode, encode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { MethodContext } from "../object-class.ts";

const HEADER = "shard";
const storedHeader = versioned(1, shardHeader);

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

/** More rows than this are removed as a range: their keys might not fit in one change. */
export const MAX_SINGLE_REMOVALS = 100;
const ROWS_MAX = 10_000;
const ROW_BYTES_MAX = 16 << 20;

/** A split that falls behind so many changes is given up: the shard is busy, and will be less so. */
export const CHANGES_MAX = 10_000;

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
    return this.context.wallMs;
  }

  /** The later of two clocks, so that one slow clock cannot make lifecycle expire new data. */
  timestampOf({ gatewayMs }: KeyMutation): number {
    return Math.max(this.wallMs, gatewayMs);
  }

  /** Rows behind the end are another shard's, and not counted here any more. */
  has(position: IndexPosition): boolean {
    const { from, to } = this.header;
    return (
      compareBytes(position, from) >= 0 && (to === undefined || compareBytes(position, to) < 0)
    );
  }

  /** Larger than all before. */
  nextSequence(): number {
    this.header.sequence += 1;
    return this.header.sequence;
  }

  /** `before`: the size of what it replaces; 0 if there is nothing. */
  setRow(key: Uint8Array, value: Uint8Array, before: number): void {
    this.#change(key, before, value.byteLength);
    this.context.setRow(key, value);
  }

  removeRow(key: Uint8Array, before: number): void {
    this.#change(key, before, 0);
    this.context.setRow(key, undefined);
  }

  /** Removes all rows under a prefix within one object key. `rows` must list every one of them. */
  removePrefix(prefix: Uint8Array, rows: readonly { key: Uint8Array; size: number }[]): void {
    if (rows.length <= MAX_SINGLE_REMOVALS) {
      for (const { key, size } of rows) this.removeRow(key, size);
      return;
    }
    const { split } = this.header;
    if (split !== undefined && compareBytes(positionOfRow(prefix), split.at) >= 0) {
      if (split.isFrozen) refuse(this.context, "BUSY");
      // The split's change log cannot express a range. A later write starts the split again.
      this.endSplit();
    }
    for (const { key, size } of rows) this.#change(key, size, 0);
    this.context.removeRange({ from: prefix, until: prefixEnd(prefix) });
  }

  count(changes: Partial<ShardCounts>): void {
    for (const [name, by = 0] of Object.entries(changes)) {
      this.#counts[name as keyof ShardCounts] += by;
    }
  }

  /** A listing reads far less than all, so what counts is how long a split or the recovery of the shard takes. */
  get isLarge(): boolean {
    const { rows, rowBytes } = this.#counts;
    return rows > ROWS_MAX || rowBytes > ROW_BYTES_MAX;
  }

  endSplit(): void {
    if (this.header.split === undefined) return;
    this.header.split = undefined;
    this.context.removeRange({ from: CHANGED_ROWS, until: prefixEnd(CHANGED_ROWS) });
  }

  save(): void {
    this.context.setAttribute(HEADER, encode(storedHeader, this.header));
  }

  /** A row's value is never empty, so 0 stands for none. */
  #change(key: Uint8Array, before: number, after: number): void {
    const rows = Number(after > 0) - Number(before > 0);
    this.count({ rows, rowBytes: rows * key.byteLength + after - before });
    const { split } = this.header;
    if (split === undefined || compareBytes(positionOfRow(key), split.at) < 0) return;
    if (split.isFrozen) refuse(this.context, "BUSY");
    if (split.changes === CHANGES_MAX) {
      this.endSplit();
      return;
    }
    const changes = split.changes + 1;
    this.header.split = { ...split, changes };
    this.context.setRow(concatBytes(CHANGED_ROWS, sequenceSuffix(changes)), key);
  }
}

export function refuse(context: MethodContext, code: IndexRefusal, detail = ""): never {
  return context.refuse(code, `${INDEX_REFUSALS[code]}${detail === "" ? "" : `: ${detail}`}`);
}

export function headerOf(context: MethodContext): ShardHeader {
  const stored = context.attributes.get(HEADER);
  return stored === undefined ? refuse(context, "GONE") : decode(storedHeader, stored);
}

export function openShard(context: MethodContext, bucket: string): Shard {
  const header = headerOf(context);
  if (header.bucket !== bucket) refuse(context, "GONE", `it is of the bucket ${header.bucket}`);
  return new Shard(context, header);
}

/** For what clients ask. */
export function openAt(context: MethodContext, bucket: string, position: IndexPosition): Shard {
  const shard = openShard(context, bucket);
  const { state } = shard.header;
  if (state === "closing") refuse(context, "CLOSING");
  if (state === "filling") refuse(context, "BUSY");
  if (!shard.has(position)) refuse(context, "ELSEWHERE");
  return shard;
}

export interface ToKey {
  readonly bucket: string;
  readonly key: string;
}

export function openForKey(context: MethodContext, { bucket, key }: ToKey): KeyRows {
  const position = positionOfKey(key);
  return new KeyRows(openAt(context, bucket, position), position);
}

/** Refuses a mutation that was authorized against outdated bucket settings (invariant G1). */
export function openForMutation(context: MethodContext, mutation: KeyMutation): KeyRows {
  const rows = openForKey(context, mutation);
  if (mutation.generation < rows.shard.header.generation) refuse(context, "CONFLICT");
  const { generation, versioning } = mutation;
  // A PutBucketVersioning that failed halfway has changed the bucket record but not every shard.
  // Catch up, or the write would destroy a version. Versioning never returns to "off".
  if (versioning !== "off" && versioning !== rows.shard.header.versioning) {
    Object.assign(rows.shard.header, { generation, versioning });
    // The target of a split has a copy of the old header.
    rows.shard.endSplit();
    rows.shard.save();
  }
  return rows;
}

/** The rows of one key. */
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

  async get(kind: RowKind, ...rest: readonly Uint8Array[]): Promise<Uint8Array | undefined> {
    const [row] = await this.shard.context.getRows([this.rowKey(kind, ...rest)]);
    return row;
  }

  async read<T>(codec: Codec<T>, kind: RowKind, ...rest: readonly Uint8Array[]) {
    const row = await this.get(kind, ...rest);
    return row === undefined ? undefined : decode(codec, row);
  }
}
