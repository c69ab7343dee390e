/** Stores the versions of another server's bucket in a local bucket. */
import { hash } from "node:crypto";
import type { CopiedVersion } from "../../client/class/bucket-index/index-class.ts";
import { formatVersionId, isValidVersionId } from "../../client/class/bucket-index/version-id.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { type LocalEntry, listLocalVersions } from "../replication/local-source.ts";
import type { S3Source, S3Version } from "../replication/s3-source.ts";
import type { ReadRange, VersionTarget } from "../replication/versions.ts";
import { privateAcl } from "../s3/access/acl.ts";
import { storedAcl } from "../s3/handlers/stored-settings.ts";
import { checkKey } from "../s3/protocol/names.ts";
import { storedTags } from "../s3/protocol/tagging.ts";
import type { EncryptionRequest } from "../service/encryption.ts";
import type { CommitGuard, NewVersion } from "../service/object-service.ts";
import { putParts } from "../service/put-parts.ts";
import { getClassSetting, STANDARD } from "../service/storage-classes.ts";
import { isServiceError } from "../service-error.ts";
import type { Bucket } from "../store/buckets.ts";
import { UNLIMITED_TICKET } from "../ticket.ts";
import { type ImportJob, importMasterKey } from "./import-job.ts";
import { VerifiedBody } from "./verified-body.ts";

type Job = Pick<ImportJob, "buckets" | "objects" | "keys" | "omit" | "note" | "onBytes">;
type ImportedVersion = S3Version & Pick<CopiedVersion, "orderTimeMs">;

/** Replaces an ID that Kelp cannot store, in the same way on every run. */
export function toLocalId(id: string): string {
  return id === "null" || isValidVersionId(id) ? id : hash("sha256", id).slice(0, 32);
}

export class LocalTarget implements VersionTarget<ImportedVersion> {
  readonly #job: Job;
  readonly #source: S3Source;
  readonly #guard: CommitGuard;

  constructor(job: Job, bucket: Bucket, source: S3Source) {
    this.#job = job;
    this.#source = source;
    // Only operators import, and the Copier limits the number of transfers.
    this.#guard = { boundBucket: bucket, ticket: UNLIMITED_TICKET, reauthorize: () => {} };
  }

  list(): AsyncGenerator<LocalEntry[]> {
    return listLocalVersions(this.#guard.boundBucket);
  }

  async put(version: ImportedVersion, read: ReadRange): Promise<string> {
    const { key, id, modifiedAtMs, orderTimeMs } = version;
    checkKey(key);
    this.#job.objects.checkRetention(version.lock);
    const copy = { id: toLocalId(id), modifiedAtMs, orderTimeMs };
    if (!version.isDeleteMarker) return formatVersionId(await this.#putData(version, copy, read));
    const marker = { selector: { type: "current" }, condition: undefined, copy } as const;
    const added = await this.#job.objects.delete(this.#guard, key, ({ owner }) => ({
      owner,
      ...marker,
    }));
    return formatVersionId(assertDefined(added.version, "the delete marker"));
  }

  async update({ key, tags, lock }: ImportedVersion, id: string): Promise<boolean> {
    this.#job.objects.checkRetention(lock);
    return await this.#job.objects.updateCopy(this.#guard, key, {
      id,
      tags: encode(storedTags, tags),
      lock,
    });
  }

  /** Selects by sequence number, which spares a null version that was written after the listing. */
  async remove({ key, sequence }: LocalEntry): Promise<void> {
    const removal = { selector: { type: "sequence", sequence }, condition: undefined } as const;
    await this.#job.objects.delete(this.#guard, key, ({ owner }) => ({ owner, ...removal }));
  }

  async #putData(version: ImportedVersion, copy: CopiedVersion, read: ReadRange) {
    const [job, guard] = [this.#job, this.#guard];
    const { key, size, headers, tags, lock } = version;
    const storageClass = this.#chooseClass(version);
    if (version.lacksMetadata) job.omit(version, "the source withholds some of its metadata");
    if (version.isSwiftManifest) job.omit(version, "its Swift manifest becomes a plain object");
    const target = { key, storageClass, encryption: await this.#chooseEncryption(version) };
    const parts = await this.#source.readParts(version);
    const body = new VerifiedBody({ parts, ...version }, read, job.onBytes);
    // With a fixed ID, the next run reuses an upload that a crash has left behind.
    const upload = `import.${hash("md5", copy.id)}`;
    const describe = async (): Promise<NewVersion> => {
      const { etag, checksum, checksums, isIntact } = await body.verify();
      if (!isIntact)
        job.omit(version, "its ETag or checksum is wrong at the source; the data was copied");
      return {
        size,
        etag,
        copy,
        metadata: { headers, checksum, upload: parts && { id: upload, checksums } },
        tags: encode(storedTags, tags),
        extras: lock && { lock },
        condition: undefined,
        resolveAcl: ({ owner }) => ({ owner, acl: encode(storedAcl, privateAcl(owner)) }),
      };
    };
    try {
      if (parts === undefined) {
        const whole = body.open({ offset: 0, length: size });
        return (await job.objects.put(guard, target, whole, describe)).version;
      }
      const layout = parts.map((part) => ({ part: part.number, size: part.size }));
      const parted = { parts: layout, open: body.open };
      return await putParts(job, guard, { upload, ...target }, parted, describe);
    } finally {
      await body.close();
    }
  }

  /** STANDARD is the source's default, so it selects the bucket's default class. */
  #chooseClass({ storageClass = STANDARD, ...version }: S3Version): string {
    try {
      this.#job.objects.resolveStorageClass(storageClass);
      if (storageClass !== STANDARD) return storageClass;
    } catch (error) {
      if (!isServiceError(error, "UNKNOWN_STORAGE_CLASS")) throw error;
      this.#job.omit(version, `Kelp has no storage class ${storageClass}; the default is used`);
    }
    return getClassSetting(this.#guard.boundBucket).name;
  }

  async #chooseEncryption({
    encryption,
    keyId = "",
  }: S3Version): Promise<EncryptionRequest | undefined> {
    if (encryption !== "SSE-KMS") return encryption && { mode: "SSE-S3" };
    return {
      mode: encryption,
      keyId: await importMasterKey(this.#job, this.#guard.boundBucket, keyId),
    };
  }
}
