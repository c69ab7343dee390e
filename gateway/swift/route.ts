/** Distinguishes Swift requests from S3 requests, and maps them to an operation without I/O. */

import { decodeUri } from "../../client/s3/protocol/uri.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import { type HttpRequest, type Query, readQuery } from "../s3/protocol/request.ts";
import { findHostBucket } from "../s3/protocol/route.ts";
import { type ObjectPath, ownerOfAccount, parsePath } from "./names.ts";
import { SwiftError } from "./swift-error.ts";

export const AUTH_PATH = "/auth/v1.0";
const STORAGE_PATH = "/v1/";

const OPERATIONS = {
  account: { GET: "ListContainers", HEAD: "HeadAccount", POST: "PostAccount" },
  container: {
    GET: "ListObjects",
    HEAD: "HeadContainer",
    PUT: "PutContainer",
    POST: "PostContainer",
    DELETE: "DeleteContainer",
  },
  object: {
    GET: "GetObject",
    HEAD: "HeadObject",
    PUT: "PutObject",
    POST: "PostObject",
    DELETE: "DeleteObject",
    COPY: "CopyObject",
  },
} as const;
type Level = keyof typeof OPERATIONS;

/** The operations outside of any account, by path. */
const SERVICES = {
  [AUTH_PATH]: "Authenticate",
  [`${AUTH_PATH}/`]: "Authenticate",
  "/info": "Info",
  "/healthcheck": "Healthcheck",
  "/crossdomain.xml": "CrossDomain",
} as const;
export type ServiceOperation = (typeof SERVICES)[keyof typeof SERVICES];

export type StorageOperation =
  | { [L in Level]: (typeof OPERATIONS)[L][keyof (typeof OPERATIONS)[L]] }[Level]
  | "BulkDelete"
  | "ExtractArchive"
  | "FormPost"
  | "Preflight";

/** `container` and `key` are empty if the path ends before them. */
export interface SwiftRoute extends ObjectPath {
  readonly operation: StorageOperation;
  readonly account: string;
  /** The user ID that owns the account's buckets. */
  readonly owner: string;
  /** The decoded path, which TempURL and FormPOST signatures cover. */
  readonly path: string;
  readonly query: Query;
}

/**
 * Returns undefined for an S3 request. "v1" is too short for a bucket name, but "auth" and "info"
 * are valid ones. Their paths belong to Swift only if the request has no signature and no query.
 */
export function classifyRequest(
  { method, rawPath, rawQuery, headers }: HttpRequest,
  { domains, websiteDomain }: Pick<Gateway, "domains" | "websiteDomain">,
): ServiceOperation | "storage" | undefined {
  const isStorage = rawPath.startsWith(STORAGE_PATH);
  if (!isStorage && !Object.hasOwn(SERVICES, rawPath)) return undefined;
  const { host = "", authorization, origin } = headers;
  if (domains.length > 0 && findHostBucket(host, domains) !== undefined) return undefined;
  const website = websiteDomain();
  if (host.length > website.length && findHostBucket(host, [website]) !== undefined)
    return undefined;
  if (isStorage) return "storage";
  if (authorization !== undefined || rawQuery !== "") return undefined;
  // With an Origin, this is the preflight of an S3 request.
  if (method === "OPTIONS" && rawPath === "/info" && origin === undefined) return "Info";
  if (method !== "GET" && method !== "HEAD") return undefined;
  const operation = SERVICES[rawPath as keyof typeof SERVICES];
  const hasUser = (headers["x-auth-user"] ?? headers["x-storage-user"]) !== undefined;
  return operation !== "Authenticate" || hasUser ? operation : undefined;
}

export function routeStorageRequest(request: HttpRequest): SwiftRoute {
  const path = decodeUri(request.rawPath);
  const slash = path.indexOf("/", STORAGE_PATH.length);
  const account = path.slice(STORAGE_PATH.length, slash < 0 ? undefined : slash);
  const owner = ownerOfAccount(account);
  const rest = slash < 0 ? "/" : path.slice(slash);
  const { container, key } = rest === "/" ? { container: "", key: "" } : parsePath(rest);
  const query = readQuery(request.rawQuery);
  const operation = selectOperation(request, levelOf({ container, key }), query);
  return { operation, account, owner, container, key, path, query };
}

export function allowedMethods(path: ObjectPath): string[] {
  return [...Object.keys(OPERATIONS[levelOf(path)]), "OPTIONS"];
}

function levelOf({ container, key }: ObjectPath): Level {
  return container === "" ? "account" : key === "" ? "container" : "object";
}

function selectOperation(
  { method, headers }: HttpRequest,
  level: Level,
  query: Query,
): StorageOperation {
  if (method === "OPTIONS") return "Preflight";
  if (query.has("bulk-delete") && (method === "POST" || method === "DELETE")) return "BulkDelete";
  if (query.has("extract-archive") && method === "PUT") return "ExtractArchive";
  const isForm =
    method === "POST" && /^multipart\/form-data\b/i.test(headers["content-type"] ?? "");
  if (isForm && level !== "account") return "FormPost";
  const table: Readonly<Record<string, StorageOperation>> = OPERATIONS[level];
  const operation = Object.hasOwn(table, method) ? table[method] : undefined;
  if (operation === undefined) {
    const allow = Object.keys(table).join(", ");
    throw new SwiftError(405, `The method must be one of ${allow}.`, { headers: { allow } });
  }
  const isCopy = operation === "PutObject" && headers["x-copy-from"] !== undefined;
  return isCopy ? "CopyObject" : operation;
}
