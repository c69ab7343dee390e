/**
 * The versions of a key: the current one in its entry, the others behind it from new to old. Whatever changes them goes through
 * here, so entry, counters and what is left to delete always agree.
 */
import { present } from "../../../cluster/base/assert.ts";
import { prefixEnd } from "../../../cluster/base/bytes.ts";
import type {
  KeyMutation,
  WhichVersion,
} from "../../../cluster/client/class/bucket-index/index-class.ts";
import {
  olderSuffix,
  sequenceSuffix,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import {
  deferredDelete,
  deferredDeleteV1,
  type IndexedVersion,
  indexedVersion,
  type KeyEntry,
  keyEntry,
  type Segment,
  type ShownVersion,
  STRIPE_BYTES,
  type StoredDetails,
  type Stripes,
  storedDetails,
  stripeCount,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { KeyRows } from "./shard.ts";

export const entryRow = versioned(1, keyEntry);
export const olderRow = versioned(1, indexedVersion);
export const detailsRow = versioned(1, storedDetails);
export const deferredRow = versioned(2, deferredDelete, {
  previous: versioned(1, deferredDeleteV1),
  migrate: (old) => ({ ...old, bytes: maxBytesOf(old.stripes) }),
});

export class KeyVersions {
  readonly #rows: KeyRows;
  #entry: KeyEntry | undefined;
  #entrySize: number;

  private constructor(rows: KeyRows, stored: Uint8Array | undefined) {
    this.#rows = rows;
    this.#entry = stored && decode(entryRow, stored);
    this.#entrySize = stored?.byteLength ?? 0;
  }

  static async read(rows: KeyRows): Promise<KeyVersions> {
    return new KeyVersions(rows, await rows.get("e"));
  }

  get current(): IndexedVersion | undefined {
    return this.#entry?.version;
  }

  get hasNoncurrent(): boolean {
    return (this.#entry?.olderCount ?? 0) > 0;
  }

  /** Whether at least `count` noncurrent versions are newer than the given version. */
  async hasNewerNoncurrent({ sequence }: IndexedVersion, count: number): Promise<boolean> {
    if (count === 0) return true;
    const until = this.#rows.rowKey("v", olderSuffix(sequence));
    const range = { from: this.#rows.rowKey("v"), until, limit: count };
    return (await this.#rows.shard.context.getRange(range)).rows.length === count;
  }

  async find(which: WhichVersion): Promise<IndexedVersion | undefined> {
    const { current } = this;
    if (which.type === "current") return current;
    const sequence = which.type === "null" ? this.#nullSequence() : which.sequence;
    if (sequence === undefined) return undefined;
    if (sequence === current?.sequence) return current;
    return await this.#rows.read(olderRow, "v", olderSuffix(sequence));
  }

  details({ isDeleteMarker, sequence }: IndexedVersion): Promise<StoredDetails | undefined> {
    if (isDeleteMarker) return Promise.resolve(undefined);
    return this.#rows.read(detailsRow, "d", sequenceSuffix(sequence));
  }

  /** A new current version; without details it is a delete marker. Where no versions are kept it replaces what it finds. */
  async add(
    shown: ShownVersion,
    stored: StoredDetails | undefined,
    mutation: KeyMutation,
  ): Promise<IndexedVersion> {
    const { shard } = this.#rows;
    const isNull = shard.header.versioning !== "enabled";
    const replaced = isNull ? await this.find({ type: "null" }) : undefined;
    if (replaced !== undefined) await this.remove(replaced);
    const sequence = shard.nextSequence();
    const version: IndexedVersion = {
      shown,
      sequence,
      modifiedMs: shard.timestampOf(mutation),
      isNull,
      isDeleteMarker: stored === undefined,
      isStriped: stored?.data.type === "striped",
      detailsSize: stored === undefined ? 0 : this.#setDetails(sequence, stored, 0),
    };
    this.#count(version, 1);
    const before = this.#entry;
    if (before !== undefined) this.#setOlder(before.version);
    this.#setEntry({
      version,
      olderCount: before === undefined ? 0 : before.olderCount + 1,
      nullSequence: this.#nullSequence(),
    });
    return version;
  }

  /** Its stripes are deleted when nobody can be reading them any more. */
  async remove(version: IndexedVersion): Promise<void> {
    await this.#removeDetails(version);
    this.#count(version, -1);
    const entry = present(this.#entry, "the entry of a key with a version");
    const olderCount = entry.olderCount - 1;
    if (version.sequence !== entry.version.sequence) {
      this.#removeOlder(version);
      const nullSequence = version.isNull ? undefined : entry.nullSequence;
      this.#setEntry({ ...entry, olderCount, nullSequence });
      return;
    }
    if (entry.olderCount === 0) {
      this.#rows.shard.removeRow(this.#rows.rowKey("e"), this.#entrySize);
      this.#rows.shard.count({ keys: -1 });
      [this.#entry, this.#entrySize] = [undefined, 0];
      return;
    }
    const newest = await this.#newestOlder();
    this.#removeOlder(newest);
    const nullSequence = newest.isNull ? undefined : entry.nullSequence;
    this.#setEntry({ version: newest, olderCount, nullSequence });
  }

  /** Other details for the same bytes. */
  amend(version: IndexedVersion, stored: StoredDetails): void {
    const detailsSize = this.#setDetails(version.sequence, stored, version.detailsSize);
    const amended = { ...version, detailsSize };
    const entry = present(this.#entry, "the entry of a key with a version");
    if (version.sequence === entry.version.sequence) this.#setEntry({ ...entry, version: amended });
    // Its size is that of the one before: only a number in it differs.
    else this.#setOlder(amended, encode(olderRow, version).byteLength);
  }

  #nullSequence(): number | undefined {
    const entry = this.#entry;
    return entry?.version.isNull ? entry.version.sequence : entry?.nullSequence;
  }

  async #newestOlder(): Promise<IndexedVersion> {
    const from = this.#rows.rowKey("v");
    const range = { from, until: prefixEnd(from), limit: 1 };
    const { rows } = await this.#rows.shard.context.getRange(range);
    return decode(olderRow, present(rows[0], "an older version that the entry counts").value);
  }

  #setEntry(entry: KeyEntry): void {
    const value = encode(entryRow, entry);
    if (this.#entry === undefined) this.#rows.shard.count({ keys: 1 });
    this.#rows.shard.setRow(this.#rows.rowKey("e"), value, this.#entrySize);
    [this.#entry, this.#entrySize] = [entry, value.byteLength];
  }

  #setOlder(version: IndexedVersion, before = 0): void {
    const key = this.#rows.rowKey("v", olderSuffix(version.sequence));
    this.#rows.shard.setRow(key, encode(olderRow, version), before);
  }

  #removeOlder(version: IndexedVersion): void {
    const key = this.#rows.rowKey("v", olderSuffix(version.sequence));
    this.#rows.shard.removeRow(key, encode(olderRow, version).byteLength);
  }

  #setDetails(sequence: number, stored: StoredDetails, before: number): number {
    const value = encode(detailsRow, stored);
    this.#rows.shard.setRow(this.#rows.rowKey("d", sequenceSuffix(sequence)), value, before);
    return value.byteLength;
  }

  async #removeDetails(version: IndexedVersion): Promise<void> {
    const { sequence, isDeleteMarker, isStriped, detailsSize } = version;
    if (isDeleteMarker) return;
    if (isStriped) {
      const stored = await this.details(version);
      if (stored?.data.type === "striped") {
        deferSegments(this.#rows, stored.data.segments);
      }
    }
    this.#rows.shard.removeRow(this.#rows.rowKey("d", sequenceSuffix(sequence)), detailsSize);
  }

  #count({ isDeleteMarker, shown: { size } }: IndexedVersion, by: 1 | -1): void {
    if (isDeleteMarker) return;
    this.#rows.shard.count({ objects: by, bytes: by * size });
  }
}

/** Queues the stripes of a removed version, or of removed parts, for garbage collection. */
export function deferSegments(
  rows: KeyRows,
  segments: readonly Pick<Segment, "stripes" | "size">[],
): void {
  if (segments.length === 0) return;
  const stripes = segments.map(({ stripes: id, size }) => ({ id, count: stripeCount(size) }));
  deferDelete(rows, stripes, { bytes: segments.reduce((sum, { size }) => sum + size, 0) });
}

function maxBytesOf(stripes: readonly Stripes[]): number {
  return stripes.reduce((sum, { count }) => sum + count * STRIPE_BYTES, 0);
}

/** `repeats`: somebody may still be writing them. */
export function deferDelete(
  rows: KeyRows,
  stripes: readonly Stripes[],
  { repeats = false, sinceMs = rows.shard.wallMs, bytes = maxBytesOf(stripes) } = {},
): void {
  const { shard } = rows;
  const deferred = { stripes, sinceMs, repeats, bytes };
  const key = rows.rowKey("x", sequenceSuffix(shard.nextSequence()));
  shard.setRow(key, encode(deferredRow, deferred), 0);
}

/** A delete marker shows nothing but who made it. */
export function markerBy(owner: string): ShownVersion {
  return { size: 0, etag: "", owner, storageClass: "", checksum: "" };
}
