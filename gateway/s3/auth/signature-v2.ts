/** AWS Signature Version 2, for old clients. It signs only some query parameters. */
import { createHmac } from "node:crypto";
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  type Headers,
  type QueryParameter,
  withoutPadding,
} from "../../../client/s3/protocol/signing.ts";
import { isSameSecret } from "../../../cluster/auth/secrets.ts";
import { checkExpiry, requestTime } from "./signature-v4.ts";
import { signatureDoesNotMatch } from "./signing-keys.ts";

export interface AuthorizationV2 {
  readonly accessKey: string;
  readonly signature: string;
  /**
   * The date line of the string to sign: the Date header, "" if x-amz-date is set, or the Expires
   * parameter of a presigned URL.
   */
  readonly date: string;
  /** Undefined for presigned URLs. */
  readonly signedAtMs: number | undefined;
}

/** The signed query parameters. Adding any other parameter leaves the signature valid. */
const SUBRESOURCES = new Set([
  ...["accelerate", "acl", "analytics", "attributes", "cors", "defaultObjectAcl", "delete"],
  ...["encryption", "intelligent-tiering", "inventory", "legal-hold", "lifecycle", "location"],
  "kelp-replica",
  ...["logging", "metrics", "notification", "object-lock", "ownershipControls", "partNumber"],
  ...["policy", "policyStatus", "publicAccessBlock", "replication", "requestPayment", "restore"],
  ...["response-cache-control", "response-content-disposition", "response-content-encoding"],
  ...["response-content-language", "response-content-type", "response-expires", "retention"],
  ...["select", "select-type", "storageClass", "tagging", "torrent", "uploadId", "uploads"],
  ...["versionId", "versioning", "versions", "website"],
]);

/** `text` is the Authorization header after "AWS ". */
export function parseHeaderV2(headers: Headers, text: string, nowMs: number): AuthorizationV2 {
  const colon = text.lastIndexOf(":");
  if (colon < 1 || colon === text.length - 1) {
    throw invalidArgument(
      "Authorization",
      `AWS ${text}`,
      "AWS authorization header is invalid. Expected AwsAccessKeyId:signature",
    );
  }
  const signedAtMs = requestTime(headers, nowMs);
  const { date = "", "x-amz-date": amazonDate } = headers;
  return {
    accessKey: text.slice(0, colon),
    signature: text.slice(colon + 1),
    date: amazonDate === undefined ? date : "",
    signedAtMs,
  };
}

export function parseQueryV2(
  parameters: readonly QueryParameter[],
  nowMs: number,
): AuthorizationV2 {
  const parameter = (name: string) =>
    parameters.find((candidate) => candidate.name === name)?.value;
  const [accessKey, signature] = [parameter("AWSAccessKeyId"), parameter("Signature")];
  const date = parameter("Expires");
  if (!accessKey || !signature || date === undefined || !/^\d{1,11}$/.test(date)) {
    throw new S3Error(
      "AccessDenied",
      "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters",
    );
  }
  checkExpiry(Number(date) * 1000, nowMs);
  return { accessKey, signature, date, signedAtMs: undefined };
}

export interface ResourceV2 {
  readonly method: string;
  readonly rawPath: string;
  readonly headers: Headers;
  readonly parameters: readonly QueryParameter[];
  /** The bucket of a virtual-hosted-style request, which is signed as part of the path. */
  readonly hostBucket: string | undefined;
}

/** Throws SignatureDoesNotMatch. */
export function verifyV2(
  resource: ResourceV2,
  { accessKey, signature, date }: AuthorizationV2,
  secretKey: string,
): void {
  const { rawPath } = resource;
  // Some clients sign a bucket path with a trailing slash that they do not send.
  const rawPaths = /^\/[^/]+$/.test(rawPath) ? [rawPath, `${rawPath}/`] : [rawPath];
  // Clients join the values of a repeated header with ",", but Node joins them with ", ".
  const texts = rawPaths.flatMap((path) =>
    [", ", ","].map((separator) => stringToSign({ ...resource, rawPath: path }, date, separator)),
  );
  if (texts.some((text) => isSameSecret(signature, hmacSha1(secretKey, text)))) return;
  throw signatureDoesNotMatch({ accessKey, signature, stringToSign: texts[0] ?? "" });
}

export function hmacSha1(secretKey: string, text: string): string {
  return createHmac("sha1", secretKey).update(text, "latin1").digest("base64");
}

function stringToSign(resource: ResourceV2, date: string, separator: string): string {
  const { method, rawPath, headers, parameters, hostBucket } = resource;
  const header = (name: string) => withoutPadding(headers[name] ?? "");
  const amzHeaders = Object.keys(headers)
    .filter((name) => name.startsWith("x-amz-") && headers[name] !== undefined)
    .sort()
    .map((name) => `${name}:${header(name).replaceAll(", ", separator)}`);
  const subresources = parameters
    .filter(({ name }) => SUBRESOURCES.has(name))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, value }) => (value === undefined ? name : `${name}=${value}`));
  return [
    method,
    header("content-md5"),
    header("content-type"),
    date,
    ...amzHeaders,
    (hostBucket === undefined ? "" : `/${hostBucket}`) +
      rawPath +
      (subresources.length === 0 ? "" : `?${subresources.join("&")}`),
  ].join("\n");
}
