/**
 * The in-memory objects of a store and their LRU cache, like BlueStore's onode cache.
 *
 * There is at most one `StoredObject` per key. It stays in memory while it is open or has unapplied
 * changes, so every caller sees the effects of all submitted transactions.
 */

import { assert } from "../../cluster/base/assert.ts";
import { decodeHead, type StoredHead } from "./head-record.ts";
import { objectKey } from "./meta-keys.ts";
import type { Chunk } from "./object-data.ts";
import type { ObjectKey, OpenObject } from "./object-store.ts";
import { positionOf } from "./position.ts";

/** An item of an `ObjectCache`. */
export interface Cached<T> {
  readonly id: string | number;
  /** Approximate memory use. */
  readonly memoryBytes: number;
  /** LRU links and the size charged while the item is idle. Only the cache uses these. */
  older: T | undefined;
  newer: T | undefined;
  idleBytes: number;
}

/** Holds every item that is in use, and idle items up to a byte limit with LRU eviction. */
export class ObjectCache<T extends Cached<T>> {
  readonly #maxIdleBytes: number;
  readonly #items = new Map<T["id"], T>();
  #oldest: T | undefined;
  #newest: T | undefined;
  #idleBytes = 0;

  constructor(maxIdleBytes: number) {
    this.#maxIdleBytes = maxIdleBytes;
  }

  get(id: T["id"]): T | undefined {
    return this.#items.get(id);
  }

  /** Adds an item that is in use. */
  add(item: T): void {
    this.#items.set(item.id, item);
  }

  /** Marks an idle item as in use. */
  use(item: T): void {
    if (item.older === undefined) this.#oldest = item.newer;
    else item.older.newer = item.newer;
    if (item.newer === undefined) this.#newest = item.older;
    else item.newer.older = item.older;
    item.older = undefined;
    item.newer = undefined;
    this.#idleBytes -= item.idleBytes;
  }

  /** Marks an item as idle, which makes it eligible for eviction. */
  release(item: T): void {
    item.older = this.#newest;
    if (this.#newest === undefined) this.#oldest = item;
    else this.#newest.newer = item;
    this.#newest = item;
    item.idleBytes = item.memoryBytes;
    this.#idleBytes += item.idleBytes;
    while (this.#idleBytes > this.#maxIdleBytes && this.#oldest !== undefined) {
      const victim = this.#oldest;
      this.use(victim);
      this.evict(victim);
    }
  }

  /** Removes an item. It must not be on the idle list. */
  evict(item: T): void {
    this.#items.delete(item.id);
  }
}

/** Measured memory overhead of an object, an xattr and an extent map entry. */
const OBJECT_BYTES = 700;
const ATTRIBUTE_BYTES = 200;
const EXTENT_MAP_ENTRY_BYTES = 150;
/** Estimated memory use of the part checksums of an extent. */
const PART_CRCS_BYTES = 180;
/** Estimated memory overhead of the array that holds the extents of a chunk. */
const CHUNK_BYTES = 50;

/** The in-memory state of an object, shared by all callers that have it open. */
export class StoredObject implements OpenObject, Cached<StoredObject> {
  readonly key: ObjectKey;
  readonly id: string;
  /** Set while the head is being loaded. */
  opening: Promise<StoredObject> | undefined;
  /** The head after all submitted transactions. */
  storedHead: StoredHead | undefined;
  /** Whether the head has been loaded or does not need to be. */
  isLoaded = false;
  /** Set by `openForReplace`: the stored head is ignored, and the next change frees its data. */
  isBeingReplaced = false;
  /** The sequencer of all uncommitted changes to this object. */
  sequencer = "";
  older: StoredObject | undefined;
  newer: StoredObject | undefined;
  idleBytes = 0;
  #recordKey: Uint8Array | undefined;
  readonly #onReleased: (object: StoredObject) => void;
  #openCount = 0;
  /** Changes that are not yet applied, and the subset that is not yet durable. */
  #unappliedCount = 0;
  #uncommittedCount = 0;

  constructor(options: {
    readonly key: ObjectKey;
    readonly id: string;
    /** Overrides the key of the head in the metadata database. Used for temporary objects. */
    readonly recordKey?: Uint8Array;
    /** Called when the object is closed and has no unapplied changes. */
    readonly onReleased: (object: StoredObject) => void;
  }) {
    this.key = options.key;
    this.id = options.id;
    this.#recordKey = options.recordKey;
    this.#onReleased = options.onReleased;
  }

  /** The database key of the head. Returns the same instance while the object is in use. */
  get recordKey(): Uint8Array {
    this.#recordKey ??= objectKey(this.key.pool, positionOf(this.key));
    return this.#recordKey;
  }

  get head(): StoredHead | undefined {
    return this.isBeingReplaced ? undefined : this.storedHead;
  }

  get isInUse(): boolean {
    return this.#openCount > 0 || this.#unappliedCount > 0;
  }

  /** Whether all changes have been applied to the databases. */
  get isApplied(): boolean {
    return this.#unappliedCount === 0;
  }

  get hasUncommittedChanges(): boolean {
    return this.#uncommittedCount > 0;
  }

  get memoryBytes(): number {
    const { storedHead } = this;
    const bytes = OBJECT_BYTES + 4 * this.key.name.length;
    if (storedHead === undefined) return bytes;
    const { data, attributes } = storedHead;
    const dataBytes = "inline" in data ? data.inline.byteLength : extentMapBytes(data.extentMap);
    let attributeBytes = 0;
    for (const value of attributes.values()) attributeBytes += ATTRIBUTE_BYTES + value.byteLength;
    return bytes + dataBytes + attributeBytes;
  }

