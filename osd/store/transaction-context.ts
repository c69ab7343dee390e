/**
 * The state of a transaction from its submission until it is applied, like BlueStore's
 * TransContext. Each change takes effect on the in-memory objects as it is added, and the context
 * accumulates the writes that will persist it.
 */

import { assert } from "../../cluster/base/assert.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { decodeMark, encodeMark, MARKS_BY_XATTR } from "../../cluster/message/object-mark.ts";
import { MAX_OPERATION_BYTES } from "../../cluster/message/osd-op.ts";
import { sharePayload } from "../../cluster/wire/payload-pool.ts";
import { coversAllKeys, type ObjectChange } from "../types/object-change.ts";
import { type DeferredDeletes, type DeleteList, putDeleteList } from "./deferred-deletes.ts";
import { encodeHead, NO_OMAP, type StoredHead } from "./head-record.ts";
import type { ExtentRange, IdAllocator } from "./id-allocator.ts";
import { callerKey, isObjectKey, markKey, numberedKey, omapKey } from "./meta-keys.ts";
import {
  addPartChecksums,
  changeData,
  type Extent,
  listExtents,
  NO_DATA,
  type PartialExtentWrite,
} from "./object-data.ts";
import { type OmapRange, PendingOmap } from "./omap-store.ts";
import { encodeOmapValue, type OmapValues } from "./omap-values.ts";
import type { StoredObject } from "./open-objects.ts";

/** Estimated memory overheads, for throttling. */
const TRANSACTION_BYTES = 2048;
const HEAD_BYTES = 256;
const RECORD_BYTES = 64;

interface ChangedOmap {
  readonly omapId: number;
  readonly entries: PendingOmap;
  readonly keys: readonly Uint8Array[];
}

export interface OmapRangeDelete {
  readonly omapId: number;
  readonly range: OmapRange;
}

export class TransactionContext {
  readonly sequencer: string;
  /** Approximate memory use. */
  bytes = TRANSACTION_BYTES;
  /** New extents. They become durable before or together with the metadata. */
  readonly extents: Extent[] = [];
  readonly partialExtentWrites: PartialExtentWrite[] = [];
  /** Omap ranges whose stored keys must be read and deleted before the other writes. */
  readonly pendingRangeDeletes: OmapRangeDelete[] = [];
  readonly #number: number;
  readonly #allocator: IdAllocator;
  readonly #pending: Map<number, PendingOmap>;
  readonly #values: OmapValues;
  readonly #partChecksumPools: ReadonlySet<PoolId> | undefined;
  readonly #valueExtents: Extent[] = [];
  readonly #firstExtent: number;
  readonly #objects: StoredObject[] = [];
  readonly #changedOmaps: ChangedOmap[] = [];
  readonly #writes: Write[] = [];
  /** The final head of each changed object, by `StoredObject.recordKey`. */
  readonly #heads = new Map<Uint8Array, StoredHead | undefined>();
  readonly #freedExtents: number[] = [];
  readonly #freedOmaps: number[] = [];
  #deleteListKey: Uint8Array | undefined;
  #isDurable = false;

  constructor(options: {
    readonly sequencer: string;
    /** Increases with each transaction. */
    readonly number: number;
    readonly allocator: IdAllocator;
    /** Unapplied changes by omap ID. */
    readonly pending: Map<number, PendingOmap>;
    readonly values: OmapValues;
    readonly partChecksumPools?: ReadonlySet<PoolId>;
  }) {
    this.sequencer = options.sequencer;
    this.#number = options.number;
    this.#allocator = options.allocator;
    this.#pending = options.pending;
    this.#values = options.values;
    this.#partChecksumPools = options.partChecksumPools;
    this.#firstExtent = options.allocator.nextExtent;
  }

  change(object: StoredObject, change: ObjectChange, payload: Uint8Array): void {
    assert(change.exists, "change() cannot delete an object; use remove()");
    this.#touch(object);
    const resetsObject = change.resetsObject || object.isBeingReplaced;
    const base = resetsObject ? undefined : object.storedHead;
    if (resetsObject) this.#freeContents(object);
    object.storedHead = this.#applyChange(object.key.pool, base, change, payload);
    this.#heads.set(object.recordKey, object.storedHead);
    for (const { name, value } of change.attributes) this.#indexMark(object, name, value);
    this.bytes += HEAD_BYTES + payload.byteLength;
  }

