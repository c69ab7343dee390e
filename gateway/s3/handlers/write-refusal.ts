import { isRefused } from "../../store/operation.ts";
import { S3Error } from "../protocol/s3-error.ts";

/** What S3 says when the index refuses a write. */
export function writeRefusal(error: unknown, key: string): unknown {
  if (isRefused(error, "NO_KEY")) {
    return new S3Error("NoSuchKey", undefined, { cause: error, details: { Key: key } });
  }
  if (isRefused(error, "PRECONDITION")) {
    return new S3Error("PreconditionFailed", undefined, { cause: error });
  }
  if (isRefused(error, "NO_UPLOAD")) {
    return new S3Error("NoSuchUpload", undefined, { cause: error });
  }
  if (isRefused(error, "NO_PART")) return new S3Error("InvalidPart", undefined, { cause: error });
  if (isRefused(error, "CLOSING", "GONE"))
    return new S3Error("NoSuchBucket", undefined, { cause: error });
  // It stood still for so long that its stripes were taken for left behind.
  if (isRefused(error, "NO_INTENT"))
    return new S3Error("RequestTimeout", undefined, { cause: error });
  return error;
}
