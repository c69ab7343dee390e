/**
 * Headers that ask for what is not built. To ignore one would be to store in the clear what shall be encrypted, to overwrite what
 * shall be appended to, or to let an owner change a policy that shall bind them, too.
 */
import type { HttpRequest } from "./http-request.ts";
import { S3Error } from "./s3-error.ts";

const ENCRYPTION = /^x-amz-(?:copy-source-)?server-side-encryption/;
const OBJECT_LOCK = /^x-amz-object-lock-/;
const OTHERS: readonly string[] = [
  "x-amz-bucket-object-lock-enabled",
  "x-amz-confirm-remove-self-bucket-access",
  "x-amz-write-offset-bytes",
];

export function refuseUnsupportedHeaders({ method, headers }: HttpRequest): void {
  for (const name of Object.keys(headers)) {
    // Most headers of a request are others, and every request comes by here.
    if (!name.startsWith("x-amz-") || headers[name]?.toLowerCase() === "false") continue;
    if (OBJECT_LOCK.test(name)) {
      throw new S3Error("InvalidRequest", "Bucket is missing Object Lock Configuration");
    }
    if (ENCRYPTION.test(name)) throw encryption(method, name);
    if (OTHERS.includes(name)) throw notImplemented(name);
  }
}

function encryption(method: string, name: string): S3Error {
  if (method !== "GET" && method !== "HEAD") return notImplemented(name);
  const message = "The encryption parameters are not applicable to this object.";
  return new S3Error("InvalidRequest", message, { details: { Header: name } });
}

function notImplemented(name: string): S3Error {
  return new S3Error("NotImplemented", undefined, { details: { Header: name } });
}
