/**
 * The versions of one S3 key. The current version is in the key's current entry (see
 * index-keys.ts), and each noncurrent version has its own entry, newest first. All changes go
 * through `KeyVersions`, which keeps the entry, the shard's counters and the GC queue consistent
 * (invariant G2).
 */

import type {
  KeyMutation,
  VersionSelector,
} from "../../../client/class/bucket-index/index-class.ts";
import { noncurrentSuffix, sequenceSuffix } from "../../../client/class/bucket-index/index-keys.ts";
import {
  deferredDelete,
  detailsCodec,
  hasExtras,
  type IndexedVersion,
  indexedVersion,
  indexedVersionV1,
  type KeyEntry,
  keyEntry,
  keyEntryV1,
  type Segment,
  STRIPE_BYTES,
  type StoredDetails,
  type Stripes,
  stripeCount,
  type VersionSummary,
} from "../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { prefixEnd } from "../../../cluster/base/bytes.ts";
import { decode, encode, record, u53 } from "../../../cluster/wire/codec.ts";
import { extended, versioned } from "../../../cluster/wire/versioned.ts";
import { checkDeletable, type LockOverride } from "./object-lock.ts";
import { checkGatewayClock, type KeyOmap } from "./shard.ts";

export const entryCodec = extended(versioned(1, keyEntryV1), keyEntry, ({ version }) =>
  hasExtras(version),
);
export const noncurrentCodec = extended(versioned(1, indexedVersionV1), indexedVersion, hasExtras);
export const expiryCodec = versioned(1, record({ expiresAtMs: u53 }));
const EXPIRY_ENTRY_SIZE = encode(expiryCodec, { expiresAtMs: 0 }).byteLength;
export const deferredCodec = versioned(2, deferredDelete);

interface VersionChanges extends Pick<IndexedVersion, "extras"> {
  readonly stored?: StoredDetails;
  readonly storageClass?: string | undefined;
}

export class KeyVersions {
  readonly #omap: KeyOmap;
  #entry: KeyEntry | undefined;
  #entrySize: number;

  private constructor(omap: KeyOmap, stored: Uint8Array | undefined) {
    this.#omap = omap;
    this.#entry = stored && decode(entryCodec, stored);
    this.#entrySize = stored?.byteLength ?? 0;
  }

  static async read(omap: KeyOmap): Promise<KeyVersions> {
    return new KeyVersions(omap, await omap.get("e"));
  }

  get current(): IndexedVersion | undefined {
    return this.#entry?.version;
  }

  get hasNoncurrent(): boolean {
    return (this.#entry?.noncurrentCount ?? 0) > 0;
  }

  /** Whether at least `count` noncurrent versions are newer than the given version. */
  async hasNewerNoncurrent({ sequence }: IndexedVersion, count: number): Promise<boolean> {
    if (count === 0) return true;
    const until = this.#omap.omapKey("v", noncurrentSuffix(sequence));
    const range = { from: this.#omap.omapKey("v"), until, limit: count };
    return (await this.#omap.shard.context.getRange(range)).entries.length === count;
  }

  async find(selector: VersionSelector): Promise<IndexedVersion | undefined> {
    const { current } = this;
    if (selector.type === "current") return current;
    const sequence = selector.type === "null" ? this.#nullSequence() : selector.sequence;
    if (sequence === undefined) return undefined;
    if (sequence === current?.sequence) return current;
    return await this.#omap.read(noncurrentCodec, "v", noncurrentSuffix(sequence));
  }

  details({ isDeleteMarker, sequence }: IndexedVersion): Promise<StoredDetails | undefined> {
    if (isDeleteMarker) return Promise.resolve(undefined);
    return this.#omap.read(detailsCodec, "d", sequenceSuffix(sequence));
  }

  /**
   * Adds a current version, or a delete marker if `stored` is undefined. Unless versioning is
   * enabled, it replaces the null version.
   */
  async add(
    summary: VersionSummary,
    stored: StoredDetails | undefined,
    mutation: KeyMutation &
      Pick<IndexedVersion, "extras"> & { readonly hasDefaultRetention?: boolean | undefined },
  ): Promise<IndexedVersion> {
    const { shard } = this.#omap;
    // The gateway may have computed these dates by adding a period to its own clock.
    if (mutation.hasDefaultRetention || mutation.extras?.expiresAtMs !== undefined) {
      checkGatewayClock(shard.context, mutation.gatewayTimeMs);
    }
    const isNull = shard.header.versioning !== "enabled";
    const replaced = isNull ? await this.find({ type: "null" }) : undefined;
    if (replaced !== undefined) await this.remove(replaced, mutation);
    const sequence = shard.nextSequence();
    const version: IndexedVersion = {
      summary,
      sequence,
      modifiedAtMs: shard.timestampOf(mutation),
      isNull,
      isDeleteMarker: stored === undefined,
      isStriped: stored?.data.type === "striped",
      detailsSize: stored === undefined ? 0 : this.#setDetails(sequence, stored, 0),
      extras: mutation.extras,
    };
    this.#link(version);
    return version;
  }

  /** Adds an existing version. The key must have neither its sequence nor a second null version. */
  insert(version: IndexedVersion, stored: StoredDetails | undefined): void {
    if (stored !== undefined) this.#setDetails(version.sequence, stored, 0);
    this.#link(version);
  }

  #link(version: IndexedVersion): void {
    this.#updateExpiry(version.sequence, undefined, version);
    this.#count(version, 1);
    const before = this.#entry;
    if (before !== undefined && before.version.sequence > version.sequence) {
      this.#setNoncurrent(version);
      const nullSequence = version.isNull ? version.sequence : before.nullSequence;
      this.#setEntry({ ...before, noncurrentCount: before.noncurrentCount + 1, nullSequence });
      return;
    }
    if (before !== undefined) this.#setNoncurrent(before.version);
    this.#setEntry({
      version,
      noncurrentCount: before === undefined ? 0 : before.noncurrentCount + 1,
      nullSequence: this.#nullSequence(),
    });
  }