  remove(object: StoredObject): void {
    this.#touch(object);
    this.#freeContents(object);
    object.storedHead = undefined;
    this.#heads.set(object.recordKey, undefined);
  }

  /** Renames `from` to `to`. Only the head moves: extents and omap entries are keyed by ID. */
  move(from: StoredObject, to: StoredObject): void {
    this.#touch(from);
    this.#touch(to);
    const { head } = from;
    assert(head !== undefined, `the source of the move to ${to.key.name} does not exist`);
    this.#freeContents(to);
    to.storedHead = head;
    from.storedHead = undefined;
    for (const [name, value] of head.attributes) this.#indexMark(to, name, value);
    this.#heads.set(from.recordKey, undefined).set(to.recordKey, head);
    this.bytes += HEAD_BYTES;
  }

  writeRecord(record: Write): void {
    const key = callerKey(record.key);
    this.#write(
      record.type === "put" ? { type: "put", key, value: record.value } : { type: "delete", key },
    );
  }

  /** Call after the last change. Holds the allocator's low-water mark below the new extents. */
  begin(): void {
    if (this.extents.length > 0) this.#allocator.holdLowWaterMark(this.#firstExtent);
  }

  /** Builds the metadata batch. `rangeDeletes` come first, so that later writes override them. */
  buildWrites(rangeDeletes: readonly Write[]): readonly Write[] {
    const writes = rangeDeletes.length === 0 ? this.#writes : [...rangeDeletes, ...this.#writes];
    if (this.#freedExtents.length > 0 || this.#freedOmaps.length > 0) {
      this.#deleteListKey = numberedKey("l", this.#allocator.allocateId());
      writes.push(putDeleteList(this.#deleteListKey, this.#deleteList));
    }
    return writes;
  }

  /** Builds the writes of the objects' heads, which a later transaction may supersede. */
  buildHeadWrites(): readonly Write[] {
    const writes: Write[] = [];
    this.#heads.forEach((head, key) => {
      if (head === undefined) writes.push({ type: "delete", key });
      else writes.push({ type: "put", key, value: encodeHead(head) });
    });
    return writes;
  }

  /** Call when the transaction is durable. Another sequencer may then change its objects. */
  onDurable(): void {
    if (this.#isDurable) return;
    this.#isDurable = true;
    for (const object of this.#objects) object.onChangeDurable();
  }

  /**
   * Call when the transaction has been applied. If it bypassed the journal, this comes before
   * `onDurable`.
   */
  onApplied(deferredDeletes: Pick<DeferredDeletes, "add">): void {
    this.onDurable();
    for (const { omapId, entries, keys } of this.#changedOmaps) {
      entries.dropApplied(keys, this.#number);
      if (entries.isEmpty) this.#pending.delete(omapId);
    }
    for (const extent of this.#valueExtents) this.#values.dropApplied(extent);
    if (this.#deleteListKey !== undefined)
      deferredDeletes.add(this.#deleteListKey, this.#deleteList);
    for (const object of this.#objects) object.onChangeApplied();
  }

  get #deleteList(): DeleteList {
    return { extents: this.#freedExtents, omaps: this.#freedOmaps };
  }

  /** The range of extents that this transaction allocated. */
  get allocatedExtents(): ExtentRange | undefined {
    if (this.extents.length === 0) return undefined;
    return { first: this.#firstExtent, end: this.#firstExtent + this.extents.length };
  }

  #touch(object: StoredObject): void {
    assert(
      !object.hasUncommittedChanges || object.sequencer === this.sequencer,
      `${object.key.name} has uncommitted changes in sequencer "${object.sequencer}"`,
    );
    object.sequencer = this.sequencer;
    object.onChangeSubmitted();
    this.#objects.push(object);
  }

  /** Updates the index of marks if the xattr is a mark. Temporary objects are not indexed. */
  #indexMark(object: StoredObject, xattr: string, value: Uint8Array | undefined): void {
    const mark = MARKS_BY_XATTR.get(xattr);
    if (mark === undefined || !isObjectKey(object.recordKey)) return;
    const key = markKey(mark, object.recordKey);
    if (value === undefined) this.#write({ type: "delete", key });
    else this.#write({ type: "put", key, value: encodeMark(decodeMark(value)) });
  }

  /** Removes the object's marks, and queues its extents and omap for deletion. */
  #freeContents(object: StoredObject): void {
    const { storedHead } = object;
    // A corrupt head may have had any mark.
    const xattrs = object.isBeingReplaced ? MARKS_BY_XATTR : storedHead?.attributes;
    for (const name of xattrs?.keys() ?? []) this.#indexMark(object, name, undefined);
    object.isBeingReplaced = false;
    if (storedHead === undefined) return;
    this.#freedExtents.push(...listExtents(storedHead.data));
    if (storedHead.omap !== NO_OMAP) this.#freedOmaps.push(storedHead.omap);
  }

  #applyChange(
    pool: PoolId,
    base: StoredHead | undefined,
    change: ObjectChange,
    payload: Uint8Array,
  ): StoredHead {
    const { version, size, omapBytes } = change;
    const allocateExtent = () => this.#allocator.allocateExtent();
    const changed = changeData(base?.data ?? NO_DATA, change, payload, allocateExtent);
    // Inline data may be a view of the payload, and stays in the cache (invariant R19).
    if ("inline" in changed.data) sharePayload(payload);
    if (this.#partChecksumPools?.has(pool)) changed.newExtents.forEach(addPartChecksums);
    this.extents.push(...changed.newExtents);
    this.partialExtentWrites.push(...changed.partialWrites);
    this.#freedExtents.push(...changed.freedExtents);
    const omap = this.#applyOmapChange(base?.omap ?? NO_OMAP, change);
    const attributes = applyAttributeChanges(base?.attributes ?? NO_ATTRIBUTES, change.attributes);
    return { version, size, omapBytes, attributes, omap, data: changed.data };
  }

  /** Applies the omap changes and returns the object's omap ID afterwards. */
  #applyOmapChange(old: number, { removedRanges, omapEntries }: ObjectChange): number {
    // To clear an omap, allocate a new ID and leave the old entries to the deferred deletes.
    const isCleared = old !== NO_OMAP && removedRanges.some(coversAllKeys);
    if (isCleared) this.#freedOmaps.push(old);
    const base = isCleared ? NO_OMAP : old;
    const ranges = base === NO_OMAP ? [] : removedRanges;
    if (omapEntries.length === 0 && ranges.length === 0) return base;
    const omapId = base === NO_OMAP ? this.#allocator.allocateId() : base;
    const pending = this.#pending.get(omapId) ?? new PendingOmap();
    this.#pending.set(omapId, pending);
    const keys: Uint8Array[] = [];
    // The omap entries in the ranges have not been counted yet, so charge the throttle for a large
    // removal.
    if (ranges.length > 0) this.bytes += MAX_OPERATION_BYTES;
    for (const range of ranges) {
      this.pendingRangeDeletes.push({ omapId, range });
      for (const key of pending.removeRange(range, this.#number)) {
        keys.push(key);
        this.#write({ type: "delete", key: omapKey(omapId, key) });
      }
    }
    for (const { key, value } of omapEntries) {
      keys.push(key);
      const stored = value && this.#encodeValue(value);
      pending.set(key, stored, this.#number);
      const recordKey = omapKey(omapId, key);
      if (stored === undefined) this.#write({ type: "delete", key: recordKey });
      else this.#write({ type: "put", key: recordKey, value: stored });
    }
    this.#changedOmaps.push({ omapId, entries: pending, keys });
    return omapId;
  }

  /** Encodes an omap value, allocating an extent if it is large. */
  #encodeValue(value: Uint8Array): Uint8Array {
    const { stored, extent } = encodeOmapValue(value, () => this.#allocator.allocateExtent());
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
    this.bytes += RECORD_BYTES + write.key.byteLength;
    if (write.type === "put") this.bytes += write.value.byteLength;
  }
}

const NO_ATTRIBUTES: ReadonlyMap<string, Uint8Array> = new Map();

function applyAttributeChanges(
  old: ReadonlyMap<string, Uint8Array>,
  changes: ObjectChange["attributes"],
): ReadonlyMap<string, Uint8Array> {
  if (changes.length === 0) return old;
  const attributes = new Map(old);
  for (const { name, value } of changes) {
    if (value === undefined) attributes.delete(name);
    else attributes.set(name, value);
  }
  return attributes;
}
