import type { Headers } from "./authorization-v4.ts";
import type { QueryParameter } from "./uri-encoding.ts";

/** What a presigned URL says of its signature is no header. */
const OF_SIGNATURE = new Set([
  ...["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-expires"],
  ...["x-amz-signature", "x-amz-signedheaders"],
]);
const OTHERS = new Set(["content-type", "content-md5"]);
/** SDKs write the checksum of an empty body into the URL of an upload whose body they do not have. S3 ignores it there. */
const CHECKSUM = /^x-amz-(?:sdk-checksum-|checksum-(?!(?:algorithm|mode|type)$))/;

/**
 * Who makes a presigned URL for a browser puts headers into its query, where they are signed: x-amz-acl, x-amz-meta-* and so on.
 * A header that came as one counts before its namesake in the query. Version 2 does the same with the type and the MD5.
 */
export function hoistedHeaders(headers: Headers, parameters: readonly QueryParameter[]): Headers {
  const all: Record<string, string | undefined> = { ...headers };
  for (const { name: written, value = "" } of parameters) {
    const name = written.toLowerCase();
    const isAmazon = name.startsWith("x-amz-") && !OF_SIGNATURE.has(name) && !CHECKSUM.test(name);
    if (isAmazon || OTHERS.has(name)) all[name] ??= value;
  }
  return all;
}
