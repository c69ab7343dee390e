/**
 * Turns the arguments of `kelp s3 cp` into a stream of transfers, one per file or object. Object keys
 * are untrusted input when they become local paths.
 */

import { randomBytes } from "node:crypto";
import { createWriteStream } from "node:fs";
import {
  chmod,
  lstat,
  mkdir,
  open,
  readdir,
  realpath,
  rename,
  rm,
  stat,
  utimes,
} from "node:fs/promises";
import { basename, dirname, extname, join } from "node:path";
import { addAbortSignal } from "node:stream";
import { pipeline } from "node:stream/promises";
import { ignoreStatus } from "../../../client/s3/client-error.ts";
import { downloadObject, headObject } from "../../../client/s3/download.ts";
import { listObjects } from "../../../client/s3/listing.ts";
import { formatS3Url, type S3Url } from "../../../client/s3/protocol/uri.ts";
import type { S3Client } from "../../../client/s3/s3-client.ts";
import {
  copyObject,
  type TransferContext,
  type UploadSource,
  uploadObject,
} from "../../../client/s3/upload.ts";
import { sanitize } from "../../../cluster/base/format.ts";
import { errorWithHint, OperationError } from "../../../cluster/base/operation-error.ts";
import { asDirectory } from "./s3-url.ts";

export const STANDARD_STREAM = "-";

/** A string is a local path or STANDARD_STREAM. */
export type Place = S3Url | string;

export interface CopyRequest {
  readonly sources: readonly Place[];
  readonly target: Place;
  readonly recursive?: true | undefined;
  readonly contentType?: string | undefined;
}

export interface Transfer {
  readonly source: Place;
  readonly target: Place;
  /** Undefined for a stream. */
  readonly size: number | undefined;
  run(context: TransferContext): Promise<void>;
}

/** A failed step makes the command fail. A skipped one is only a warning. */
export type CopyStep =
  | ({ readonly type: "transfer" } & Transfer)
  | { readonly type: "skipped"; readonly source: Place; readonly reason: string }
  | { readonly type: "failed"; readonly source: Place; readonly error: unknown };

interface SourceObject extends S3Url {
  readonly size: number;
}

export function formatPlace(place: Place): string {
  return typeof place === "string" ? sanitize(place) : formatS3Url(place);
}

/** Has no side effects, so it can run a second time to count the work. */
export async function* planCopy(client: S3Client, request: CopyRequest): AsyncGenerator<CopyStep> {
  const { target } = request;
  for (const source of request.sources) {
    try {
      if (typeof source !== "string") {
        if (request.recursive) yield* planPrefix(client, asDirectory(source), target);
        else yield await planObject(client, source, target);
      } else if (typeof target !== "string") {
        yield* planUploads(source, target, request);
      }
    } catch (error) {
      yield { type: "failed", source, error };
    }
  }
}

async function* planUploads(
  path: string,
  target: S3Url,
  { recursive, contentType }: CopyRequest,
): AsyncGenerator<CopyStep> {
  const found = path === STANDARD_STREAM ? undefined : await stat(path);
  if (!found?.isDirectory()) {
    const size = found?.isFile() ? found.size : undefined;
    yield upload(path, size, resolveKey(target, basename(path)), contentType);
    return;
  }
  if (!recursive) {
    const problem = `${formatPlace(path)} is a directory`;
    throw errorWithHint("INVALID", problem, "Use -r to copy its contents.");
  }
  for await (const entry of walkFiles(path)) {
    const source = join(path, entry.name);
    yield entry.type === "file"
      ? upload(source, entry.size, resolveKey(asDirectory(target), entry.name), contentType)
      : { ...entry, source };
  }
}

