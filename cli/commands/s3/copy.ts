/** `kelp s3 cp` and `kelp s3 cat`. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { S3ClientError } from "../../../client/s3/client-error.ts";
import { downloadObject } from "../../../client/s3/download.ts";
import type { S3Url } from "../../../client/s3/protocol/uri.ts";
import type { Headers, S3Client } from "../../../client/s3/s3-client.ts";
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatQuantity,
  sanitize,
} from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  isSystemError,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { integerParser, parseSize } from "../../args/parsers.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { printJson, writeOutAsync } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import {
  JSON_OPTION,
  s3Subcommand,
  VERSION_OPTION,
  type VersionFlags,
  warn,
  withS3,
} from "./connect.ts";
import {
  type CopyRequest,
  type CopyStep,
  formatPlace,
  type Place,
  planCopy,
  STANDARD_STREAM,
} from "./copy-plan.ts";
import { asDirectory, isS3Url, parseObjectUrl, parseS3Url } from "./s3-url.ts";

const DEFAULT_CONCURRENCY = 8;
const MAX_CONCURRENCY = 64;
const MIN_PART_BYTES = 5 << 20;
const MAX_PART_BYTES = 2 ** 30;
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** Errors that every remaining transfer would also run into. */
const FATAL_CODES = [
  ...["NoSuchBucket", "InvalidBucketName", "InvalidAccessKeyId", "SignatureDoesNotMatch"],
  ...["RequestTimeTooSkewed", "QuotaExceeded", "ENOSPC"],
  ...["InvalidStorageClass", "KMS.NotFoundException"],
];

const HELP = `
Each path is a local file, s3://BUCKET/KEY, or - for standard input or output.
A target that ends with / is a directory. Existing targets are overwritten.

Examples:
  kelp s3 cp cat.jpg dog.jpg s3://photos/
  kelp s3 cp -r s3://photos/2026 ./2026
  tar -cz src | kelp s3 cp - s3://backups/src.tar.gz`;

export function registerCopy(s3: Command): void {
  declareCp(s3).action(async (places, flags) => {
    const request = toCopyRequest(places, flags);
    await withS3(flags, (client) =>
      request.target === STANDARD_STREAM
        ? printObjects(client, request.sources as readonly S3Url[])
        : withInterrupt(client, () => copyAll(client, request, flags)),
    );
  });
  s3Subcommand(s3, "cat", "write objects to standard output")
    .argument("<urls...>", "s3://BUCKET/KEY", (text, urls: readonly S3Url[] = []) => [
      ...urls,
      parseObjectUrl(text),
    ])
    .option(...VERSION_OPTION)
    .addHelpText("after", "\nOn a terminal, control characters are replaced with question marks.")
    .action((urls, flags) =>
      withS3(flags, (client) => printObjects(client, withVersion(urls, flags))),
    );
}

function withVersion<P extends Place>(
  sources: readonly P[],
  { versionId }: VersionFlags,
): readonly (P | S3Url)[] {
  const [url, other]: readonly Place[] = sources;
  if (versionId === undefined) return sources;
  if (typeof url === "object" && other === undefined) return [{ ...url, query: { versionId } }];
  throw usageError("--version-id needs exactly one source, which must be an object");
}

type CopyFlags = FlagsOf<typeof declareCp>;

function declareCp(s3: Command) {
  return s3Subcommand(s3, "cp", "upload, download or copy objects")
    .usage("[options] <source...> <target>")
    .argument("<paths...>", "one or more sources, then the target", parsePlaces)
    .option("-r, --recursive", "copy the contents of a directory or bucket")
    .addOption(new Option(...VERSION_OPTION).conflicts("recursive"))
    .option("--content-type <type>", "type of uploads (default: by extension)", parseContentType)
    .option("--storage-class <name>", "storage class of the new objects", parseName)
    .option("--sse", "encrypt the new objects with SSE-S3")
    .option("--sse-kms-key <name>", "encrypt the new objects with this KMS key", parseName)
    .option(
      "--concurrency <n>",
      "transfers in flight",
      integerParser(MAX_CONCURRENCY),
      DEFAULT_CONCURRENCY,
    )
    .addOption(
      new Option("--part-size <size>", "part size of multipart uploads")
        .argParser(parsePartSize)
        .default(parsePartSize("8MiB"), "8MiB"),
    )
    .option("-q, --quiet", "print only errors")
    .option(...JSON_OPTION)
    .addHelpText("after", HELP);
}

function parsePlaces(text: string, previous: readonly Place[] = []): Place[] {
  if (text === "") throw new InvalidArgumentError("Expected a path or s3://BUCKET/KEY.");
  return [...previous, isS3Url(text) ? parseS3Url(text) : text];
}