  /**
   * Removes a version and queues its stripes for garbage collection. Every deletion and overwrite
   * ends here, so this is where object lock is enforced (invariant G12).
   */
  async remove(version: IndexedVersion, mutation: KeyMutation & LockOverride): Promise<void> {
    checkDeletable(this.#omap.shard.context, version, mutation);
    const stored = version.isStriped ? await this.details(version) : undefined;
    if (stored?.data.type === "striped") deferSegments(this.#omap, stored.data.segments);
    await this.unlink(version);
  }

  /** Removes a version's entries, but keeps its stripes. */
  async unlink(version: IndexedVersion): Promise<void> {
    this.#updateExpiry(version.sequence, version, undefined);
    this.#removeDetails(version);
    this.#count(version, -1);
    const entry = assertDefined(this.#entry, "the key's current entry");
    const noncurrentCount = entry.noncurrentCount - 1;
    if (version.sequence !== entry.version.sequence) {
      this.#removeNoncurrent(version);
      const nullSequence = version.isNull ? undefined : entry.nullSequence;
      this.#setEntry({ ...entry, noncurrentCount, nullSequence });
      return;
    }
    if (entry.noncurrentCount === 0) {
      this.#omap.shard.removeOmapKey(this.#omap.omapKey("e"), this.#entrySize);
      this.#omap.shard.count({ keys: -1 });
      [this.#entry, this.#entrySize] = [undefined, 0];
      return;
    }
    const newest = await this.#readNewestNoncurrent();
    this.#removeNoncurrent(newest);
    const nullSequence = newest.isNull ? undefined : entry.nullSequence;
    this.#setEntry({ version: newest, noncurrentCount, nullSequence });
  }

  /** Replaces a version's details (such as its ACL or tags), its extras or its storage class. */
  amend(
    version: IndexedVersion,
    {
      stored,
      extras = version.extras,
      storageClass = version.summary.storageClass,
    }: VersionChanges,
  ): void {
    const { sequence, detailsSize: oldSize } = version;
    const detailsSize =
      stored === undefined ? oldSize : this.#setDetails(sequence, stored, oldSize);
    const amended = {
      ...version,
      summary: { ...version.summary, storageClass },
      detailsSize,
      extras,
    };
    this.#updateExpiry(sequence, version, amended);
    const entry = assertDefined(this.#entry, "the key's current entry");
    if (sequence === entry.version.sequence) this.#setEntry({ ...entry, version: amended });
    else this.#setNoncurrent(amended, encode(noncurrentCodec, version).byteLength);
  }

  /** Keeps one entry for each version with an expiry time, so that the expiry job reads no others. */
  #updateExpiry(sequence: number, before?: IndexedVersion, after?: IndexedVersion): void {
    const [old, expiresAtMs] = [before?.extras?.expiresAtMs, after?.extras?.expiresAtMs];
    if (old === expiresAtMs) return;
    const key = this.#omap.omapKey("t", sequenceSuffix(sequence));
    const oldSize = old === undefined ? 0 : EXPIRY_ENTRY_SIZE;
    if (expiresAtMs === undefined) this.#omap.shard.removeOmapKey(key, oldSize);
    else this.#omap.shard.setOmapValue(key, encode(expiryCodec, { expiresAtMs }), oldSize);
  }

  #nullSequence(): number | undefined {
    const entry = this.#entry;
    return entry?.version.isNull ? entry.version.sequence : entry?.nullSequence;
  }

  async #readNewestNoncurrent(): Promise<IndexedVersion> {
    const from = this.#omap.omapKey("v");
    const range = { from, until: prefixEnd(from), limit: 1 };
    const { entries } = await this.#omap.shard.context.getRange(range);
    return decode(
      noncurrentCodec,
      assertDefined(entries[0], "a noncurrent version (noncurrentCount is not zero)").value,
    );
  }

  #setEntry(entry: KeyEntry): void {
    const value = encode(entryCodec, entry);
    if (this.#entry === undefined) this.#omap.shard.count({ keys: 1 });
    this.#omap.shard.setOmapValue(this.#omap.omapKey("e"), value, this.#entrySize);
    [this.#entry, this.#entrySize] = [entry, value.byteLength];
  }

  #setNoncurrent(version: IndexedVersion, before = 0): void {
    const key = this.#omap.omapKey("v", noncurrentSuffix(version.sequence));
    this.#omap.shard.setOmapValue(key, encode(noncurrentCodec, version), before);
  }

  #removeNoncurrent(version: IndexedVersion): void {
    const key = this.#omap.omapKey("v", noncurrentSuffix(version.sequence));
    this.#omap.shard.removeOmapKey(key, encode(noncurrentCodec, version).byteLength);
  }

  #setDetails(sequence: number, stored: StoredDetails, before: number): number {
    const value = encode(detailsCodec, stored);
    this.#omap.shard.setOmapValue(this.#omap.omapKey("d", sequenceSuffix(sequence)), value, before);
    return value.byteLength;
  }

