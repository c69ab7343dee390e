/**
 * Streams a request body with backpressure and without copying, and verifies its length and
 * digests. The data is unverified until `finish` returns, so nothing may be committed before that.
 */

import type { Readable } from "node:stream";
import {
  type ChecksumAlgorithm,
  checksumHeaderName,
  type Hash,
  startHash,
} from "../../../client/s3/checksums.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../../cluster/base/clock.ts";
import type { Ticket } from "../../ticket.ts";
import { ChunkDecoder, incompleteBody } from "../auth/chunked-body.ts";
import type { PayloadMode } from "../auth/payload-mode.ts";
import type { HttpRequest } from "../protocol/request.ts";
import {
  badChecksum,
  type DeclaredChecksum,
  type DeclaredDigests,
  type ObjectChecksum,
  readDeclaredDigests,
} from "./checksums.ts";

export interface UploadBodyOptions {
  readonly payload: PayloadMode;
  /** The decoded length, or undefined if the client did not declare it. */
  readonly length: number | undefined;
  readonly declared: DeclaredDigests;
  /** The size of a prefix that is not object data, and that the MD5 therefore omits. */
  readonly prefixBytes?: number;
  /** A longer body fails with EntityTooLarge. */
  readonly maxBytes: number;
  readonly clock: Clock;
  /** The body times out if no data arrives for this long. Detection can take twice as long. */
  readonly stallTimeoutMs?: number;
}

export interface ReceivedBody extends VerifiedDigests {
  readonly size: number;
}

/** A reader that is waiting for `size` bytes or the end of the body. */
interface PendingRead {
  readonly size: number;
  readonly resolve: () => void;
}

const STALL_TIMEOUT_MS = 20_000;

export class UploadBody {
  readonly #source: Readable;
  readonly #options: UploadBodyOptions;
  readonly #decoder: ChunkDecoder | undefined;
  readonly #digests: BodyDigests;
  readonly #queue = new ChunkQueue();
  #state: "new" | "open" | "ended" | "failed" = "new";
  #failure: unknown;
  #size = 0;
  #pendingRead: PendingRead | undefined;
  #timer: Timer | undefined;
  #isIdle = false;

  /** Reads nothing yet, so that a request can still be rejected before 100 Continue is sent. */
  constructor(source: Readable, options: UploadBodyOptions) {
    const { payload, length = 0, declared, maxBytes } = options;
    if (length > maxBytes) throw tooLarge(length, maxBytes);
    this.#source = source;
    this.#options = options;
    this.#decoder = payload.type === "chunked" ? new ChunkDecoder(payload) : undefined;
    this.#digests = new BodyDigests(declared);
  }

  /** Returns exactly `size` bytes, fewer at the end of the body, and no chunks after that. */
  async next(size: number): Promise<readonly Uint8Array[]> {
    await this.#waitForBytes(size);
    return this.#queue.take(size);
  }

