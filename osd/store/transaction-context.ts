/**
 * A transaction until the stores have it. Its changes take effect on the objects in memory as they are added here; what is to be
 * written for them gathers.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { OPERATION_BYTES_MAX } from "../../cluster/message/osd-op.ts";
import type { ObjectChange } from "../message/object-change.ts";
import { type Leftover, type Leftovers, leftoverRow } from "./deferred-deletes.ts";
import { encodeHead, NO_OMAP, type StoredHead } from "./head-row.ts";
import type { ExtentRange, Numbering } from "./id-allocator.ts";
import { callerKey, numberedKey, omapKey } from "./meta-keys.ts";
import { changeData, type Extent, NO_DATA, numbersOf, type Patch } from "./object-data.ts";
import { PendingRows, type RowRange } from "./pending-rows.ts";
import { type RowValues, storedValue } from "./row-values.ts";
import type { StoredObject } from "./stored-object.ts";

/** What each takes besides the bytes that it brings: for bounding what is under way. */
const TRANSACTION_BYTES = 2048;
const HEAD_BYTES = 256;
const ROW_BYTES = 64;

interface ChangedOmap {
  readonly number: number;
  readonly rows: PendingRows;
  readonly keys: readonly Uint8Array[];
}

export interface OmapScan {
  readonly number: number;
  readonly range: RowRange;
}

export class Undertaking {
  readonly lane: string;
  /** Roughly what it holds in memory. */
  bytes = TRANSACTION_BYTES;
  /** To be written with the rest, or before it. */
  readonly extents: Extent[] = [];
  readonly patches: Patch[] = [];
  /** Ranges of which the rows on the disk are to be removed first. */
  readonly scans: OmapScan[] = [];
  readonly #number: number;
  readonly #numbering: Numbering;
  readonly #pending: Map<number, PendingRows>;
  readonly #values: RowValues;
  readonly #valueExtents: Extent[] = [];
  readonly #firstExtent: number;
  readonly #objects: StoredObject[] = [];
  readonly #changedOmaps: ChangedOmap[] = [];
  readonly #writes: Write[] = [];
  readonly #heads: { readonly key: Uint8Array; readonly head: StoredHead | undefined }[] = [];
  readonly #freedExtents: number[] = [];
  readonly #freedOmaps: number[] = [];
  #leftoverKey: Uint8Array | undefined;
  #isDurable = false;

  constructor(options: {
    readonly lane: string;
    /** Greater than those of all before it. */
    readonly number: number;
    readonly numbering: Numbering;
    /** By the numbers of omaps. */
    readonly pending: Map<number, PendingRows>;
    readonly values: RowValues;
  }) {
    this.lane = options.lane;
    this.#number = options.number;
    this.#numbering = options.numbering;
    this.#pending = options.pending;
    this.#values = options.values;
    this.#firstExtent = options.numbering.nextExtent;
  }

  change(object: StoredObject, change: ObjectChange, payload: Uint8Array): void {
    assert(change.exists, "an object that is to be gone is removed");
    this.#touch(object);
    const isFresh = change.isFresh || object.isAnew;
    const base = isFresh ? undefined : object.stored;
    if (isFresh) this.#release(object);
    object.stored = this.#changed(base, change, payload);
    this.#heads.push({ key: object.rowKey, head: object.stored });
    this.bytes += HEAD_BYTES + payload.byteLength;
  }

  remove(object: StoredObject): void {
    this.#touch(object);
    this.#release(object);
    object.stored = undefined;
    this.#heads.push({ key: object.rowKey, head: undefined });
  }

  /** `to` becomes what `from` is, so neither extents nor rows need to be touched. */
  move(from: StoredObject, to: StoredObject): void {
    this.#touch(from);
    this.#touch(to);
    const { head } = from;
    assert(head !== undefined, `there is something to become ${to.key.name}`);
    this.#release(to);
    to.stored = head;
    from.stored = undefined;
    this.#heads.push({ key: from.rowKey, head: undefined }, { key: to.rowKey, head });
    this.bytes += HEAD_BYTES;
  }

  writeRow(row: Write): void {
    this.#write({ ...row, key: callerKey(row.key) });
  }

  /** All extents have been taken. */
  begin(): void {
    if (this.extents.length > 0) this.#numbering.begin(this.#firstExtent);
  }

