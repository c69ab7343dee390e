/** Small bodies that are read at once: XML, and policies in JSON. */
import type { Readable } from "node:stream";
import { concatBytes } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { BodyForm } from "../auth/body-form.ts";
import type { HttpRequest } from "../s3/http-request.ts";
import { S3Error } from "../s3/s3-error.ts";
import { announcedDigests } from "./checksum-headers.ts";
import { UploadBody } from "./upload-body.ts";

/** Time limit for a whole document. The stall timeout alone lets a client trickle it for days. */
export const DOCUMENT_TIMEOUT_MS = 60_000;

export interface DocumentOptions {
  readonly headers: HttpRequest["headers"];
  readonly form: BodyForm;
  readonly sizeMax: number;
  readonly clock: Clock;
}

/** Empty if the request has no body. */
export async function readDocument(
  source: Readable,
  { headers, form, sizeMax, clock }: DocumentOptions,
): Promise<Uint8Array> {
  const body = new UploadBody(source, {
    form,
    length: undefined,
    announced: announcedDigests(headers, form),
    sizeMax: Number.POSITIVE_INFINITY,
    clock,
  });
  const timer = clock.after(DOCUMENT_TIMEOUT_MS, () => body.abandon(new S3Error("RequestTimeout")));
  const pieces = await body.next(sizeMax + 1).finally(() => timer.cancel());
  const document = concatBytes(...pieces);
  if (document.byteLength > sizeMax) {
    body.abandon();
    throw new S3Error("MaxMessageLengthExceeded");
  }
  await body.finish();
  return document;
}