  /** Call after reading the whole body. Throws if its length or digests are not as declared. */
  async finish(): Promise<ReceivedBody> {
    await this.#waitForBytes(1);
    assert(this.#queue.size === 0, "the body must be fully read before finish()");
    const trailer = this.#decoder?.end() ?? new Map<string, string>();
    return { size: this.#size, ...this.#digests.verify(trailer) };
  }

  /** Stops reading. The source is left paused; the HTTP server drains or closes it. */
  abandon(reason = new Error("The body was abandoned.")): void {
    if (this.#state === "open") this.#fail(reason);
  }

  async #waitForBytes(size: number): Promise<void> {
    assert(this.#pendingRead === undefined, "a request body must have only one reader at a time");
    if (this.#state === "new") this.#open();
    if (this.#state === "open" && this.#queue.size < size) {
      await new Promise<void>((resolve) => {
        this.#pendingRead = { size, resolve };
        this.#startStallTimer();
        this.#source.resume();
      });
    }
    if (this.#state === "failed") throw this.#failure;
  }

  #open(): void {
    this.#state = "open";
    this.#source.pause();
    this.#source.on("data", this.#onData).on("end", this.#onEnd);
    this.#source.on("error", this.#onClose).on("close", this.#onClose);
    // The stream may have ended or closed before the listeners were attached.
    if (this.#source.readableEnded) this.#onEnd();
    else if (this.#source.destroyed) this.#onClose();
  }

  readonly #onData = (bytes: Uint8Array): void => {
    this.#isIdle = false;
    try {
      for (const chunk of this.#decoder?.push(bytes) ?? [bytes]) this.#add(chunk);
    } catch (error) {
      this.#fail(error);
    }
    if (this.#pendingRead !== undefined && this.#queue.size >= this.#pendingRead.size)
      this.#wakeReader();
  };

  #add(chunk: Uint8Array): void {
    const { length, maxBytes, prefixBytes = 0 } = this.#options;
    this.#size += chunk.byteLength;
    if (this.#size > maxBytes) throw tooLarge(this.#size, maxBytes);
    if (length !== undefined && this.#size > length) {
      throw incompleteBody(`Received more than the declared ${length} bytes.`);
    }
    this.#digests.update(chunk, prefixBytes - (this.#size - chunk.byteLength));
    this.#queue.add(chunk);
  }

  readonly #onEnd = (): void => {
    const { length = this.#size } = this.#options;
    if (this.#size === length) this.#close("ended");
    else this.#fail(incompleteBody(`Received ${this.#size} bytes instead of ${length}.`));
  };

  readonly #onClose = (cause?: unknown): void => {
    this.#fail(incompleteBody("The connection was closed.", cause));
  };

  #fail(error: unknown): void {
    this.#failure = error;
    this.#close("failed");
    // Without a listener, a later error event would crash the process.
    this.#source.on("error", () => {});
  }

  #close(state: "ended" | "failed"): void {
    this.#state = state;
    this.#source.off("data", this.#onData).off("end", this.#onEnd);
    this.#source.off("error", this.#onClose).off("close", this.#onClose);
    this.#wakeReader();
  }

  #wakeReader(): void {
    this.#source.pause();
    this.#timer?.cancel();
    this.#pendingRead?.resolve();
    this.#pendingRead = undefined;
  }

  #startStallTimer(): void {
    const { clock, stallTimeoutMs = STALL_TIMEOUT_MS } = this.#options;
    this.#isIdle = true;
    this.#timer = clock.after(stallTimeoutMs, () => {
      if (this.#isIdle) this.#fail(new S3Error("RequestTimeout"));
      else this.#startStallTimer();
    });
  }
}

/** Returns the decoded length of the body, or undefined for Transfer-Encoding: chunked. */
export function uploadLength(
  headers: HttpRequest["headers"],
  payload: PayloadMode,
): number | undefined {
  if (payload.type === "chunked") return payload.decodedLength;
  const length = headers["content-length"];
  if (length !== undefined && /^\d{1,15}$/.test(length)) return Number(length);
  if (headers["transfer-encoding"] !== undefined) return undefined;
  throw new S3Error("MissingContentLength");
}

function tooLarge(size: number, maxBytes: number): S3Error {
  return new S3Error("EntityTooLarge", undefined, {
    details: { ProposedSize: String(size), MaxSizeAllowed: String(maxBytes) },
  });
}

export interface VerifiedDigests {
  /** In hex. This is the ETag of a single-part object or of a part. */
  readonly md5: string;
  readonly checksum: ObjectChecksum | undefined;
}

/** Hashes a body as it streams, and compares the result with the declared digests. */
export class BodyDigests {
  readonly #declared: DeclaredDigests;
  readonly #hashes = new Map<ChecksumAlgorithm, Hash>();

  constructor(declared: DeclaredDigests) {
    this.#declared = declared;
    const { sha256, checksum } = declared;
    // SHA256 may be needed for both the signature and the checksum; compute it once.
    const algorithms = ["MD5", sha256 && "SHA256", checksum?.algorithm] as const;
    for (const algorithm of algorithms) {
      if (algorithm && !this.#hashes.has(algorithm)) {
        this.#hashes.set(algorithm, startHash(algorithm));
      }
    }
  }

  update(bytes: Uint8Array, md5Offset = 0): void {
    for (const [name, hash] of this.#hashes)
      hash.update(md5Offset > 0 && name === "MD5" ? bytes.subarray(md5Offset) : bytes);
  }

  /** Call at the end of the body. Throws if a digest differs from the headers or the trailer. */
  verify(trailer: ReadonlyMap<string, string>): VerifiedDigests {
    const { md5, sha256, checksum } = this.#declared;
    const digests = new Map([...this.#hashes].map(([name, hash]) => [name, hash.digest()]));
    const digestOf = (algorithm: ChecksumAlgorithm) =>
      assertDefined(digests.get(algorithm), algorithm);
    if (sha256 !== undefined) checkSha256(sha256, digestOf("SHA256").toString("hex"));
    if (md5 !== undefined) checkMd5(md5, digestOf("MD5").toString("base64"));
    return {
      md5: digestOf("MD5").toString("hex"),
      checksum: checksum && verifyChecksum(checksum, digestOf(checksum.algorithm), trailer),
    };
  }
}

function verifyChecksum(
  { algorithm, value: expected }: DeclaredChecksum,
  digest: Buffer,
  trailer: ReadonlyMap<string, string>,
): ObjectChecksum {
  const value = digest.toString("base64");
  if (value !== (expected ?? trailer.get(checksumHeaderName(algorithm)) ?? value)) {
    throw badChecksum(algorithm);
  }
  return { algorithm, type: "FULL_OBJECT", value };
}

function checkSha256(expected: string, sha256: string): void {
  if (sha256 === expected) return;
  throw new S3Error("XAmzContentSHA256Mismatch", undefined, {
    details: { ClientComputedContentSHA256: expected, S3ComputedContentSHA256: sha256 },
  });
}

function checkMd5(expected: string, md5: string): void {
  if (md5 === expected) return;
  throw new S3Error("BadDigest", "The Content-MD5 you specified did not match what we received.", {
    details: { ExpectedDigest: expected, CalculatedDigest: md5 },
  });
}

/**
 * Small chunks are coalesced up to this size. A client can send one byte at a time, and a list of
 * such chunks takes a hundred times the memory of its data.
 */
const MAX_COALESCED_BYTES = 16 * 1024;

/** Received bytes that have not been read yet. */
export class ChunkQueue {
  #chunks: Uint8Array[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(chunk: Uint8Array): void {
    this.#size += chunk.byteLength;
    let joined = chunk;
    // Merge only with a chunk that is no larger, so each byte is copied O(log n) times.
    for (let last = this.#chunks.at(-1); last !== undefined; last = this.#chunks.at(-1)) {
      const isSmall = last.byteLength + joined.byteLength <= MAX_COALESCED_BYTES;
      if (!isSmall || last.byteLength > joined.byteLength) break;
      joined = Buffer.concat([last, joined]);
      this.#chunks.pop();
    }
    this.#chunks.push(joined);
  }

  /** Removes and returns up to `maxSize` bytes. */
  take(maxSize: number): Uint8Array[] {
    const chunks = this.#chunks;
    let excess = this.#size - maxSize;
    this.#chunks = [];
    this.#size = Math.max(0, excess);
    while (excess > 0) {
      const last = chunks.pop() as Uint8Array;
      const cut = Math.max(0, last.byteLength - excess);
      if (cut > 0) chunks.push(last.subarray(0, cut));
      this.#chunks.unshift(last.subarray(cut));
      excess -= last.byteLength;
    }
    return chunks;
  }
}

/** Time limit for a whole document. The stall timeout alone lets a client trickle it for days. */
export const DOCUMENT_TIMEOUT_MS = 60_000;

/** A document is read in blocks of this size. One block needs no reservation. */
const BLOCK_BYTES = 32 << 10;

export async function reserveDocument(
  ticket: Ticket,
  headers: HttpRequest["headers"],
  maxBytes: number,
): Promise<void> {
  const isChunked = headers["transfer-encoding"] !== undefined;
  const bytes = isChunked ? maxBytes : Math.min(Number(headers["content-length"] ?? 0), maxBytes);
  if (bytes > BLOCK_BYTES) await ticket.reserve(bytes);
}

export interface DocumentOptions {
  readonly headers: HttpRequest["headers"];
  readonly payload: PayloadMode;
  readonly maxBytes: number;
  readonly clock: Clock;
}

/** Reads a small XML or JSON body into memory. */
export async function readDocument(
  source: Readable,
  { headers, payload, maxBytes, clock }: DocumentOptions,
): Promise<Uint8Array> {
  const body = new UploadBody(source, {
    payload,
    length: undefined,
    declared: readDeclaredDigests(headers, payload),
    maxBytes: Number.POSITIVE_INFINITY,
    clock,
  });
  const timer = clock.after(DOCUMENT_TIMEOUT_MS, () => body.abandon(new S3Error("RequestTimeout")));
  const blocks: Uint8Array[] = [];
  let size = 0;
  try {
    for (;;) {
      const block = concatBytes(...(await body.next(Math.min(BLOCK_BYTES, maxBytes + 1 - size))));
      if (size + block.byteLength > maxBytes) throw new S3Error("MaxMessageLengthExceeded");
      blocks.push(block);
      if (block.byteLength < BLOCK_BYTES) break;
      size += BLOCK_BYTES;
    }
  } catch (error) {
    body.abandon();
    throw error;
  } finally {
    timer.cancel();
  }
  await body.finish();
  return concatBytes(...blocks);
}