function parsePartSize(text: string): number {
  const size = parseSize(text);
  if (size >= MIN_PART_BYTES && size <= MAX_PART_BYTES) return size;
  throw new InvalidArgumentError("Expected a size from 5MiB to 1GiB.");
}

function parseContentType(text: string): string {
  if (/^[\w.+-]+\/[ -~]+$/.test(text)) return text;
  throw new InvalidArgumentError("Expected a media type such as text/plain.");
}

function parseName(text: string): string {
  if (/^[!-~]+$/.test(text)) return text;
  throw new InvalidArgumentError("Expected a name in ASCII, without spaces.");
}

function toTargetHeaders({ storageClass, sse, sseKmsKey }: CopyFlags): Headers {
  return {
    ...(storageClass && { "x-amz-storage-class": storageClass }),
    ...(sse && { "x-amz-server-side-encryption": "AES256" }),
    ...(sseKmsKey && {
      "x-amz-server-side-encryption": "aws:kms",
      "x-amz-server-side-encryption-aws-kms-key-id": sseKmsKey,
    }),
  };
}

function toCopyRequest(places: readonly Place[], flags: CopyFlags): CopyRequest {
  const { recursive, contentType, json } = flags;
  const [sources, target = ""] = [withVersion(places.slice(0, -1), flags), places.at(-1)];
  const isDirectory = (url: S3Url) => asDirectory(url).key === url.key;
  const reject = (problem: string): never => {
    throw usageError(problem);
  };
  if (sources.length === 0) reject("specify a source and a target");
  if (recursive && sources.length > 1) reject("-r takes exactly one source");
  if (recursive && places.includes(STANDARD_STREAM)) reject("-r cannot be used with -");
  if (json && target === STANDARD_STREAM) reject("--json cannot be used with the target -");
  if (typeof target === "string" && Object.keys(toTargetHeaders(flags)).length > 0) {
    reject("--storage-class, --sse and --sse-kms-key need a target that starts with s3://");
  }
  for (const source of sources) {
    const name = formatPlace(source);
    if (typeof source === "string") {
      if (typeof target === "string") reject(`either ${name} or the target must start with s3://`);
      else if (source === STANDARD_STREAM && isDirectory(target)) {
        reject("standard input has no name; specify a target such as s3://BUCKET/KEY");
      }
    } else if (contentType !== undefined) reject("--content-type applies only to uploads");
    else if (!recursive && isDirectory(source)) reject(`${name} is a directory; use -r to copy it`);
    else if (recursive && typeof target !== "string" && contains(source, target)) {
      reject(`cannot copy ${name} into itself`);
    }
  }
  if (sources.length === 1 || target === STANDARD_STREAM) {
    return { sources, target, recursive, contentType };
  }
  if (sources.includes(STANDARD_STREAM)) reject("- cannot be combined with other sources");
  const directory = typeof target === "string" ? `${target}/` : asDirectory(target);
  return { sources, target: directory, contentType };
}

function contains(outer: S3Url, inner: S3Url): boolean {
  return outer.bucket === inner.bucket && asDirectory(inner).key.startsWith(asDirectory(outer).key);
}

/** Lets `body` clean up after a signal. Repeats are ignored, because npx sends each one twice. */
async function withInterrupt(client: S3Client, body: () => Promise<void>): Promise<void> {
  const interrupt = () => client.interrupt();
  for (const name of SIGNALS) process.on(name, interrupt);
  try {
    await body();
  } catch (cause) {
    const isInterrupted = client.signal.aborted;
    throw isInterrupted ? new OperationError("INTERRUPTED", "interrupted", { cause }) : cause;
  } finally {
    for (const name of SIGNALS) process.off(name, interrupt);
  }
}

