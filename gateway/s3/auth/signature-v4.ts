/**
 * AWS Signature Version 4: parses the Authorization header or presigned URL, and verifies the
 * signature.
 *
 * Any region is accepted. The keys are valid only in this cluster, so there is no other region to
 * protect, and unconfigured clients send "us-east-1" whatever the cluster's region is.
 */

import { S3Error, type S3ErrorCode } from "../../../client/s3/protocol/s3-error.ts";
import {
  ALGORITHM,
  type CredentialScope,
  canonicalPath,
  canonicalRequest,
  formatStringToSign,
  type Headers,
  hmacHex,
  type QueryParameter,
  type ReceivedRequest,
  type RequestVariant,
} from "../../../client/s3/protocol/signing.ts";
import {
  formatBasic,
  formatExtended,
  isBasic,
  parseBasic,
  parseRequestTime,
} from "../../../client/s3/protocol/timestamp.ts";
import { isSameSecret } from "../../../cluster/auth/secrets.ts";
import { memoize } from "../../../cluster/base/cache.ts";
import type { PublicUrl } from "../protocol/request.ts";
import { joinWithCommas } from "./signed-text.ts";
import { type SigningKeys, signatureDoesNotMatch } from "./signing-keys.ts";

const ALGORITHM_ECDSA = "AWS4-ECDSA-P256-SHA256";
const MAX_SKEW_MS = 15 * 60 * 1000;
export const MAX_EXPIRES_SECONDS = 7 * 24 * 3600;

export interface Credential {
  readonly accessKey: string;
  readonly scope: CredentialScope;
}

export interface AuthorizationV4 extends Credential {
  /** Lowercase, in the client's order. */
  readonly signedHeaders: readonly string[];
  readonly signature: string;
  /** "20130524T000000Z" */
  readonly timestamp: string;
}

/** Checks everything but the signature. `text` is the header after the algorithm name. */
export function parseHeaderV4(
  headers: Headers,
  text: string,
  nowMs: number,
  service = "s3",
): AuthorizationV4 {
  // Clients put the signature last. The text before it rarely changes, so its parse is cached.
  const split = text.lastIndexOf(",");
  const [name, value] = parseHeaderPart(text.slice(split + 1));
  const isCached = name === "Signature" && service === "s3";
  const parts = isCached
    ? parseRepeatedParts(text.slice(0, split + 1))
    : parseHeaderParts(text, service);
  const { accessKey, scope, signedHeaders } = parts;
  const signature = isCached ? value : parts.signature;
  if (signature === "") throw malformedHeader("missing Signature.");
  const signedAtMs = requestTime(headers, nowMs);
  const { "x-amz-date": amazonDate = "" } = headers;
  const timestamp = isBasic(amazonDate) ? amazonDate : formatBasic(signedAtMs);
  checkScopeDate(scope, timestamp, malformedHeader);
  return { accessKey, scope, signedHeaders, signature, timestamp };
}

function parseHeaderParts(text: string, service = "s3"): Omit<AuthorizationV4, "timestamp"> {
  const parts = new Map(text.split(",").map(parseHeaderPart));
  const required = (name: string): string => {
    const part = parts.get(name);
    if (part === undefined || part === "") throw malformedHeader(`missing ${name}.`);
    return part;
  };
  const { accessKey, scope } = parseCredential(required("Credential"), malformedHeader, service);
  const signedHeaders = required("SignedHeaders").toLowerCase().split(";");
  return { accessKey, scope, signedHeaders, signature: parts.get("Signature") ?? "" };
}

const parseRepeatedParts = memoize(parseHeaderParts);

function parseHeaderPart(part: string): [name: string, value: string] {
  const equals = part.indexOf("=");
  return [part.slice(0, Math.max(equals, 0)).trim(), part.slice(equals + 1).trim()];
}

function malformedHeader(reason: string): S3Error {
  const message = `The authorization header is malformed; ${reason}`;
  return new S3Error("AuthorizationHeaderMalformed", message);
}

