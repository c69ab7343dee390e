/**
 * The owners of the deleted buckets that keep history (invariant H21).
 *
 * The catalog has one entry for each, with the key `deleted.<owner>|<name of the bucket's record>`.
 * An entry is added after its record and removed before it, so a crash can only leave one missing.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { call } from "../../client/class/class-method.ts";
import { decodeUtf8, prefixEnd, utf8 } from "../../cluster/base/bytes.ts";
import { encodeListedBucket } from "./bucket-catalog.ts";
import { deletedObjectName } from "./bucket-history.ts";
import { annotateBucket, type StoredBucket } from "./bucket-record.ts";
import { CATALOG_OBJECT, type RootedPool, RootObject } from "./roots.ts";

/** A user's live and deleted buckets may together exceed its bucket limit by this many. */
export const MAX_DELETED_BUCKETS = 5_000;

const PREFIX = "deleted.";

/** A user ID contains no "|", so no prefix extends another. */
function ownerPrefix(owner: string): string {
  return `${PREFIX}${owner}|`;
}

function keyOf(bucket: StoredBucket): Uint8Array {
  return utf8(ownerPrefix(bucket.owner) + deletedObjectName(bucket));
}

export class DeletedBuckets {
  readonly #index: RootedPool;
  readonly #catalog: RootObject;

  constructor(index: RootedPool) {
    this.#index = index;
    this.#catalog = new RootObject(index, CATALOG_OBJECT);
  }

  /** Call after writing the record of the deleted bucket. Works on a full cluster. */
  async add(bucket: StoredBucket): Promise<void> {
    const entry = { key: keyOf(bucket), value: encodeListedBucket(bucket) };
    await this.#catalog.write(call(indexClass.setRowEvenIfFull, entry));
  }

  /** Removes the entry of an expired or revived bucket, and then its record, unless that has changed. */
  async remove(bucket: StoredBucket): Promise<void> {
    await this.#catalog.write({ type: "removeOmapKeys", keys: [keyOf(bucket)] });
    const record = { ...bucket, object: deletedObjectName(bucket) };
    await annotateBucket(this.#index, record, { type: "remove" });
  }

  async count(owner: string): Promise<number> {
    let count = 0;
    for await (const _ of this.#listKeys(ownerPrefix(owner))) count += 1;
    return count;
  }

  /** Returns the names of the records that are known to belong to users other than `owner`. */
  async findOfOthers(owner: string): Promise<ReadonlySet<string>> {
    const [own, others] = [new Set<string>(), new Set<string>()];
    for await (const key of this.#listKeys(PREFIX)) {
      const object = key.slice(key.indexOf("|") + 1);
      if (key.startsWith(ownerPrefix(owner))) own.add(object);
      else others.add(object);
    }
    // A stale entry can name an earlier owner of the same bucket.
    for (const object of own) others.delete(object);
    return others;
  }

  async *#listKeys(prefix: string): AsyncGenerator<string> {
    const from = utf8(prefix);
    for await (const { key } of this.#catalog.listOmapEntries({ from, until: prefixEnd(from) }))
      yield decodeUtf8(key);
  }
}