async function planObject(client: S3Client, url: S3Url, target: Place): Promise<CopyStep> {
  const head = await ignoreStatus(headObject(client, url), 404);
  if (head === undefined) {
    const problem = `${formatS3Url(url)} does not exist`;
    throw errorWithHint("REJECTED", problem, "To copy a directory, use -r.");
  }
  const source = { ...url, size: Number(head["content-length"]) };
  const name = url.key.slice(url.key.lastIndexOf("/") + 1);
  if (typeof target !== "string") return copy(source, resolveKey(target, name));
  const existing = await stat(target).catch(() => undefined);
  if (target.endsWith("/") || existing?.isDirectory()) return downloadInto(source, target, name);
  return download(source, target, async (chunks, modifiedAt) => {
    // A device or pipe, such as /dev/null, must not be replaced.
    if (existing?.isFile() === false) return await pipeline(chunks, createWriteStream(target));
    await createDirectories(dirname(target), []);
    await replaceFile(existing ? await realpath(target) : target, chunks, modifiedAt);
  });
}

async function* planPrefix(
  client: S3Client,
  prefix: S3Url,
  target: Place,
): AsyncGenerator<CopyStep> {
  let isEmpty = true;
  for await (const page of listObjects(client, prefix)) {
    for (const { key, size } of page) {
      isEmpty = false;
      const source = { bucket: prefix.bucket, key, size };
      const name = key.slice(prefix.key.length);
      // Consoles represent a directory as an empty object whose key ends with a slash.
      const isMarker = key.endsWith("/") && size === 0;
      if (typeof target === "string") {
        if (!isMarker) yield downloadInto(source, target, name);
      } else if (name !== "" || target.key !== "") {
        yield copy(source, resolveKey(asDirectory(target), name));
      }
    }
  }
  if (isEmpty && prefix.key !== "") {
    throw new OperationError("REJECTED", `no keys start with ${formatS3Url(prefix)}`);
  }
}

/** Appends `name` if the target is a bucket or ends with a slash. */
function resolveKey({ bucket, key }: S3Url, name: string): S3Url {
  return { bucket, key: key === "" || key.endsWith("/") ? key + name : key };
}

function upload(
  path: string,
  size: number | undefined,
  target: S3Url,
  contentType: string | undefined,
): CopyStep {
  const run = async (context: TransferContext): Promise<void> => {
    const headers = { "content-type": contentType ?? (await guessContentType(target.key, path)) };
    const send = (source: UploadSource) => uploadObject(context, source, target, headers);
    if (path !== STANDARD_STREAM) return withFileSource(path, send);
    const input = addAbortSignal(
      context.client.signal,
      process.stdin.on("error", () => {}),
    );
    return send({ chunks: input, size });
  };
  return { type: "transfer", source: path, target, size, run };
}

function copy(source: SourceObject, target: S3Url): CopyStep {
  const run = (context: TransferContext) => copyObject(context, source, target);
  return { type: "transfer", source, target, size: source.size, run };
}

/** `name` comes from the object's key, so it must not lead out of `directory`. */
function downloadInto(source: SourceObject, directory: string, name: string): CopyStep {
  if (!isSafePath(name)) {
    const message = `${formatS3Url(source)}: not downloaded, because the key is not a safe file name`;
    return { type: "failed", source, error: new OperationError("FAILED", message) };
  }
  const path = join(directory, name);
  return download(source, path, async (chunks, modifiedAt) => {
    await createDirectories(directory, name.split("/").slice(0, -1));
    await replaceFile(path, chunks, modifiedAt);
  });
}

function download(
  source: SourceObject,
  target: string,
  save: (chunks: AsyncIterable<Uint8Array>, modifiedAt: () => Date) => Promise<void>,
): CopyStep {
  const run = ({ client, onProgress }: TransferContext): Promise<void> => {
    let modifiedAtMs = 0;
    async function* chunks(): AsyncGenerator<Uint8Array> {
      const body = downloadObject(client, source, (headers) => {
        modifiedAtMs = Date.parse(headers["last-modified"] ?? "") || Date.now();
      });
      for await (const chunk of body) {
        onProgress(chunk.byteLength);
        yield chunk;
      }
    }
    return save(chunks(), () => new Date(modifiedAtMs));
  };
  return { type: "transfer", source, target, size: source.size, run };
}

async function guessContentType(key: string, path: string): Promise<string> {
  // The database of types is large, so only uploads load it.
  const { lookup } = await import("mime-types");
  return lookup(extname(key)) || lookup(extname(path)) || "application/octet-stream";
}

