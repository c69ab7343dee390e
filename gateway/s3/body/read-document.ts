/** Reads small request bodies (XML and JSON documents) into memory. */
import type { Readable } from "node:stream";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import type { PayloadMode } from "../auth/payload-mode.ts";
import type { HttpRequest } from "../protocol/request.ts";
import { S3Error } from "../s3-error.ts";
import { readDeclaredDigests } from "./checksum-headers.ts";
import { UploadBody } from "./upload-body.ts";

/** Time limit for a whole document. The stall timeout alone lets a client trickle it for days. */
export const DOCUMENT_TIMEOUT_MS = 60_000;

/** Unit of budget accounting. A document shorter than one block is not counted. */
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
  readonly payload: PayloadMode;
  readonly maxBytes: number;
  readonly budget: DocumentBudget;
  readonly clock: Clock;
}

/** Returns no bytes if the request has no body. Throws SlowDown if the budget is exhausted. */
export async function readDocument(
  source: Readable,
  { headers, payload, maxBytes, budget, clock }: DocumentOptions,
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
  let heldBytes = 0;
  try {
    for (;;) {
      const block = concatBytes(
        ...(await body.next(Math.min(BLOCK_BYTES, maxBytes + 1 - heldBytes))),
      );
      if (heldBytes + block.byteLength > maxBytes) throw new S3Error("MaxMessageLengthExceeded");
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
