/**
 * Decodes an aws-chunked body and verifies its chain of chunk signatures.
 *
 *   <hex size>;chunk-signature=<signature> CRLF <data> CRLF   repeated; the last has size 0
 *   <name>:<value> CRLF                                       trailer, in modes that have one
 *   x-amz-trailer-signature:<signature> CRLF
 *   CRLF
 *
 * Clients choose the chunk size, so data is passed on before its chunk is complete and verified.
 * The caller must not commit any of it until `end` has returned.
 */
import { createHash, type Hash } from "node:crypto";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { hmacHex, sha256Hex } from "../../../client/s3/protocol/signing.ts";
import { isSameSecret } from "../../../cluster/auth/secrets.ts";
import { assert } from "../../../cluster/base/assert.ts";
import type { ChunkedPayload, ChunkSigning } from "./payload-mode.ts";
import { EMPTY_SHA256, signatureDoesNotMatch } from "./signing-keys.ts";

const MAX_LINE_BYTES = 256;
const MAX_TRAILER_BYTES = 8192;
/** Slices that average less than this are concatenated, to limit their memory overhead. */
const MIN_SLICE_BYTES = 512;
const SIZE_LINE = /^([0-9a-fA-F]{1,16})(?:;chunk-signature=([0-9a-f]{64}))?\r\n$/;
const TRAILER_SIGNATURE = "x-amz-trailer-signature";

export class ChunkDecoder {
  readonly #payload: ChunkedPayload;
  readonly #signatures: ChunkSignatures | undefined;
  #state: "size" | "data" | "data end" | "trailer" = "size";
  /** The partial line, or the trailer so far. */
  #text = "";
  #chunkRemaining = 0;
  #bodyRemaining: number;
  #signature = "";
  #hash: Hash | undefined;

  constructor(payload: ChunkedPayload) {
    this.#payload = payload;
    this.#bodyRemaining = payload.decodedLength;
    this.#signatures = payload.signing && new ChunkSignatures(payload.signing);
  }

  /** Returns the decoded data as slices of `bytes`. The decoder must not be used after an error. */
  push(bytes: Uint8Array): Uint8Array[] {
    const slices: Uint8Array[] = [];
    let from = 0;
    while (from < bytes.byteLength) {
      if (this.#state === "data") {
        const slice = bytes.subarray(from, from + this.#chunkRemaining);
        slices.push(slice);
        this.#readData(slice);
        from += slice.byteLength;
      } else if (this.#state === "trailer") {
        this.#addText(bytes.subarray(from), MAX_TRAILER_BYTES);
        break;
      } else {
        const lineFeed = bytes.indexOf(0x0a, from);
        const to = lineFeed < 0 ? bytes.byteLength : lineFeed + 1;
        this.#addText(bytes.subarray(from, to), MAX_LINE_BYTES);
        if (lineFeed >= 0) this.#readLine();
        from = to;
      }
    }
    return coalesceSmallSlices(slices);
  }

  /** Call at the end of the body. Returns the trailing headers, with lowercase names. */
  end(): ReadonlyMap<string, string> {
    if (this.#state !== "trailer") throw incompleteBody("The final chunk is missing.");
    const lines = this.#trailerLines();
    if (this.#payload.trailerNames === undefined) {
      if (lines.length > 0) throw malformedTrailer("The request did not declare a trailer.");
      return new Map();
    }
    const signature = this.#signatures && lines.pop();
    const trailer = new Map(lines);
    const names = this.#payload.trailerNames;
    if (lines.length !== names.length || names.some((name) => !trailer.has(name))) {
      throw malformedTrailer("The trailing headers do not match x-amz-trailer.");
    }
    if (this.#signatures !== undefined) {
      if (signature?.[0] !== TRAILER_SIGNATURE)
        throw malformedTrailer("The trailer signature is missing.");
      const text = lines.map(([name, value]) => `${name}:${value}\n`).join("");
      this.#signatures.checkTrailer(signature[1], text);
    }
    return trailer;
  }

  #addText(bytes: Uint8Array, maxBytes: number): void {
    if (this.#text.length + bytes.byteLength > maxBytes) {
      throw incompleteBody("A chunk header or the trailer is too long.");
    }
    this.#text += Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
  }

  #readLine(): void {
    const line = this.#text;
    this.#text = "";
    if (this.#state === "data end") {
      if (line !== "\r\n") throw incompleteBody("A chunk is longer than its declared size.");
      this.#state = "size";
      return;
    }
    const [, digits, signature] = SIZE_LINE.exec(line) ?? [];
    if (digits === undefined || (signature === undefined) !== (this.#signatures === undefined)) {
      throw incompleteBody("A chunk header is not valid.");
    }
    this.#beginChunk(Number.parseInt(digits, 16), signature);
  }

  #beginChunk(size: number, signature = ""): void {
    const { decodedLength } = this.#payload;
    if (size > this.#bodyRemaining || (size === 0 && this.#bodyRemaining > 0)) {
      const comparison = size === 0 ? "less" : "more";
      throw incompleteBody(`Received ${comparison} data than the declared ${decodedLength} bytes.`);
    }
    this.#bodyRemaining -= size;
    this.#chunkRemaining = size;
    this.#signature = signature;
    this.#hash = this.#signatures && createHash("sha256");
    this.#state = "data";
    if (size === 0) this.#endChunk("trailer");
  }

