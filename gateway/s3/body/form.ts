/** Parses the multipart/form-data body of an upload. Fields that follow a file are ignored. */
import type { Readable } from "node:stream";
import { Busboy } from "@fastify/busboy";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { toWellFormed } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";

/** Limit on the total size of all fields. */
const MAX_FIELD_BYTES = 20 << 10;
const MAX_FIELDS = 100;
const MAX_PART_HEADER_BYTES = 8 << 10;
/** Deadline for receiving everything that precedes a file. */
const FIELDS_TIMEOUT_MS = 60_000;

export interface UploadForm {
  /** Names are lowercase. The first value of a repeated field wins. */
  readonly fields: ReadonlyMap<string, string>;
  /** Undefined if the client sent no file name. */
  readonly filename: string | undefined;
  readonly contentType: string;
  readonly file: Readable;
  /** Call after reading `file`. Resolves when the next file starts, or at the end of the form. */
  next(): Promise<UploadForm | undefined>;
}

export interface FormLayout {
  readonly maxFiles: number;
  isFile(name: string | undefined, filename: string | undefined): boolean;
}

/** Some client libraries give every field a file name, so PostObject checks the field name. */
const POST_OBJECT: FormLayout = { maxFiles: 1, isFile: (name) => name?.toLowerCase() === "file" };

/** Resolves when the first file starts. The caller reads the file as a stream. */
export async function readForm(
  source: Readable,
  contentType: string,
  clock: Clock,
  layout = POST_OBJECT,
): Promise<UploadForm> {
  const fields = new Map<string, string>();
  let size = 0;
  let startedFile: Readable | undefined;
  const parser = createParser(contentType, layout);
  let pending = createPendingFile();
  const fail = (error: S3Error): void => {
    source.unpipe(parser);
    pending.reject(error);
  };
  const waitFor = ({ promise }: typeof pending) => {
    const timer = clock.after(FIELDS_TIMEOUT_MS, () => fail(new S3Error("RequestTimeout")));
    return promise.finally(() => timer.cancel());
  };
  const first = waitFor(pending);
  parser.on("field", (name: string | undefined, value: string) => {
    if (startedFile !== undefined) return;
    if (name === undefined) return fail(malformed(new Error("form field has no name")));
    size += name.length + value.length;
    if (size > MAX_FIELD_BYTES) fail(new S3Error("MaxPostPreDataLengthExceededError"));
    if (!fields.has(name.toLowerCase())) fields.set(name.toLowerCase(), toWellFormed(value));
  });
  parser.on("fieldsLimit", () => fail(new S3Error("MaxPostPreDataLengthExceededError")));
  parser.on("partsLimit", () => fail(new S3Error("MaxPostPreDataLengthExceededError")));
  parser.on("filesLimit", () => {
    const message = `The form has more than ${layout.maxFiles} files.`;
    pending.reject(new S3Error("InvalidArgument", message));
  });
  parser.on("file", (_field, file: Readable, name: string | undefined, _encoding, type: string) => {
    startedFile = file;
    // The parser emits an error on a truncated file and then ends it normally. Destroy the
    // stream so that a reader that attaches later does not take it for complete.
    file.on("error", (cause) => file.destroy(malformed(cause)));
    const following = createPendingFile();
    const filename = name ? toWellFormed(name) : undefined;
    pending.resolve({ fields, filename, contentType: type, file, next: () => waitFor(following) });
    pending = following;
  });
  parser.on("error", (cause: unknown) => {
    // The parser loses track of a file that starts in the chunk in which the previous one ends.
    startedFile?.destroy(malformed(cause));
    fail(malformed(cause));
  });
  parser.on("finish", () => pending.resolve(undefined));
  // pipe() does not propagate a disconnect of the source.
  source.on("error", () => {});
  source.on("close", () => {
    if (source.readableEnded) return;
    fail(new S3Error("IncompleteBody"));
    startedFile?.destroy();
  });
  source.pipe(parser);
  const form = await first;
  if (form !== undefined) return form;
  const message = "POST requires exactly one file upload per request.";
  throw new S3Error("InvalidArgument", message, { details: { ArgumentName: "file" } });
}

function createPendingFile() {
  let settlers = {
    resolve(_form: UploadForm | undefined): void {},
    reject(_error: Error): void {},
  };
  const promise = new Promise<UploadForm | undefined>((resolve, reject) => {
    settlers = { resolve, reject };
  });
  // Avoids an unhandled rejection if the caller never asks for this file.
  promise.catch(() => {});
  return { promise, ...settlers };
}

function createParser(
  contentType: string,
  { maxFiles, isFile }: FormLayout,
): InstanceType<typeof Busboy> {
  try {
    return new Busboy({
      headers: { "content-type": contentType },
      isPartAFile: (name, _type, filename) => isFile(name, filename),
      limits: {
        fieldSize: MAX_FIELD_BYTES + 1,
        fields: MAX_FIELDS,
        files: maxFiles,
        parts: MAX_FIELDS + maxFiles,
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
