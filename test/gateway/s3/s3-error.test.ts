import { expect, test } from "vitest";
import { S3Error, toS3Error } from "../../../gateway/s3/s3-error.ts";
import { ServiceError } from "../../../gateway/service-error.ts";
import { IndexError, toServiceError } from "../../../gateway/store/operation.ts";

test("uses the status and default message of its code unless a message is given", () => {
  const cause = new Error("why");
  expect(new S3Error("NoSuchKey")).toMatchObject({
    status: 404,
    message: "The specified key does not exist.",
    details: {},
    headers: {},
  });
  const known = new S3Error("InvalidRange", "Too far.", { cause, headers: { a: "b" } });
  expect(known).toMatchObject({ status: 416, message: "Too far.", cause, headers: { a: "b" } });
});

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
  ["STRIPE_TRUNCATED", "InternalError"],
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
