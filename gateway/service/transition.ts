/**
 * Moves one version to another storage class (invariants G30 and G31).
 *
 *   record an intent -> copy a segment's stripes under a new ID -> swap the segment in the index
 *
 * Stripes are copied as they are stored, so a transition needs no encryption key. A multipart
 * version moves in batches of segments, and an interruption loses only the current batch. Garbage
 * collection removes the copies of a failed batch when their intents expire.
 */
import { createHash } from "node:crypto";
import { indexClass, type VersionSelector } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexedVersion,
  poolOfStripes,
  type Segment,
  type StoredDetails,
} from "../../client/class/bucket-index/index-values.ts";
import { MAX_MOVED_SEGMENTS } from "../../client/class/bucket-index/relocation-class.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { decode } from "../../cluster/wire/codec.ts";
import { retryOnConflict, ServiceError } from "../service-error.ts";
import type { Bucket } from "../store/buckets.ts";
import { isIndexError } from "../store/operation.ts";
import { readSmallRange, type StripePool } from "../store/stripes.ts";
import { hasMd5Form, objectMetadata } from "./object-metadata.ts";
import type { ObjectServiceOptions } from "./object-service.ts";
import { CIPHERTEXT, SegmentCopier, type SegmentCopy } from "./segment-copier.ts";
import { resolveStorageClass } from "./storage-classes.ts";

/** Each commit rewrites a manifest of up to 1 MiB, so small parts are committed together. */
const BATCH_BYTES = 256 << 20;

export interface TransitionOptions {
  readonly gateway: Pick<
    ObjectServiceOptions,
    "buckets" | "readers" | "stripes" | "findClassPool" | "clock" | "newId"
  >;
  /** Returns why transitions must not write to the pool now, if there is a reason. */
  readonly findPoolProblem: (pool: PoolId) => string | undefined;
  /** Awaited before each window and each commit. Throws to abandon the transition. */
  readonly pace: () => Promise<void>;
  readonly batchBytes?: number;
}

export interface TransitionRequest {
  readonly bucket: Bucket;
  readonly key: string;
  readonly selector: VersionSelector;
  /** Returns the class that the version should have, or undefined to leave it alone. */
  selectClass(current: Bucket, tags: Uint8Array): string | undefined;
}

/** No version can move to the class at present. */
export class ClassUnavailableError extends Error {
  override readonly name = "ClassUnavailableError";
  readonly storageClass: string;

  constructor(storageClass: string, cause: unknown) {
    super(
      `cannot write to class ${storageClass}: ${cause instanceof Error ? cause.message : cause}`,
      { cause },
    );
    this.storageClass = storageClass;
  }
}

export function poolOfClass({ gateway }: Pick<TransitionOptions, "gateway">, name: string): PoolId {
  return resolveStorageClass(name, gateway.findClassPool) ?? gateway.stripes.pool;
}

/** Moves one batch. Returns the bytes that remain, or undefined if no further call is needed. */
export async function transitionVersion(
  options: TransitionOptions,
  request: TransitionRequest,
): Promise<number | undefined> {
  const { readers } = options.gateway;
  const { bucket, key, selector } = request;
  try {
    return await readers.withRead(async (read) => {
      const { version, stored } = await bucket.index.callByKey(indexClass.get, key, { selector });
      if (stored === undefined)
        throw new ServiceError("DATA_DAMAGED", "The version has no manifest.");
      readers.pin(read, stored.data);
      const storageClass = request.selectClass(bucket, stored.details.tags);
      if (storageClass === undefined) return undefined;
      return await new Transition(options, { version, stored, storageClass, ...request }).run();
    });
  } catch (error) {
    if (!isIndexError(error, "NO_VERSION")) throw error;
    return undefined;
  }
}

interface TransitionPlan extends TransitionRequest {
  readonly version: IndexedVersion;
  readonly stored: StoredDetails;
  readonly storageClass: string;
}

class Transition {
  readonly #options: TransitionOptions;
  readonly #plan: TransitionPlan;
  readonly #pool: PoolId;
  readonly #copier: SegmentCopier;

  constructor(options: TransitionOptions, plan: TransitionPlan) {
    this.#options = options;
    this.#plan = plan;
    this.#pool = poolOfClass(options, plan.storageClass);
    this.#copier = new SegmentCopier(options.gateway, plan.bucket, plan.key);
  }

