/**
 * What a request says about its signature of version 4, in the Authorization header or in the query of a presigned URL, checked
 * for everything but the signature itself.
 *
 * Any region is taken. The signature covers the name, so nobody else can change it, and keys are known to this cluster only, so
 * there is no other region to protect. Clients that were told none send "us-east-1", whatever the cluster calls itself.
 */
import { S3Error, type S3ErrorCode } from "../protocol/s3-error.ts";
import type { CredentialScope } from "./signing-keys.ts";
import { formatBasic, formatExtended, isBasic, parseAnyTime, parseBasic } from "./timestamp.ts";
import type { QueryParameter } from "./uri-encoding.ts";

export const ALGORITHM = "AWS4-HMAC-SHA256";
const ALGORITHM_ECDSA = "AWS4-ECDSA-P256-SHA256";
export const SKEW_MS_MAX = 15 * 60 * 1000;
const EXPIRES_S_MAX = 7 * 24 * 3600;

export interface Credential {
  readonly accessKey: string;
  readonly scope: CredentialScope;
}

export interface AuthorizationV4 extends Credential {
  /** In lower case, as listed by the client. */
  readonly signedHeaders: readonly string[];
  readonly signature: string;
  /** "20130524T000000Z" */
  readonly timestamp: string;
}

export type Headers = Readonly<Record<string, string | undefined>>;

/** The text is what follows the name of the algorithm. */
export function fromAuthorizationHeader(
  headers: Headers,
  text: string,
  nowMs: number,
): AuthorizationV4 {
  const refuse = (reason: string) =>
    new S3Error("AuthorizationHeaderMalformed", `The authorization header is malformed; ${reason}`);
  const parts = new Map<string, string>();
  for (const part of text.split(",")) {
    const equals = part.indexOf("=");
    parts.set(part.slice(0, Math.max(equals, 0)).trim(), part.slice(equals + 1).trim());
  }
  const partOf = (name: string): string => {
    const part = parts.get(name);
    if (part === undefined || part === "") throw refuse(`it has no ${name}.`);
    return part;
  };
  const { accessKey, scope } = parseCredential(partOf("Credential"), refuse);
  const signedHeaders = partOf("SignedHeaders").toLowerCase().split(";");
  const signature = partOf("Signature");
  const requestMs = requestTime(headers, nowMs);
  const { "x-amz-date": amazonDate = "" } = headers;
  const timestamp = isBasic(amazonDate) ? amazonDate : formatBasic(requestMs);
  checkDay(scope, timestamp, refuse);
  return { accessKey, scope, signedHeaders, signature, timestamp };
}

/** A presigned URL. Its times are refused with AccessDenied, as ceph/s3-tests wants it; AWS answers some of them with 400. */
export function fromQuery(parameters: readonly QueryParameter[], nowMs: number): AuthorizationV4 {
  const refuse = (reason: string, code: S3ErrorCode = "AuthorizationQueryParametersError") =>
    new S3Error(code, `The query of the presigned URL is not valid; ${reason}`);
  const only = (name: string): string => {
    const found = parameters.filter((one) => one.name.toLowerCase() === name.toLowerCase());
    const [value] = found.map((one) => one.value);
    if (found.length !== 1 || value === undefined || value === "") {
      throw refuse(`it must have one ${name}.`);
    }
    return value;
  };
  checkAlgorithm(only("X-Amz-Algorithm"), refuse);
  const { accessKey, scope } = parseCredential(only("X-Amz-Credential"), refuse);
  const timestamp = only("X-Amz-Date");
  const signedMs = parseBasic(timestamp);
  if (signedMs === undefined) throw refuse('X-Amz-Date must look like "20130524T000000Z".');
  checkDay(scope, timestamp, refuse);
  const expires = only("X-Amz-Expires");
  const expiresS = /^\d{1,9}$/.test(expires) ? Number(expires) : 0;
  if (expiresS < 1 || expiresS > EXPIRES_S_MAX) {
    throw refuse(`X-Amz-Expires must be from 1 to ${EXPIRES_S_MAX} seconds.`, "AccessDenied");
  }
  checkValidity({ signedMs, expiresS, nowMs });
  const signedHeaders = only("X-Amz-SignedHeaders").toLowerCase().split(";");
  return { accessKey, scope, signedHeaders, signature: only("X-Amz-Signature"), timestamp };
}

export function checkAlgorithm(algorithm: string, refuse: (reason: string) => S3Error): void {
  if (algorithm === ALGORITHM_ECDSA) throw ecdsaNotImplemented();
  if (algorithm !== ALGORITHM) throw refuse(`the only algorithm is ${ALGORITHM}.`);
}

export function ecdsaNotImplemented(): S3Error {
  return new S3Error(
    "NotImplemented",
    `Signatures with ECDSA are not implemented; use ${ALGORITHM}.`,
  );
}

export function parseCredential(text: string, refuse: (reason: string) => S3Error): Credential {
  // From the end: nothing keeps a slash out of an access key.
  const parts = text.split("/");
  const [date = "", , service, terminal] = parts.slice(-4);
  const accessKey = parts.slice(0, -4).join("/");
  if (accessKey === "" || !/^\d{8}$/.test(date) || terminal !== "aws4_request") {
    throw refuse('the credential must look like "<access key>/YYYYMMDD/REGION/s3/aws4_request".');
  }
  if (service !== "s3") throw refuse("the credential is for another service than s3.");
  return { accessKey, scope: parts.slice(-4).join("/") };
}

function checkDay(
  scope: CredentialScope,
  timestamp: string,
  refuse: (reason: string) => S3Error,
): void {
  if (scope.slice(0, 8) === timestamp.slice(0, 8)) return;
  throw refuse("the date of the credential is not that of the request.");
}

/** Of a request that is signed now. Throws unless it is within 15 minutes of the server's time. */
export function requestTime(headers: Headers, nowMs: number): number {
  const { date = "", "x-amz-date": text = date } = headers;
  const requestMs = parseAnyTime(text.trim());
  if (requestMs === undefined || requestMs < 0) {
    throw new S3Error("AccessDenied", "A signed request needs a valid Date or x-amz-date header.");
  }
  if (Math.abs(requestMs - nowMs) <= SKEW_MS_MAX) return requestMs;
  // Clients set their clocks by these.
  throw new S3Error("RequestTimeTooSkewed", undefined, {
    details: {
      RequestTime: text,
      ServerTime: formatExtended(nowMs),
      MaxAllowedSkewMilliseconds: String(SKEW_MS_MAX),
    },
  });
}

interface Validity {
  readonly signedMs: number;
  readonly expiresS: number;
  readonly nowMs: number;
}

function checkValidity({ signedMs, expiresS, nowMs }: Validity): void {
  if (signedMs > nowMs + SKEW_MS_MAX) {
    throw new S3Error("AccessDenied", "The presigned URL is not valid yet.", {
      details: { "X-Amz-Date": formatExtended(signedMs), ServerTime: formatExtended(nowMs) },
    });
  }
  checkExpiry(signedMs + expiresS * 1000, nowMs, { "X-Amz-Expires": String(expiresS) });
}

export function checkExpiry(
  expiresMs: number,
  nowMs: number,
  details: Readonly<Record<string, string>> = {},
): void {
  if (nowMs <= expiresMs) return;
  throw new S3Error("AccessDenied", "The presigned URL has expired.", {
    details: { ...details, Expires: formatExtended(expiresMs), ServerTime: formatExtended(nowMs) },
  });
}
