/** Parses the multipart/form-data body of PostObject. Fields that follow the file are ignored. */
import type { Readable } from "node:stream";
import { Busboy } from "@fastify/busboy";
import { toWellFormed } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { S3Error } from "../s3-error.ts";

/** Limit on the total size of all fields. */
const MAX_FIELD_BYTES = 20 << 10;
const MAX_FIELDS = 100;
const MAX_PART_HEADER_BYTES = 8 << 10;
/** Deadline for receiving everything that precedes the file. */
const FIELDS_TIMEOUT_MS = 60_000;

export interface UploadForm {
  /** Names are lowercase. The first value of a repeated field wins. */
  readonly fields: ReadonlyMap<string, string>;
  /** Undefined if the client sent no file name. */
  readonly filename: string | undefined;
  readonly file: Readable;
}

/** Resolves when the file starts. The caller reads the file as a stream. */
export function readForm(source: Readable, contentType: string, clock: Clock): Promise<UploadForm> {
  return new Promise((resolve, reject) => {
    const fields = new Map<string, string>();
    let size = 0;
    let startedFile: Readable | undefined;
    const fail = (error: S3Error): void => {
      timer.cancel();
      source.unpipe(parser);
      reject(error);
    };
    const parser = createParser(contentType);
    const timer = clock.after(FIELDS_TIMEOUT_MS, () => fail(new S3Error("RequestTimeout")));
    parser.on("field", (name: string | undefined, value: string) => {
      if (startedFile !== undefined) return;
      if (name === undefined) return fail(malformed(new Error("form field has no name")));
      size += name.length + value.length;
      if (size > MAX_FIELD_BYTES) fail(new S3Error("MaxPostPreDataLengthExceededError"));
      if (!fields.has(name.toLowerCase())) fields.set(name.toLowerCase(), toWellFormed(value));
    });
    parser.on("fieldsLimit", () => fail(new S3Error("MaxPostPreDataLengthExceededError")));
    parser.on("partsLimit", () => fail(new S3Error("MaxPostPreDataLengthExceededError")));
    parser.on("file", (_name: string, file: Readable, filename: string | undefined) => {
      startedFile = file;
      timer.cancel();
      // The parser emits an error on a truncated file and then ends it normally. Destroy the
      // stream so that a reader that attaches later does not take it for complete.
      file.on("error", (cause) => file.destroy(malformed(cause)));
      resolve({ fields, filename: filename ? toWellFormed(filename) : undefined, file });
    });
    parser.on("error", (cause: unknown) => fail(malformed(cause)));
    parser.on("finish", () => {
      const message = "POST requires exactly one file upload per request.";
      fail(new S3Error("InvalidArgument", message, { details: { ArgumentName: "file" } }));
    });
    // pipe() does not propagate a disconnect of the source.
    source.on("error", () => {});
    source.on("close", () => {
      if (source.readableEnded) return;
      fail(new S3Error("IncompleteBody"));
      startedFile?.destroy();
    });
    source.pipe(parser);
  });
}

function createParser(contentType: string): InstanceType<typeof Busboy> {
  try {
    return new Busboy({
      headers: { "content-type": contentType },
      // Some client libraries give every field a file name, so go by the field name.
      isPartAFile: (name) => name?.toLowerCase() === "file",
      limits: {
        fieldSize: MAX_FIELD_BYTES + 1,
        fields: MAX_FIELDS,
        files: 1,
        parts: MAX_FIELDS + 1,
        headerSize: MAX_PART_HEADER_BYTES,
      },
    });
  } catch (cause) {
    throw malformed(cause);
  }
}

function malformed(cause: unknown): S3Error {
  return new S3Error("MalformedPOSTRequest", undefined, { cause });
}
