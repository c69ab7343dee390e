/**
 * Takes the chunks off a body of the form aws-chunked:
 *
 *   <size in hex>;chunk-signature=<signature> CR LF <data> CR LF    ... and again, the last one with size 0 and no data
 *   <name>:<value> CR LF                                            the trailer, in the forms that have one
 *   x-amz-trailer-signature:<signature> CR LF
 *   CR LF
 *
 * Clients choose the size of a chunk, so data is handed on before its chunk is whole, and is hashed meanwhile: a chunk's last bytes
 * come only when its signature was right. Nothing may be made of the data, therefore, before end() has returned.
 */
import { createHash, type Hash } from "node:crypto";
import { assert } from "../../../cluster/base/assert.ts";
import { S3Error } from "../protocol/s3-error.ts";
import type { ChunkedForm } from "./body-form.ts";
import { ChunkSignatures } from "./chunk-signatures.ts";

const LINE_SIZE_MAX = 256;
const TRAILER_SIZE_MAX = 8192;
/** Smaller slices than this on average are copied together: else a list of them takes more memory than what they hold. */
const SLICE_SIZE_MIN = 512;
const SIZE_LINE = /^([0-9a-fA-F]{1,16})(?:;chunk-signature=([0-9a-f]{64}))?\r\n$/;
const TRAILER_SIGNATURE = "x-amz-trailer-signature";

export class ChunkedBody {
  readonly #form: ChunkedForm;
  readonly #signatures: ChunkSignatures | undefined;
  #reads: "size" | "data" | "data end" | "trailer" = "size";
  /** What came of a line, or of the whole trailer. */
  #text = "";
  #chunkLeft = 0;
  #bodyLeft: number;
  #signature = "";
  #hash: Hash | undefined;

  constructor(form: ChunkedForm) {
    this.#form = form;
    this.#bodyLeft = form.decodedLength;
    this.#signatures = form.signing && new ChunkSignatures(form.signing);
  }

  /** The data in these bytes, as slices of them. After an error the decoder is of no more use. */
  push(bytes: Uint8Array): Uint8Array[] {
    const slices: Uint8Array[] = [];
    let from = 0;
    while (from < bytes.byteLength) {
      if (this.#reads === "data") {
        const slice = bytes.subarray(from, from + this.#chunkLeft);
        slices.push(slice);
        this.#readData(slice);
        from += slice.byteLength;
      } else if (this.#reads === "trailer") {
        this.#addText(bytes.subarray(from), TRAILER_SIZE_MAX);
        break;
      } else {
        const lineFeed = bytes.indexOf(0x0a, from);
        const to = lineFeed < 0 ? bytes.byteLength : lineFeed + 1;
        this.#addText(bytes.subarray(from, to), LINE_SIZE_MAX);
        if (lineFeed >= 0) this.#readLine();
        from = to;
      }
    }
    return joinSmall(slices);
  }

  /** There are no more bytes. The headers of the trailer, by names in lower case. */
  end(): ReadonlyMap<string, string> {
    if (this.#reads !== "trailer") throw incomplete("It ends before its last chunk.");
    const lines = this.#trailerLines();
    if (this.#form.trailerNames === undefined) {
      if (lines.length > 0) throw malformedTrailer("The request announced no trailer.");
      return new Map();
    }
    const signature = this.#signatures && lines.pop();
    const trailer = new Map(lines);
    const names = this.#form.trailerNames;
    if (lines.length !== names.length || names.some((name) => !trailer.has(name))) {
      throw malformedTrailer("It has other headers than x-amz-trailer says.");
    }
    if (this.#signatures !== undefined) {
      if (signature?.[0] !== TRAILER_SIGNATURE) throw malformedTrailer("It is not signed.");
      const text = lines.map(([name, value]) => `${name}:${value}\n`).join("");
      this.#signatures.checkTrailer(signature[1], text);
    }
    return trailer;
  }

  #addText(bytes: Uint8Array, sizeMax: number): void {
    if (this.#text.length + bytes.byteLength > sizeMax) {
      throw incomplete("A line between its chunks, or its trailer, is too long.");
    }
    this.#text += Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
  }

  #readLine(): void {
    const line = this.#text;
    this.#text = "";
    if (this.#reads === "data end") {
      if (line !== "\r\n") throw incomplete("A chunk is longer than its size says.");
      this.#reads = "size";
      return;
    }
    const [, digits, signature] = SIZE_LINE.exec(line) ?? [];
    if (digits === undefined || (signature === undefined) !== (this.#signatures === undefined)) {
      throw incomplete("What should be the size of a chunk is not.");
    }
    this.#beginChunk(Number.parseInt(digits, 16), signature);
  }

  #beginChunk(size: number, signature = ""): void {
    const { decodedLength } = this.#form;
    if (size > this.#bodyLeft || (size === 0 && this.#bodyLeft > 0)) {
      const than = size === 0 ? "less" : "more";
      throw incomplete(`It has ${than} data than the ${decodedLength} bytes that were announced.`);
    }
    this.#bodyLeft -= size;
    this.#chunkLeft = size;
    this.#signature = signature;
    this.#hash = this.#signatures && createHash("sha256");
    this.#reads = "data";
    if (size === 0) this.#endChunk("trailer");
  }

  #readData(slice: Uint8Array): void {
    this.#hash?.update(slice);
    this.#chunkLeft -= slice.byteLength;
    assert(this.#chunkLeft >= 0, "a slice ends with its chunk");
    if (this.#chunkLeft === 0) this.#endChunk("data end");
  }

  #endChunk(next: "data end" | "trailer"): void {
    if (this.#hash) this.#signatures?.checkChunk(this.#signature, this.#hash.digest("hex"));
    this.#reads = next;
  }

  /**
   * Without the empty lines, of which the last ends the body. One between the headers and their signature is what AWS's
   * documentation shows, behind a bare line feed, and what some clients send.
   */
  #trailerLines(): [name: string, value: string][] {
    const lines = this.#text.split("\n");
    if (lines.pop() !== "" || lines.pop() !== "\r") throw incomplete("Its last line is missing.");
    return lines
      .filter((line) => line !== "\r")
      .map((line) => {
        const [, name, value] = /^([\w-]+): ?([^\s]+)\r?$/.exec(line) ?? [];
        if (name === undefined || value === undefined)
          throw malformedTrailer("A line is no header.");
        return [name.toLowerCase(), value];
      });
  }
}

function joinSmall(slices: Uint8Array[]): Uint8Array[] {
  if (slices.length < 2) return slices;
  const size = slices.reduce((sum, slice) => sum + slice.byteLength, 0);
  return size / slices.length >= SLICE_SIZE_MIN ? slices : [Buffer.concat(slices)];
}

function incomplete(reason: string): S3Error {
  return new S3Error("IncompleteBody", `The body is not what its headers announced. ${reason}`);
}

function malformedTrailer(reason: string): S3Error {
  return new S3Error("MalformedTrailerError", `The trailer is malformed. ${reason}`);
}
