/** The HTTP layer of the S3 client: signs and sends requests, retries them and parses errors. */
import { createHash } from "node:crypto";
import { setMaxListeners } from "node:events";
import type { IncomingHttpHeaders } from "node:http";
import { sizeOf } from "../../cluster/base/bytes.ts";
import { type Clock, exponentialBackoffMs, type Timer } from "../../cluster/base/clock.ts";
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import { pause } from "../../cluster/base/waiters.ts";
import type { Machine } from "../../cluster/runtime/machine.ts";
import { type Hints, S3ClientError } from "./client-error.ts";
import { S3Error } from "./protocol/s3-error.ts";
import { presignUrl, signRequest, UNSIGNED_PAYLOAD } from "./protocol/signing.ts";
import { formatS3Url, type S3Url } from "./protocol/uri.ts";
import { MAX_XML_BYTES, optionalChild, readXml, type XmlElement } from "./protocol/xml-reader.ts";
import { createThrottle } from "./throttle.ts";
import {
  createHttpTransport,
  type HttpResponse,
  type HttpServer,
  type S3Transport,
} from "./transport.ts";

const TOKEN_HEADER = "x-amz-security-token";
const MAX_ATTEMPTS = 8;
const FIRST_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 5_000;
/** `onRetry` is called after this many failures of one request. */
const FAILURES_BEFORE_WARNING = 2;
/** How long the requests that clean up after an interrupt may take. */
const CLEANUP_TIMEOUT_MS = 5_000;
/** Limits errors and acknowledgments, because many can arrive at once and parsing blocks. */
const MAX_STATUS_BYTES = 64 << 10;

export interface S3Endpoint extends HttpServer {
  readonly region?: string;
  readonly accessKey: string;
  readonly secretKey: string;
  readonly sessionToken?: string | undefined;
}

interface RetryTiming {
  readonly clock: Clock;
  /** Returns a number in [0, 1), for the jitter of retries. */
  readonly random: () => number;
}

export function retryTimingOf(machine: Pick<Machine, "clock" | "randomBytes">): RetryTiming {
  return { clock: machine.clock, random: () => machine.randomBytes(4).readUInt32BE() / 2 ** 32 };
}

export interface S3ClientOptions extends RetryTiming {
  readonly transport?: S3Transport;
  readonly maxAttempts?: number;
  /** Limits request and response bodies together. */
  readonly bytesPerSecond?: number | undefined;
  /** Called while request and response bodies are transferred. */
  readonly onBytes?: (count: number) => void;
}

/** A body that is not held in memory. It is unsigned, so send a Content-MD5 header with it. */
export interface StreamedBody {
  readonly size: number;
  /** Called for each attempt. Its errors fail the request unchanged. */
  open(): AsyncIterable<Uint8Array>;
}

export type Headers = Readonly<Record<string, string>>;

/** A request without a bucket addresses the service. */
export interface S3Request extends Partial<S3Url> {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Headers;
  readonly body?: readonly Uint8Array[] | StreamedBody;
  /** Saves both sides a SHA-256 of a body that is authenticated in another way. */
  readonly isPayloadUnsigned?: boolean;
  /** Lets the request run for a short time after `interrupt`. */
  readonly isNeededForCleanup?: boolean;
}

export interface S3Response {
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

type Throttle = ReturnType<typeof createThrottle>;

export class S3Client {
  readonly url: URL;
  readonly region: string;
  readonly hints: Hints;
  /** Called at most once, when a request keeps failing and is being retried. */
  onRetry: (error: S3ClientError) => void = () => {};
  readonly #endpoint: Required<S3Endpoint>;
  readonly #options: Required<Omit<S3ClientOptions, "bytesPerSecond" | "onBytes">>;
  readonly #throttle: Throttle | undefined;
  readonly #interrupt = new AbortController();
  readonly #cleanup = new AbortController();
  #cleanupTimer: Timer | undefined;
  #hasConnected = false;
  #hasWarned = false;