  #removeDetails({ sequence, isDeleteMarker, detailsSize }: IndexedVersion): void {
    if (isDeleteMarker) return;
    this.#omap.shard.removeOmapKey(this.#omap.omapKey("d", sequenceSuffix(sequence)), detailsSize);
  }

  #count({ isDeleteMarker, summary: { size } }: IndexedVersion, by: 1 | -1): void {
    if (isDeleteMarker) return;
    this.#omap.shard.count({ objects: by, bytes: by * size });
  }
}

/** Queues the stripes of a removed version, or of removed parts, for garbage collection. */
export function deferSegments(
  omap: KeyOmap,
  segments: readonly Pick<Segment, "stripes" | "size" | "runs">[],
): void {
  if (segments.length === 0) return;
  const stripes = segments.map((each) => ({ id: each.stripes, count: stripeCount(each) }));
  deferDelete(omap, stripes, { bytes: segments.reduce((sum, { size }) => sum + size, 0) });
}

/**
 * Queues the segments that a transition has replaced. A read pins only the first segment of its
 * manifest, so the entry also names that segment, with no stripes to delete (invariant G31).
 */
export function deferMovedSegments(
  omap: KeyOmap,
  moved: readonly Segment[],
  [first]: readonly Segment[],
): void {
  if (first === undefined || moved.length === 0) return;
  deferSegments(omap, [{ stripes: first.stripes, size: 0 }, ...moved]);
}

function maxStripeBytes(stripes: readonly Stripes[]): number {
  return stripes.reduce((sum, { count }) => sum + count * STRIPE_BYTES, 0);
}

/** Queues stripes for garbage collection. Set `needsSecondPass` if their writer may be running. */
export function deferDelete(
  omap: KeyOmap,
  stripes: readonly Stripes[],
  { needsSecondPass = false, queuedAtMs = omap.shard.wallMs, bytes = maxStripeBytes(stripes) } = {},
) {
  const { shard } = omap;
  const deferred = { stripes, queuedAtMs, needsSecondPass, bytes };
  const key = omap.omapKey("x", sequenceSuffix(shard.nextSequence()));
  shard.setOmapValue(key, encode(deferredCodec, deferred), 0);
  return { omapKey: key, stripes, bytes };
}

/** The summary of a delete marker, which has only an owner. */
export function deleteMarkerSummary(owner: string): VersionSummary {
  return { size: 0, etag: "", owner, storageClass: "", checksum: "" };
}
