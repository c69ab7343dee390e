/**
 * Where an OSD keeps objects and what it knows of its PGs: the contract that the PGs are built on. kv-object-store.ts
 * implements it on any two KvStores; test/conformance/object-store-suite.ts says in tests what is said here.
 *
 * - A transaction is atomic: after any crash all of it is there or none.
 * - It takes effect when it is handed over: from then on open objects show what it made of them, though a crash may still
 *   take it back. The promise of `commit` resolves when it is durable.
 * - Transactions of one lane become durable in the order in which they were handed over, so that a crash leaves a prefix.
 * - Whatever fails to be written leaves a store that refuses everything (R5): whoever uses it must end the process.
 * - Nothing damaged is ever handed out (R4).
 */

import type { PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { KeyRange, KeyValue, Write } from "../../cluster/kv/store.ts";
import type { ObjectVersion } from "../../cluster/message/object-version.ts";
import type { OmapRow } from "../../cluster/message/osd-op.ts";
import type { ObjectChange } from "../message/object-change.ts";

export interface ObjectKey {
  readonly pool: PoolId;
  /** By which its pool places it. */
  readonly hash: number;
  readonly name: string;
}

/** What there is of an object besides its data and rows. Never changed in place. */
export interface ObjectHead {
  readonly version: ObjectVersion;
  readonly size: number;
  readonly attributes: ReadonlyMap<string, Uint8Array>;
}

/** An object that somebody works with. All who have it open share it. */
export interface OpenObject {
  readonly key: ObjectKey;
  /** As the transactions that were handed over leave it; undefined if there is no such object. */
  readonly head: ObjectHead | undefined;
  /** Closed as often as it was opened, it may be forgotten. */
  close(): void;
}

export interface Change {
  readonly object: OpenObject;
  readonly change: ObjectChange;
  /** The bytes of its writes. They must not change afterwards. */
  readonly payload: Uint8Array;
}

export interface Transaction {
  /** Transactions of one lane keep their order. An object that is being changed in one is not changed in another. */
  readonly lane: string;
  readonly changes?: readonly Change[];
  /** `to` becomes what the temporary object is, which is gone then. */
  readonly moves?: readonly { readonly from: OpenObject; readonly to: OpenObject }[];
  /** Rows that belong to no object, under keys of the caller's own. */
  readonly rows?: readonly Write[];
  /**
   * Called before it is durable if bytes cannot be read that a change leaves beside its own: the object is damaged there, and the
   * new bytes are lost, too.
   */
  readonly ifDamaged?: () => void;
}

/** The key of an object is at a position: in the order of the bit-reversed hash, then of the name's bytes (O1). */
export type Position = Uint8Array;

export interface ListedObject {
  readonly key: ObjectKey;
  readonly position: Position;
  /** Zero, as is the size, if what is there of the object is damaged: every other copy is newer. */
  readonly version: ObjectVersion;
  readonly size: number;
}

export interface ObjectRange {
  readonly pool: PoolId;
  /** From the first position of the pool, and to its end, if not given. */
  readonly from?: Position | undefined;
  readonly until?: Position | undefined;
  readonly limit: number;
}

export interface StoreSpace {
  readonly totalBytes: number;
  readonly usedBytes: number;
  /** Equal for stores on the same file system. */
  readonly diskId?: string;
  /** The part of `usedBytes` that this store occupies. */
  readonly storeBytes?: number;
  /** Upper estimate of the deleted data in `storeBytes`. */
  readonly garbageBytes?: number;
}

export interface ReclaimOptions {
  /** The disk is nearly full, so even a small gain is worth a compaction. */
  readonly isUrgent: boolean;
  /** No client has written for a few seconds. */
  readonly isIdle: boolean;
  /** Resolves when this much background I/O may proceed. A rejection ends the round. */
  readonly throttle: (bytes: number) => Promise<void>;
  readonly log: Log;
}

export interface ObjectStore {
  /** Rejects with STORE_CORRUPT if what is there of it is damaged; `openAnew` then takes its place. */
  open(key: ObjectKey): Promise<OpenObject>;
  /**
   * As `open`, if nothing has to be waited for; undefined if something has, or went wrong, which `open` then tells. `isNew`: the
   * caller knows that there is no such object on the disk, so nobody needs to look.
   */
  openNow(key: ObjectKey, isNew?: boolean): OpenObject | undefined;
  /** As if there was no such object, whatever there is; the next change replaces it. For damaged ones. */
  openAnew(key: ObjectKey): OpenObject;
  /**
   * An object without a name, for one that comes in pieces. It is gone when nobody has it open any more, and what a crash leaves
   * of it at the next start.
   */
  openTemporary(key: ObjectKey): OpenObject;

  /**
   * The bytes of this range that the object has; "damaged" if any of them is not what was written. Reads what is durable and
   * what was handed over. Nobody may change them: others may have the same ones.
   */
  read(object: OpenObject, offset: number, length: number): Promise<Uint8Array | "damaged">;
  /** The same, and not out of memory what the disk has: for a scrub. */
  readStored(object: OpenObject, offset: number, length: number): Promise<Uint8Array | "damaged">;
  /** As `read`, in the parts in which it is found. */
  readParts(
    object: OpenObject,
    offset: number,
    length: number,
  ): Promise<readonly Uint8Array[] | "damaged">;
  /**
   * In the order of the keys; undefined where there is none. With what was handed over. Rejects with STORE_CORRUPT, as does
   * `getRange`, if a row is damaged.
   */
  getRows(
    object: OpenObject,
    keys: readonly Uint8Array[],
  ): Promise<readonly (Uint8Array | undefined)[]>;
  /** From `from` on and before `until`, at most `limit`, in order. With what was handed over. */
  getRange(
    object: OpenObject,
    range: {
      readonly from: Uint8Array;
      readonly until?: Uint8Array | undefined;
      readonly limit: number;
    },
  ): Promise<readonly OmapRow[]>;

  /** Resolves when it is durable. */
  commit(transaction: Transaction): Promise<void>;

  /** Objects in the order of their positions, as they are on the disk: what is not durable yet may be missing. */
  list(range: ObjectRange): Promise<readonly ListedObject[]>;
  /** Rows of `Transaction.rows` that are on the disk. */
  scanRows(range: KeyRange): AsyncIterableIterator<KeyValue>;

  /** Of the disk that it is on; what is used there by others counts too. */
  space(): Promise<StoreSpace>;
  /** Returns the space of deleted data to the file system. One call at a time. */
  reclaim(options: ReclaimOptions): Promise<void>;
  /** Finishes what was handed over. */
  close(): Promise<void>;
}