  constructor(
    url: URL,
    endpoint: Required<S3Endpoint>,
    hints: Hints,
    options: S3ClientOptions & { readonly throttle?: Throttle | undefined },
  ) {
    this.hints = hints;
    this.url = url;
    this.region = endpoint.region;
    this.#endpoint = endpoint;
    const { clock, random, maxAttempts = MAX_ATTEMPTS } = options;
    const { transport = createHttpTransport(endpoint), bytesPerSecond, onBytes } = options;
    this.#throttle =
      bytesPerSecond || onBytes
        ? createThrottle(clock, bytesPerSecond || Infinity, onBytes)
        : options.throttle;
    this.#options = { transport, clock, random, maxAttempts };
    setMaxListeners(0, this.#interrupt.signal, this.#cleanup.signal);
  }

  /** Aborted by `interrupt` and `close`. */
  get signal(): AbortSignal {
    return this.#interrupt.signal;
  }

  /** Fails all current and future requests, except those that are needed for cleanup. */
  interrupt(): void {
    if (this.signal.aborted) return;
    this.#cleanupTimer = this.#options.clock.after(CLEANUP_TIMEOUT_MS, () => this.#cleanup.abort());
    this.#interrupt.abort();
  }

  close(): void {
    this.#interrupt.abort();
    this.#cleanup.abort();
    this.#cleanupTimer?.cancel();
    this.#options.transport.close();
  }

  /**
   * Returns a client that shares the connections and the bandwidth limit. Closing it fails only its
   * own requests, and closing this client closes both.
   */
  fork(): S3Client {
    const close = () => child.close();
    const transport: S3Transport = {
      send: (request) => this.#options.transport.send(request),
      close: () => this.signal.removeEventListener("abort", close),
    };
    const child = new S3Client(this.url, this.#endpoint, this.hints, {
      ...this.#options,
      throttle: this.#throttle,
      transport,
    });
    this.signal.addEventListener("abort", close);
    if (this.signal.aborted) close();
    return child;
  }

