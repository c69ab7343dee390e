/** The HTTP layer of the S3 client: signs and sends requests, retries them and parses errors. */
import { createHash } from "node:crypto";
import { setMaxListeners } from "node:events";
import http, { type IncomingHttpHeaders, type IncomingMessage } from "node:http";
import https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import { sizeOf } from "../../cluster/base/bytes.ts";
import { errorWithHint, OperationError } from "../../cluster/base/operation-error.ts";
import { type Hints, S3ClientError } from "./client-error.ts";
import { S3Error } from "./protocol/s3-error.ts";
import { presignUrl, signRequest } from "./protocol/signing.ts";
import { formatS3Url, type S3Url } from "./protocol/uri.ts";
import { MAX_XML_BYTES, optionalChild, readXml, type XmlElement } from "./protocol/xml-reader.ts";

const TOKEN_HEADER = "x-amz-security-token";
const MAX_ATTEMPTS = 8;
const FIRST_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 5_000;
/** `onRetry` is called after this many failures of one request. */
const FAILURES_BEFORE_WARNING = 2;
/** A request fails if its connection is silent for this long. */
const IDLE_TIMEOUT_MS = 60_000;
/** How long the requests that clean up after an interrupt may take. */
const CLEANUP_TIMEOUT_MS = 5_000;

export interface S3Endpoint {
  readonly host: string;
  readonly port: number;
  readonly isTls?: boolean;
  /** The CAs to trust instead of Node's default ones. */
  readonly ca?: { readonly file: string; readonly pem: string } | undefined;
  readonly region?: string;
  readonly accessKey: string;
  readonly secretKey: string;
  readonly sessionToken?: string | undefined;
}

export type Headers = Readonly<Record<string, string>>;

/** A request without a bucket addresses the service. */
export interface S3Request extends Partial<S3Url> {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Headers;
  readonly body?: readonly Uint8Array[];
  /** Lets the request run for a short time after `interrupt`. */
  readonly isNeededForCleanup?: boolean;
}

export interface S3Response {
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export class S3Client {
  readonly url: URL;
  readonly region: string;
  readonly hints: Hints;
  /** Called at most once, when a request keeps failing and is being retried. */
  onRetry: (error: S3ClientError) => void = () => {};
  readonly #endpoint: Required<S3Endpoint>;
  readonly #agent: http.Agent;
  readonly #interrupt = new AbortController();
  readonly #cleanup = new AbortController();
  #hasConnected = false;
  #hasWarned = false;

  constructor(url: URL, endpoint: Required<S3Endpoint>, hints: Hints) {
    this.hints = hints;
    this.url = url;
    this.region = endpoint.region;
    this.#endpoint = endpoint;
    this.#agent = endpoint.isTls
      ? new https.Agent({ keepAlive: true, ca: endpoint.ca?.pem })
      : new http.Agent({ keepAlive: true });
    setMaxListeners(0, this.#interrupt.signal, this.#cleanup.signal);
  }

  /** Aborted by `interrupt` and `close`. */
  get signal(): AbortSignal {
    return this.#interrupt.signal;
  }

  /** Fails all current and future requests, except those that are needed for cleanup. */
  interrupt(): void {
    this.#interrupt.abort();
    setTimeout(() => this.#cleanup.abort(), CLEANUP_TIMEOUT_MS).unref();
  }

  close(): void {
    this.#interrupt.abort();
    this.#cleanup.abort();
    this.#agent.destroy();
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
    for (let failures = 1; ; failures++) {
      try {
        const response = await this.open(request);
        const body = await this.#buffer(response);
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
  async open(request: S3Request): Promise<IncomingMessage> {
    const response = await this.#transmit(request).catch((error: unknown) => {
      throw this.#toNetworkError(error);
    });
    this.#hasConnected = true;
    const { statusCode: status = 0, statusMessage } = response;
    if (status >= 200 && status < 300) return response;
    const fallback = { code: "", message: `${statusMessage} (HTTP ${status})` };
    const details = parseErrorDocument(await this.#buffer(response)) ?? fallback;
    const subject = this.#describe(
      details.code === "NoSuchBucket" ? { ...request, key: "" } : request,
    );
    throw new S3ClientError({ ...details, subject, status }, this.hints);
  }

  /** Throws a transient S3ClientError if the connection breaks before the end of the body. */
  async *readBody(response: IncomingMessage): AsyncGenerator<Buffer> {
    try {
      yield* response;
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
    if (!isTransient || failures >= MAX_ATTEMPTS) throw error;
    if (failures >= FAILURES_BEFORE_WARNING && !this.#hasWarned) {
      this.#hasWarned = true;
      this.onRetry(error);
    }
    const delayMs = Math.min(FIRST_BACKOFF_MS * 2 ** (failures - 1), MAX_BACKOFF_MS);
    await sleep(delayMs * (0.5 + Math.random() / 2), undefined, { signal });
  }

  #transmit(request: S3Request): Promise<IncomingMessage> {
    const { method, bucket, key, query, body = [] } = request;
    const { host, port, isTls, region, sessionToken } = this.#endpoint;
    const signal = this.#signalFor(request);
    const sha256 = createHash("sha256");
    for (const chunk of body) sha256.update(chunk);
    const unsigned = {
      endpoint: this.url.origin,
      method,
      bucket,
      key: key || undefined,
      query,
      region,
      headers: { ...request.headers, ...(sessionToken && { [TOKEN_HEADER]: sessionToken }) },
      payload: sha256.digest("hex"),
      nowMs: Date.now(),
    };
    const { path, headers } = signRequest(unsigned, this.#endpoint);
    const hasBody = method === "PUT" || method === "POST";
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const outgoing = (isTls ? https : http).request({
        host,
        port,
        method,
        path,
        signal,
        agent: this.#agent,
        timeout: IDLE_TIMEOUT_MS,
        headers: { ...headers, ...(hasBody && { "content-length": sizeOf(body) }) },
      });
      outgoing.on("error", reject);
      // `readBody` reports the errors of the response.
      outgoing.on("response", (response) => resolve(response.on("error", () => {})));
      outgoing.on("timeout", () => {
        outgoing.destroy(new Error(`no response within ${IDLE_TIMEOUT_MS / 1_000} s`));
      });
      for (const chunk of body) outgoing.write(chunk);
      outgoing.end();
    });
  }

  async #buffer(response: IncomingMessage): Promise<Buffer> {
    const chunks: Buffer[] = [];
    let size = 0;
    for await (const chunk of this.readBody(response)) {
      chunks.push(chunk);
      size += chunk.byteLength;
      if (size <= MAX_XML_BYTES) continue;
      const message = `${this.url.origin} sent a response of more than ${MAX_XML_BYTES} bytes`;
      throw new OperationError("FAILED", message);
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
