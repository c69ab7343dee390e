/**
 * AWS Signature Version 4: presigns and signs path-style requests, and builds the canonical request
 * that the gateway verifies.
 *
 * Paths and queries are decoded and re-encoded, so the client's choice of escapes does not matter.
 * Strings have one character per byte, as Node delivers them.
 */

import { createHmac, hash } from "node:crypto";
import { trimTrailing } from "../../../cluster/base/bytes.ts";
import { memoize } from "../../../cluster/base/cache.ts";
import { asHeaderValue } from "./object-headers.ts";
import { formatBasic } from "./timestamp.ts";
import { encodeUri } from "./uri.ts";

export const ALGORITHM = "AWS4-HMAC-SHA256";
export const UNSIGNED_PAYLOAD = "UNSIGNED-PAYLOAD";
export const DEFAULT_REGION = "us-east-1";

export interface Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
}

export interface UnsignedRequest {
  /** "http://host:port", optionally followed by a path prefix. */
  readonly endpoint: string;
  readonly method: string;
  readonly bucket?: string | undefined;
  readonly key?: string | undefined;
  readonly query?: Readonly<Record<string, string>> | undefined;
  readonly nowMs: number;
  readonly region?: string;
}

/** Only the Host header is signed, so the URL is valid for any body and content type. */
export function presignUrl(
  request: UnsignedRequest & { readonly expiresSeconds: number },
  {
    accessKey,
    secretKey,
    sessionToken,
  }: Credentials & { readonly sessionToken?: string | undefined },
): string {
  const { method, query, expiresSeconds } = request;
  const { origin, host, rawPath, timestamp, scope } = resolveRequest(request);
  const parameters = toParameters({
    ...query,
    ...(sessionToken && { "X-Amz-Security-Token": sessionToken }),
    "X-Amz-Algorithm": ALGORITHM,
    "X-Amz-Credential": `${accessKey}/${scope}`,
    "X-Amz-Date": timestamp,
    "X-Amz-Expires": String(expiresSeconds),
    "X-Amz-SignedHeaders": "host",
  });
  const { signature } = signV4(
    { request: { method, rawPath, headers: { host } }, parameters, payload: UNSIGNED_PAYLOAD },
    { scope, timestamp },
    secretKey,
  );
  return `${origin}${rawPath}?${canonicalQuery(parameters)}&X-Amz-Signature=${signature}`;
}

/** Returns the request target, and all headers to send. `headers` must have lowercase names. */
export function signRequest(
  request: UnsignedRequest & {
    readonly headers: Readonly<Record<string, string>>;
    /** The SHA-256 of the body, in hex. */
    readonly payload: string;
  },
  { accessKey, secretKey }: Credentials,
): { readonly path: string; readonly headers: Readonly<Record<string, string>> } {
  const { method, query = {}, payload } = request;
  const { host, rawPath, timestamp, scope } = resolveRequest(request);
  const parameters = toParameters(query);
  const headers = {
    host,
    "x-amz-content-sha256": payload,
    "x-amz-date": timestamp,
    ...request.headers,
  };
  const { signedHeaders, signature } = signV4(
    { request: { method, rawPath, headers }, parameters, payload },
    { scope, timestamp },
    secretKey,
  );
  const credential = `Credential=${accessKey}/${scope}, SignedHeaders=${signedHeaders.join(";")}`;
  return {
    path: parameters.length === 0 ? rawPath : `${rawPath}?${canonicalQuery(parameters)}`,
    headers: { authorization: `${ALGORITHM} ${credential}, Signature=${signature}`, ...headers },
  };
}

function resolveRequest({ endpoint, bucket, key, nowMs, region }: UnsignedRequest) {
  const { origin, host, pathname } = new URL(endpoint);
  const resource = key === undefined ? "" : `/${encodeKey(key)}`;
  const rawPath = `${trimTrailing(pathname, "/")}/${encodeUri(bucket ?? "")}${resource}`;
  const timestamp = formatBasic(nowMs);
  const scope = `${timestamp.slice(0, 8)}/${region ?? DEFAULT_REGION}/s3/aws4_request`;
  return { origin, host, rawPath, timestamp, scope };
}

/** Browsers and curl remove "." and ".." path segments, unless the slashes are escaped. */
function encodeKey(key: string): string {
  const hasDotSegment = key.split("/").some((segment) => segment === "." || segment === "..");
  return hasDotSegment ? encodeUri(key).replaceAll("/", "%2F") : encodeUri(key);
}

/** The signing code expects one character per byte. */
function toParameters(query: Readonly<Record<string, string>>): QueryParameter[] {
  return Object.entries(query).map(([name, value]) => ({
    name: asHeaderValue(name),
    value: asHeaderValue(value),
  }));
}

export type Headers = Readonly<Record<string, string | undefined>>;

/** One form in which the client may have signed the request, before a proxy changed it. */
export interface RequestVariant {
  readonly host: string;
  readonly pathPrefix: string;
}

export interface ReceivedRequest {
  readonly request: {
    readonly method: string;
    readonly rawPath: string;
    readonly headers: Headers;
  };
  readonly parameters: readonly QueryParameter[];
  /** The last line of the canonical request. */
  readonly payload: string;
}

