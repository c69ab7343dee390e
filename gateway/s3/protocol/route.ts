/** Maps an HTTP request to an S3 operation, bucket and key, without any lookup. */

import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { decodeUri, invalidUri } from "../../../client/s3/protocol/uri.ts";
import { memoize } from "../../../cluster/base/cache.ts";
import { checkKey, readBucketAddress } from "./names.ts";
import { type HttpRequest, type Query, readQuery } from "./request.ts";

export type Level = "service" | "bucket" | "object";
type Method = "GET" | "HEAD" | "PUT" | "POST" | "DELETE";

/** Operations by subresource and method, with their AWS names. "" means no subresource. */
const SERVICE = {
  "": { GET: "ListBuckets" },
  /** An RGW extension. */
  usage: { GET: "GetUsage" },
} as const;

const BUCKET = {
  "": {
    GET: "ListObjects",
    HEAD: "HeadBucket",
    PUT: "CreateBucket",
    POST: "PostObject",
    DELETE: "DeleteBucket",
  },
  abac: { GET: "GetBucketAbac", PUT: "PutBucketAbac" },
  accelerate: { GET: "GetBucketAccelerateConfiguration", PUT: "PutBucketAccelerateConfiguration" },
  acl: { GET: "GetBucketAcl", PUT: "PutBucketAcl" },
  analytics: {
    GET: "GetBucketAnalyticsConfiguration",
    PUT: "PutBucketAnalyticsConfiguration",
    DELETE: "DeleteBucketAnalyticsConfiguration",
  },
  cors: { GET: "GetBucketCors", PUT: "PutBucketCors", DELETE: "DeleteBucketCors" },
  delete: { POST: "DeleteObjects" },
  encryption: {
    GET: "GetBucketEncryption",
    PUT: "PutBucketEncryption",
    DELETE: "DeleteBucketEncryption",
  },
  "intelligent-tiering": {
    GET: "GetBucketIntelligentTieringConfiguration",
    PUT: "PutBucketIntelligentTieringConfiguration",
    DELETE: "DeleteBucketIntelligentTieringConfiguration",
  },
  inventory: {
    GET: "GetBucketInventoryConfiguration",
    PUT: "PutBucketInventoryConfiguration",
    DELETE: "DeleteBucketInventoryConfiguration",
  },
  "kelp-replica": { POST: "OpenReplica" },
  lifecycle: {
    GET: "GetBucketLifecycleConfiguration",
    PUT: "PutBucketLifecycleConfiguration",
    DELETE: "DeleteBucketLifecycle",
  },
  location: { GET: "GetBucketLocation" },
  logging: { GET: "GetBucketLogging", PUT: "PutBucketLogging", POST: "PostBucketLogging" },
  metadataConfiguration: {
    GET: "GetBucketMetadataConfiguration",
    POST: "CreateBucketMetadataConfiguration",
    DELETE: "DeleteBucketMetadataConfiguration",
  },
  metadataTable: {
    GET: "GetBucketMetadataTableConfiguration",
    POST: "CreateBucketMetadataTableConfiguration",
    DELETE: "DeleteBucketMetadataTableConfiguration",
  },
  metrics: {
    GET: "GetBucketMetricsConfiguration",
    PUT: "PutBucketMetricsConfiguration",
    DELETE: "DeleteBucketMetricsConfiguration",
  },
  notification: {
    GET: "GetBucketNotificationConfiguration",
    PUT: "PutBucketNotificationConfiguration",
  },
  "object-lock": { GET: "GetObjectLockConfiguration", PUT: "PutObjectLockConfiguration" },
  ownershipControls: {
    GET: "GetBucketOwnershipControls",
    PUT: "PutBucketOwnershipControls",
    DELETE: "DeleteBucketOwnershipControls",
  },
  policy: { GET: "GetBucketPolicy", PUT: "PutBucketPolicy", DELETE: "DeleteBucketPolicy" },
  policyStatus: { GET: "GetBucketPolicyStatus" },
  publicAccessBlock: {
    GET: "GetPublicAccessBlock",
    PUT: "PutPublicAccessBlock",
    DELETE: "DeletePublicAccessBlock",
  },
  replication: {
    GET: "GetBucketReplication",
    PUT: "PutBucketReplication",
    DELETE: "DeleteBucketReplication",
  },
  requestPayment: { GET: "GetBucketRequestPayment", PUT: "PutBucketRequestPayment" },
  tagging: { GET: "GetBucketTagging", PUT: "PutBucketTagging", DELETE: "DeleteBucketTagging" },
  uploads: { GET: "ListMultipartUploads" },
  versioning: { GET: "GetBucketVersioning", PUT: "PutBucketVersioning" },
  versions: { GET: "ListObjectVersions" },
  website: { GET: "GetBucketWebsite", PUT: "PutBucketWebsite", DELETE: "DeleteBucketWebsite" },
} as const;

