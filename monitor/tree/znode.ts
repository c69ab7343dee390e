/**
 * Columnar storage for znodes. A znode is a small integer id that indexes typed arrays, and ids are
 * reused after deletion. One object per znode would take three times the memory and burden the
 * garbage collector.
 *
 * Siblings are linked in creation order, which is given by CZXID and OP_INDEX. This module knows
 * nothing of ZooKeeper's rules or the digest: make changes through mutation.ts.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { TreeSettings } from "./settings.ts";

export type ZnodeId = number;
/** The null link, and the parent of the root. */
export const NO_ZNODE: ZnodeId = -1;
export const ROOT: ZnodeId = 0;

/**
 * Maximum znodes, below the 2^24 entries that a JavaScript Map holds. At the limit, create fails
 * with SYSTEMERROR.
 */
export const MAX_ZNODES = 16_000_000;

// Float64 columns, for fields wider than 32 bits.
export const CZXID = 0;
export const MZXID = 1;
export const PZXID = 2;
export const CTIME = 3;
export const MTIME = 4;
/** The owning session, or a marker for a container or TTL znode (see `ownerKind`). */
export const OWNER = 5;
const DOUBLE_COUNT = 6;

// Int32 columns.
export const VERSION = 0;
/** Counts child creations only. The cversion that clients see also counts deletions. */
export const CVERSION = 1;
export const AVERSION = 2;
/** An id in the AclTable. */
export const ACL = 3;
export const CHILD_COUNT = 4;
/** Index of the operation within the multi that created the znode. */
export const OP_INDEX = 5;
/** Log2 of the capacity of ZooKeeper's HashSet of the children (see java-order.ts). */
export const CHILDREN_LOG2 = 6;
export const PATH_HASH_A = 7;
export const PATH_HASH_B = 8;
export const DATA_HASH_A = 9;
export const DATA_HASH_B = 10;
export const PARENT = 11;
export const FIRST_CHILD = 12;
export const LAST_CHILD = 13;
export const NEXT = 14;
export const PREVIOUS = 15;
/** Changed since the last checkpoint. */
const IS_DIRTY = 16;
const INT_COUNT = 17;

const CHUNK_BITS = 12;
const CHUNK_SIZE = 1 << CHUNK_BITS;
const CHUNK_MASK = CHUNK_SIZE - 1;

/** A saved copy of a znode, for rollback. */
export interface ZnodeImage {
  readonly id: ZnodeId;
  readonly doubles: Float64Array;
  readonly ints: Int32Array;
  readonly data: PackedBytes;
}

export class ZnodeTable {
  readonly #ids = new Map<string, ZnodeId>();
  readonly #paths: (string | undefined)[] = [];
  readonly #data: PackedBytes[] = [];
  readonly #doubles: Float64Array[] = [];
  readonly #ints: Int32Array[] = [];
  readonly #free: ZnodeId[] = [];
  #dirty: ZnodeId[] = [];

  get count(): number {
    return this.#ids.size;
  }

  find(path: string): ZnodeId | undefined {
    return this.#ids.get(path);
  }

  pathOf(id: ZnodeId): string {
    const path = this.#paths[id];
    assert(path !== undefined, "znode id is not allocated");
    return path;
  }

  double(id: ZnodeId, field: number): number {
    const chunk = this.#doubles[id >>> CHUNK_BITS] as Float64Array;
    return chunk[(id & CHUNK_MASK) * DOUBLE_COUNT + field] as number;
  }

  setDouble(id: ZnodeId, field: number, value: number): void {
    const chunk = this.#doubles[id >>> CHUNK_BITS] as Float64Array;
    chunk[(id & CHUNK_MASK) * DOUBLE_COUNT + field] = value;
  }

  int(id: ZnodeId, field: number): number {
    const chunk = this.#ints[id >>> CHUNK_BITS] as Int32Array;
    return chunk[(id & CHUNK_MASK) * INT_COUNT + field] as number;
  }

  setInt(id: ZnodeId, field: number, value: number): void {
    const chunk = this.#ints[id >>> CHUNK_BITS] as Int32Array;
    chunk[(id & CHUNK_MASK) * INT_COUNT + field] = value;
  }

  data(id: ZnodeId): PackedBytes {
    return this.#data[id];
  }

  setData(id: ZnodeId, data: PackedBytes): void {
    this.#data[id] = data;
  }

