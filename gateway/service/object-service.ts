/**
 * Object operations that do not depend on the client protocol: look up, read, write, copy and
 * delete. It corresponds to the layer below RGW's S3 and Swift front ends. Expected failures are
 * ServiceErrors; errors thrown by the caller's callbacks pass through unchanged.
 *
 * A write stores its data first and then commits with one call to the bucket index (invariant G4).
 * The service knows nothing about permissions, and stores ACLs and tags as opaque bytes. Instead,
 * the caller passes a CommitGuard, which is run against the current bucket settings just before
 * the commit. The index rejects the commit if those settings have changed since (invariant G1).
 */
import { utf8Size } from "../../cluster/base/bytes.ts";
import {
  type IndexCondition,
  indexClass,
  type SplitNeed,
  type VersionSelector,
} from "../../cluster/client/class/bucket-index/index-class.ts";
import {
  type IndexedVersion,
  isExpired,
  MAX_LISTED_TYPE_SIZE,
  type ObjectData,
  type VersionDetails,
  type VersionExtras,
} from "../../cluster/client/class/bucket-index/index-rows.ts";
import { decode, encode, type TypeOf } from "../../cluster/wire/codec.ts";
import { retryOnConflict, ServiceError } from "../service-error.ts";
import type { Bucket, Buckets } from "../store/buckets.ts";
import { isIndexError, toServiceError } from "../store/operation.ts";
import type { ReadTracker } from "../store/read-tracker.ts";
import { type ByteRange, readStripes } from "../store/stripes.ts";
import {
  type ByteSource,
  CopyReader,
  type DataOptions,
  type Hasher,
  storeBody,
  storeStripes,
  withQuota,
} from "./object-data.ts";
import { withDefaultRetention } from "./object-lock.ts";
import { type ObjectMetadata, objectMetadata, partChecksum } from "./object-metadata.ts";
import { type FindClassPool, resolveStorageClass } from "./storage-classes.ts";

export interface ObjectServiceOptions extends DataOptions {
  readonly buckets: Buckets;
  readonly readers: ReadTracker;
  readonly findClassPool: FindClassPool;
  /** Whether the cluster has enabled the feature `gateway-extensions`. */
  readonly hasExtensions: () => boolean;
}

/** Authorizes a request again at commit time, which can be long after it was first authorized. */
export interface CommitGuard {
  /**
   * The bucket that the request first resolved. The request never commits to a bucket that was
   * re-created with the same name.
   */
  readonly boundBucket: Bucket;
  /** Throws unless the request is still allowed. Called before each commit attempt. */
  reauthorize(current: Bucket): void;
}

export interface FoundVersion {
  readonly version: IndexedVersion;
  readonly isCurrent: boolean;
  /** Undefined for a delete marker. */
  readonly content: VersionContent | undefined;
}

export interface VersionContent {
  readonly data: ObjectData;
  readonly metadata: ObjectMetadata;
  /** The metadata, ACL and tags as the index stores them. */
  readonly details: VersionDetails;
}

/** What is needed to read the bytes of a version. */
export type ReadableContent = Pick<VersionContent, "data" | "metadata">;

/** Where and how the data of a write is stored. It is known before the body is read. */
export interface WriteTarget {
  readonly key: string;
  readonly storageClass: string;
}

export interface ObjectBody {
  readonly source: ByteSource;
  /** Undefined if the length is not known in advance. */
  readonly size: number | undefined;
}

/** Opens a range of a copy source. The bytes are also fed to `hashers` as they are read. */
export type OpenRange = (range: ByteRange, hashers: readonly Hasher[]) => ObjectBody;

export interface NewVersion {
  readonly size: number;
  readonly etag: string;
  readonly metadata: ObjectMetadata;
  readonly tags: Uint8Array;
  /** The caller must have checked `requireExtensions`. The bucket's default retention is added. */
  readonly extras?: Omit<VersionExtras, "contentType"> | undefined;
  /** Evaluated by the index, atomically with the commit. */
  readonly condition: IndexCondition | undefined;
  /** Called for each commit attempt, because bucket settings affect the ACL. May throw to abort. */
  resolveAcl(current: Bucket): { readonly owner: string; readonly acl: Uint8Array };
}

export interface NewPart {
  readonly etag: string;
  readonly checksum: TypeOf<typeof partChecksum>;
}

export interface Deletion {
  readonly selector: VersionSelector;
  readonly condition: IndexCondition | undefined;
  /** The owner of the delete marker, if one is created. */
  readonly owner: string;
  /** The caller must have checked that the requester may bypass governance retention. */
  readonly bypassesGovernance?: true | undefined;
}

export class ObjectService {
  readonly #options: ObjectServiceOptions;

  constructor(options: ObjectServiceOptions) {
    this.#options = options;
  }

  get hasExtensions(): boolean {
    return this.#options.hasExtensions();
  }