const OBJECT = {
  "": { GET: "GetObject", HEAD: "HeadObject", PUT: "PutObject", DELETE: "DeleteObject" },
  acl: { GET: "GetObjectAcl", PUT: "PutObjectAcl" },
  /** An RGW extension. */
  append: { PUT: "AppendObject" },
  attributes: { GET: "GetObjectAttributes" },
  encryption: { PUT: "UpdateObjectEncryption" },
  "kelp-replica": { PUT: "PutReplica" },
  "legal-hold": { GET: "GetObjectLegalHold", PUT: "PutObjectLegalHold" },
  renameObject: { PUT: "RenameObject" },
  restore: { POST: "RestoreObject" },
  retention: { GET: "GetObjectRetention", PUT: "PutObjectRetention" },
  select: { POST: "SelectObjectContent" },
  tagging: { GET: "GetObjectTagging", PUT: "PutObjectTagging", DELETE: "DeleteObjectTagging" },
  torrent: { GET: "GetObjectTorrent" },
  uploadId: {
    GET: "ListParts",
    PUT: "UploadPart",
    POST: "CompleteMultipartUpload",
    DELETE: "AbortMultipartUpload",
  },
  uploads: { POST: "CreateMultipartUpload" },
} as const;

type Entries<Table> = { [Name in keyof Table]: Table[Name][keyof Table[Name]] }[keyof Table];

export type StsAction =
  "AssumeRole" | "AssumeRoleWithWebIdentity" | "GetSessionToken" | "GetCallerIdentity";

export type Operation =
  | Entries<typeof SERVICE>
  | Entries<typeof BUCKET>
  | Entries<typeof OBJECT>
  // Variants of a table entry, selected by a header or an ordinary query parameter.
  | "ListObjectsV2"
  | "CopyObject"
  | "UploadPartCopy"
  // A request to the Security Token Service is "STS" until its body has named the action.
  | "STS"
  | StsAction
  // A CORS preflight request (OPTIONS).
  | "Preflight";

type OperationTable = Readonly<
  Record<string, Readonly<Partial<Record<Method | string, Operation>>> | undefined>
>;

export const OPERATIONS: Readonly<Record<Level, OperationTable>> = {
  service: SERVICE,
  bucket: BUCKET,
  object: OBJECT,
};

const COPY_SOURCE = "x-amz-copy-source";
/** Subresources of all levels, so that `DELETE /bucket/key?policy` does not delete the object. */
export const SUBRESOURCES = new Set(
  Object.values(OPERATIONS).flatMap((table) => Object.keys(table)),
);

export interface Route {
  readonly bucket?: string | undefined;
  readonly tenant?: string | undefined;
  readonly operation: Operation;
  readonly key?: string | undefined;
  /** The bucket name of a virtual-hosted-style request. */
  readonly hostBucket?: string | undefined;
  readonly query: Query;
}