/** Parses a presigned URL. An invalid expiry is a 403, as ceph/s3-tests expects (AWS: 400). */
export function parseQueryV4(
  parameters: readonly QueryParameter[],
  nowMs: number,
): AuthorizationV4 {
  const invalid = (reason: string, code: S3ErrorCode = "AuthorizationQueryParametersError") =>
    new S3Error(code, `Error parsing the presigned URL; ${reason}`);
  const required = (name: string): string => {
    const found = parameters.filter(
      (parameter) => parameter.name.toLowerCase() === name.toLowerCase(),
    );
    const [value] = found.map((parameter) => parameter.value);
    if (found.length !== 1 || value === undefined || value === "") {
      throw invalid(`${name} must be specified exactly once.`);
    }
    return value;
  };
  checkAlgorithm(required("X-Amz-Algorithm"), invalid);
  const { accessKey, scope } = parseCredential(required("X-Amz-Credential"), invalid);
  const timestamp = required("X-Amz-Date");
  const signedAtMs = parseBasic(timestamp);
  if (signedAtMs === undefined)
    throw invalid('X-Amz-Date must be in the ISO 8601 basic format, such as "20130524T000000Z".');
  checkScopeDate(scope, timestamp, invalid);
  const expires = required("X-Amz-Expires");
  const expiresS = /^\d{1,9}$/.test(expires) ? Number(expires) : 0;
  if (expiresS < 1 || expiresS > MAX_EXPIRES_SECONDS) {
    throw invalid(
      `X-Amz-Expires must be between 1 and ${MAX_EXPIRES_SECONDS} seconds.`,
      "AccessDenied",
    );
  }
  if (signedAtMs > nowMs + MAX_SKEW_MS) {
    throw new S3Error("AccessDenied", "Request is not valid yet", {
      details: { "X-Amz-Date": formatExtended(signedAtMs), ServerTime: formatExtended(nowMs) },
    });
  }
  checkExpiry(signedAtMs + expiresS * 1000, nowMs, { "X-Amz-Expires": String(expiresS) });
  const signedHeaders = required("X-Amz-SignedHeaders").toLowerCase().split(";");
  return { accessKey, scope, signedHeaders, signature: required("X-Amz-Signature"), timestamp };
}

export function checkAlgorithm(algorithm: string, invalid: (reason: string) => S3Error): void {
  if (algorithm === ALGORITHM_ECDSA) throw ecdsaNotImplemented();
  if (algorithm !== ALGORITHM) throw invalid(`only ${ALGORITHM} is supported.`);
}

export function ecdsaNotImplemented(): S3Error {
  return new S3Error("NotImplemented", `ECDSA signatures are not implemented; use ${ALGORITHM}.`);
}

export function parseCredential(
  text: string,
  invalid: (reason: string) => S3Error,
  expected = "s3",
): Credential {
  // Parse from the end, because the access key may contain slashes.
  const parts = text.split("/");
  const [date = "", , service, terminal] = parts.slice(-4);
  const accessKey = parts.slice(0, -4).join("/");
  if (accessKey === "" || !/^\d{8}$/.test(date) || terminal !== "aws4_request") {
    throw invalid(
      `the Credential is mal-formed; expecting "<access key>/YYYYMMDD/REGION/${expected}/aws4_request".`,
    );
  }
  if (service !== expected) {
    throw invalid(`incorrect service in the Credential; expecting "${expected}".`);
  }
  return { accessKey, scope: parts.slice(-4).join("/") };
}

function checkScopeDate(
  scope: CredentialScope,
  timestamp: string,
  invalid: (reason: string) => S3Error,
): void {
  if (scope.slice(0, 8) === timestamp.slice(0, 8)) return;
  throw invalid("the Credential date does not match the request date.");
}