  /** Throws FEATURE_DISABLED while the cluster may have daemons that cannot handle `subject`. */
  requireExtensions(subject: string): void {
    if (this.hasExtensions) return;
    const message = `${subject} needs the cluster feature gateway-extensions. Finish upgrading the cluster.`;
    throw new ServiceError("FEATURE_DISABLED", message);
  }

  /** Returns undefined for the default data pool. Throws UNKNOWN_STORAGE_CLASS. */
  resolveStorageClass(name: string) {
    const pool = resolveStorageClass(name, this.#options.findClassPool);
    if (pool !== undefined) this.requireExtensions(`Storage class ${name}`);
    return pool;
  }

  /** Returns undefined if the key or version does not exist, or has expired. */
  async lookUp(
    bucket: Bucket,
    key: string,
    selector: VersionSelector,
  ): Promise<FoundVersion | undefined> {
    try {
      const found = await bucket.index.callByKey(indexClass.get, key, { selector });
      const { version, isCurrent, stored } = found;
      if (isExpired(version, this.#options.clock.wallMs())) return undefined;
      const content = stored && {
        data: stored.data,
        details: stored.details,
        metadata: decode(objectMetadata, stored.details.metadata),
      };
      return { version, isCurrent, content };
    } catch (error) {
      if (isIndexError(error, "NO_KEY", "NO_VERSION")) return undefined;
      throw toServiceError(error, key);
    }
  }

  /**
   * Reads a byte range. `select` looks up the version, authorizes the read and chooses the range.
   * The data is protected from garbage collection from before the lookup until the body ends
   * (invariant G7), so the caller must start iterating over a streamed body.
   */
  async read<Selection extends ReadableContent & { readonly range: ByteRange }>(
    select: () => Promise<Selection>,
  ): Promise<{ selection: Selection; body: Uint8Array | AsyncIterable<Uint8Array> }> {
    const { readers, stripes } = this.#options;
    const read = readers.begin();
    const selection = await select().catch((error: unknown) => {
      readers.end(read);
      throw error;
    });
    const { data, range } = selection;
    readers.pin(read, data);
    const body =
      data.type === "inline"
        ? data.bytes.subarray(range.offset, range.offset + range.length)
        : readers.endAfter(read, readStripes(stripes, data.segments, range));
    return { selection, body };
  }

  /**
   * Runs a copy. `findSource` looks up and authorizes the source, which is then protected from
   * garbage collection until `write` has finished. `write` opens a range of it and passes that to
   * `put` or `putPart`. The bytes are always copied: no two versions share a stripe.
   */
  copy<Source extends ReadableContent, T>(
    findSource: () => Promise<Source>,
    write: (source: Source, open: OpenRange) => Promise<T>,
  ): Promise<T> {
    const { readers, stripes } = this.#options;
    return readers.withRead(async (read) => {
      const source = await findSource();
      readers.pin(read, source.data);
      return await write(source, (range, hashers) => ({
        source: new CopyReader(stripes, source.data, range, hashers),
        size: range.length,
      }));
    });
  }

  /**
   * Stores a body and commits it as the current version of its key. `describe` is called when the
   * body has been read, and must verify it: nothing is committed if it throws.
   */
  put(
    guard: CommitGuard,
    target: WriteTarget,
    body: ObjectBody,
    describe: () => NewVersion | Promise<NewVersion>,
  ) {
    const options = this.#options;
    const { key } = target;
    const pool = this.resolveStorageClass(target.storageClass);
    return withQuota({ options, bucket: guard.boundBucket, key, pool }, 1, async (write) => {
      const data = await storeBody(write, body.source, body.size);
      const newVersion = await describe();
      await write.reserve(newVersion.size);
      const { version, modifiedAtMs, splitNeed } = await this.commit(guard, (current) => {
        const input = { data, ...this.#toIndexEntry(target, newVersion, current) };
        return options.buckets.mutate(current, indexClass.put, key, input);
      });
      this.#splitIfNeeded(write.bucket, key, splitNeed);
      return { newVersion, version, modifiedAtMs };
    });
  }

  /** Like `put`, for one part of a multipart upload. Parts are never stored inline. */
  putPart<Part extends NewPart>(
    guard: CommitGuard,
    {
      key,
      storageClass,
      upload,
      number,
    }: WriteTarget & { readonly upload: string; readonly number: number },
    body: ObjectBody,
    describe: () => Part | Promise<Part>,
  ) {
    const options = this.#options;
    const pool = this.resolveStorageClass(storageClass);
    return withQuota({ options, bucket: guard.boundBucket, key, pool }, 0, async (write) => {
      const { id: stripes, size } = await storeStripes(write, body.source, { size: body.size });
      const newPart = await describe();
      const { etag, checksum } = newPart;
      const part = { size, etag, checksum: encode(partChecksum, checksum), stripes };
      await write.reserve(size);
      const { modifiedAtMs } = await this.commit(guard, (current) =>
        options.buckets.mutate(current, indexClass.putPart, key, { upload, number, part }),
      );
      return { newPart, modifiedAtMs };
    });
  }

  /** Commits the listed parts of a multipart upload as the current version of its key. */
  async completeUpload(
    guard: CommitGuard,
    target: WriteTarget,
    manifest: Pick<TypeOf<typeof indexClass.completeUpload.input>, "upload" | "parts">,
    newVersion: NewVersion,
  ) {
    const options = this.#options;
    const bucket = guard.boundBucket;
    const { key } = target;
    const { version, splitNeed } = await withQuota({ options, bucket, key }, 1, async (write) => {
      // The parts already count towards the byte quota.
      await write.reserve(0);
      return await this.commit(guard, (current) => {
        const input = { ...manifest, ...this.#toIndexEntry(target, newVersion, current) };
        return options.buckets.mutate(current, indexClass.completeUpload, key, input);
      });
    });
    this.#splitIfNeeded(bucket, key, splitNeed);
    return version;
  }

  /**
   * Removes a version or creates a delete marker, and returns it along with the bucket settings
   * that applied. `prepare` runs in each commit attempt and can make further permission checks.
   */
  delete(
    guard: CommitGuard,
    key: string,
    prepare: (current: Bucket) => Deletion | Promise<Deletion>,
  ) {
    return this.commit(guard, async (bucket) => {
      const { version } = await this.#options.buckets
        .mutate(bucket, indexClass.remove, key, await prepare(bucket))
        .catch((error: unknown) => {
          throw toServiceError(error, key);
        });
      return { bucket, version };
    });
  }

  /**
   * Replaces the headers and the expiry time of a version that was looked up in `current`. Call it
   * within `commit`: it throws CONFLICT if the version has been replaced.
   */
  async replaceHeaders(
    current: Bucket,
    {
      key,
      version,
      content,
    }: { readonly key: string; readonly version: IndexedVersion; readonly content: VersionContent },
    { headers, expiresAtMs }: Pick<ObjectMetadata, "headers"> & Pick<VersionExtras, "expiresAtMs">,
  ): Promise<void> {
    this.requireExtensions("Changing the metadata of an object");
    const input = {
      sequence: version.sequence,
      expected: content.details,
      metadata: encode(objectMetadata, { ...content.metadata, headers }),
      extras: { ...version.extras, expiresAtMs, contentType: listedContentType(headers) },
    };
    await this.#options.buckets
      .mutate(current, indexClass.setMetadata, key, input)
      .catch((error: unknown) => {
        throw toServiceError(error, key);
      });
  }

  /**
   * Commits any mutation of the bucket or one of its keys. `apply` receives the current bucket
   * settings; it must make any permission checks that the guard does not, and pass the same
   * settings to `Buckets`. If the settings change in the meantime, the mutation fails with
   * CONFLICT, and the guard and `apply` run again.
   */
  commit<T>(guard: CommitGuard, apply: (current: Bucket) => Promise<T>): Promise<T> {
    return retryOnConflict(async () => {
      const current = await this.#options.buckets.refresh(guard.boundBucket);
      guard.reauthorize(current);
      return await apply(current);
    });
  }

  /** Splits in the background. A split that fails is retried after the next write to the shard. */
  #splitIfNeeded({ index, name }: Bucket, key: string, need: SplitNeed): void {
    index.setThrottled(key, need !== "none");
    if (need === "none") return;
    index.split(key, { isOverdue: need === "overdue" }).catch((error: unknown) => {
      this.#options.log.warn(`failed to split an index shard of bucket ${name}`, { error });
    });
  }

  #toIndexEntry({ storageClass }: WriteTarget, version: NewVersion, current: Bucket) {
    const { size, etag, metadata, tags, condition, extras } = version;
    const { clock } = this.#options;
    const { owner, acl } = version.resolveAcl(current);
    const { algorithm, type } = metadata.checksum ?? {};
    const checksum = algorithm === undefined ? "" : `${algorithm} ${type}`;
    const lock = withDefaultRetention(extras?.lock, current, clock.wallMs());
    // This gateway's map may be older than that of the gateway that set the default retention.
    const isExtended = this.hasExtensions || lock !== undefined || extras !== undefined;
    return {
      summary: { size, etag, owner, storageClass, checksum },
      details: { metadata: encode(objectMetadata, metadata), acl, tags },
      condition,
      extras: isExtended
        ? {
            lock,
            expiresAtMs: extras?.expiresAtMs,
            largeObject: extras?.largeObject,
            contentType: listedContentType(metadata.headers),
          }
        : undefined,
    };
  }
}

function listedContentType(headers: ObjectMetadata["headers"]): string | undefined {
  const type = headers.get("content-type");
  return type !== undefined && utf8Size(type) <= MAX_LISTED_TYPE_SIZE ? type : undefined;
}
