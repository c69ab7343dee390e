/**
 * The uncommitted state of an object while an operation is planned, like the OpContext of Ceph's
 * PrimaryLogPG. Each step (sub-operation) sees the effects of the earlier ones. The store is not
 * modified: `finish` returns the difference as an `ObjectChange`.
 */
import { utf8Size } from "../../cluster/base/bytes.ts";
import { type ObjectVersion, VERSION_ZERO } from "../../cluster/message/object-version.ts";
import {
  MAX_ATTRIBUTE_NAME_SIZE,
  MAX_ATTRIBUTES,
  MAX_ATTRIBUTES_SIZE,
  MAX_OBJECT_SIZE,
  MAX_OPERATION_BYTES,
} from "../../cluster/message/osd-op.ts";
import type { OpenObject } from "../store/object-store.ts";
import { MAX_LOGGED_OMAP_KEYS } from "../types/log-entry.ts";
import { EMPTY_CHANGE, type ObjectChange } from "../types/object-change.ts";
import { OmapDraft, type OmapReader } from "./omap-draft.ts";
import { checkLimit } from "./step-failure.ts";

export interface DataWrite {
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/** An operation's changes to object data: a kept prefix, plus sorted, non-overlapping writes. */
export class DataDraft {
  readonly #storedSize: number;
  #keepBytes: number;
  #size: number;
  #writes: DataWrite[] = [];
  #bytesWritten = 0;

  constructor(storedSize: number) {
    this.#storedSize = storedSize;
    this.#keepBytes = storedSize;
    this.#size = storedSize;
  }

  get size(): number {
    return this.#size;
  }

  get writes(): readonly DataWrite[] {
    return this.#writes;
  }

  get isChanged(): boolean {
    const { length } = this.#writes;
    return length > 0 || this.#keepBytes !== this.#storedSize || this.#size !== this.#storedSize;
  }

  write(offset: number, bytes: Uint8Array): void {
    const { byteLength } = bytes;
    if (byteLength === 0) return;
    const end = offset + byteLength;
    checkLimit("object too large", end, MAX_OBJECT_SIZE);
    this.#bytesWritten += byteLength;
    checkLimit("write too large", this.#bytesWritten, MAX_OPERATION_BYTES);
    this.#cut(offset, end);
    const next = this.#writes.findIndex((write) => write.offset > offset);
    this.#writes.splice(next < 0 ? this.#writes.length : next, 0, { offset, bytes });
    this.#size = Math.max(this.#size, end);
  }

  /** Zeroes a range without extending the object. */
  zero(offset: number, length: number): void {
    const end = Math.min(offset + length, this.#size);
    if (offset >= end) return;
    if (end >= this.#keepBytes) {
      this.#cut(offset, end);
      this.#keepBytes = Math.min(this.#keepBytes, offset);
      return;
    }
    // Old data follows the range, so truncating is not possible and the zeros must be written
    // explicitly.
    checkLimit("zeroed range too large", end - offset, MAX_OPERATION_BYTES);
    this.write(offset, new Uint8Array(end - offset));
  }

  truncate(size: number): void {
    checkLimit("object too large", size, MAX_OBJECT_SIZE);
    this.#cut(size, Number.POSITIVE_INFINITY);
    this.#keepBytes = Math.min(this.#keepBytes, size);
    this.#size = size;
  }

  finish(): Pick<ObjectChange, "keepBytes" | "size" | "writes"> & {
    readonly payload: readonly Uint8Array[];
  } {
    const writes: { offset: number; length: number }[] = [];
    let last: { offset: number; length: number } | undefined;
    for (const { offset, bytes } of this.#writes) {
      // Merge adjacent writes, so that there are never more writes than steps.
      if (last !== undefined && last.offset + last.length === offset) {
        last.length += bytes.byteLength;
      } else {
        last = { offset, length: bytes.byteLength };
        writes.push(last);
      }
    }
    const payload = this.#writes.map(({ bytes }) => bytes);
    return { keepBytes: this.#keepBytes, size: this.#size, writes, payload };
  }

  /** Removes [from, to) from the recorded writes. */
  #cut(from: number, to: number): void {
    if (!this.#writes.some(({ offset, bytes }) => offset < to && offset + bytes.byteLength > from))
      return;
    this.#writes = this.#writes.flatMap((write) => {
      const { offset, bytes } = write;
      const end = offset + bytes.byteLength;
      if (end <= from || offset >= to) return write;
      const remainders: DataWrite[] = [];
      if (offset < from) remainders.push({ offset, bytes: bytes.subarray(0, from - offset) });
      if (end > to) remainders.push({ offset: to, bytes: bytes.subarray(to - offset) });
      return remainders;
    });
  }
}

type Attributes = ReadonlyMap<string, Uint8Array>;
const NO_ATTRIBUTES: Attributes = new Map();

export interface DraftedChange {
  readonly change: Omit<ObjectChange, "version">;
  /** The data of `change.writes`, in order. */
  readonly payload: readonly Uint8Array[];
  /**
   * The omap keys that changed, so that recovery can push only those (invariant O7). Undefined if
   * the object must be recovered in full.
   */
  readonly changedOmapKeys: readonly Uint8Array[] | undefined;
}

const REMOVAL: DraftedChange = {
  change: { ...EMPTY_CHANGE, exists: false, resetsObject: true },
  payload: [],
  changedOmapKeys: undefined,
};

export class ObjectDraft {
  /** The object's version before the operation. */
  readonly version: ObjectVersion;
  readonly data: DataDraft;
  readonly omap: OmapDraft;
  readonly #storedAttributes: Attributes;
  #attributes: Attributes;
  #changedAttributes: Set<string> | undefined;
  #exists: boolean;
  #isReset: boolean;

