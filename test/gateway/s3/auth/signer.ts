/**
 * A client-side request signer for tests. It is written from the AWS documentation, independently
 * of the gateway, and signature-v4.test.ts checks it against the published examples.
 */
import { createHash, createHmac } from "node:crypto";
import type { HttpRequest } from "../../../../gateway/s3/protocol/request.ts";

export interface Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
}

/** The credentials used in the AWS documentation. */
export const EXAMPLE_CREDENTIALS: Credentials = {
  accessKey: "AKIAIOSFODNN7EXAMPLE",
  secretKey: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
};

export interface Signing extends Credentials {
  readonly nowMs: number;
  readonly region?: string;
  readonly service?: string;
}

type Headers = Readonly<Record<string, string>>;

/** Builds a request from a URL such as "http://localhost/bucket/key?acl". */
export function httpRequest(method: string, url: string, headers: Headers = {}): HttpRequest {
  const [, host = "", rawPath = "", rawQuery = ""] =
    /^https?:\/\/([^/]+)([^?]*)\??(.*)$/.exec(url) ?? [];
  const remoteAddress = "127.0.0.1";
  return {
    method,
    rawPath: rawPath || "/",
    rawQuery,
    headers: { host, ...headers },
    remoteAddress,
  };
}

/** `payload` is the body, or a literal x-amz-content-sha256 value such as "UNSIGNED-PAYLOAD". */
export function signV4(
  request: HttpRequest,
  signing: Signing,
  payload: Uint8Array | string = new Uint8Array(),
): HttpRequest {
  const hash = typeof payload === "string" ? payload : sha256(payload);
  const { date } = request.headers;
  const headers = {
    ...request.headers,
    "x-amz-content-sha256": hash,
    ...(date !== undefined ? {} : { "x-amz-date": timestampOf(signing.nowMs) }),
  };
  const signedHeaders = Object.keys(headers).sort().join(";");
  const signature = signatureV4({ ...request, headers }, signing, signedHeaders, hash);
  const credential = `${signing.accessKey}/${scopeOf(signing)}`;
  const authorization = `AWS4-HMAC-SHA256 Credential=${credential}, SignedHeaders=${signedHeaders}, Signature=${signature}`;
  return { ...request, headers: { ...headers, authorization } };
}

/** Presigns a request, including all its headers. */
export function presignV4(request: HttpRequest, signing: Signing, expiresS: number): HttpRequest {
  const signedHeaders = Object.keys(request.headers).sort().join(";");
  const query = [
    request.rawQuery,
    "X-Amz-Algorithm=AWS4-HMAC-SHA256",
    `X-Amz-Credential=${encodeURIComponent(`${signing.accessKey}/${scopeOf(signing)}`)}`,
    `X-Amz-Date=${timestampOf(signing.nowMs)}`,
    `X-Amz-Expires=${expiresS}`,
    `X-Amz-SignedHeaders=${encodeURIComponent(signedHeaders)}`,
  ];
  const rawQuery = query.filter((part) => part !== "").join("&");
  const signature = signatureV4(
    { ...request, rawQuery },
    signing,
    signedHeaders,
    "UNSIGNED-PAYLOAD",
  );
  return { ...request, rawQuery: `${rawQuery}&X-Amz-Signature=${signature}` };
}

/** Requires a Date or x-amz-date header. `hostBucket` is for virtual-hosted-style requests. */
export function signV2(
  request: HttpRequest,
  { accessKey, secretKey }: Credentials,
  hostBucket?: string,
): HttpRequest {
  const { date = "", "x-amz-date": amazonDate } = request.headers;
  const dateLine = amazonDate === undefined ? date : "";
  const signature = signatureV2(request, secretKey, dateLine, hostBucket);
  const authorization = `AWS ${accessKey}:${signature}`;
  return { ...request, headers: { ...request.headers, authorization } };
}

/** `expiresAtS` is in seconds since the epoch. */
export function presignV2(
  request: HttpRequest,
  { accessKey, secretKey }: Credentials,
  expiresAtS: number,
  hostBucket?: string,
): HttpRequest {
  const signature = signatureV2(request, secretKey, String(expiresAtS), hostBucket);
  const own = `AWSAccessKeyId=${accessKey}&Expires=${expiresAtS}&Signature=${encodeURIComponent(signature)}`;
  const rawQuery = request.rawQuery === "" ? own : `${request.rawQuery}&${own}`;
  return { ...request, rawQuery };
}

export interface Chunking {
  readonly chunks: readonly Uint8Array[];
  readonly trailer?: Headers;
}