  open(): void {
    this.#openCount += 1;
  }

  close(): void {
    assert(this.#openCount > 0, "object closed more often than it was opened");
    this.#openCount -= 1;
    if (!this.isInUse) this.#onReleased(this);
  }

  onChangeSubmitted(): void {
    this.#unappliedCount += 1;
    this.#uncommittedCount += 1;
  }

  onChangeDurable(): void {
    this.#uncommittedCount -= 1;
  }

  /** Call when a change has been applied. From then on the head can be reloaded from disk. */
  onChangeApplied(): void {
    this.#unappliedCount -= 1;
    if (!this.isInUse) this.#onReleased(this);
  }

  /** Copies data that is a small slice of a network message, so that the cache does not pin it. */
  detach(): void {
    this.#recordKey = undefined;
    if (this.storedHead === undefined) return;
    const { data, attributes } = this.storedHead;
    if ([...attributes.values()].some(isSlice)) {
      const copies = new Map(Array.from(attributes, ([name, value]) => [name, copyIfSlice(value)]));
      this.storedHead = { ...this.storedHead, attributes: copies };
    }
    if ("inline" in data) data.inline = copyIfSlice(data.inline);
    else {
      for (const chunk of data.extentMap) {
        for (const { extent } of chunk) extent.bytes &&= copyIfSlice(extent.bytes);
      }
    }
  }
}

function isSlice(bytes: Uint8Array): boolean {
  return bytes.buffer.byteLength > 2 * bytes.length;
}

function copyIfSlice(bytes: Uint8Array): Uint8Array {
  return isSlice(bytes) ? new Uint8Array(bytes) : bytes;
}

function extentMapBytes(extentMap: readonly Chunk[]): number {
  let bytes = extentMap.length * CHUNK_BYTES;
  for (const chunk of extentMap) {
    for (const { extent } of chunk) {
      bytes += EXTENT_MAP_ENTRY_BYTES + (extent.bytes?.byteLength ?? 0);
      if (extent.partCrcs !== undefined) bytes += PART_CRCS_BYTES;
    }
  }
  return bytes;
}

/** Reads encoded heads. Both functions throw on corruption. */
export interface HeadReader {
  read(recordKey: Uint8Array): Promise<Uint8Array | undefined>;
  /** Undefined while the metadata database has no synchronous reads. */
  readonly readNow: ((recordKey: Uint8Array) => Uint8Array | undefined) | undefined;
}

export class OpenObjects {
  readonly #heads: HeadReader;
  readonly #cache: ObjectCache<StoredObject>;
  readonly #onReleased = (object: StoredObject): void => {
    object.detach();
    // The corrupt object was not replaced. Evict it, so that the next open reports the corruption.
    if (object.isBeingReplaced) this.#cache.evict(object);
    else this.#cache.release(object);
  };

  constructor(heads: HeadReader, cacheBytes: number) {
    this.#heads = heads;
    this.#cache = new ObjectCache(cacheBytes);
  }

  /** See `ObjectStore` for the semantics of the three open methods. */
  openNow(key: ObjectKey, isNew: boolean): StoredObject | undefined {
    const id = cacheKey(key);
    const cached = this.#cache.get(id);
    if (cached !== undefined) return cached.isLoaded ? this.#use(cached) : undefined;
    if (!isNew && this.#heads.readNow === undefined) return undefined;
    const object = this.#add(key, id);
    object.isLoaded = isNew || this.#tryLoadNow(object);
    if (object.isLoaded) return object;
    this.#cache.evict(object);
    return undefined;
  }

  open(key: ObjectKey): Promise<StoredObject> {
    const id = cacheKey(key);
    const cached = this.#cache.get(id);
    if (cached !== undefined) return this.#use(cached).opening ?? Promise.resolve(cached);
    const object = this.#add(key, id);
    object.opening = this.#load(object);
    return object.opening;
  }

  openForReplace(key: ObjectKey): StoredObject {
    const id = cacheKey(key);
    const cached = this.#cache.get(id);
    const object = cached === undefined ? this.#add(key, id) : this.#use(cached);
    object.isBeingReplaced = true;
    object.isLoaded = true;
    object.opening = undefined;
    return object;
  }

  #add(key: ObjectKey, id: string): StoredObject {
    const object = new StoredObject({ key, id, onReleased: this.#onReleased });
    this.#cache.add(object);
    object.open();
    return object;
  }

  #use(object: StoredObject): StoredObject {
    if (!object.isInUse) this.#cache.use(object);
    object.open();
    return object;
  }

  #tryLoadNow(object: StoredObject): boolean {
    try {
      const { readNow } = this.#heads;
      if (readNow === undefined) return false;
      const record = readNow(object.recordKey);
      if (record !== undefined) object.storedHead = decodeHead(record);
      return true;
    } catch {
      return false; // The caller falls back to `open`, which reports the error.
    }
  }

  async #load(object: StoredObject): Promise<StoredObject> {
    try {
      const record = await this.#heads.read(object.recordKey);
      if (!object.isLoaded && record !== undefined) object.storedHead = decodeHead(record);
    } catch (error) {
      if (object.isLoaded) return object;
      // Do not cache the failure.
      this.#cache.evict(object);
      throw error;
    }
    object.isLoaded = true;
    object.opening = undefined;
    return object;
  }
}

function cacheKey({ pool, hash, name }: ObjectKey): string {
  return `${pool}.${hash}.${name}`;
}