const MIN_IO_BYTES = 16 << 10;
const MAX_IO_BYTES = 1 << 20;

/** `name` is relative to the root of the walk. */
type WalkEntry =
  | { readonly type: "file"; readonly name: string; readonly size: number }
  | { readonly type: "skipped"; readonly name: string; readonly reason: string }
  | { readonly type: "failed"; readonly name: string; readonly error: unknown };

/** Follows symbolic links to files, but not to directories, which could form a cycle. */
async function* walkFiles(root: string, directory = ""): AsyncGenerator<WalkEntry> {
  for (const entry of await readdir(join(root, directory), { withFileTypes: true })) {
    const name = join(directory, entry.name);
    try {
      if (entry.isDirectory()) {
        yield* walkFiles(root, name);
        continue;
      }
      const found = await stat(join(root, name));
      const reason = found.isDirectory() ? "symbolic link to a directory" : "not a regular file";
      yield found.isFile()
        ? { type: "file", name, size: found.size }
        : { type: "skipped", name, reason };
    } catch (error) {
      yield { type: "failed", name, error };
    }
  }
}

/** Opens a file for upload. Reading throws if a regular file is modified during the upload. */
async function withFileSource(
  path: string,
  body: (source: UploadSource) => Promise<void>,
): Promise<void> {
  const file = await open(path);
  try {
    const before = await file.stat();
    const size = before.isFile() ? before.size : undefined;
    const readBytes = Math.min(Math.max(size ?? 0, MIN_IO_BYTES), MAX_IO_BYTES);
    async function* chunks(): AsyncGenerator<Uint8Array> {
      for (;;) {
        const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(readBytes));
        if (bytesRead === 0) break;
        // A short read from a pipe must not keep the whole buffer alive.
        const chunk = buffer.subarray(0, bytesRead);
        yield size === undefined ? Buffer.from(chunk) : chunk;
      }
      const after = await file.stat();
      if (size === undefined || (after.size === size && after.mtimeMs === before.mtimeMs)) return;
      const message = `${sanitize(path)} was modified during the upload; try again`;
      throw new OperationError("FAILED", message);
    }
    await body({ chunks: chunks(), size });
  } finally {
    await file.close();
  }
}

/** Whether a key, relative to the copied prefix, can be used as a path below a directory. */
function isSafePath(name: string): boolean {
  const isPlain = (segment: string) => segment !== "" && segment !== "." && segment !== "..";
  return name === sanitize(name) && name.split("/").every(isPlain);
}

/** Creates `root` and the directories below it. Refuses to follow a symbolic link out of `root`. */
async function createDirectories(root: string, segments: readonly string[]): Promise<void> {
  await mkdir(root, { recursive: true });
  let path = root;
  for (const segment of segments) {
    path = join(path, segment);
    await mkdir(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "EEXIST") throw error;
    });
    const found = await lstat(path);
    if (found.isDirectory()) continue;
    const problem = found.isSymbolicLink() ? "is a symbolic link" : "is not a directory";
    throw new OperationError("FAILED", `cannot write below ${sanitize(path)}: it ${problem}`);
  }
}

/**
 * Writes to a temporary file and renames it, so that `path` never holds partial or corrupt data. A
 * replaced file keeps its permissions, and a symbolic link is replaced instead of followed.
 */
async function replaceFile(
  path: string,
  chunks: AsyncIterable<Uint8Array>,
  modifiedAt: () => Date,
): Promise<void> {
  const existing = await lstat(path).catch(() => undefined);
  const mode = existing?.isFile() ? existing.mode & 0o777 : undefined;
  const temporary = join(dirname(path), `.kelp-${randomBytes(6).toString("hex")}.part`);
  const file = await open(temporary, "wx", mode);
  try {
    await pipeline(chunks, file.createWriteStream({ highWaterMark: MAX_IO_BYTES }));
    // The umask applies when a file is created.
    if (mode !== undefined) await chmod(temporary, mode);
    await utimes(temporary, new Date(), modifiedAt());
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}
