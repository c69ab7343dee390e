/** Adds a version from stored data and metadata, without decrypting it (invariant H6). */
import { hash } from "node:crypto";
import {
  type CopiedVersion,
  indexClass,
  type KeyMutation,
} from "../../client/class/bucket-index/index-class.ts";
import {
  originalStripesId,
  poolOfStripes,
  type Segment,
  type StoredDetails,
  type VersionExtras,
  type VersionSummary,
} from "../../client/class/bucket-index/index-values.ts";
import type { ClassMethod } from "../../client/class/class-method.ts";
import type { ByteRange } from "../../client/striping.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { privateAcl } from "../s3/access/acl.ts";
import { storedAcl } from "../s3/handlers/stored-settings.ts";
import { capRetention, withDefaultRetention } from "../service/object-lock.ts";
import { partMetadata, uploadMetadata } from "../service/object-metadata.ts";
import type { ObjectServiceOptions } from "../service/object-service.ts";
import { SegmentCopier } from "../service/segment-copier.ts";
import { retryOnConflict } from "../service-error.ts";
import { type Bucket, cachePerBucket } from "../store/buckets.ts";

export interface StoredVersion extends StoredDetails {
  readonly summary: VersionSummary;
  readonly extras: VersionExtras | undefined;
  /** A copy keeps its ID, owner, ACL and lock, and causes no notification. */
  readonly copy?: CopiedVersion;
}

/** Returns the stored bytes for a range of a segment's plaintext. */
export type ReadSegment = (segment: Segment, range: ByteRange) => Promise<Uint8Array>;

export const withoutNotifications = cachePerBucket((bucket): Bucket => {
  const settings = new Map([...bucket.settings].filter(([name]) => name !== "notification"));
  return { ...bucket, settings };
});

/** The new version belongs to the bucket's owner, is private, and gets the default retention. */
export class VersionWriter {
  readonly #gateway: ObjectServiceOptions;
  readonly #bucket: Bucket;
  readonly #key: string;
  readonly #version: StoredVersion;

  constructor(gateway: ObjectServiceOptions, bucket: Bucket, key: string, version: StoredVersion) {
    this.#gateway = gateway;
    this.#bucket = bucket;
    this.#key = key;
    this.#version = version;
  }

  /** Takes over the data of a change of the same key. Throws CONFLICT if it no longer has it. */
  async revive(holder: number) {
    const { buckets } = this.#gateway;
    const current = await buckets.refresh(this.#bucket);
    return await buckets.mutate(current, indexClass.revive, this.#key, {
      holder,
      ...this.#describe(current),
    });
  }

  async copy(read: ReadSegment) {
    let { data } = this.#version;
    if (data.type === "striped") {
      const [first, second] = data.segments;
      if (second !== undefined) return await this.#copyParts(data.segments, read);
      data = { type: "striped", segments: first ? [await this.#copySegment(first, read)] : [] };
    }
    return await this.#mutate(indexClass.put, (current) => ({ data, ...this.#describe(current) }));
  }

  /** One transaction cannot consume 10,000 intents, so the segments become parts of an upload. */
  async #copyParts(segments: readonly Segment[], read: ReadSegment) {
    const { summary, details } = this.#version;
    // With a fixed ID, the next attempt reuses an upload that a crash has left behind.
    const upload = `restore.${hash("md5", originalStripesId(segments[0]?.stripes ?? ""))}`;
    await this.#mutate(indexClass.beginUpload, ({ owner }) => {
      const metadata = encode(uploadMetadata, { headers: new Map(), initiator: owner });
      return {
        upload,
        owner,
        storageClass: summary.storageClass,
        details: { metadata, acl: EMPTY_BYTES, tags: details.tags },
      };
    });
    try {
      const parts: { number: number; stripes: string }[] = [];
      for (const segment of segments) {
        const { stripes, size, part: number } = await this.#copySegment(segment, read);
        const part = { size, etag: "", checksum: encode(partMetadata, {}), stripes };
        await this.#mutate(indexClass.putPart, () => ({ upload, number, part }));
        parts.push({ number, stripes });
      }
      return await this.#mutate(indexClass.completeUpload, (current) => ({
        upload,
        parts,
        ...this.#describe(current),
      }));
    } catch (error) {
      await this.#mutate(indexClass.abortUpload, () => ({ upload })).catch(() => {});
      throw error;
    }
  }

  async #copySegment(segment: Segment, read: ReadSegment): Promise<Segment> {
    const copier = new SegmentCopier(this.#gateway, this.#bucket, this.#key);
    const pool = poolOfStripes(segment.stripes);
    const stripes = await copier.copy(segment, { pool, read: (range) => read(segment, range) });
    return { stripes, size: segment.size, part: segment.part };
  }

  #describe(current: Bucket) {
    const { summary, details, extras, copy } = this.#version;
    if (copy !== undefined) return { summary, details, extras, copy };
    const { owner } = current;
    const wanted = withDefaultRetention(extras?.lock, current, this.#gateway.clock.wallMs());
    const lock = capRetention(wanted, this.#gateway);
    return {
      summary: { ...summary, owner },
      details: { ...details, acl: encode(storedAcl, privateAcl(owner)) },
      extras: { ...extras, lock },
      hasDefaultRetention: lock !== extras?.lock || undefined,
    };
  }

  #mutate<Input extends KeyMutation, Output>(
    method: ClassMethod<Input, Output>,
    prepare: (current: Bucket) => Omit<Input, keyof KeyMutation>,
  ): Promise<Output> {
    const { buckets } = this.#gateway;
    return retryOnConflict(async () => {
      const current = await buckets.refresh(this.#bucket);
      const bucket = this.#version.copy ? withoutNotifications(current) : current;
      return await buckets.mutate(bucket, method, this.#key, prepare(current));
    });
  }
}