  /** Allocates a znode with zeroed fields and no links. */
  allocate(path: string): ZnodeId {
    const id = this.#free.pop() ?? this.#grow();
    this.#paths[id] = path;
    this.#data[id] = undefined;
    const doublesFrom = (id & CHUNK_MASK) * DOUBLE_COUNT;
    const doubles = this.#doubles[id >>> CHUNK_BITS] as Float64Array;
    for (let field = 0; field < DOUBLE_COUNT; field++) doubles[doublesFrom + field] = 0;
    const intsFrom = (id & CHUNK_MASK) * INT_COUNT;
    const ints = this.#ints[id >>> CHUNK_BITS] as Int32Array;
    for (let field = 0; field < INT_COUNT; field++) ints[intsFrom + field] = 0;
    for (let link = PARENT; link <= PREVIOUS; link++) ints[intsFrom + link] = NO_ZNODE;
    this.#ids.set(path, id);
    return id;
  }

  /**
   * Removes the znode from the path index. Its fields remain until `free`, so that a rollback can
   * restore it.
   */
  unindex(id: ZnodeId): void {
    this.#ids.delete(this.pathOf(id));
  }

  /** Undoes `unindex`. */
  reindex(id: ZnodeId): void {
    this.#ids.set(this.pathOf(id), id);
  }

  free(id: ZnodeId): void {
    this.#paths[id] = undefined;
    this.#data[id] = undefined;
    this.setInt(id, IS_DIRTY, 0);
    this.#free.push(id);
  }

  /** Appends the znode to its parent's children. */
  link(id: ZnodeId, parent: ZnodeId): void {
    const last = this.int(parent, LAST_CHILD);
    this.setInt(id, PARENT, parent);
    this.setInt(id, PREVIOUS, last);
    this.setInt(id, NEXT, NO_ZNODE);
    if (last === NO_ZNODE) this.setInt(parent, FIRST_CHILD, id);
    else this.setInt(last, NEXT, id);
    this.setInt(parent, LAST_CHILD, id);
    this.setInt(parent, CHILD_COUNT, this.int(parent, CHILD_COUNT) + 1);
  }

  unlink(id: ZnodeId): void {
    const parent = this.int(id, PARENT);
    const previous = this.int(id, PREVIOUS);
    const next = this.int(id, NEXT);
    if (previous === NO_ZNODE) this.setInt(parent, FIRST_CHILD, next);
    else this.setInt(previous, NEXT, next);
    if (next === NO_ZNODE) this.setInt(parent, LAST_CHILD, previous);
    else this.setInt(next, PREVIOUS, previous);
    this.setInt(parent, CHILD_COUNT, this.int(parent, CHILD_COUNT) - 1);
  }

  /** Yields the children in creation order. */
  *children(parent: ZnodeId): IterableIterator<ZnodeId> {
    let id = this.int(parent, FIRST_CHILD);
    while (id !== NO_ZNODE) {
      yield id;
      id = this.int(id, NEXT);
    }
  }

  /**
   * Sorts all siblings into creation order. Needed after loading a snapshot, which is in path
   * order.
   */
  relinkAll(): void {
    for (const id of this.#ids.values()) {
      if (this.int(id, CHILD_COUNT) > 1) this.#relinkChildren(id);
    }
  }

  /** Negative if `left` was created first. */
  compareAge(left: ZnodeId, right: ZnodeId): number {
    return (
      this.double(left, CZXID) - this.double(right, CZXID) ||
      this.int(left, OP_INDEX) - this.int(right, OP_INDEX)
    );
  }

  saveImage(id: ZnodeId): ZnodeImage {
    return {
      id,
      doubles: this.#doublesOf(id).slice(),
      ints: this.#intsOf(id).slice(),
      data: this.#data[id],
    };
  }

  restore({ id, doubles, ints, data }: ZnodeImage): void {
    this.#doublesOf(id).set(doubles);
    this.#intsOf(id).set(ints);
    this.#data[id] = data;
  }

  /** Number of znodes changed since the last checkpoint, including any deleted since. */
  get dirtyCount(): number {
    return this.#dirty.length;
  }

  markDirty(id: ZnodeId): void {
    if (this.int(id, IS_DIRTY) === 1) return;
    this.setInt(id, IS_DIRTY, 1);
    this.#dirty.push(id);
  }

