/**
 * Chunks: the short ranges of a PG that backfill and scrub compare at a time.
 *
 * Client writes to a chunk may be blocked while it is compared, so chunks are kept small. This
 * corresponds to Ceph's chunky scrub and its backfill intervals.
 */

import { assert } from "../../../cluster/base/assert.ts";
import { successorOf } from "../../../cluster/base/bytes.ts";
import type { ListedObject, ObjectRange, ObjectStore, Position } from "../../store/object-store.ts";
import { isWithin, type PositionRange, positionOf } from "../../store/position.ts";
import type { ObjectRef } from "../../types/log-entry.ts";
import type { ScannedObject } from "../message/peer-messages.ts";
import type { LocalPg } from "../state/local-pg.ts";
import type { Replication } from "./replication.ts";

const SCAN_PAGE_SIZE = 1_024;
export const MAX_CHUNK_OBJECTS = 32;
/** Size limit of a chunk whose object data is read. */
export const MAX_CHUNK_BYTES = 4 << 20;

/**
 * Returns how many of the listed objects fill a chunk, or undefined if they leave room. The limits
 * count only the objects whose contents are read. An omap ends a chunk, because it can be large.
 */
export function countChunkObjects(
  listed: readonly ListedObject[],
  isRead: (object: ListedObject) => boolean,
  { maxObjects = MAX_CHUNK_OBJECTS, maxBytes = MAX_CHUNK_BYTES } = {},
): number | undefined {
  let [count, bytes] = [0, 0];
  for (const [index, object] of listed.entries()) {
    if (!isRead(object)) continue;
    count += 1;
    bytes += object.size;
    if (count === maxObjects || bytes >= maxBytes || object.hasOmap) return index + 1;
  }
  return undefined;
}

/** Returns the position after `count` objects, or undefined if fewer are listed. */
export function positionAfter(
  listed: readonly ListedObject[],
  count: number,
): Position | undefined {
  const last = listed[count - 1];
  return last && successorOf(last.position);
}

/** Returns the range that contains only this object. */
export function rangeOfObject({ object: name, hash }: ObjectRef): PositionRange {
  const from = positionOf({ hash, name });
  return { from, until: successorOf(from) };
}

/** Returns the listed objects whose heads are corrupt. They may have been deleted long ago. */
export function findCorruptHeads(listed: readonly ListedObject[]): ObjectRef[] {
  return listed
    .filter(({ version }) => version.number === 0)
    .map(({ key: { name, hash } }) => ({ object: name, hash }));
}

export interface ScannedRange {
  readonly objects: readonly ScannedObject[];
  /** Exclusive end of the range covered. Undefined means the end of the pool. */
  readonly until?: Uint8Array | undefined;
}

/** Lists at most one page of the objects stored in a range, with their versions. */
export async function scan(
  { store, local }: { readonly store: ObjectStore; readonly local: LocalPg },
  range: Pick<ObjectRange, "from" | "until">,
): Promise<ScannedRange> {
  const { pool } = local.pg;
  const listed = await store.list({ pool, ...range, limit: SCAN_PAGE_SIZE });
  const last = listed.at(-1);
  const isTruncated = listed.length === SCAN_PAGE_SIZE && last !== undefined;
  return {
    objects: listed.map(({ key: { name, hash }, version }) => ({ name, hash, version })),
    until: isTruncated ? successorOf(last.position) : range.until,
  };
}

interface BlockedRange extends PositionRange {
  readonly unblocked: Promise<void>;
}

/** Blocks client writes to a chunk while it is compared. Reads are not affected. */
export class WriteBlocker {
  readonly #replication: Pick<Replication, "untilAllCommitted">;
  #blocked: BlockedRange | undefined;

  constructor(replication: Pick<Replication, "untilAllCommitted">) {
    this.#replication = replication;
  }

  get isBlocking(): boolean {
    return this.#blocked !== undefined;
  }

  /** Resolves when writes to the object are unblocked. Undefined if they are not blocked. */
  untilUnblocked({ object, hash }: ObjectRef): Promise<void> | undefined {
    if (this.#blocked === undefined) return undefined;
    const position = positionOf({ hash, name: object });
    return isWithin(position, this.#blocked) ? this.#blocked.unblocked : undefined;
  }

  /**
   * Blocks `range`, waits for in-flight writes to commit, then runs `action`. Calls are serialized.
   */
  async withWritesBlocked<T>(range: PositionRange, action: () => Promise<T>): Promise<T> {
    while (this.#blocked !== undefined) await this.#blocked.unblocked;
    let unblock: () => void = () => {};
    const unblocked = new Promise<void>((resolve) => {
      unblock = resolve;
    });
    this.#blocked = { ...range, unblocked };
    try {
      await this.#replication.untilAllCommitted();
      assert(this.#blocked?.unblocked === unblocked, "only one chunk may be blocked at a time");
      return await action();
    } finally {
      this.#blocked = undefined;
      unblock();
    }
  }
}
