/** AWS Signature Version 2, for old clients. It signs only some query parameters. */
import { createHmac } from "node:crypto";
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  type Headers,
  type QueryParameter,
  withoutPadding,
} from "../../../client/s3/protocol/signing.ts";
import { isSameSecret } from "../../../cluster/auth/secrets.ts";
import { SUBRESOURCES } from "../protocol/route.ts";
import { checkExpiry, requestTime } from "./signature-v4.ts";
import { hasLineBreak, joinWithCommas, rejectRepeatedParameters } from "./signed-text.ts";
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

/**
 * The signed query parameters, which include all subresources that select an operation. Adding any
 * other parameter leaves the signature valid.
 */
const SIGNED_PARAMETERS = new Set([
  ...[...SUBRESOURCES].filter((name) => name !== ""),
  ...["defaultObjectAcl", "partNumber", "select-type", "storageClass", "versionId"],
  ...["response-cache-control", "response-content-disposition", "response-content-encoding"],
  ...["response-content-language", "response-content-type", "response-expires"],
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

/** Returns the headers in the form that was signed. Throws SignatureDoesNotMatch. */
export function verifyV2(
  resource: ResourceV2,
  { accessKey, signature, date }: AuthorizationV2,
  secretKey: string,
): Headers {
  const resources = listCanonicalResources(resource);
  const joined = joinWithCommas(resource.headers, Object.keys(resource.headers));
  let first: string | undefined;
  for (const headers of joined === undefined ? [resource.headers] : [resource.headers, joined]) {
    for (const canonical of resources) {
      const text = stringToSign(resource.method, headers, date, canonical);
      if (isSameSecret(signature, hmacSha1(secretKey, text))) return headers;
      first ??= text;
    }
  }
  throw signatureDoesNotMatch({ accessKey, signature, stringToSign: first ?? "" });
}

export function hmacSha1(secretKey: string, text: string): string {
  return createHmac("sha1", secretKey).update(text, "latin1").digest("base64");
}

function stringToSign(method: string, headers: Headers, date: string, resource: string): string {
  const header = (name: string) => withoutPadding(headers[name] ?? "");
  const amzHeaders = Object.keys(headers)
    .filter((name) => name.startsWith("x-amz-") && headers[name] !== undefined)
    .sort()
    .map((name) => `${name}:${header(name)}`);
  const lines = [method, header("content-md5"), header("content-type"), date, ...amzHeaders];
  return [...lines, resource].join("\n");
}

/** Returns the forms in which a client may have signed the bucket, the key and the subresources. */
function listCanonicalResources({ rawPath, parameters, hostBucket }: ResourceV2): string[] {
  // minio-go sends "?uploads=" and signs "?uploads".
  const bare = parameters.map((each) => (each.value === "" ? { ...each, value: undefined } : each));
  const queries = [...new Set([formatSubresources(parameters), formatSubresources(bare)])];
  return listCanonicalPaths(rawPath, hostBucket).flatMap((path) =>
    queries.map((query) => path + query),
  );
}

function listCanonicalPaths(rawPath: string, hostBucket: string | undefined): string[] {
  if (hostBucket !== undefined) {
    if (/[/?]/.test(hostBucket))
      throw invalidArgument("Host", hostBucket, 'A host name must not contain "/" or "?".');
    return [`/${hostBucket}${rawPath}`];
  }
  // Some clients sign a bucket path with a trailing slash that they do not send.
  const isBucket = /^\/[^/]+$/.test(rawPath);
  return isBucket ? [rawPath, `${rawPath}/`] : [rawPath];
}

function formatSubresources(parameters: readonly QueryParameter[]): string {
  const signed = parameters.filter(({ name }) => SIGNED_PARAMETERS.has(name));
  rejectRepeatedParameters(signed);
  for (const { name, value = "" } of signed) {
    if (!isAmbiguous(value)) continue;
    const message = `With Signature Version 2, ${name} cannot contain a line break, or "&" before the name of a signed parameter. Use Signature Version 4.`;
    throw invalidArgument(name, value, message);
  }
  const fields = signed
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, value }) => (value === undefined ? name : `${name}=${value}`));
  return fields.length === 0 ? "" : `?${fields.join("&")}`;
}

/** Values are signed without escapes. "Q&A.pdf" is safe, but "a&versionId=1" reads as two parameters. */
function isAmbiguous(value: string): boolean {
  const [, ...fields] = value.split("&");
  const hidesParameter = fields.some((field) =>
    SIGNED_PARAMETERS.has(field.split("=", 1)[0] ?? ""),
  );
  return hidesParameter || hasLineBreak(value);
}
