/** A form that a browser sends: fields of text, and behind them a file. What stands behind the file does not count. */
import type { Readable } from "node:stream";
import { Busboy } from "@fastify/busboy";
import { wellFormed } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { S3Error } from "../protocol/s3-error.ts";

/** Of all fields together. */
const FIELDS_BYTES_MAX = 20 << 10;
const FIELDS_MAX = 100;
const PART_HEADERS_BYTES_MAX = 8 << 10;
/** Deadline for receiving everything that precedes the file. */
const FIELDS_TIMEOUT_MS = 60_000;

export interface UploadForm {
  /** By names in lower case; the first value counts. */
  readonly fields: ReadonlyMap<string, string>;
  /** If the browser said. */
  readonly filename: string | undefined;
  readonly file: Readable;
}

/** Resolves when the file begins. */
export function readForm(source: Readable, contentType: string, clock: Clock): Promise<UploadForm> {
  return new Promise((resolve, reject) => {
    const fields = new Map<string, string>();
    let size = 0;
    let begun: Readable | undefined;
    const refuse = (error: S3Error): void => {
      timer.cancel();
      source.unpipe(parser);
      reject(error);
    };
    const parser = parserOf(contentType);
    const timer = clock.after(FIELDS_TIMEOUT_MS, () => refuse(new S3Error("RequestTimeout")));
    parser.on("field", (name: string | undefined, value: string) => {
      if (begun !== undefined) return;
      if (name === undefined) return refuse(malformed(new Error("form field has no name")));
      size += name.length + value.length;
      if (size > FIELDS_BYTES_MAX) refuse(new S3Error("MaxPostPreDataLengthExceededError"));
      if (!fields.has(name.toLowerCase())) fields.set(name.toLowerCase(), wellFormed(value));
    });
    parser.on("fieldsLimit", () => refuse(new S3Error("MaxPostPreDataLengthExceededError")));
    parser.on("partsLimit", () => refuse(new S3Error("MaxPostPreDataLengthExceededError")));
    parser.on("file", (_name: string, file: Readable, filename: string | undefined) => {
      begun = file;
      timer.cancel();
      // The parser emits an error on a truncated file and then ends it normally. Destroy the
      // stream so that a reader that attaches later does not take it for complete.
      file.on("error", (cause) => file.destroy(malformed(cause)));
      resolve({ fields, filename: filename ? wellFormed(filename) : undefined, file });
    });
    parser.on("error", (cause: unknown) => {
      refuse(malformed(cause));
    });
    parser.on("finish", () => {
      const message = "POST requires exactly one file upload per request.";
      refuse(new S3Error("InvalidArgument", message, { details: { ArgumentName: "file" } }));
    });
    // A pipe does not say that its source was lost.
    source.on("error", ignore).on("close", () => {
      if (source.readableEnded) return;
      refuse(new S3Error("IncompleteBody"));
      begun?.destroy();
    });
    source.pipe(parser);
  });
}

function ignore(): void {}

function parserOf(contentType: string): InstanceType<typeof Busboy> {
  try {
    return new Busboy({
      headers: { "content-type": contentType },
      // Libraries give every field a file name.
      isPartAFile: (name) => name?.toLowerCase() === "file",
      limits: {
        fieldSize: FIELDS_BYTES_MAX + 1,
        fields: FIELDS_MAX,
        files: 1,
        parts: FIELDS_MAX + 1,
        headerSize: PART_HEADERS_BYTES_MAX,
      },
    });
  } catch (cause) {
    throw malformed(cause);
  }
}

function malformed(cause: unknown): S3Error {
  return new S3Error("MalformedPOSTRequest", undefined, { cause });
}
