/**
 * What ListBuckets shows: an object for each user, with a row for each bucket. It cannot change together with the bucket, and who changes
 * both can die between them. So a row is unsure from before its bucket is made or deleted until it was compared with it.
 */

import { EMPTY_BYTES, successorOf, textOf, utf8 } from "../../cluster/base/bytes.ts";
import { indexClass } from "../../cluster/client/class/bucket-index/index-class.ts";
import type { StepResult } from "../../cluster/message/osd-op.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import {
  type BucketName,
  type BucketRecord,
  bucketsObject,
  type OwnedBucket,
  ownedBucket,
} from "./bucket-record.ts";
import { callIndex, failed, type IndexPool, rowsIn } from "./operation.ts";

const PAGE = 1_000;

export class OwnedBuckets {
  readonly #options: IndexPool;

  constructor(options: IndexPool) {
    this.#options = options;
  }

  /** In the order of their names. */
  async *rows(owner: string): AsyncGenerator<BucketName & OwnedBucket> {
    const { client, pool } = this.#options;
    const at = { pool, object: bucketsObject(owner) };
    const tenant = owner.includes("$") ? owner.slice(0, owner.indexOf("$")) : "";
    let from = EMPTY_BYTES;
    for (;;) {
      const result = await client.operate(at, [{ type: "getRange", from, limit: PAGE }]);
      if (result.type === "failed") {
        if (result.failure.code === "NOT_FOUND") return;
        throw failed(result.failure, at);
      }
      const rows = rowsIn(result.results[0]);
      for (const { key, value } of rows) {
        yield { tenant, name: textOf(key), ...decode(ownedBucket, value) };
      }
      const last = rows.at(-1);
      if (last === undefined || isComplete(result.results[0])) return;
      from = successorOf(last.key);
    }
  }

  async doubt(owner: string, name: string, { id, createdMs }: BucketRecord): Promise<void> {
    const { client, pool } = this.#options;
    const at = { pool, object: bucketsObject(owner) };
    const value = encode(ownedBucket, { id, createdMs, state: "unsure" });
    const result = await client.operate(at, [
      { type: "create", isExclusive: false },
      { type: "setRows", rows: [{ key: utf8(name), value }] },
    ]);
    if (result.type === "failed") throw failed(result.failure, at);
  }

  /** Like `doubt`, but also works on a full cluster. */
  async markDeleting({ owner, name, id, createdMs }: BucketName & BucketRecord): Promise<void> {
    const { client, pool } = this.#options;
    const at = { pool, object: bucketsObject(owner) };
    const value = encode(ownedBucket, { id, createdMs, state: "unsure" });
    await callIndex(client, at, indexClass.setRowEvenIfFull, { key: utf8(name), value });
  }

  /** Makes the row say what the bucket says by now, and returns whether the owner has it. `id` is of the bucket that was in doubt. */
  async settle(
    owner: string,
    { name, id }: Pick<BucketName & BucketRecord, "name" | "id">,
    find: () => Promise<BucketRecord | undefined>,
  ): Promise<boolean> {
    for (let doubted = id; ; ) {
      const row = await this.#row(owner, name);
      const bucket = await find();
      const isOwned = bucket?.owner === owner;
      if (isOwned && row?.id !== bucket.id) {
        // Whoever deletes that one takes its row away in the end: so it has to be there before the bucket is found.
        await this.doubt(owner, name, bucket);
        doubted = bucket.id;
        continue;
      }
      // Another bucket of that name is being made, or somebody deletes this one: they look after the row.
      if (row?.id !== doubted || bucket?.closing !== undefined) return isOwned;
      if (await this.#replace(owner, name, row, isOwned ? "there" : undefined)) return isOwned;
    }
  }

  async #row(owner: string, name: string): Promise<OwnedBucket | undefined> {
    const { client, pool } = this.#options;
    const at = { pool, object: bucketsObject(owner) };
    const result = await client.operate(at, [{ type: "getRows", keys: [utf8(name)] }]);
    if (result.type === "failed") throw failed(result.failure, at);
    const [found] = rowsIn(result.results[0]);
    return found && decode(ownedBucket, found.value);
  }

  /** Returns false if it is not what it was. */
  async #replace(
    owner: string,
    name: string,
    row: OwnedBucket,
    state: "there" | undefined,
  ): Promise<boolean> {
    const { client, pool } = this.#options;
    const at = { pool, object: bucketsObject(owner) };
    const key = utf8(name);
    const result = await client.operate(at, [
      { type: "compareRow", key, value: encode(ownedBucket, row) },
      state === undefined
        ? { type: "removeRows", keys: [key] }
        : { type: "setRows", rows: [{ key, value: encode(ownedBucket, { ...row, state }) }] },
    ]);
    if (result.type === "done") return true;
    if (result.failure.code === "MISMATCH") return false;
    throw failed(result.failure, at);
  }
}

function isComplete(result: StepResult | undefined): boolean {
  return result?.type !== "rows" || result.isComplete;
}