  /** Returns the existing znodes changed since the last call, without duplicates. */
  takeDirty(): ZnodeId[] {
    const dirtyIds = this.#dirty.filter((id) => {
      const isDirty = this.int(id, IS_DIRTY) === 1;
      this.setInt(id, IS_DIRTY, 0);
      return isDirty;
    });
    this.#dirty = [];
    return dirtyIds;
  }

  #relinkChildren(parent: ZnodeId): void {
    const ids = [...this.children(parent)];
    if (ids.every((id, at) => at === 0 || this.compareAge(ids[at - 1] as ZnodeId, id) <= 0)) return;
    ids.sort((left, right) => this.compareAge(left, right));
    this.setInt(parent, FIRST_CHILD, NO_ZNODE);
    this.setInt(parent, LAST_CHILD, NO_ZNODE);
    this.setInt(parent, CHILD_COUNT, 0);
    for (const id of ids) this.link(id, parent);
  }

  #grow(): ZnodeId {
    const id = this.#paths.length;
    if ((id & CHUNK_MASK) === 0) {
      this.#doubles.push(new Float64Array(CHUNK_SIZE * DOUBLE_COUNT));
      this.#ints.push(new Int32Array(CHUNK_SIZE * INT_COUNT));
    }
    return id;
  }

  #doublesOf(id: ZnodeId): Float64Array {
    const from = (id & CHUNK_MASK) * DOUBLE_COUNT;
    return (this.#doubles[id >>> CHUNK_BITS] as Float64Array).subarray(from, from + DOUBLE_COUNT);
  }

  #intsOf(id: ZnodeId): Int32Array {
    const from = (id & CHUNK_MASK) * INT_COUNT;
    return (this.#ints[id >>> CHUNK_BITS] as Int32Array).subarray(from, from + INT_COUNT);
  }
}

// The owner of a znode determines when it is removed. ZooKeeper's 64-bit ephemeralOwner is:
//
//   0                          none
//   0x8000000000000000         container
//   0xff00000000000000 | ttl   TTL znode, with a 40-bit TTL
//   anything else              the session that owns the ephemeral znode
//
// Kelp stores a safe integer instead: session ids unchanged, containers and TTLs as negative
// numbers.

export const NO_OWNER = 0;
export const CONTAINER_OWNER = -1;
export const MAX_TTL = 2 ** 40 - 1;

const TTL_BITS = 0xffn << 56n;

export type OwnerKind = "none" | "session" | "container" | "ttl";

/** A valid TTL is at least 1, so the result never equals CONTAINER_OWNER. */
export function ttlOwner(ttl: number): number {
  return -1 - ttl;
}

export function ttlOf(owner: number): number {
  return -1 - owner;
}

export function ownerKind(owner: number): OwnerKind {
  if (owner > 0) return "session";
  if (owner === NO_OWNER) return "none";
  return owner === CONTAINER_OWNER ? "container" : "ttl";
}

/** If extended types are disabled again, ZooKeeper treats a TTL owner as a session id. */
export function isEphemeral(owner: number, { extendedTypes }: TreeSettings): boolean {
  const kind = ownerKind(owner);
  return kind === "session" || (kind === "ttl" && !extendedTypes);
}

/** The ephemeralOwner reported in a Stat, which is 0 for containers and TTL znodes. */
export function statOwner(owner: number, settings: TreeSettings): bigint {
  if (owner === NO_OWNER || !isEphemeral(owner, settings)) return 0n;
  return owner > 0 ? BigInt(owner) : BigInt.asIntN(64, TTL_BITS | BigInt(ttlOf(owner)));
}

/** Compact storage of znode data. */
export type PackedBytes = string | Uint8Array | undefined;

/**
 * Largest value stored as a string. Above it a byte array's overhead is negligible, and a string
 * would have to be copied to be sent.
 */
const MAX_STRING_BYTES = 4096;

/**
 * Stores small values as Latin-1 strings, which have 16 bytes of overhead where a Uint8Array has
 * 200. Large values are copied, so that they do not keep their packet alive. Undefined represents
 * ZooKeeper's null, which is distinct from empty data.
 */
export function packBytes(bytes: Uint8Array | undefined): PackedBytes {
  if (bytes === undefined) return undefined;
  if (bytes.byteLength > MAX_STRING_BYTES) return Uint8Array.from(bytes);
  return asBuffer(bytes).toString("latin1");
}

export function unpackBytes(packed: PackedBytes): Uint8Array | undefined {
  if (typeof packed !== "string") return packed;
  const size = packed.length;
  const bytes = Buffer.allocUnsafe(size);
  bytes.write(packed, 0, size, "latin1");
  return bytes;
}

export function packedSize(packed: PackedBytes): number {
  return packed === undefined ? 0 : packed.length;
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