/** The aws-chunked body of a request that signV4 signed with one of the STREAMING payloads. */
export function chunkedBody(
  signed: HttpRequest,
  signing: Signing,
  { chunks, trailer }: Chunking,
): Uint8Array {
  const { authorization = "", "x-amz-content-sha256": payload = "" } = signed.headers;
  const isSigned = payload.includes("HMAC");
  let previous = /Signature=(\w+)/.exec(authorization)?.[1] ?? "";
  const next = (kind: string, ...hashes: readonly string[]): string => {
    const text = [`AWS4-HMAC-SHA256-${kind}`, timestampOf(signing.nowMs), scopeOf(signing)];
    previous = hmac(keyOf(signing), [...text, previous, ...hashes].join("\n")).toString("hex");
    return previous;
  };
  const parts: (Uint8Array | string)[] = [];
  for (const chunk of [...chunks, new Uint8Array()]) {
    const size = chunk.byteLength.toString(16);
    const signature = isSigned ? next("PAYLOAD", sha256(""), sha256(chunk)) : undefined;
    parts.push(
      signature === undefined ? `${size}\r\n` : `${size};chunk-signature=${signature}\r\n`,
    );
    if (chunk.byteLength > 0) parts.push(chunk, "\r\n");
  }
  if (trailer !== undefined) {
    const lines = Object.entries(trailer).map(([name, value]) => `${name}:${value}`);
    parts.push(...lines.map((line) => `${line}\r\n`));
    const text = lines.map((line) => `${line}\n`).join("");
    if (isSigned) parts.push(`x-amz-trailer-signature:${next("TRAILER", sha256(text))}\r\n`);
  }
  return Buffer.concat([...parts, "\r\n"].map((part) => Buffer.from(part as string)));
}

function signatureV4(
  { method, rawPath, rawQuery, headers }: HttpRequest,
  signing: Signing,
  signedHeaders: string,
  payload: string,
): string {
  const query = rawQuery
    .split("&")
    .filter((part) => part !== "")
    .map((part) => (part.includes("=") ? part : `${part}=`))
    .sort();
  const lines = signedHeaders.split(";").map((name) => `${name}:${headers[name]}\n`);
  const canonical = [method, rawPath, query.join("&"), lines.join(""), signedHeaders, payload];
  const text = ["AWS4-HMAC-SHA256", timestampOf(signing.nowMs), scopeOf(signing)];
  const toSign = [...text, sha256(canonical.join("\n"))].join("\n");
  return hmac(keyOf(signing), toSign).toString("hex");
}

function signatureV2(
  { method, rawPath, rawQuery, headers }: HttpRequest,
  secretKey: string,
  date: string,
  hostBucket: string | undefined,
): string {
  const amazon = Object.keys(headers).filter((name) => name.startsWith("x-amz-"));
  const subresource =
    /^(?:acl|delete|location|partNumber|uploads|uploadId|versionId|tagging)(?:=|$)/;
  const query = rawQuery.split("&").filter((part) => subresource.test(part));
  const resource = `${hostBucket === undefined ? "" : `/${hostBucket}`}${rawPath}`;
  const lines = [
    ...[method, headers["content-md5"] ?? "", headers["content-type"] ?? "", date],
    ...amazon.sort().map((name) => `${name}:${headers[name]}`),
    query.length === 0 ? resource : `${resource}?${query.sort().join("&")}`,
  ];
  return createHmac("sha1", secretKey).update(lines.join("\n")).digest("base64");
}

/** Deriving a signing key costs four times as much as signing a request with it. */
let lastKey: { readonly inputs: string; readonly key: Buffer } | undefined;

export function keyOf({ secretKey, nowMs, region = "us-east-1", service = "s3" }: Signing): Buffer {
  const day = timestampOf(nowMs).slice(0, 8);
  const inputs = JSON.stringify([secretKey, day, region, service]);
  if (lastKey?.inputs !== inputs) {
    const dateKey = hmac(Buffer.from(`AWS4${secretKey}`), day);
    lastKey = { inputs, key: hmac(hmac(hmac(dateKey, region), service), "aws4_request") };
  }
  return lastKey.key;
}

export function scopeOf({ nowMs, region = "us-east-1", service = "s3" }: Signing): string {
  return `${timestampOf(nowMs).slice(0, 8)}/${region}/${service}/aws4_request`;
}

export function timestampOf(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+|[-:]/g, "");
}

function hmac(key: Uint8Array, text: string): Buffer {
  return createHmac("sha256", key).update(text).digest();
}

export function sha256(data: Uint8Array | string): string {
  return createHash("sha256").update(data).digest("hex");
}