/** Computes the signature that a client sends. It covers all the headers of the request. */
function signV4(
  unsigned: ReceivedRequest,
  { scope, timestamp }: { readonly scope: CredentialScope; readonly timestamp: string },
  secretKey: string,
): { readonly signedHeaders: readonly string[]; readonly signature: string } {
  const { headers } = unsigned.request;
  const { host = "" } = headers;
  const signedHeaders = Object.keys(headers).sort();
  const variant = { host, pathPrefix: "" };
  const canonical = canonicalRequest(unsigned, signedHeaders, variant);
  const stringToSign = formatStringToSign(timestamp, scope, canonical);
  return { signedHeaders, signature: hmacHex(deriveSigningKey(secretKey, scope), stringToSign) };
}

export function formatStringToSign(
  timestamp: string,
  scope: CredentialScope,
  canonical: string,
): string {
  return `${ALGORITHM}\n${timestamp}\n${scope}\n${sha256Hex(canonical)}`;
}

export function canonicalRequest(
  { request, parameters, payload }: ReceivedRequest,
  signedHeaders: readonly string[],
  { host, pathPrefix }: RequestVariant,
): string {
  const signedList = signedHeaders.join(";");
  let lines = "";
  for (const name of sortHeaderNames(signedList)) {
    // S3 tolerates signed header names that are not in the request.
    const value = Object.hasOwn(request.headers, name) ? request.headers[name] : undefined;
    if (name === "host") lines += `host:${host}\n`;
    else if (value !== undefined) lines += `${name}:${canonicalValue(value)}\n`;
  }
  const path = canonicalPath(pathPrefix + request.rawPath);
  const signed = parameters.filter(({ name }) => name.toLowerCase() !== "x-amz-signature");
  const query = signed.length === 0 ? "" : canonicalQuery(signed);
  return `${request.method}\n${path}\n${query}\n${lines}\n${signedList}\n${payload}`;
}

/** Drops repeated names: repeating a long header would make the canonical request quadratic. */
const sortHeaderNames = memoize((list): readonly string[] => [...new Set(list.split(";"))].sort());

/** Unlike trim(), keeps 0xa0, which can be the last byte of a UTF-8 character. */
export function withoutPadding(value: string): string {
  return trimTrailing(value.replace(/^[ \t]+/, ""), " \t");
}

function canonicalValue(value: string): string {
  if (!/[ \t]/.test(value)) return value;
  return withoutPadding(value).replace(/ {2,}/g, " ");
}

const PLAIN = /^[A-Za-z0-9\-._~]*$/;

const PLAIN_PATH = /^[A-Za-z0-9\-._~/]*$/;

export interface QueryParameter {
  /** The name and the value are both decoded. */
  readonly name: string;
  /** Undefined if the parameter has no "=". */
  readonly value: string | undefined;
}

/** Keeps the order of the request. "+" is decoded as a space, as it is for the handlers. */
export function parseQuery(rawQuery: string): QueryParameter[] {
  if (rawQuery === "") return [];
  return rawQuery
    .split("&")
    .filter((part) => part !== "")
    .map((part) => {
      const equals = part.indexOf("=");
      if (equals < 0) return { name: decodeForm(part), value: undefined };
      return { name: decodeForm(part.slice(0, equals)), value: decodeForm(part.slice(equals + 1)) };
    });
}

/** Sorted by encoded name, then by encoded value. */
export function canonicalQuery(parameters: readonly QueryParameter[]): string {
  return parameters
    .map(({ name, value = "" }) => [percentEncode(name), percentEncode(value)] as const)
    .sort(
      ([nameA, valueA], [nameB, valueB]) =>
        compareStrings(nameA, nameB) || compareStrings(valueA, valueB),
    )
    .map(([name, value]) => `${name}=${value}`)
    .join("&");
}

/** Unlike other AWS services, S3 encodes the path only once and does not normalize "//" or "..". */
export function canonicalPath(rawPath: string): string {
  if (PLAIN_PATH.test(rawPath)) return rawPath;
  return rawPath
    .split("/")
    .map((part) => percentEncode(percentDecode(part)))
    .join("/");
}

function compareStrings(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

function decodeForm(text: string): string {
  return PLAIN.test(text) ? text : percentDecode(text.replaceAll("+", " "));
}

/** Invalid escapes are left unchanged. */
function percentDecode(text: string): string {
  return text.replace(/%([0-9A-Fa-f]{2})/g, (_, digits: string) =>
    String.fromCharCode(Number.parseInt(digits, 16)),
  );
}

function percentEncode(text: string): string {
  if (PLAIN.test(text)) return text;
  return text.replace(/[^A-Za-z0-9\-._~]/g, (character) => {
    const byte = character.charCodeAt(0) & 0xff;
    return `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  });
}

/** The date, region and service of a signing key, such as "20130524/us-east-1/s3/aws4_request". */
export type CredentialScope = string;

export function deriveSigningKey(secretKey: string, scope: CredentialScope): Uint8Array {
  return scope
    .split("/")
    .reduce<Uint8Array>((key, part) => hmac(key, part), Buffer.from(`AWS4${secretKey}`));
}

export function hmac(key: Uint8Array, text: string): Uint8Array {
  return createHmac("sha256", key).update(text, "latin1").digest();
}

export function hmacHex(key: Uint8Array, text: string): string {
  return createHmac("sha256", key).update(text, "latin1").digest("hex");
}

export function sha256Hex(text: string): string {
  // The one-shot function allocates no hash object, but always encodes strings as UTF-8.
  return hash("sha256", /[\u0080-\uffff]/.test(text) ? Buffer.from(text, "latin1") : text);
}