/** When there are several files, an error in one of them does not stop the others. */
async function copyAll(client: S3Client, request: CopyRequest, flags: CopyFlags): Promise<void> {
  const isBatch = request.recursive || request.sources.length > 1;
  const isVerbose = !flags.quiet && !flags.json;
  const progress = new CopyProgress();
  const context = {
    client,
    slots: new Semaphore(flags.concurrency),
    partBytes: flags.partSize,
    targetHeaders: toTargetHeaders(flags),
    onProgress: (bytes: number) => {
      progress.bytes += bytes;
    },
    warn,
  };
  let failed = 0;
  // The bar would overwrite input that is being typed.
  const isTyping = request.sources.includes(STANDARD_STREAM) && process.stdin.isTTY;
  if (process.stderr.isTTY && !flags.quiet && !isTyping)
    void progress.show(planCopy(client, request));
  const steps = planCopy(client, request);
  try {
    await forEachConcurrently(steps, new Semaphore(flags.concurrency), async (step) => {
      const source = formatPlace(step.source);
      try {
        client.signal.throwIfAborted();
        if (step.type === "failed") throw step.error;
        if (step.type === "skipped") return warn(`skipped ${source}: ${step.reason}`);
        await step.run(context);
        progress.files += 1;
        if (isVerbose) progress.print(`${source} -> ${formatPlace(step.target)}`);
      } catch (cause) {
        const error = isSystemError(cause) ? fileError(source, cause) : cause;
        const canContinue = isBatch && !client.signal.aborted && !isFatal(cause);
        if (!canContinue || !(error instanceof OperationError)) throw error;
        failed += 1;
        warn(error.message);
      }
    });
  } catch (error) {
    if (progress.files === 0 || !(error instanceof OperationError)) throw error;
    const note = `Stopped after copying ${formatQuantity(progress.files, "file")}.`;
    throw errorWithHint("FAILED", error.message, note, error);
  } finally {
    progress.stop();
  }
  const { files, bytes, elapsedMs, rate } = progress;
  if (flags.json) await printJson({ files, bytes, failed });
  if (isVerbose && (files > 0 || failed === 0)) {
    const amount = `${formatQuantity(files, "file")}, ${formatBytes(bytes)}`;
    progress.print(`copied ${amount} in ${formatDuration(elapsedMs)} (${rate})`);
  }
  if (failed > 0) {
    throw new OperationError("FAILED", `failed to copy ${formatQuantity(failed, "file")}`);
  }
}

function isFatal(error: unknown): boolean {
  if (error instanceof S3ClientError)
    return error.isTransient || FATAL_CODES.includes(error.s3Code);
  return isSystemError(error) && FATAL_CODES.includes(error.code ?? "");
}

/** The system's message can quote a path that was derived from an object key. */
function fileError(source: string, cause: Error): OperationError {
  const message = `cannot copy ${source}: ${sanitize(cause.message)}`;
  return new OperationError("FAILED", message, { cause });
}

async function printObjects(client: S3Client, urls: readonly S3Url[]): Promise<void> {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (const url of urls) yield* downloadObject(client, url);
  }
  await writeOutAsync(process.stdout, process.stdout.isTTY ? toPrintable(chunks()) : chunks());
}

/** Replaces control characters other than tab and newline, to block terminal escape sequences. */
async function* toPrintable(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  for await (const chunk of chunks) {
    const text = decoder.decode(chunk, { stream: true }).replaceAll("\r", "");
    yield text.replace(/[^\t\n]+/g, sanitize);
  }
  yield decoder.decode();
}

const REDRAW_INTERVAL_MS = 100;

class CopyProgress {
  files = 0;
  bytes = 0;
  readonly #startMs = performance.now();
  readonly #bar = new Progress("cp", process.stderr);
  readonly #total = { files: 0, bytes: 0, isFinal: false };
  #timer: NodeJS.Timeout | undefined;

  get elapsedMs(): number {
    return performance.now() - this.#startMs;
  }

  get rate(): string {
    return `${formatBytes((1_000 * this.bytes) / this.elapsedMs)}/s`;
  }

  /**
   * Shows the bar until `stop`. The total is counted from `steps` in the background, so that the
   * copy neither waits for a complete listing nor holds one in memory.
   */
  async show(steps: AsyncIterable<CopyStep>): Promise<void> {
    this.#timer = setInterval(() => this.#draw(), REDRAW_INTERVAL_MS);
    let hasStream = false;
    for await (const step of steps) {
      if (this.#timer === undefined) return;
      if (step.type !== "transfer") continue;
      this.#total.files += 1;
      this.#total.bytes += step.size ?? 0;
      hasStream ||= step.size === undefined;
    }
    this.#total.isFinal = !hasStream;
  }

  /** Prints a line above the bar. */
  print(line: string): void {
    this.#bar.clear();
    process.stdout.write(`${line}\n`);
    if (this.#timer !== undefined) this.#draw();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#bar.clear();
  }

  #draw(): void {
    const { files, bytes, isFinal } = this.#total;
    if (!isFinal) {
      process.stderr.write(`\r\x1b[2Kcp ${formatBytes(this.bytes)}, ${this.rate}`);
      return;
    }
    const count = files > 1 ? `, ${formatCount(this.files)}/${formatCount(files)}` : "";
    const label = `${formatBytes(this.bytes)} of ${formatBytes(bytes)}, ${this.rate}${count}`;
    this.#bar.show({ done: Math.min(this.bytes, bytes), total: bytes, label });
  }
}
