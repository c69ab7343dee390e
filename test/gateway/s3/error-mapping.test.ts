import { expect, test, vi } from "vitest";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { toS3Error } from "../../../gateway/s3/error-mapping.ts";
import {
  MAX_COMMIT_ATTEMPTS,
  retryOnConflict,
  ServiceError,
} from "../../../gateway/service-error.ts";
import { IndexError, toServiceError } from "../../../gateway/store/operation.ts";

test.each([
  ["NO_KEY", "NoSuchKey", { Key: "a" }],
  ["NO_UPLOAD", "NoSuchUpload", {}],
  ["NO_PART", "InvalidPart", {}],
  ["PRECONDITION", "PreconditionFailed", {}],
  ["CLOSING", "NoSuchBucket", {}],
  ["GONE", "NoSuchBucket", {}],
  ["NO_INTENT", "RequestTimeout", {}],
] as const)("maps the index error %s to %s", (indexCode, code, details) => {
  const cause = new IndexError(indexCode, "");
  const error = toS3Error(toServiceError(cause, "a"));
  expect(error).toMatchObject({ code, isClientError: true, cause: { cause, isClientError: true } });
  expect(error?.details).toEqual(details);
});

test.each([
  ["BUCKET_ALREADY_OWNED", "BucketAlreadyOwnedByYou"],
  ["TOO_MANY_BUCKETS", "TooManyBuckets"],
  ["CONFLICT", "OperationAborted"],
  ["QUOTA_EXCEEDED", "QuotaExceeded"],
  ["CLUSTER_FULL", "ServiceUnavailable"],
  ["INDEX_BUSY", "SlowDown"],
  ["DATA_DAMAGED", "InternalError"],
  ["USER_CACHE_STALE", "ServiceUnavailable"],
] as const)("maps the service error %s to %s", (serviceCode, code) => {
  const error = new ServiceError(serviceCode, "");
  expect(toS3Error(error)).toMatchObject({ code, isClientError: error.isClientError });
});

test("does not map unexpected errors", () => {
  const error = new Error("disk failure");
  expect(toServiceError(error, "a")).toBe(error);
  expect(toS3Error(error)).toBeUndefined();
});

test.each([
  [
    "gives up on a persistent conflict",
    new ServiceError("CONFLICT", "changed"),
    MAX_COMMIT_ATTEMPTS,
  ],
  ["does not retry other errors", new S3Error("OperationAborted"), 1],
])("retryOnConflict %s", async (_, error, attempts) => {
  const attempt = vi.fn(() => Promise.reject(error));
  await expect(retryOnConflict(attempt)).rejects.toBe(error);
  expect(attempt).toHaveBeenCalledTimes(attempts);
});
