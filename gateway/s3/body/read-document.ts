/** Small bodies that are read at once: XML, and policies in JSON. */
import type { Readable } from "node:stream";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import type { BodyForm } from "../auth/body-form.ts";
import type { HttpRequest } from "../protocol/http-request.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { announcedDigests } from "./checksum-headers.ts";
import { UploadBody } from "./upload-body.ts";

/** Time limit for a whole document. The stall timeout alone lets a client trickle it for days. */
export const DOCUMENT_TIMEOUT_MS = 60_000;

/** A document shorter than one block is not counted against the budget. */
const BLOCK_BYTES = 32 << 10;

/** Memory available to the documents that a gateway is receiving. */
export interface DocumentBudget {
  freeBytes: number;
}

/** Anonymous requests have a separate budget, so that they cannot starve signed ones. */
export class DocumentBudgets {
  readonly anonymous: DocumentBudget = { freeBytes: 16 << 20 };
  readonly signed: DocumentBudget = { freeBytes: 128 << 20 };
}

export interface DocumentOptions {
  readonly headers: HttpRequest["headers"];
  readonly form: BodyForm;
  readonly sizeMax: number;
  readonly budget: DocumentBudget;
  readonly clock: Clock;
}

/** Returns no bytes if the request has no body. Throws SlowDown if the budget is exhausted. */
export async function readDocument(
  source: Readable,
  { headers, form, sizeMax, budget, clock }: DocumentOptions,
): Promise<Uint8Array> {
  const body = new UploadBody(source, {
    form,
    length: undefined,
    announced: announcedDigests(headers, form),
    sizeMax: Number.POSITIVE_INFINITY,
    clock,
  });
  const timer = clock.after(DOCUMENT_TIMEOUT_MS, () => body.abandon(new S3Error("RequestTimeout")));
  const blocks: Uint8Array[] = [];
  let heldBytes = 0;
  try {
    for (;;) {
      const block = concatBytes(
        ...(await body.next(Math.min(BLOCK_BYTES, sizeMax + 1 - heldBytes))),
      );
      if (heldBytes + block.byteLength > sizeMax) throw new S3Error("MaxMessageLengthExceeded");
      blocks.push(block);
      if (block.byteLength < BLOCK_BYTES) break;
      if (budget.freeBytes < BLOCK_BYTES) throw new S3Error("SlowDown");
      budget.freeBytes -= BLOCK_BYTES;
      heldBytes += BLOCK_BYTES;
    }
  } catch (error) {
    body.abandon();
    throw error;
  } finally {
    timer.cancel();
    budget.freeBytes += heldBytes;
  }
  await body.finish();
  return concatBytes(...blocks);
}