/** Returns the time of a header-signed request, which must be within 15 minutes of `nowMs`. */
export function requestTime(headers: Headers, nowMs: number): number {
  const { date = "", "x-amz-date": text = date } = headers;
  const signedAtMs = parseRequestTime(text.trim());
  if (signedAtMs === undefined || signedAtMs < 0) {
    throw new S3Error(
      "AccessDenied",
      "AWS authentication requires a valid Date or x-amz-date header",
    );
  }
  if (Math.abs(signedAtMs - nowMs) <= MAX_SKEW_MS) return signedAtMs;
  // SDKs use these details to correct their clock offset.
  throw new S3Error("RequestTimeTooSkewed", undefined, {
    details: {
      RequestTime: text,
      ServerTime: formatExtended(nowMs),
      MaxAllowedSkewMilliseconds: String(MAX_SKEW_MS),
    },
  });
}

export function checkExpiry(
  expiresAtMs: number,
  nowMs: number,
  details: Readonly<Record<string, string>> = {},
): void {
  if (nowMs <= expiresAtMs) return;
  throw new S3Error("AccessDenied", "Request has expired", {
    details: {
      ...details,
      Expires: formatExtended(expiresAtMs),
      ServerTime: formatExtended(nowMs),
    },
  });
}

export interface Verification {
  readonly secretKey: string;
  readonly keys: SigningKeys;
  readonly publicUrls: readonly PublicUrl[];
}

/**
 * Returns the signing key, which also signs body chunks, and the headers in the form that was
 * signed. Throws SignatureDoesNotMatch.
 */
export function verifyV4(
  received: ReceivedRequest,
  { accessKey, scope, signature, signedHeaders, timestamp }: AuthorizationV4,
  { secretKey, keys, publicUrls }: Verification,
): { readonly key: Uint8Array; readonly headers: Headers } {
  const key = keys.getOrDerive(secretKey, scope);
  let first: { readonly stringToSign: string; readonly canonicalRequest: string } | undefined;
  for (const form of headerForms(received, signedHeaders)) {
    const { headers, rawPath } = form.request;
    for (const variant of requestVariants(headers, publicUrls)) {
      if (hasLongerPrefix(variant, rawPath, publicUrls)) continue;
      const canonical = canonicalRequest(form, signedHeaders, variant);
      const stringToSign = formatStringToSign(timestamp, scope, canonical);
      if (isSameSecret(signature, hmacHex(key, stringToSign))) {
        keys.add(secretKey, scope, key);
        return { key, headers };
      }
      first ??= { stringToSign, canonicalRequest: canonical };
    }
  }
  throw signatureDoesNotMatch({ accessKey, signature, stringToSign: "", ...first });
}

function* headerForms(
  received: ReceivedRequest,
  signedHeaders: readonly string[],
): Generator<ReceivedRequest> {
  yield received;
  const headers = joinWithCommas(received.request.headers, signedHeaders);
  if (headers !== undefined) yield { ...received, request: { ...received.request, headers } };
}

/** Yields the address as received, then variants that undo changes by proxies and libraries. */
function* requestVariants(
  { host = "" }: Headers,
  publicUrls: readonly PublicUrl[],
): Generator<RequestVariant> {
  yield { host, pathPrefix: "" };
  const name = withoutDefaultPort(host);
  // The router reads "bucket.domain:9000:80" as path-style, but "bucket.domain:9000" as a bucket.
  const aliases = /:\d*$/.test(name) ? [] : [name, `${name}:80`, `${name}:443`];
  for (const alias of aliases) if (alias !== host) yield { host: alias, pathPrefix: "" };
  yield* publicUrls;
}

/**
 * With the public URL https://host/files, a signature for /files/a/b is for the bucket "a". It must
 * not also be valid for the key "a/b" in a bucket named "files" (invariant G57).
 */
function hasLongerPrefix(
  { host, pathPrefix }: RequestVariant,
  rawPath: string,
  publicUrls: readonly PublicUrl[],
): boolean {
  return publicUrls.some(
    (url) =>
      url.pathPrefix.length > pathPrefix.length &&
      withoutDefaultPort(url.host) === withoutDefaultPort(host.toLowerCase()) &&
      canonicalPath(`${pathPrefix}${rawPath}/`).startsWith(`${canonicalPath(url.pathPrefix)}/`),
  );
}

function withoutDefaultPort(host: string): string {
  return host.replace(/:(?:80|443)$/, "");
}
