/**
 * Imports one bucket from another S3 server (invariant X40).
 *
 * An import keeps no journal. It compares the two listings and copies the missing versions, so
 * resuming and repeating are the same thing.
 */
import { createHash } from "node:crypto";
import { S3ClientError } from "../../client/s3/client-error.ts";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore, Waiters } from "../../cluster/base/waiters.ts";
import {
  Copier,
  groupByKey,
  type KeyVersions,
  MAX_CONCURRENT_KEYS,
  MAX_VERSIONS_PER_KEY,
  mergeListings,
} from "../replication/copy.ts";
import type { LocalEntry } from "../replication/local-source.ts";
import { S3Source, type S3Version } from "../replication/s3-source.ts";
import { hidesChildren, UNLISTED_PREFIX } from "../replication/unlisted.ts";
import { type ListedVersion, UncopyableError } from "../replication/versions.ts";
import { hasObjectLock } from "../service/object-lock.ts";
import { isServiceError } from "../service-error.ts";
import type { Bucket } from "../store/buckets.ts";
import type { ImportJob, ImportOutcome } from "./import-job.ts";
import { LocalTarget, toLocalId } from "./local-target.ts";
import { checkBucketAcl, importLifecycle, prepareBucket, readGrantees } from "./settings.ts";

/** The source counts as down once this many versions in a row have used up their retries. */
const MAX_CONSECUTIVE_FAILURES = MAX_CONCURRENT_KEYS;
/** The local errors that concern one version. Others, such as a full cluster, end the import. */
const VERSION_ERRORS = [
  "COPY_REJECTED",
  "OBJECT_LOCKED",
  "MASTER_KEY_DISABLED",
  "RETENTION_TOO_LONG",
] as const;

type Versions = KeyVersions<ListedVersion, LocalEntry>;

export async function importBucket(job: ImportJob): Promise<void> {
  const bucket = await prepareBucket(job);
  const versions = new VersionImport(job, bucket, await checkBucketAcl(job, bucket));
  await importLifecycle(job, bucket, await versions.run());
}

class VersionImport {
  readonly #job: ImportJob;
  readonly #bucket: Bucket;
  readonly #source: S3Source;
  readonly #target: LocalTarget;
  readonly #copier: Copier<ListedVersion, S3Version>;
  readonly #aclOwner: string | undefined;
  readonly #listingHash = createHash("sha256");
  readonly #keyDone = new Waiters();
  #heldVersions = 0;
  #consecutiveFailures = 0;
  #isComplete = true;

  constructor(job: ImportJob, bucket: Bucket, aclOwner: string | undefined) {
    this.#aclOwner = aclOwner;
    this.#job = job;
    this.#bucket = bucket;
    this.#source = new S3Source(job.client, job.sourceBucket);
    this.#target = new LocalTarget(job, bucket, this.#source);
    this.#copier = new Copier(this.#source, this.#target);
  }

