/** Interprets x-amz-content-sha256, which says how the request body is encoded and signed. */
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  type CredentialScope,
  type Headers,
  UNSIGNED_PAYLOAD,
} from "../../../client/s3/protocol/signing.ts";
import { ecdsaNotImplemented } from "./signature-v4.ts";

export type PayloadMode =
  | { readonly type: "unsigned" }
  /** The expected hash, in hex. The reader of the body verifies it. */
  | { readonly type: "sha256"; readonly sha256: string }
  | ChunkedPayload;

/** A body in aws-chunked encoding, which is independent of HTTP chunking. See chunked-body.ts. */
export interface ChunkedPayload {
  readonly type: "chunked";
  readonly decodedLength: number;
  /** Lowercase names of the trailing headers. Undefined in modes without a trailer. */
  readonly trailerNames: readonly string[] | undefined;
  /** Undefined if the chunks and the trailer are unsigned. */
  readonly signing: ChunkSigning | undefined;
}

/** The inputs of the chunk signature chain. */
export interface ChunkSigning {
  readonly key: Uint8Array;
  readonly scope: CredentialScope;
  readonly timestamp: string;
  /** The signature of the request itself. */
  readonly seedSignature: string;
}

const UNSIGNED_TRAILER = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
const SIGNED = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
const SIGNED_TRAILER = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";

/** `payload` is the value of x-amz-content-sha256. `signing` is undefined unless SigV4 is used. */
export function parsePayloadMode(
  payload: string,
  headers: Headers,
  signing: ChunkSigning | undefined,
): PayloadMode {
  if (/^[0-9a-f]{64}$/i.test(payload)) return { type: "sha256", sha256: payload.toLowerCase() };
  switch (payload) {
    case UNSIGNED_PAYLOAD:
      return { type: "unsigned" };
    case UNSIGNED_TRAILER:
      return chunkedPayload(headers, true, undefined);
    case SIGNED:
    case SIGNED_TRAILER:
      if (signing === undefined) {
        throw new S3Error("InvalidRequest", "Signed chunks require Signature Version 4.");
      }
      return chunkedPayload(headers, payload === SIGNED_TRAILER, signing);
    case "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD":
    case "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER":
      throw ecdsaNotImplemented();
  }
  throw invalidArgument(
    "x-amz-content-sha256",
    payload,
    `x-amz-content-sha256 must be ${UNSIGNED_PAYLOAD}, one of the STREAMING values, or a valid sha256 value.`,
  );
}

/** Returns the value of x-amz-content-sha256 that selects a mode. */
export function formatPayloadMode(mode: PayloadMode): string {
  if (mode.type !== "chunked") return mode.type === "sha256" ? mode.sha256 : UNSIGNED_PAYLOAD;
  if (mode.signing === undefined) return UNSIGNED_TRAILER;
  return mode.trailerNames === undefined ? SIGNED : SIGNED_TRAILER;
}

/**
 * Infers x-amz-content-sha256 for anonymous and SigV2 requests, which may omit it. SDKs can send
 * these requests in aws-chunked encoding too, which is detected from x-amz-trailer and
 * x-amz-decoded-content-length. Content-Encoding: aws-chunked is not reliable, because users set it
 * on bodies that are not chunked.
 */
export function inferPayloadHash(headers: Headers): string {
  const isChunked =
    headers["x-amz-trailer"] !== undefined && headers["x-amz-decoded-content-length"] !== undefined;
  return headers["x-amz-content-sha256"] ?? (isChunked ? UNSIGNED_TRAILER : UNSIGNED_PAYLOAD);
}

function chunkedPayload(
  headers: Headers,
  hasTrailer: boolean,
  signing: ChunkSigning | undefined,
): ChunkedPayload {
  const length = headers["x-amz-decoded-content-length"];
  if (length === undefined) {
    throw new S3Error(
      "MissingContentLength",
      "You must provide the x-amz-decoded-content-length header for an aws-chunked body.",
    );
  }
  if (!/^\d{1,15}$/.test(length)) {
    throw invalidArgument(
      "x-amz-decoded-content-length",
      length,
      "x-amz-decoded-content-length must be a non-negative integer.",
    );
  }
  const names = (headers["x-amz-trailer"] ?? "").toLowerCase().split(",");
  const trailerNames = names.map((name) => name.trim()).filter((name) => name !== "");
  return {
    type: "chunked",
    decodedLength: Number(length),
    trailerNames: hasTrailer ? trailerNames : undefined,
    signing,
  };
}
