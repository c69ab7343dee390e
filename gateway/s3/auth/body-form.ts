/** What a request says its body is, and so how it is to be read and believed. */
import { S3Error } from "../protocol/s3-error.ts";
import { ecdsaNotImplemented, type Headers } from "./authorization-v4.ts";
import type { CredentialScope } from "./signing-keys.ts";

export type BodyForm =
  | { readonly type: "unsigned" }
  /** In hexadecimal digits. Whoever reads the body compares. */
  | { readonly type: "sha256"; readonly sha256: string }
  | ChunkedForm;

/** The body is in the encoding that S3 calls aws-chunked, whatever HTTP adds: it is read through a ChunkedBody. */
export interface ChunkedForm {
  readonly type: "chunked";
  readonly decodedLength: number;
  /** In lower case: the headers that come behind the data. Undefined in the forms that have none. */
  readonly trailerNames: readonly string[] | undefined;
  /** Undefined where neither chunks nor trailer are signed. */
  readonly signing: ChunkSigning | undefined;
}

/** Where the chain of signatures begins. */
export interface ChunkSigning {
  readonly key: Uint8Array;
  readonly scope: CredentialScope;
  readonly timestamp: string;
  /** That of the request. */
  readonly seedSignature: string;
}

export const UNSIGNED_PAYLOAD = "UNSIGNED-PAYLOAD";
const UNSIGNED_TRAILER = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
const SIGNED = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
const SIGNED_TRAILER = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";

/** The payload is the value of x-amz-content-sha256, and the signing undefined if the request is not signed by version 4. */
export function bodyForm(
  payload: string,
  headers: Headers,
  signing: ChunkSigning | undefined,
): BodyForm {
  if (/^[0-9a-f]{64}$/i.test(payload)) return { type: "sha256", sha256: payload.toLowerCase() };
  switch (payload) {
    case UNSIGNED_PAYLOAD:
      return { type: "unsigned" };
    case UNSIGNED_TRAILER:
      return chunkedForm(headers, true, undefined);
    case SIGNED:
    case SIGNED_TRAILER:
      if (signing === undefined) {
        throw new S3Error("InvalidRequest", "Signed chunks need a request signed by version 4.");
      }
      return chunkedForm(headers, payload === SIGNED_TRAILER, signing);
    case "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD":
    case "STREAMING-AWS4-ECDSA-P256-SHA256-PAYLOAD-TRAILER":
      throw ecdsaNotImplemented();
  }
  throw new S3Error(
    "InvalidArgument",
    `x-amz-content-sha256 must be a SHA-256 in hexadecimal digits, ${UNSIGNED_PAYLOAD} or one of the STREAMING values.`,
    { details: { ArgumentName: "x-amz-content-sha256", ArgumentValue: payload } },
  );
}

/**
 * Of a request that no signature of version 4 obliges to say it. SDKs chunk the bodies of anonymous requests as well, and then
 * the trailer gives it away. "aws-chunked" in Content-Encoding does not: people set that on bodies that are not.
 */
export function assumedPayload(headers: Headers): string {
  const isChunked =
    headers["x-amz-trailer"] !== undefined && headers["x-amz-decoded-content-length"] !== undefined;
  return headers["x-amz-content-sha256"] ?? (isChunked ? UNSIGNED_TRAILER : UNSIGNED_PAYLOAD);
}

function chunkedForm(
  headers: Headers,
  hasTrailer: boolean,
  signing: ChunkSigning | undefined,
): ChunkedForm {
  const length = headers["x-amz-decoded-content-length"];
  if (length === undefined) {
    throw new S3Error(
      "MissingContentLength",
      "A body in chunks needs the header x-amz-decoded-content-length.",
    );
  }
  if (!/^\d{1,15}$/.test(length)) {
    throw new S3Error("InvalidArgument", "x-amz-decoded-content-length is not a length.", {
      details: { ArgumentName: "x-amz-decoded-content-length", ArgumentValue: length },
    });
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