  async run(): Promise<number | undefined> {
    const { gateway, batchBytes } = this.#options;
    const { version, stored, storageClass } = this.#plan;
    const misplaced = (stored.data.type === "striped" ? stored.data.segments : []).filter(
      ({ stripes, size }) =>
        size > 0 && (poolOfStripes(stripes) ?? gateway.stripes.pool) !== this.#pool,
    );
    if (misplaced.length === 0 && version.summary.storageClass === storageClass) return undefined;
    const misplacedBytes = misplaced.reduce((sum, { size }) => sum + size, 0);
    const moved = new Map<string, string>();
    let movedBytes = 0;
    for (const segment of selectBatch(misplaced, batchBytes)) {
      moved.set(segment.stripes, await this.#copySegment(segment));
      movedBytes += segment.size;
    }
    const isLast = moved.size === misplaced.length;
    if (!(await this.#commit(moved, isLast))) return misplacedBytes;
    return isLast ? undefined : misplacedBytes - movedBytes;
  }

  #copySegment(segment: Segment): Promise<string> {
    const { gateway, pace, findPoolProblem } = this.#options;
    const { version, stored, storageClass } = this.#plan;
    return copySegment(gateway.stripes, this.#copier, {
      version,
      stored,
      segment,
      pool: this.#pool,
      beforeWindow: async () => {
        await pace();
        const problem = findPoolProblem(this.#pool);
        if (problem !== undefined) throw new ClassUnavailableError(storageClass, problem);
      },
      onWriteError(cause) {
        throw new ClassUnavailableError(storageClass, cause);
      },
    });
  }

  /** Returns false if the target has changed, or another gateway has moved a segment first. */
  async #commit(moved: ReadonlyMap<string, string>, isLast: boolean): Promise<boolean> {
    const { buckets } = this.#options.gateway;
    const { bucket, key, selector, version, stored, storageClass, selectClass } = this.#plan;
    const input = {
      sequence: version.sequence,
      moved,
      storageClass: isLast ? storageClass : undefined,
    };
    await this.#options.pace();
    try {
      return await retryOnConflict(async () => {
        const current = await buckets.refresh(bucket);
        if (selectClass(current, stored.details.tags) !== storageClass) return false;
        if (poolOfClass(this.#options, storageClass) !== this.#pool) return false;
        await buckets.mutate(current, indexClass.transition, key, input);
        return true;
      });
    } catch (error) {
      const mayBeRaised = selector.type !== "sequence" && isIndexError(error, "NO_VERSION");
      if (!mayBeRaised && !isIndexError(error, "PRECONDITION")) throw error;
      return false;
    }
  }
}

/** Returns the first segments, as many as one commit replaces. */
export function selectBatch(segments: readonly Segment[], maxBytes = BATCH_BYTES): Segment[] {
  const batch: Segment[] = [];
  let bytes = 0;
  for (const segment of segments.slice(0, MAX_MOVED_SEGMENTS)) {
    batch.push(segment);
    bytes += segment.size;
    if (bytes >= maxBytes) break;
  }
  return batch;
}

interface VersionSegment extends Pick<SegmentCopy, "pool" | "beforeWindow" | "onWriteError"> {
  readonly version: IndexedVersion;
  readonly stored: StoredDetails;
  readonly segment: Segment;
}

/** Returns the ID of the copy. Throws DATA_DAMAGED if the data does not match the version's ETag. */
export async function copySegment(
  stripes: StripePool,
  copier: SegmentCopier,
  { version, stored, segment, ...copy }: VersionSegment,
): Promise<string> {
  const isEncrypted = decode(objectMetadata, stored.details.metadata).envelope !== undefined;
  const format = isEncrypted ? CIPHERTEXT : undefined;
  // The index has no digest of ciphertext or of a single part. The OSDs' checksums cover those.
  const hasDigest = !isEncrypted && segment.part === 0 && hasMd5Form(version.summary.etag);
  const md5 = hasDigest ? createHash("md5") : undefined;
  const id = await copier.copy(segment, {
    ...copy,
    read: (range) => readSmallRange(stripes, [segment], range, format),
    onData: (data) => md5?.update(data),
  });
  if (md5 !== undefined && md5.digest("hex") !== version.summary.etag)
    throw new ServiceError("DATA_DAMAGED", "The stored data does not match its ETag.");
  return id;
}
