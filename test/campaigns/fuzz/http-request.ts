/** Turns a valid request into bytes in three stages: mutate, sign, and frame. */

import { startHash } from "../../../client/s3/checksums.ts";
import { encodeUri } from "../../../client/s3/protocol/uri.ts";
import { toWellFormed } from "../../../cluster/base/bytes.ts";
import { type Prng, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import type { HttpRequest } from "../../../gateway/s3/protocol/request.ts";
import {
  chunkedBody,
  presignV2,
  presignV4,
  type Signing,
  signV2,
  signV4,
} from "../../gateway/s3/auth/signer.ts";
import type { WireRequest } from "./http-connection.ts";
import {
  mutateBytes,
  mutateJson,
  mutatePairs,
  mutateText,
  mutateXml,
  oneOf,
  type Pairs,
  replaceOne,
} from "./mutate.ts";

export const HOST = "s3.test";

/** A request before percent-encoding and signing. */
export interface Draft {
  readonly method: string;
  readonly path: string;
  readonly query: Pairs;
  readonly headers: Pairs;
  readonly body: Buffer;
}

export interface SignedRequest extends HttpRequest {
  readonly body: Buffer;
}

/** Parameters and headers that a mutation can add to any request. */
export type Dictionary = Pick<Draft, "query" | "headers">;

export type Scheme = "anonymous" | "v4" | "v4-query" | "v4-chunked" | "v2" | "v2-query";

const METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS", "PATCH", "CONNECT"];
const FRAMING_HEADERS: Pairs = Object.entries({
  "content-length": "7",
  "transfer-encoding": "chunked",
  connection: "upgrade",
  upgrade: "h2c",
});

/** Example: `createDraft("PUT /bucket/key?tagging", xml)`. */
export function createDraft(line: string, body = "", headers: Record<string, string> = {}): Draft {
  const [method = "", path = "", query = ""] = line.split(/[ ?]/);
  return {
    method,
    path,
    query: [...new URLSearchParams(query)],
    headers: Object.entries(headers),
    body: Buffer.from(body),
  };
}

export function mutateDraft(prng: Prng, draft: Draft, dictionary: Dictionary): Draft {
  const { path, query, headers, body } = draft;
  if (body.length > 0 && randomChance(prng, 0.5)) return { ...draft, body: mutateBody(prng, body) };
  if (randomChance(prng, 0.03)) return { ...draft, method: randomPick(prng, METHODS) };
  if (randomChance(prng, 0.15)) {
    return { ...draft, path: replaceOne(prng, path, /[^/]+/g, (name) => mutateText(prng, name)) };
  }
  return randomChance(prng, 0.5)
    ? { ...draft, query: mutatePairs(prng, query, dictionary.query) }
    : { ...draft, headers: mutatePairs(prng, headers, dictionary.headers) };
}

export function mutateBody(prng: Prng, body: Buffer): Buffer {
  const mutate = { "<": mutateXml, "{": mutateJson }[body.toString("latin1", 0, 1)];
  if (mutate === undefined || randomChance(prng, 0.1)) return mutateBytes(prng, body);
  return Buffer.from(mutate(prng, body.toString()));
}

/** Produces the canonical form that the signer expects. Presigned URLs hoist x-amz-* headers. */
function encode({ method, path, query, headers }: Draft, scheme: Scheme): HttpRequest {
  const hoisted = headers.filter(([name]) => scheme === "v4-query" && name.startsWith("x-amz-"));
  const component = (text: string) => encodeUri(toWellFormed(text)).replaceAll("/", "%2F");
  const oneLine = (text: string) => text.replace(/[\s\0]+/g, " ").trim();
  const remaining = headers
    .filter((header) => !hoisted.includes(header))
    .map((pair) => pair.map(oneLine));
  return {
    method,
    rawPath: encodeUri(toWellFormed(path)),
    rawQuery: [...query, ...hoisted].map((pair) => pair.map(component).join("=")).join("&"),
    headers: { host: HOST, ...Object.fromEntries(remaining) },
    remoteAddress: "",
  };
}

export function sign(prng: Prng, draft: Draft, scheme: Scheme, signing: Signing): SignedRequest {
  const request = encode(draft, scheme);
  const { body } = draft;
  switch (scheme) {
    case "anonymous":
      return { ...request, body };
    case "v4":
      return { ...signV4(request, signing, body), body };
    case "v4-query":
      return { ...presignV4(request, signing, 600), body };
    case "v4-chunked":
      return signChunked(prng, { ...request, body }, signing);
    case "v2": {
      const headers = { date: new Date(signing.nowMs).toUTCString(), ...request.headers };
      return { ...signV2({ ...request, headers }, signing), body };
    }
    case "v2-query":
      return { ...presignV2(request, signing, Math.floor(signing.nowMs / 1_000) + 600), body };
  }
}

function signChunked(prng: Prng, request: SignedRequest, signing: Signing): SignedRequest {
  const payload = randomPick(prng, [
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
    "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
  ]);
  const hasTrailer = payload.endsWith("TRAILER");
  const headers = {
    "x-amz-decoded-content-length": String(request.body.length),
    ...(hasTrailer && { "x-amz-trailer": "x-amz-checksum-crc32" }),
    ...request.headers,
  };
  const crc = startHash("CRC32");
  crc.update(request.body);
  const trailer = { "x-amz-checksum-crc32": crc.digest().toString("base64") };
  const signed = signV4({ ...request, headers }, signing, payload);
  const chunking = { chunks: split(prng, request.body), ...(hasTrailer && { trailer }) };
  const body = Buffer.from(chunkedBody(signed, signing, chunking));
  return { ...signed, body: randomChance(prng, 0.4) ? mutateBytes(prng, body) : body };
}

function split(prng: Prng, body: Buffer): Buffer[] {
  const size = Math.ceil(body.length / randomPick(prng, [1, 2, 3, 50])) || 1;
  return Array.from({ length: Math.ceil(body.length / size) }, (_, index) =>
    body.subarray(index * size, (index + 1) * size),
  );
}

/** Serializes a request as valid HTTP, with either kind of body framing. */
export function frame(
  prng: Prng,
  { method, rawPath, rawQuery, headers, body }: SignedRequest,
): WireRequest {
  const isChunked = randomChance(prng, 0.1);
  const head = [
    `${method} ${rawPath}${rawQuery && "?"}${rawQuery} HTTP/1.1`,
    isChunked ? "transfer-encoding: chunked" : `content-length: ${body.length}`,
    ...Object.entries(headers).map((pair) => pair.join(": ")),
  ];
  const chunk = (data: Buffer) => [
    Buffer.from(`${data.length.toString(16)}\r\n`),
    data,
    Buffer.from("\r\n"),
  ];
  const framed = isChunked ? [...split(prng, body), Buffer.of()].flatMap(chunk) : [body];
  const bytes = Buffer.concat([Buffer.from(`${head.join("\r\n")}\r\n\r\n`), ...framed]);
  return { bytes, ending: "keep-alive" };
}

/** Corrupts a request after signing: its credentials, its HTTP framing or its connection. */
export function frameMalformed(prng: Prng, request: SignedRequest): WireRequest {
  const { bytes } = frame(prng, request);
  const malformed = oneOf(
    prng,
    () => {
      const pairs = Object.entries(request.headers).map(
        ([name, value = ""]) => [name, value] as const,
      );
      const headers = Object.fromEntries(mutatePairs(prng, pairs, FRAMING_HEADERS));
      return frame(prng, { ...request, headers }).bytes;
    },
    () => {
      const rawQuery = replaceOne(prng, request.rawQuery, /[^&=]+/g, (text) =>
        mutateText(prng, text),
      );
      return frame(prng, { ...request, rawQuery }).bytes;
    },
    () => mutateBytes(prng, bytes),
    () => bytes.subarray(0, bytes.length - randomInt(prng, request.body.length + 1)),
  );
  return { bytes: malformed, ending: randomChance(prng, 0.25) ? "reset" : "close" };
}
