/** AWS Signature Version 2, for old clients: of the query it covers only what names a part of the resource. */
import { createHmac } from "node:crypto";
import { S3Error } from "../protocol/s3-error.ts";
import { checkExpiry, type Headers, requestTime } from "./authorization-v4.ts";
import { signatureDoesNotMatch } from "./signature-mismatch.ts";
import { withoutPadding } from "./signature-v4.ts";
import { isSameSignature } from "./signing-keys.ts";
import type { QueryParameter } from "./uri-encoding.ts";

export interface AuthorizationV2 {
  readonly accessKey: string;
  readonly signature: string;
  /** What stands in the place of the date: nothing where x-amz-date is among the headers, the end of validity in a URL. */
  readonly date: string;
  /** Undefined for URLs. */
  readonly signedMs: number | undefined;
}

/** These are in the signature. One that is missing here could be added to a URL that was signed for something else. */
const SUBRESOURCES = new Set([
  ...["accelerate", "acl", "analytics", "attributes", "cors", "defaultObjectAcl", "delete"],
  ...["encryption", "intelligent-tiering", "inventory", "legal-hold", "lifecycle", "location"],
  ...["logging", "metrics", "notification", "object-lock", "ownershipControls", "partNumber"],
  ...["policy", "policyStatus", "publicAccessBlock", "replication", "requestPayment", "restore"],
  ...["response-cache-control", "response-content-disposition", "response-content-encoding"],
  ...["response-content-language", "response-content-type", "response-expires", "retention"],
  ...["select", "select-type", "storageClass", "tagging", "torrent", "uploadId", "uploads"],
  ...["versionId", "versioning", "versions", "website"],
]);

/** The text behind "AWS ". */
export function fromHeaderV2(headers: Headers, text: string, nowMs: number): AuthorizationV2 {
  const colon = text.lastIndexOf(":");
  if (colon < 1 || colon === text.length - 1) {
    throw new S3Error(
      "InvalidArgument",
      'The Authorization header must look like "AWS <access key>:<signature>".',
      { details: { ArgumentName: "Authorization", ArgumentValue: `AWS ${text}` } },
    );
  }
  const signedMs = requestTime(headers, nowMs);
  const { date = "", "x-amz-date": amazonDate } = headers;
  return {
    accessKey: text.slice(0, colon),
    signature: text.slice(colon + 1),
    date: amazonDate === undefined ? date : "",
    signedMs,
  };
}

export function fromQueryV2(parameters: readonly QueryParameter[], nowMs: number): AuthorizationV2 {
  const parameter = (name: string) => parameters.find((one) => one.name === name)?.value;
  const [accessKey, signature] = [parameter("AWSAccessKeyId"), parameter("Signature")];
  const date = parameter("Expires");
  if (!accessKey || !signature || date === undefined || !/^\d{1,11}$/.test(date)) {
    throw new S3Error(
      "AccessDenied",
      "A presigned URL of version 2 needs AWSAccessKeyId, Expires and Signature.",
    );
  }
  checkExpiry(Number(date) * 1000, nowMs);
  return { accessKey, signature, date, signedMs: undefined };
}

export interface ResourceV2 {
  readonly method: string;
  readonly rawPath: string;
  readonly headers: Headers;
  readonly parameters: readonly QueryParameter[];
  /** Where the host names it: the signature is over the path that has it. */
  readonly hostBucket: string | undefined;
}

/** Throws SignatureDoesNotMatch. */
export function verifyV2(
  resource: ResourceV2,
  { accessKey, signature, date }: AuthorizationV2,
  secretKey: string,
): void {
  const { rawPath } = resource;
  // For a bucket's path some clients sign a slash at the end that they do not send.
  const rawPaths = /^\/[^/]+$/.test(rawPath) ? [rawPath, `${rawPath}/`] : [rawPath];
  // The client joins the values of a repeated header without a space, and the HTTP library with one.
  const texts = rawPaths.flatMap((path) =>
    [", ", ","].map((joint) => stringToSign({ ...resource, rawPath: path }, date, joint)),
  );
  if (texts.some((text) => isSameSignature(signature, hmacSha1(secretKey, text)))) return;
  throw signatureDoesNotMatch({ accessKey, signature, stringToSign: texts[0] ?? "" });
}

export function hmacSha1(secretKey: string, text: string): string {
  return createHmac("sha1", secretKey).update(text, "latin1").digest("base64");
}

function stringToSign(resource: ResourceV2, date: string, joint: string): string {
  const { method, rawPath, headers, parameters, hostBucket } = resource;
  const header = (name: string) => withoutPadding(headers[name] ?? "");
  const amazon = Object.keys(headers)
    .filter((name) => name.startsWith("x-amz-") && headers[name] !== undefined)
    .sort()
    .map((name) => `${name}:${header(name).replaceAll(", ", joint)}`);
  const subresources = parameters
    .filter(({ name }) => SUBRESOURCES.has(name))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, value }) => (value === undefined ? name : `${name}=${value}`));
  return [
    method,
    header("content-md5"),
    header("content-type"),
    date,
    ...amazon,
    (hostBucket === undefined ? "" : `/${hostBucket}`) +
      rawPath +
      (subresources.length === 0 ? "" : `?${subresources.join("&")}`),
  ].join("\n");
}