  /** Returns false if another run may copy more. */
  async run(): Promise<boolean> {
    await forEachConcurrently(this.#listKeys(), new Semaphore(MAX_CONCURRENT_KEYS), (versions) => {
      const count = versions.source.length + versions.target.length;
      this.#heldVersions += count;
      return this.#importKey(versions).finally(() => {
        this.#heldVersions -= count;
        this.#keyDone.wakeAll();
      });
    });
    if (!this.#job.isFinal || !(await this.#hasSourceChanged())) return this.#isComplete;
    throw new OperationError("FAILED", "it changed during the final import; stop its writers");
  }

  async #hasSourceChanged(): Promise<boolean> {
    const hash = createHash("sha256");
    for await (const { versions } of groupByKey(this.#source))
      for (const version of versions.reverse()) hash.update(JSON.stringify(version));
    return !hash.digest().equals(this.#listingHash.digest());
  }

  async *#listKeys(): AsyncGenerator<Versions> {
    let needsLockCheck = hasObjectLock(this.#bucket);
    for await (const versions of mergeListings(this.#source, this.#target)) {
      const sample = needsLockCheck && versions.source.find((each) => !each.isDeleteMarker);
      if (sample) {
        await this.#source.checkLockAccess(sample);
        needsLockCheck = false;
      }
      for (const version of versions.source) this.#listingHash.update(JSON.stringify(version));
      yield versions;
      while (this.#heldVersions > MAX_VERSIONS_PER_KEY) await this.#keyDone.wait();
    }
  }

  async #importKey({ key, source, target, isTruncated }: Versions): Promise<void> {
    if (key.startsWith(UNLISTED_PREFIX) && source.every(({ size }) => size === 0))
      return await this.#reportHidden(key.slice(UNLISTED_PREFIX.length));
    const unmatched = new Map(target.map((version) => [version.id, version]));
    // The index orders imported versions by time, but the source's times need not increase.
    let orderTimeMs = 0;
    let retryAtTimeMs: number | undefined;
    for (const listed of source) {
      orderTimeMs = Math.max(orderTimeMs, listed.modifiedAtMs);
      const version = { orderTimeMs, ...listed };
      const id = toLocalId(listed.id);
      const namesake = unmatched.get(id);
      const copy = id === "null" ? target.find((each) => isCopyOfNull(each, listed)) : namesake;
      // With versioning, a new null version is stored beside the old one, which becomes stale.
      if (id !== "null" || this.#bucket.versioning !== "enabled") unmatched.delete(id);
      const needsRetry = await this.#attempt(listed, async () => {
        if (copy !== undefined) return await this.#copy(version, copy);
        if (namesake && !namesake.indexed.isImported && this.#bucket.versioning !== "enabled")
          throw new UncopyableError("the key was also written in Kelp, which keeps its own");
        // The next run would place the older version above this one.
        if (orderTimeMs === retryAtTimeMs)
          throw new OperationError(
            "FAILED",
            "it must wait for an older version with the same time",
          );
        return await this.#copy(version);
      });
      if (needsRetry) retryAtTimeMs = orderTimeMs;
    }
    if (isTruncated)
      this.#job.omit(
        { key, id: "null" },
        `only its newest ${MAX_VERSIONS_PER_KEY} versions were compared`,
      );
    else if (retryAtTimeMs === undefined)
      await this.#handleStale(
        [...unmatched.values()],
        source.find(({ id }) => id === "null"),
      );
  }

  async #reportHidden(parent: string): Promise<void> {
    if (!(await hidesChildren(this.#job.client, this.#job.sourceBucket, parent))) return;
    this.#isComplete = false;
    const reason = `the source hides these objects; delete all versions of ${parent} there, and import again without --delete`;
    this.#job.omit({ key: `${parent}/*`, id: "null" }, reason);
  }

  async #copy(version: ListedVersion, copy?: LocalEntry): Promise<ImportOutcome> {
    if (copy && (copy.size !== version.size || copy.isDeleteMarker !== version.isDeleteMarker))
      throw new UncopyableError("Kelp has a different version with this ID");
    if ((await this.#copier.copy(version, copy?.id)) === undefined)
      throw new OperationError("FAILED", "the source listed it, but no longer has it");
    const acl = this.#aclOwner && !version.isDeleteMarker && (await this.#source.readAcl(version));
    if (acl && readGrantees(acl).grantees.some((id) => id !== this.#aclOwner))
      this.#job.omit(version, "its ACL gives access to others; the copy is private");
    return copy ? "present" : "copied";
  }

  async #handleStale(unmatched: readonly LocalEntry[], listedNull?: ListedVersion): Promise<void> {
    for (const version of unmatched.filter(({ indexed }) => indexed.isImported)) {
      const id = version.id.startsWith("null-") ? "null" : version.id;
      const successor = id === "null" ? listedNull : undefined;
      // The ETags are not compared, because a copy has the correct one if the source's is wrong.
      if (successor?.modifiedAtMs === version.modifiedAtMs) continue;
      await this.#attempt(version, async () => {
        if (!this.#job.deletesStale) return "stale";
        // A listing can miss versions. MinIO omits "a/b" while "a" exists.
        if (successor === undefined && (await this.#source.has({ ...version, id })))
          throw new UncopyableError(
            "the source has it but does not list it; the earlier copy was kept",
          );
        await this.#target.remove(version);
        return "deleted";
      });
    }
  }

  /** Reports the outcome of `step`. Returns true after a failure that the next run may not have. */
  async #attempt(version: ListedVersion, step: () => Promise<ImportOutcome>): Promise<boolean> {
    const job = this.#job;
    job.client.signal.throwIfAborted();
    try {
      job.onVersion(version, await step());
      this.#consecutiveFailures = 0;
      return false;
    } catch (error) {
      job.client.signal.throwIfAborted();
      const isPermanent = error instanceof UncopyableError || error instanceof S3Error;
      const isLocal = VERSION_ERRORS.some((code) => isServiceError(error, code));
      if (!isPermanent && !isLocal && !(error instanceof OperationError)) throw error;
      const isTransient = error instanceof S3ClientError && error.isTransient;
      if (isTransient && ++this.#consecutiveFailures >= MAX_CONSECUTIVE_FAILURES) throw error;
      job.omit(version, messageOf(error));
      job.onVersion(version, "failed");
      this.#isComplete &&= isPermanent;
      return !isPermanent;
    }
  }
}

/** The index gives a copy an ID that starts with "null" if it must keep another null version. */
function isCopyOfNull(local: LocalEntry, { etag, size, modifiedAtMs }: ListedVersion): boolean {
  const isSame = local.etag === etag && local.size === size && local.modifiedAtMs === modifiedAtMs;
  return isSame && local.id.startsWith("null");
}