  /** `size` is given if the data is that of a fork. */
  constructor(object: OpenObject, store: OmapReader, size = object.head?.size ?? 0) {
    const { head } = object;
    this.version = head?.version ?? VERSION_ZERO;
    this.data = new DataDraft(size);
    this.omap = new OmapDraft(object, store);
    this.#storedAttributes = head?.attributes ?? NO_ATTRIBUTES;
    this.#attributes = this.#storedAttributes;
    this.#exists = head !== undefined;
    this.#isReset = head === undefined;
  }

  get exists(): boolean {
    return this.#exists;
  }

  get attributes(): Attributes {
    return this.#attributes;
  }

  create(): void {
    this.#exists = true;
  }

  remove(): void {
    this.#exists = false;
    this.#isReset = true;
    this.#attributes = NO_ATTRIBUTES;
    this.#changedAttributes = undefined;
    this.data.truncate(0);
    this.omap.clear();
  }

  /** An undefined value removes the xattr. */
  setAttributes(changes: Iterable<readonly [name: string, value: Uint8Array | undefined]>): void {
    const attributes = new Map(this.#attributes);
    this.#changedAttributes ??= new Set();
    for (const [name, value] of changes) {
      checkLimit("xattr name too long", utf8Size(name), MAX_ATTRIBUTE_NAME_SIZE);
      this.#changedAttributes.add(name);
      if (value === undefined) attributes.delete(name);
      else attributes.set(name, value);
    }
    checkLimit("too many xattrs", attributes.size, MAX_ATTRIBUTES, "xattrs");
    checkLimit("xattrs too large", attributesSize(attributes), MAX_ATTRIBUTES_SIZE);
    this.#attributes = attributes;
  }

  finish(): DraftedChange {
    if (!this.#exists) return REMOVAL;
    const resetsObject = this.#isReset;
    const { keepBytes, size, writes, payload } = this.data.finish();
    const { removedRanges, omapEntries, omapBytes } = this.omap.finish();
    const attributes = this.#attributeChanges();
    const needsFullRecovery =
      resetsObject ||
      this.data.isChanged ||
      removedRanges.length > 0 ||
      omapEntries.length > MAX_LOGGED_OMAP_KEYS;
    return {
      change: {
        exists: true,
        resetsObject,
        keepBytes,
        size,
        writes,
        attributes,
        removedRanges,
        omapEntries,
        omapBytes,
      },
      payload,
      changedOmapKeys: needsFullRecovery ? undefined : omapEntries.map(({ key }) => key),
    };
  }

  #attributeChanges(): ObjectChange["attributes"] {
    const changes: { name: string; value: Uint8Array | undefined }[] = [];
    for (const name of this.#changedAttributes ?? []) {
      const value = this.#attributes.get(name);
      // Omit xattrs that were added and removed again. Enough of them would overflow the message.
      const wasStored = !this.#isReset && this.#storedAttributes.has(name);
      if (value !== undefined || wasStored) changes.push({ name, value });
    }
    return changes;
  }
}

export function attributesSize(attributes: Attributes): number {
  let size = 0;
  for (const [name, value] of attributes) size += utf8Size(name) + value.byteLength;
  return size;
}
