/** The inputs and callbacks that the steps of one bucket's import share. */
import type { S3Client } from "../../client/s3/s3-client.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import type { ListedVersion } from "../replication/versions.ts";
import { masterKeyName } from "../service/encryption.ts";
import type { ObjectService } from "../service/object-service.ts";
import { isServiceError } from "../service-error.ts";
import type { Bucket, Buckets } from "../store/buckets.ts";
import type { KeyStore } from "../store/key-store.ts";
import type { User } from "../users/user.ts";

/** Master keys cannot be removed, so an import creates none once the cluster has this many. */
const MAX_IMPORTED_KEYS = 1_000;

/** A version, or the name of a setting. */
export type ImportSubject = Pick<ListedVersion, "key" | "id"> | string;

/** "stale" and "deleted" are for imported versions that the source no longer has. */
export type ImportOutcome = "copied" | "present" | "failed" | "stale" | "deleted";

export interface ImportJob {
  readonly buckets: Buckets;
  readonly objects: ObjectService;
  readonly keys: KeyStore;
  /** Interrupting the client stops the import. */
  readonly client: S3Client;
  readonly remoteName: string;
  readonly sourceBucket: string;
  readonly targetBucket: string;
  readonly owner: Pick<User, "id" | "tenant" | "bucketsMax">;
  /** The source takes no more writes, so lifecycle rules can start to apply. */
  readonly isFinal?: boolean | undefined;
  readonly deletesStale?: boolean | undefined;
  /** Reports something that was not carried over. */
  omit(subject: ImportSubject, reason: string): void;
  note(message: string): void;
  /** Called if the source is MinIO, where no request reveals "a/b" while "a" exists. */
  onKeysMayBeHidden?(): void;
  onVersion(version: ListedVersion, outcome: ImportOutcome): void;
  readonly onBytes: (count: number) => void;
}

/** Returns the local ID for a KMS key's name or ARN, and creates a master key if there is none. */
export async function importMasterKey(
  job: Pick<ImportJob, "keys" | "note">,
  bucket: Bucket,
  arn: string,
): Promise<string> {
  const keyId = (arn.split(/[:/]/).at(-1) || "imported").replaceAll(/[^\w.-]/g, "_").slice(0, 64);
  const name = masterKeyName(bucket, { mode: "SSE-KMS", keyId });
  const found = await job.keys.getNewest(name).catch((error: unknown) => {
    if (!isServiceError(error, "MASTER_KEY_NOT_FOUND")) throw error;
  });
  if (found !== undefined) return keyId;
  if ((await job.keys.list()).length >= MAX_IMPORTED_KEYS)
    throw new OperationError(
      "FAILED",
      `create its master key with kelp gateway kms create ${name}`,
    );
  try {
    await job.keys.create(name);
    job.note(`created master key ${name}`);
  } catch (error) {
    if (!isOperationError(error, "EXISTS")) throw error;
  }
  return keyId;
}