/** `domains` are lowercase and have no port. A request to `bucket.domain` addresses that bucket. */
export function routeRequest(request: HttpRequest, domains: readonly string[]): Route {
  const { bucket, path, isInHost } = splitAddress(request, domains);
  const key = path === "" ? undefined : decodeUri(path);
  if (key !== undefined) checkKey(key);
  const query = readQuery(request.rawQuery);
  const level = bucket === undefined ? "service" : key === undefined ? "bucket" : "object";
  const operation = selectOperation(request, level, query);
  const address = bucket === undefined ? undefined : parseBucketAddress(bucket);
  const hostBucket = isInHost ? bucket : undefined;
  return { operation, bucket: address?.bucket, tenant: address?.tenant, key, hostBucket, query };
}

const parseBucketAddress = memoize((text) => readBucketAddress(decodeUri(text)));

/** Returns the undecoded bucket and path. Ignores X-Forwarded-Host, which is not signed. */
function splitAddress({ rawPath, headers }: HttpRequest, domains: readonly string[]) {
  if (!rawPath.startsWith("/")) throw invalidUri();
  const { host = "" } = headers;
  const path = rawPath.slice(1);
  const bucket = domains.length === 0 ? undefined : findHostBucket(host, domains);
  if (bucket !== undefined) return { bucket, path, isInHost: true };
  const slash = path.indexOf("/");
  if (path === "") return { bucket: undefined, path, isInHost: false };
  if (slash < 0) return { bucket: path, path: "", isInHost: false };
  return { bucket: path.slice(0, slash), path: path.slice(slash + 1), isInHost: false };
}

export function findHostBucket(hostHeader: string, domains: readonly string[]): string | undefined {
  const host = hostHeader.toLowerCase().replace(/:\d*$/, "");
  // Domains can be nested; the longest match wins.
  let longest = "";
  for (const domain of domains) {
    const matches = host === domain || host.endsWith(`.${domain}`);
    if (matches && domain.length > longest.length) longest = domain;
  }
  return longest === "" || host === longest ? undefined : host.slice(0, -longest.length - 1);
}

function selectOperation({ method, headers }: HttpRequest, level: Level, query: Query): Operation {
  if (method === "OPTIONS") return "Preflight";
  const isPostToRoot = method === "POST" && level === "service";
  if (
    isPostToRoot &&
    /^application\/x-www-form-urlencoded\b/i.test(headers["content-type"] ?? "")
  ) {
    return "STS";
  }
  const table = OPERATIONS[level];
  const subresource = findSubresource(query);
  const operation = table[subresource]?.[method];
  if (operation === undefined) {
    const details = { Method: method, ResourceType: (subresource || level).toUpperCase() };
    throw new S3Error("MethodNotAllowed", undefined, { details });
  }
  switch (operation) {
    case "ListObjects":
      return query.get("list-type") === "2" ? "ListObjectsV2" : operation;
    case "PutObject":
      if (query.has("partNumber"))
        throw invalidArgument("ResourceType", "partNumber", "partNumber requires uploadId.");
      if (query.has("versionId"))
        throw invalidArgument(
          "versionId",
          query.get("versionId") ?? "",
          "A write cannot choose its version ID.",
        );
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
 * Presigned URLs carry x-amz-copy-source in the query. If the URL is not presigned, the parameter
 * is not converted to a header and the copy fails. That is safer than treating the request as a
 * PutObject, which would overwrite the target with an empty body.
 */
function isCopy(headers: HttpRequest["headers"], query: Query): boolean {
  for (const name of query.keys()) if (name.toLowerCase() === COPY_SOURCE) return true;
  return headers[COPY_SOURCE] !== undefined;
}

/** For unknown parameters, see unknown-requests.ts. Two subresources are an error. */
function findSubresource(query: Query): string {
  if (query.size === 0) return "";
  const names = [...query.keys()].filter((name) => name !== "" && SUBRESOURCES.has(name)).sort();
  const [first = ""] = names;
  if (names.length <= 1) return first;
  const message = `Conflicting query string parameters: ${names.join(", ")}`;
  throw invalidArgument("ResourceType", first, message);
}

function checkForm(contentType = ""): void {
  if (/^multipart\/form-data\b/i.test(contentType)) return;
  const condition = "Bucket POST must be of the enclosure-type multipart/form-data";
  throw new S3Error("PreconditionFailed", undefined, { details: { Condition: condition } });
}
