/** From a request to what it asks for. Nothing here knows whether the bucket or the object exists, or who may do it. */
import { type BucketAddress, readBucketAddress } from "./bucket-name.ts";
import type { HttpRequest } from "./http-request.ts";
import { checkKey } from "./object-key.ts";
import { type Level, OPERATIONS, type Operation } from "./operation.ts";
import { S3Error } from "./s3-error.ts";
import { decodeUri, invalidUri, type Query, readQuery } from "./uri.ts";

const COPY_SOURCE = "x-amz-copy-source";
/** Subresources of all levels, so that `DELETE /bucket/key?policy` does not delete the object. */
const SUBRESOURCES = new Set(Object.values(OPERATIONS).flatMap((table) => Object.keys(table)));

export interface Route extends Partial<BucketAddress> {
  readonly operation: Operation;
  readonly key?: string;
  /** The bucket, if the host names it and not the path. */
  readonly hostBucket?: string;
  readonly query: Query;
}

/** Domains are names without a port, in lower case. A request to `bucket.domain` is about that bucket. */
export function routeOf(request: HttpRequest, domains: readonly string[]): Route {
  const { bucket, path, isInHost } = addressed(request, domains);
  const key = path === "" ? undefined : decodeUri(path);
  if (key !== undefined) checkKey(key);
  const query = readQuery(request.rawQuery);
  const level = bucket === undefined ? "service" : key === undefined ? "bucket" : "object";
  return {
    operation: operationOf(request, level, query),
    ...(bucket === undefined ? {} : readBucketAddress(decodeUri(bucket))),
    ...(key === undefined ? {} : { key }),
    ...(isInHost && bucket !== undefined ? { hostBucket: bucket } : {}),
    query,
  };
}

/** As it was sent. Only the Host header counts: it is signed, and those that proxies add are not. */
function addressed({ rawPath, headers }: HttpRequest, domains: readonly string[]) {
  if (!rawPath.startsWith("/")) throw invalidUri();
  const { host: sent = "" } = headers;
  const host = sent.toLowerCase().replace(/:\d*$/, "");
  const path = rawPath.slice(1);
  // One domain may lie inside another: the longest that fits is meant.
  const fitting = domains.filter((domain) => host === domain || host.endsWith(`.${domain}`));
  const domain = fitting.reduce(
    (longest, next) => (next.length > longest.length ? next : longest),
    "",
  );
  if (domain !== "" && host !== domain) {
    return { bucket: host.slice(0, -domain.length - 1), path, isInHost: true };
  }
  const slash = path.indexOf("/");
  if (path === "") return { bucket: undefined, path, isInHost: false };
  if (slash < 0) return { bucket: path, path: "", isInHost: false };
  return { bucket: path.slice(0, slash), path: path.slice(slash + 1), isInHost: false };
}

function operationOf({ method, headers }: HttpRequest, level: Level, query: Query): Operation {
  if (method === "OPTIONS") return "Preflight";
  const table = OPERATIONS[level];
  const subresource = subresourceOf(query);
  const operation = table[subresource]?.[method];
  if (operation === undefined) {
    const details = { Method: method, ResourceType: (subresource || level).toUpperCase() };
    throw new S3Error("MethodNotAllowed", undefined, { details });
  }
  switch (operation) {
    case "ListObjects":
      return query.get("list-type") === "2" ? "ListObjectsV2" : operation;
    case "PutObject":
      if (query.has("partNumber")) throw conflict(["partNumber"], "A part needs an uploadId.");
      return isCopy(headers, query) ? "CopyObject" : operation;
    case "UploadPart":
      return isCopy(headers, query) ? "UploadPartCopy" : operation;
    case "PostObject":
      checkForm(headers["content-type"]);
      return operation;
    default:
      return operation;
  }
}

/**
 * Presigned URLs carry the copy source in the query. If the URL is not presigned, the parameter is
 * not hoisted and the copy fails, which is safer than overwriting the target with an empty body.
 */
function isCopy(headers: HttpRequest["headers"], query: Query): boolean {
  for (const name of query.keys()) if (name.toLowerCase() === COPY_SOURCE) return true;
  return headers[COPY_SOURCE] !== undefined;
}

/** Parameters that nobody knows are ignored: SDKs add some of their own. Two that mean different things are not. */
function subresourceOf(query: Query): string {
  const named = [...query.keys()].filter((name) => name !== "" && SUBRESOURCES.has(name)).sort();
  if (named.length > 1) {
    throw conflict(named, `Conflicting query string parameters: ${named.join(", ")}`);
  }
  return named[0] ?? "";
}

function conflict([first = ""]: readonly string[], message: string): S3Error {
  const details = { ArgumentName: "ResourceType", ArgumentValue: first };
  return new S3Error("InvalidArgument", message, { details });
}

function checkForm(contentType = ""): void {
  if (/^multipart\/form-data\b/i.test(contentType)) return;
  const shape = "Bucket POST must be of the enclosure-type multipart/form-data";
  throw new S3Error("PreconditionFailed", undefined, { details: { Condition: shape } });
}