  /** The batch for `meta`. `first` are writes that the others may replace. */
  handOver(first: readonly Write[]): readonly Write[] {
    const writes = first.length === 0 ? this.#writes : [...first, ...this.#writes];
    for (const { key, head } of this.#heads) {
      if (head === undefined) writes.push({ type: "delete", key });
      else writes.push({ type: "put", key, value: encodeHead(head) });
    }
    if (this.#freedExtents.length > 0 || this.#freedOmaps.length > 0) {
      this.#leftoverKey = numberedKey("l", this.#numbering.takeNumber());
      writes.push(leftoverRow(this.#leftoverKey, this.#leftover));
    }
    return writes;
  }

  /** Its objects may be changed in another lane now. */
  durable(): void {
    if (this.#isDurable) return;
    this.#isDurable = true;
    for (const object of this.#objects) object.changeIsDurable();
  }

  /** The stores have it: nothing of it is pending any more. What is too large for the journal is only durable with that. */
  settle(leftovers: Pick<Leftovers, "add">): void {
    this.durable();
    for (const { number, rows, keys } of this.#changedOmaps) {
      rows.settle(keys, this.#number);
      if (rows.isEmpty) this.#pending.delete(number);
    }
    for (const extent of this.#valueExtents) this.#values.settle(extent);
    if (this.#leftoverKey !== undefined) leftovers.add(this.#leftoverKey, this.#leftover);
    for (const object of this.#objects) object.changeEnds();
  }

  get #leftover(): Leftover {
    return { extents: this.#freedExtents, omaps: this.#freedOmaps };
  }

  /** Those that its writes name. */
  get namedExtents(): ExtentRange | undefined {
    if (this.extents.length === 0) return undefined;
    return { first: this.#firstExtent, end: this.#firstExtent + this.extents.length };
  }

  #touch(object: StoredObject): void {
    assert(
      !object.isChanging || object.lane === this.lane,
      `changes of ${object.key.name} are under way in lane "${object.lane}"`,
    );
    object.lane = this.lane;
    object.changeBegins();
    this.#objects.push(object);
  }

  /** What the object had is nobody's now. */
  #release(object: StoredObject): void {
    const { stored } = object;
    object.isAnew = false;
    if (stored === undefined) return;
    this.#freedExtents.push(...numbersOf(stored.data));
    if (stored.omap !== NO_OMAP) this.#freedOmaps.push(stored.omap);
  }

  #changed(base: StoredHead | undefined, change: ObjectChange, payload: Uint8Array): StoredHead {
    const { version, size } = change;
    const { data, made, patches, freed } = changeData(base?.data ?? NO_DATA, change, payload, () =>
      this.#numbering.takeExtent(),
    );
    this.extents.push(...made);
    this.patches.push(...patches);
    this.#freedExtents.push(...freed);
    const omap = this.#changedOmap(base?.omap ?? NO_OMAP, change);
    const attributes = changedAttributes(base?.attributes ?? NO_ATTRIBUTES, change.attributes);
    return { version, size, attributes, omap, data };
  }

  /** The number of the omap that the object has then. */
  #changedOmap(old: number, { removedRanges, rows }: ObjectChange): number {
    // Another omap is cheaper than to find and delete all rows of this one now.
    const isCleared = old !== NO_OMAP && removedRanges.some(isEverything);
    if (isCleared) this.#freedOmaps.push(old);
    const base = isCleared ? NO_OMAP : old;
    const ranges = base === NO_OMAP ? [] : removedRanges;
    if (rows.length === 0 && ranges.length === 0) return base;
    const number = base === NO_OMAP ? this.#numbering.takeNumber() : base;
    const pending = this.#pending.get(number) ?? new PendingRows();
    this.#pending.set(number, pending);
    const keys: Uint8Array[] = [];
    // The rows in the ranges have not been counted yet, so assume a large removal.
    if (ranges.length > 0) this.bytes += OPERATION_BYTES_MAX;
    for (const range of ranges) {
      this.scans.push({ number, range });
      for (const key of pending.removeRange(range, this.#number)) {
        keys.push(key);
        this.#write({ type: "delete", key: omapKey(number, key) });
      }
    }
    for (const { key, value } of rows) {
      keys.push(key);
      const stored = value && this.#stored(value);
      pending.set(key, stored, this.#number);
      const own = omapKey(number, key);
      if (stored === undefined) this.#write({ type: "delete", key: own });
      else this.#write({ type: "put", key: own, value: stored });
    }
    this.#changedOmaps.push({ number, rows: pending, keys });
    return number;
  }

  /** What a row has of its value. */
  #stored(value: Uint8Array): Uint8Array {
    const { stored, extent } = storedValue(value, () => this.#numbering.takeExtent());
    if (extent !== undefined) {
      this.extents.push(extent);
      this.#valueExtents.push(extent);
      this.#values.add(extent);
      this.bytes += value.byteLength;
    }
    return stored;
  }

  #write(write: Write): void {
    this.#writes.push(write);
    this.bytes += ROW_BYTES + write.key.byteLength;
    if (write.type === "put") this.bytes += write.value.byteLength;
  }
}

function isEverything({ from, until }: RowRange): boolean {
  return from.byteLength === 0 && until === undefined;
}

const NO_ATTRIBUTES: ReadonlyMap<string, Uint8Array> = new Map();

function changedAttributes(
  old: ReadonlyMap<string, Uint8Array>,
  changes: ObjectChange["attributes"],
): ReadonlyMap<string, Uint8Array> {
  if (changes.length === 0) return old;
  const attributes = new Map(old);
  for (const { name, value } of changes) {
    if (value === undefined) attributes.delete(name);
    // A copy: the bytes may be a part of a whole message, which would stay in memory with them.
    else attributes.set(name, new Uint8Array(value));
  }
  return attributes;
}
