/**
 * Derives the version of a key range from the stamps of its index shards (invariant P31).
 *
 * A shard's *stamp* is a change counter with the time of the last change. A range's *version* is a
 * string made of those stamps, and is unrelated to S3 versions. If it equals the version in the
 * previous backup, the range is not listed again. A range without a version is always listed.
 *
 * Each stamp is read once, in key order, and before the listing of its keys. A change that a
 * listing might miss therefore leaves a stamp that this backup has not seen.
 */
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import type { IndexPosition } from "../../../client/class/bucket-index/index-keys.ts";
import type { ByteString } from "../../../fs/store/schema.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import type { KeyRange } from "../../repository/tree.ts";
import { END_KEY, toByteString } from "./format.ts";

/** The tree writer asks only about ranges near the one that it lists, so older stamps are dropped. */
const MAX_KEPT_STAMPS = 8_192;
/** A range that spans more shards has no version, and so cannot displace the stamps of its own keys. */
const MAX_RANGE_SHARDS = 256;

interface StampedRange {
  readonly from: ByteString;
  readonly until: ByteString;
  version: string | undefined;
}

/** Calls must not overlap. */
export class ShardStamps {
  readonly #bucket: Bucket;
  readonly #atMs: number;
  /** Adjacent ranges, in ascending order. */
  readonly #ranges: StampedRange[] = [];
  /** The end of the last range. The stamps from this key onwards have not been read. */
  #end: ByteString = "";

  constructor(bucket: Bucket, atMs: number) {
    this.#bucket = bucket;
    this.#atMs = atMs;
  }

  /** Reads the stamps that are still missing. Returns undefined if the range has no version. */
  async readVersion({ from = "", until = END_KEY }: KeyRange): Promise<string | undefined> {
    const versions: string[] = [];
    for (let at = from; at < until;) {
      const range = await this.#readUpTo(at);
      if (range?.version === undefined || versions.length === MAX_RANGE_SHARDS) return undefined;
      versions.push(range.version);
      at = range.until;
    }
    return versions.join();
  }

  /** Call this before listing a page. It reads the stamps up to the shard that has `from`. */
  async beforeListing(from: IndexPosition): Promise<void> {
    await this.#readUpTo(toByteString(from));
  }

  /**
   * Call this with the end of each listed page. After a merge of shards, a page can include keys
   * whose stamp has not been read. It is too late to read that stamp, so those keys get no version.
   */
  afterListing(end: IndexPosition | undefined): void {
    const until = end ? toByteString(end) : END_KEY;
    if (until > this.#end) this.#append(until, undefined);
  }

  /**
   * Removes the version of the ranges that overlap these keys. Call this if a listing has undone a
   * change, because its items then differ from those that the stamp identifies.
   */
  invalidate(from: ByteString, until: ByteString): void {
    for (const range of this.#ranges)
      if (range.from < until && from < range.until) range.version = undefined;
  }

  /** Reads the stamps up to `key`, and returns its range. Undefined if that has been dropped. */
  async #readUpTo(key: ByteString): Promise<StampedRange | undefined> {
    while (this.#end <= key && this.#end !== END_KEY) await this.#readNext();
    return this.#ranges.findLast(({ from, until }) => from <= key && key < until);
  }

  async #readNext(): Promise<void> {
    const { id, index } = this.#bucket;
    const query = { bucket: id, from: Buffer.from(this.#end, "latin1") };
    const { from, to, stamp, expiresAtMs } = await index.listPage(indexClass.readStamp, query);
    const until = to ? toByteString(to) : END_KEY;
    // If an object in the shard may have expired, its visibility depends on the backup's time and
    // not only on the stamp. Such a shard gets no version, like an old one without a stamp.
    const isTimeless = stamp !== undefined && (expiresAtMs ?? Infinity) > this.#atMs;
    const version = JSON.stringify([toByteString(from), until, stamp?.count, stamp?.changedMs]);
    this.#append(until, isTimeless ? version : undefined);
  }

  #append(until: ByteString, version: string | undefined): void {
    this.#ranges.push({ from: this.#end, until, version });
    if (this.#ranges.length > MAX_KEPT_STAMPS) this.#ranges.shift();
    this.#end = until;
  }
}
