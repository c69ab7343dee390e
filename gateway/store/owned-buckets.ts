/**
 * The list of each user's buckets, used by ListBuckets and quotas (RGW's `<user>.buckets` object).
 *
 * The list cannot be updated atomically with the bucket record, and a gateway can crash between the
 * two writes. An entry is therefore marked pending (stored as "unsure") before its bucket is
 * created or deleted. Afterwards it is checked against the record, and either confirmed (stored as
 * "there") or removed.
 */

import { decodeUtf8, EMPTY_BYTES, successorOf, utf8 } from "../../cluster/base/bytes.ts";
import { indexClass } from "../../cluster/client/class/bucket-index/index-class.ts";
import type { StepResult } from "../../cluster/message/osd-op.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import {
  type BucketName,
  type BucketRecord,
  type OwnedBucket,
  ownedBucket,
  ownerObjectName,
} from "./bucket-record.ts";
import { callIndex, failureToError, type IndexPool, rowsOf } from "./operation.ts";

const PAGE_SIZE = 1_000;

export class OwnedBuckets {
  readonly #options: IndexPool;

  constructor(options: IndexPool) {
    this.#options = options;
  }

  /** Yields the entries in name order. */
  async *list(owner: string): AsyncGenerator<BucketName & OwnedBucket> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const tenant = owner.includes("$") ? owner.slice(0, owner.indexOf("$")) : "";
    let from = EMPTY_BYTES;
    for (;;) {
      const result = await client.operate(address, [{ type: "getRange", from, limit: PAGE_SIZE }]);
      if (result.type === "failed") {
        if (result.failure.code === "NOT_FOUND") return;
        throw failureToError(result.failure, address);
      }
      const rows = rowsOf(result.results[0]);
      for (const { key, value } of rows) {
        yield { tenant, name: decodeUtf8(key), ...decode(ownedBucket, value) };
      }
      const last = rows.at(-1);
      if (last === undefined || isComplete(result.results[0])) return;
      from = successorOf(last.key);
    }
  }

  async markPending(owner: string, name: string, { id, createdMs }: BucketRecord): Promise<void> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const value = encode(ownedBucket, { id, createdMs, state: "unsure" });
    const result = await client.operate(address, [
      { type: "create", isExclusive: false },
      { type: "setRows", rows: [{ key: utf8(name), value }] },
    ]);
    if (result.type === "failed") throw failureToError(result.failure, address);
  }

  /** Like `markPending`, but also works on a full cluster. */
  async markDeleting({ owner, name, id, createdMs }: BucketName & BucketRecord): Promise<void> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const value = encode(ownedBucket, { id, createdMs, state: "unsure" });
    await callIndex(client, address, indexClass.setRowEvenIfFull, { key: utf8(name), value });
  }

  /**
   * Makes the entry match the bucket record, and returns whether `owner` owns the bucket. `id` is
   * the bucket ID that the caller marked as pending.
   */
  async reconcile(
    owner: string,
    { name, id }: Pick<BucketName & BucketRecord, "name" | "id">,
    find: () => Promise<BucketRecord | undefined>,
  ): Promise<boolean> {
    for (let pendingId = id; ; ) {
      const entry = await this.#readEntry(owner, name);
      const bucket = await find();
      const isOwned = bucket?.owner === owner;
      if (isOwned && entry?.id !== bucket.id) {
        // Write the entry, then read the record again. A concurrent deletion removes the record
        // before the entry, so either it removes this entry or the next read finds no record.
        await this.markPending(owner, name, bucket);
        pendingId = bucket.id;
        continue;
      }
      // A concurrent creation or deletion of this name will reconcile the entry itself.
      if (entry?.id !== pendingId || bucket?.closing !== undefined) return isOwned;
      if (await this.#replace(owner, name, entry, isOwned ? "there" : undefined)) return isOwned;
    }
  }

  async #readEntry(owner: string, name: string): Promise<OwnedBucket | undefined> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const result = await client.operate(address, [{ type: "getRows", keys: [utf8(name)] }]);
    if (result.type === "failed") throw failureToError(result.failure, address);
    const [found] = rowsOf(result.results[0]);
    return found && decode(ownedBucket, found.value);
  }

  /** Compare-and-swap. Returns false if the stored entry differs from `entry`. */
  async #replace(
    owner: string,
    name: string,
    entry: OwnedBucket,
    state: "there" | undefined,
  ): Promise<boolean> {
    const { client, pool } = this.#options;
    const address = { pool, object: ownerObjectName(owner) };
    const key = utf8(name);
    const result = await client.operate(address, [
      { type: "compareRow", key, value: encode(ownedBucket, entry) },
      state === undefined
        ? { type: "removeRows", keys: [key] }
        : { type: "setRows", rows: [{ key, value: encode(ownedBucket, { ...entry, state }) }] },
    ]);
    if (result.type === "done") return true;
    if (result.failure.code === "MISMATCH") return false;
    throw failureToError(result.failure, address);
  }
}

function isComplete(result: StepResult | undefined): boolean {
  return result?.type !== "rows" || result.isComplete;
}