  presign(
    method: string,
    object: S3Url & { endpoint?: string },
    expiresSeconds: number,
    nowMs: number,
  ): string {
    const { region } = this.#endpoint;
    const request = { endpoint: this.url.origin, ...object, method, region };
    return presignUrl({ ...request, expiresSeconds, nowMs }, this.#endpoint);
  }

  /** Sends a request with retries, and buffers the response. Throws S3ClientError. */
  async send(request: S3Request): Promise<S3Response> {
    const hasContent = request.method === "GET" || "delete" in (request.query ?? {});
    const maxBytes = hasContent ? MAX_XML_BYTES : MAX_STATUS_BYTES;
    for (let failures = 1; ; failures++) {
      try {
        const response = await this.open(request);
        const body = await this.#buffer(response, maxBytes);
        if (body === undefined) {
          const message = `${this.url.origin} sent a response of more than ${maxBytes} bytes`;
          throw new OperationError("FAILED", message, { reason: "ResponseTooLarge" });
        }
        // Copies and multipart completions can fail after the server has sent status 200.
        const lateError = request.method === "GET" ? undefined : parseErrorDocument(body);
        if (lateError === undefined) return { headers: response.headers, body };
        throw new S3ClientError(
          { ...lateError, subject: this.#describe(request), status: 500 },
          this.hints,
        );
      } catch (error) {
        await this.backOff(error, failures, request);
      }
    }
  }

  /** Like `send`, for an XML response. `parse` may use the helpers of the XML reader. */
  async sendForXml<T>(request: S3Request, root: string, parse: (root: XmlElement) => T) {
    const { body } = await this.send(request);
    try {
      return parse(readXml(body, root));
    } catch (cause) {
      if (!(cause instanceof S3Error)) throw cause;
      const problem = `${this.url.origin} did not return a valid ${root}`;
      throw errorWithHint("FAILED", problem, "Check that it is an S3 server.", cause);
    }
  }

  /** Makes one attempt. The caller must consume the response with `readBody`, or destroy it. */
  async open(request: S3Request): Promise<HttpResponse> {
    const response = await this.#transmit(request);
    this.#hasConnected = true;
    const { statusCode: status = 0, statusMessage } = response;
    if (status >= 200 && status < 300) return response;
    const fallback = { code: "", message: `${statusMessage} (HTTP ${status})` };
    const body = await this.#buffer(response, MAX_STATUS_BYTES);
    const details = (body && parseErrorDocument(body)) ?? fallback;
    const subject = this.#describe(
      details.code === "NoSuchBucket" ? { ...request, key: "" } : request,
    );
    throw new S3ClientError({ ...details, subject, status }, this.hints);
  }

  /** Throws a transient S3ClientError if the connection breaks before the end of the body. */
  async *readBody(response: HttpResponse): AsyncGenerator<Buffer> {
    try {
      yield* this.#throttle?.(response) ?? response;
    } catch (error) {
      throw this.#toNetworkError(error);
    }
  }

  /** Waits before the next attempt of a request, or rethrows `error` if there should be none. */
  async backOff(error: unknown, failures: number, request: S3Request): Promise<void> {
    const signal = this.#signalFor(request);
    signal.throwIfAborted();
    // A server that has never responded is more likely misconfigured than restarting.
    const isTransient = error instanceof S3ClientError && error.isTransient && this.#hasConnected;
    const { clock, random, maxAttempts } = this.#options;
    if (!isTransient || failures >= maxAttempts) throw error;
    if (failures >= FAILURES_BEFORE_WARNING && !this.#hasWarned) {
      this.#hasWarned = true;
      this.onRetry(error);
    }
    const delayMs = exponentialBackoffMs(failures - 1, FIRST_BACKOFF_MS, MAX_BACKOFF_MS);
    await pause(clock, delayMs * (0.5 + random() / 2), signal);
    signal.throwIfAborted();
  }

  async #transmit(request: S3Request): Promise<HttpResponse> {
    const { method, bucket, key, query, body = [] } = request;
    const { region, sessionToken } = this.#endpoint;
    const { transport, clock } = this.#options;
    const signal = this.#signalFor(request);
    const isStreamed = "open" in body;
    const unsigned = {
      endpoint: this.url.origin,
      method,
      bucket,
      key: key || undefined,
      query,
      region,
      headers: { ...request.headers, ...(sessionToken && { [TOKEN_HEADER]: sessionToken }) },
      payload: isStreamed || request.isPayloadUnsigned ? UNSIGNED_PAYLOAD : sha256Of(body),
      nowMs: clock.wallMs(),
    };
    const { path, headers } = signRequest(unsigned, this.#endpoint);
    const hasBody = method === "PUT" || method === "POST";
    const size = isStreamed ? body.size : sizeOf(body);
    let bodyError: unknown;
    async function* stream(streamed: StreamedBody) {
      try {
        for await (const chunk of streamed.open()) yield chunk;
      } catch (error) {
        bodyError = error;
        throw error;
      }
    }
    const chunks = isStreamed ? stream(body) : body;
    try {
      signal.throwIfAborted();
      return await transport.send({
        method,
        path,
        signal,
        headers: hasBody ? { "content-length": String(size), ...headers } : headers,
        body: this.#throttle?.(chunks) ?? chunks,
      });
    } catch (error) {
      throw bodyError ?? this.#toNetworkError(error);
    }
  }

  /** Returns undefined if the body is too large. */
  async #buffer(response: HttpResponse, maxBytes: number): Promise<Buffer | undefined> {
    const chunks: Buffer[] = [];
    let size = 0;
    for await (const chunk of this.readBody(response)) {
      chunks.push(chunk);
      size += chunk.byteLength;
      if (size > maxBytes) return undefined;
    }
    return Buffer.concat(chunks);
  }

  #signalFor({ isNeededForCleanup }: S3Request): AbortSignal {
    return (isNeededForCleanup ? this.#cleanup : this.#interrupt).signal;
  }

  #describe({ bucket, key = "" }: S3Request): string {
    return bucket === undefined ? this.url.origin : formatS3Url({ bucket, key });
  }

  #toNetworkError(cause: unknown): S3ClientError {
    const { message, code = "" } = cause as NodeJS.ErrnoException;
    const subject = `request to ${this.url.origin} failed`;
    // The AggregateError for a host with several addresses has a code but no message.
    return new S3ClientError(
      { subject, message: message.trim() || code, code: `${code}`, cause },
      this.hints,
    );
  }
}

function sha256Of(chunks: readonly Uint8Array[]): string {
  const sha256 = createHash("sha256");
  for (const chunk of chunks) sha256.update(chunk);
  return sha256.digest("hex");
}

/** Returns "" if there is no such child. Unlike `optionalText`, it allows long, encoded keys. */
export function textOf(parent: XmlElement, name: string): string {
  return optionalChild(parent, name)?.text ?? "";
}

/** Returns undefined for any other content, such as a proxy's HTML page. */
function parseErrorDocument(body: Buffer): { code: string; message: string } | undefined {
  if (!body.includes("<Error")) return undefined;
  try {
    const root = readXml(body, "Error");
    const code = textOf(root, "Code");
    return { code, message: textOf(root, "Message") || code };
  } catch {
    return undefined;
  }
}
