/**
 * Refuses the query parameters and headers that would change the meaning of a request if they were
 * ignored (invariant G41). Browsers, proxies and SDKs add harmless ones of their own, so a name is
 * judged by its form: a subresource is a word without a value, and related headers share a prefix.
 */
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { type HttpRequest, isRead } from "./request.ts";
import { type Operation, type Route, SUBRESOURCES } from "./route.ts";

/** S3 reserves the prefix "x-" for applications. */
const SUBRESOURCE_FORM = /^(?!x-|utm_|nocache$)[a-z][\w-]{2,}$/i;
/** Ordinary parameters that clients send with an empty value. */
const MAY_BE_EMPTY = new Set([
  ...["prefix", "delimiter", "marker", "start-after", "continuation-token", "encoding-type"],
  ...["key-marker", "version-id-marker", "upload-id-marker", "part-number-marker", "fetch-owner"],
  ...["max-keys", "max-uploads", "max-parts", "bucket-region", "content-type", "content-md5"],
]);
/** Subresources that are refused even in a read that could come from a browser. */
const UNSUPPORTED_READS = new Set(["annotation", "default-storage-class", "part", "session"]);

const normalize = (name: string) => name.toLowerCase().replaceAll(/[-_]/g, "");
/** Parameters that narrow the target of a request, whatever their value. */
const SELECTORS = new Set(
  ["annotation", "annotationName", "generation", "partNumber", "uploadId", "versionId"].map(
    normalize,
  ),
);

/** Whether a parameter that the operation does not read appears to select another target. */
export function isSelector(name: string, value: string): boolean {
  return SELECTORS.has(normalize(name)) || (value === "" && SUBRESOURCE_FORM.test(name));
}

export function rejectUnsupportedQuery(request: HttpRequest, route: Route): void {
  for (const [name, value] of route.query) {
    if (acceptsParameter(request, route, name, value)) continue;
    throw notImplemented(`query parameter ${name}`, route, { ArgumentName: name });
  }
}

function acceptsParameter(request: HttpRequest, route: Route, name: string, value: string) {
  const { operation, key } = route;
  if (SUBRESOURCES.has(name) || MAY_BE_EMPTY.has(name)) return true;
  if (name === "x-id") return namesOperation(value, operation);
  if (name === "list-type" && operation === "ListObjects") return value === "1";
  if (name === "versionId") return isRead(request) || key !== undefined;
  if (name === "partNumber") return isRead(request) || operation.startsWith("UploadPart");
  const { authorization } = request.headers;
  const isDownload = operation === "GetObject" || operation === "HeadObject";
  // In a link, any word can be a cache buster.
  const mayBeLink = isDownload || (isRead(request) && authorization === undefined);
  if (mayBeLink) return value !== "" || !UNSUPPORTED_READS.has(name);
  return !isSelector(name, value) && !SUBRESOURCES.has(name.toLowerCase());
}

/** The AWS SDKs name some operations in x-id. */
function namesOperation(id: string, operation: Operation): boolean {
  if (id === operation || (id === "GetObject" && operation === "HeadObject")) return true;
  return id.replace(/^List(Bucket\w+Configuration)s$/, "Get$1") === operation;
}

/** The families of headers that protect data, or make a write conditional or partial. */
const GUARDED_HEADER =
  /^(?:if-(?:match|none-match|unmodified-since)|content-range|x-amz-(?:bucket-namespace|server-side-encryption|(?:confirm|copy-source|grant|if|object-if|object-lock|rename|write)-))/;
/** Guarded headers that any request may have, because clients repeat them throughout an upload. */
const IMPLEMENTED_HEADERS = [
  /^x-amz-copy-source-(?:range|if-(?:match|none-match|modified-since|unmodified-since))$/,
  /^x-amz-grant-(?:full-control|read|read-acp|write|write-acp)$/,
  /^x-amz-object-lock-(?:legal-hold|mode|retain-until-date)$/,
  /^x-amz-server-side-encryption(?:-aws-kms-key-id|-bucket-key-enabled)?$/,
  /^x-amz-(?:copy-source-)?server-side-encryption-customer-(?:algorithm|key|key-md5)$/,
];
const CONDITIONAL_WRITES: readonly Operation[] = [
  "PutObject",
  "CopyObject",
  "CreateMultipartUpload",
  "UploadPart",
  "CompleteMultipartUpload",
];
/** Guarded headers that only certain writes may have. */
const WRITES_BY_HEADER: Readonly<Record<string, readonly Operation[]>> = {
  "content-range": ["UploadPart"],
  "if-match": [...CONDITIONAL_WRITES, "DeleteObject"],
  "if-none-match": CONDITIONAL_WRITES,
  "x-amz-if-match-last-modified-time": ["DeleteObject"],
  "x-amz-if-match-size": ["DeleteObject"],
};
/** Values that leave an unsupported feature off. */
const DEFAULT_VALUES: Readonly<Record<string, string>> = {
  "x-amz-bucket-namespace": "global",
  "x-amz-confirm-remove-self-bucket-access": "false",
  "x-amz-object-lock-event-hold": "off",
};

/** The request's headers must include those of its presigned URL or its form. */
export function rejectUnsupportedHeaders(request: HttpRequest, route: Route): void {
  if (isRead(request)) return;
  const { headers } = request;
  for (const name in headers) {
    const isAccepted =
      !GUARDED_HEADER.test(name) ||
      IMPLEMENTED_HEADERS.some((pattern) => pattern.test(name)) ||
      WRITES_BY_HEADER[name]?.includes(route.operation) ||
      headers[name]?.toLowerCase() === DEFAULT_VALUES[name];
    if (!isAccepted) throw notImplemented(`header ${name}`, route, { Header: name });
  }
  for (const parameter of route.query.keys()) {
    const name = parameter.toLowerCase();
    if (!GUARDED_HEADER.test(name) || name in headers) continue;
    throw notImplemented(`header ${name} in the query`, route, { Header: name });
  }
}

function notImplemented(subject: string, { operation }: Route, details: Record<string, string>) {
  const message = `The ${subject} is not implemented for ${operation}.`;
  return new S3Error("NotImplemented", message, { details });
}
