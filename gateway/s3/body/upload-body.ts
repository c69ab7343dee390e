/**
 * A body on its way from the socket to the store. It is read as fast as it is taken, and what is taken is what came, not a copy. It
 * may be anything until `finish` has returned: nothing may be committed before.
 */
import type { Readable } from "node:stream";
import { assert } from "../../../cluster/base/assert.ts";
import type { Clock, Timer } from "../../../cluster/base/clock.ts";
import type { BodyForm } from "../auth/body-form.ts";
import { ChunkedBody } from "../auth/chunked-body.ts";
import type { HttpRequest } from "../protocol/http-request.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { BodyDigests, type VerifiedDigests } from "./body-digests.ts";
import type { AnnouncedDigests } from "./checksum-headers.ts";
import { PieceQueue } from "./piece-queue.ts";

export interface UploadBodyOptions {
  readonly form: BodyForm;
  /** Of the content. Undefined if the client did not say. */
  readonly length: number | undefined;
  readonly announced: AnnouncedDigests;
  /** A longer content is EntityTooLarge. */
  readonly sizeMax: number;
  readonly clock: Clock;
  /** A client that sends nothing for so long, or for up to twice as long, is cut off. */
  readonly stallMsMax?: number;
}

export interface ReceivedBody extends VerifiedDigests {
  readonly size: number;
}

/** A caller that waits until so many bytes are there, or the body ends. */
interface Waiting {
  readonly size: number;
  readonly resolve: () => void;
}

const STALL_MS_MAX = 20_000;

export class UploadBody {
  readonly #source: Readable;
  readonly #options: UploadBodyOptions;
  readonly #decoder: ChunkedBody | undefined;
  readonly #digests: BodyDigests;
  readonly #queue = new PieceQueue();
  #state: "new" | "open" | "ended" | "failed" = "new";
  #failure: unknown;
  #size = 0;
  #waiting: Waiting | undefined;
  #timer: Timer | undefined;
  #isSilent = false;

  /** Reads nothing yet: a client that waits for "100 Continue" can be refused without its body. */
  constructor(source: Readable, options: UploadBodyOptions) {
    const { form, length = 0, announced, sizeMax } = options;
    if (length > sizeMax) throw tooLarge(length, sizeMax);
    this.#source = source;
    this.#options = options;
    this.#decoder = form.type === "chunked" ? new ChunkedBody(form) : undefined;
    this.#digests = new BodyDigests(announced);
  }

  /** The next bytes, exactly that many unless the body ends; none if it has ended. */
  async next(size: number): Promise<readonly Uint8Array[]> {
    await this.#gathered(size);
    return this.#queue.take(size);
  }

  /** When all was taken. Throws unless it is what the client announced. */
  async finish(): Promise<ReceivedBody> {
    await this.#gathered(1);
    assert(this.#queue.size === 0, "a body is finished when all of it was taken");
    const trailer = this.#decoder?.end() ?? new Map<string, string>();
    return { size: this.#size, ...this.#digests.verify(trailer) };
  }

  /** For a caller that does not want the rest. The source is left paused, and whoever answers the request drains or closes it. */
  abandon(reason = new Error("The body was abandoned.")): void {
    if (this.#state === "open") this.#fail(reason);
  }

  async #gathered(size: number): Promise<void> {
    assert(this.#waiting === undefined, "a body has one reader");
    if (this.#state === "new") this.#open();
    if (this.#state === "open" && this.#queue.size < size) {
      await new Promise<void>((resolve) => {
        this.#waiting = { size, resolve };
        this.#watch();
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
    // What happened before is not said again.
    if (this.#source.readableEnded) this.#onEnd();
    else if (this.#source.destroyed) this.#onClose();
  }

  readonly #onData = (bytes: Uint8Array): void => {
    this.#isSilent = false;
    try {
      for (const piece of this.#decoder?.push(bytes) ?? [bytes]) this.#add(piece);
    } catch (error) {
      this.#fail(error);
    }
    if (this.#waiting !== undefined && this.#queue.size >= this.#waiting.size) this.#settle();
  };

  #add(piece: Uint8Array): void {
    const { length, sizeMax } = this.#options;
    this.#size += piece.byteLength;
    if (this.#size > sizeMax) throw tooLarge(this.#size, sizeMax);
    if (length !== undefined && this.#size > length) {
      throw incomplete(`It has more than ${length} bytes.`);
    }
    this.#digests.update(piece);
    this.#queue.add(piece);
  }

  readonly #onEnd = (): void => {
    const { length = this.#size } = this.#options;
    if (this.#size === length) this.#close("ended");
    else this.#fail(incomplete(`It has ${this.#size} bytes instead of ${length}.`));
  };

  readonly #onClose = (cause?: unknown): void => {
    this.#fail(incomplete("The connection was closed before its end.", cause));
  };

  #fail(error: unknown): void {
    this.#failure = error;
    this.#close("failed");
    // Without a listener, an error that is still to come would end the process.
    this.#source.on("error", ignore);
  }

  #close(state: "ended" | "failed"): void {
    this.#state = state;
    this.#source.off("data", this.#onData).off("end", this.#onEnd);
    this.#source.off("error", this.#onClose).off("close", this.#onClose);
    this.#settle();
  }

  #settle(): void {
    this.#source.pause();
    this.#timer?.cancel();
    this.#waiting?.resolve();
    this.#waiting = undefined;
  }

  #watch(): void {
    const { clock, stallMsMax = STALL_MS_MAX } = this.#options;
    this.#isSilent = true;
    this.#timer = clock.after(stallMsMax, () => {
      if (this.#isSilent) this.#fail(new S3Error("RequestTimeout"));
      else this.#watch();
    });
  }
}

function ignore(): void {}

/** The length of what is stored, by the headers. Undefined for a body that HTTP sends in chunks. */
export function uploadLength(headers: HttpRequest["headers"], form: BodyForm): number | undefined {
  if (form.type === "chunked") return form.decodedLength;
  const length = headers["content-length"];
  if (length !== undefined && /^\d{1,15}$/.test(length)) return Number(length);
  if (headers["transfer-encoding"] !== undefined) return undefined;
  throw new S3Error("MissingContentLength");
}

function tooLarge(size: number, sizeMax: number): S3Error {
  return new S3Error("EntityTooLarge", undefined, {
    details: { ProposedSize: String(size), MaxSizeAllowed: String(sizeMax) },
  });
}

function incomplete(reason: string, cause?: unknown): S3Error {
  return new S3Error("IncompleteBody", `The body is not what its headers announced. ${reason}`, {
    cause,
  });
}