  #readData(slice: Uint8Array): void {
    this.#hash?.update(slice);
    this.#chunkRemaining -= slice.byteLength;
    assert(this.#chunkRemaining >= 0, "a slice must not extend past the end of its chunk");
    if (this.#chunkRemaining === 0) this.#endChunk("data end");
  }

  #endChunk(next: "data end" | "trailer"): void {
    if (this.#hash) this.#signatures?.checkChunk(this.#signature, this.#hash.digest("hex"));
    this.#state = next;
  }

  /**
   * Parses the trailer, skipping empty lines. The AWS documentation shows one before the trailer
   * signature, after a bare line feed, and some clients send that. Others omit the last one.
   */
  #trailerLines(): [name: string, value: string][] {
    if (!this.#text.endsWith("\r\n")) throw incompleteBody("The final CRLF is missing.");
    return this.#text
      .split("\n")
      .slice(0, -1)
      .filter((line) => line !== "\r")
      .map((line) => {
        const [, name, value] = /^([\w-]+): ?([^\s]+)\r?$/.exec(line) ?? [];
        if (name === undefined || value === undefined)
          throw malformedTrailer("A line is not a valid header.");
        return [name.toLowerCase(), value];
      });
  }
}

function coalesceSmallSlices(slices: Uint8Array[]): Uint8Array[] {
  if (slices.length < 2) return slices;
  const size = slices.reduce((sum, slice) => sum + slice.byteLength, 0);
  return size / slices.length >= MIN_SLICE_BYTES ? slices : [Buffer.concat(slices)];
}

export function incompleteBody(reason: string, cause?: unknown): S3Error {
  const message = `The request body is incomplete or malformed. ${reason}`;
  return new S3Error("IncompleteBody", message, { cause });
}

function malformedTrailer(reason: string): S3Error {
  return new S3Error("MalformedTrailerError", `The trailer is malformed. ${reason}`);
}

/** Each signature covers its chunk and the previous signature, starting with the request's. */
export class ChunkSignatures {
  readonly #signing: ChunkSigning;
  #previous: string;

  constructor(signing: ChunkSigning) {
    this.#signing = signing;
    this.#previous = signing.seedSignature;
  }

  /** `sha256` is the hash of the chunk's data. Throws SignatureDoesNotMatch. */
  checkChunk(signature: string, sha256: string): void {
    this.#check(signature, "AWS4-HMAC-SHA256-PAYLOAD", [EMPTY_SHA256, sha256]);
  }

  /** `lines` has one "name:value\n" line for each trailing header. */
  checkTrailer(signature: string, lines: string): void {
    this.#check(signature, "AWS4-HMAC-SHA256-TRAILER", [sha256Hex(lines)]);
  }

  #check(signature: string, algorithm: string, hashes: readonly string[]): void {
    const { key, scope, timestamp } = this.#signing;
    const stringToSign = [algorithm, timestamp, scope, this.#previous, ...hashes].join("\n");
    if (!isSameSecret(signature, hmacHex(key, stringToSign))) {
      throw signatureDoesNotMatch({ signature, stringToSign });
    }
    this.#previous = signature;
  }
}
