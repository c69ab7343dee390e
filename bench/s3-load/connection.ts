/**
 * A minimal S3 client for load generation: one keep-alive connection with one request at a time.
 * The client often shares the CPU with the servers, so it does not hash payloads or keep the bodies
 * of objects.
 */
import { hash } from "node:crypto";
import { once } from "node:events";
import { connect, isIP, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { DEFAULT_REGION, deriveSigningKey, hmacHex } from "../../client/s3/protocol/signing.ts";
import type { S3Endpoint } from "../../client/s3/s3-client.ts";
import { ResponseParser, type S3Response } from "./response-parser.ts";

export interface LoadEndpoint extends S3Endpoint {
  /** Sends PUT and GET requests in a protocol other than S3, such as Swift. */
  readonly protocol?: RequestFormat & {
    /** The status of a successful PUT. */
    readonly createdStatus: number;
  };
}

interface RequestFormat {
  /** Returns the request line and the headers. `length` is that of the body. */
  buildHead(method: string, target: string, length: number): string;
}

/** A request that got no response, or a wrong one. */
export class S3RequestError extends Error {
  override readonly name = "S3RequestError";
  /** The HTTP status, if it was the reason for the failure. */
  readonly status: number | undefined;

  constructor(message: string, options: { cause?: unknown; status?: number } = {}) {
    super(message, options);
    this.status = options.status;
  }
}

export function expectStatus(response: S3Response, expected: number, what = "the request") {
  const { status, text = "" } = response;
  if (status === expected) return response;
  const details = [xmlValue(text, "Code"), xmlValue(text, "Message")].filter(Boolean);
  const message = [`${what} failed with status ${status}`, ...details].join(": ");
  // The server's text must not send control characters to the terminal.
  throw new S3RequestError(message.replaceAll(/\p{Cc}/gu, " "), { status });
}

/** Returns the text of the first element with this name. */
export function xmlValue(xml: string, name: string): string | undefined {
  const start = xml.indexOf(`<${name}>`);
  if (start < 0) return undefined;
  return xml.slice(start + name.length + 2, xml.indexOf("</", start));
}

/** A request fails if its connection is silent for this long. */
const TIMEOUT_MS = 60_000;
const PAYLOAD = "UNSIGNED-PAYLOAD";

/** All connections can share one buffer, because they parse their input synchronously. */
const READ_BUFFER = Buffer.allocUnsafe(256 << 10);

interface PendingRequest {
  readonly expectedBody: Buffer | undefined;
  readonly resolve: (response: S3Response) => void;
  readonly reject: (error: Error) => void;
}

/** Connects on the first request, and again after the server has closed the connection. */
export class S3Connection {
  readonly #endpoint: S3Endpoint;
  readonly #format: RequestFormat;
  #socket: Socket | undefined;
  #pending: PendingRequest | undefined;

  constructor(endpoint: LoadEndpoint) {
    this.#endpoint = endpoint;
    this.#format = endpoint.protocol ?? new RequestSigner(endpoint);
  }

  /** Resolves when the connection is established. */
  static async open(endpoint: S3Endpoint): Promise<S3Connection> {
    const connection = new S3Connection(endpoint);
    await once(connection.#connect(), "connect");
    return connection;
  }

  static async openMany(
    endpoint: S3Endpoint,
    count: number,
  ): Promise<[S3Connection, ...S3Connection[]]> {
    const open = () => S3Connection.open(endpoint);
    return await Promise.all([open(), ...Array.from({ length: count - 1 }, open)]);
  }

  close(): void {
    this.#socket?.destroy();
  }

  /** `target` is a path and query in canonical SigV4 form: parameters sorted and encoded. */
  send(
    method: string,
    target: string,
    body?: Uint8Array,
    expectedBody?: Buffer,
  ): Promise<S3Response> {
    const socket = this.#socket?.writable ? this.#socket : this.#connect();
    const head = this.#format.buildHead(method, target, body?.byteLength ?? 0);
    if (body === undefined) {
      socket.write(head, "latin1");
    } else {
      socket.cork();
      socket.write(head, "latin1");
      socket.write(body);
      socket.uncork();
    }
    return new Promise((resolve, reject) => {
      this.#pending = { expectedBody, resolve, reject };
    });
  }

  #connect(): Socket {
    const { host, port, isTls, ca } = this.#endpoint;
    const parser = new ResponseParser();
    const callback = (length: number): boolean => {
      try {
        const response = parser.push(READ_BUFFER.subarray(0, length), this.#pending?.expectedBody);
        if (response?.isLast) socket.destroy();
        if (response !== undefined) this.#takePending()?.resolve(response);
      } catch (error) {
        socket.destroy(error as Error);
      }
      return true;
    };
    const options = { host, port, onread: { buffer: READ_BUFFER, callback } };
    const socket: Socket = isTls
      ? connectTls({ ...options, ca: ca?.pem, ...(isIP(host) === 0 && { servername: host }) })
      : connect(options);
    const fail = (cause: NodeJS.ErrnoException): void => {
      if (this.#socket !== socket) return;
      // The AggregateError for a host with several addresses has a code but no message.
      const reason = cause.message.trim() || cause.code;
      const message = `request to ${host}:${port} failed: ${reason}`;
      this.#takePending()?.reject(new S3RequestError(message, { cause }));
    };
    socket.on("error", fail);
    socket.on("close", () => fail(new Error("the server closed the connection")));
    socket.setNoDelay().setTimeout(TIMEOUT_MS, () => {
      socket.destroy(new Error(`no response within ${TIMEOUT_MS / 1_000} s`));
    });
    this.#socket = socket;
    return socket;
  }

  #takePending(): PendingRequest | undefined {
    const pending = this.#pending;
    this.#pending = undefined;
    return pending;
  }
}

/** The parts of a signed request that depend only on the endpoint and the time. */
interface SigningContext {
  readonly second: number;
  readonly key: Uint8Array;
  readonly canonicalSuffix: string;
  readonly stringToSignPrefix: string;
  /** The request headers, up to the value of the signature. */
  readonly headers: string;
}

class RequestSigner implements RequestFormat {
  readonly #endpoint: S3Endpoint;
  #context: SigningContext | undefined;

  constructor(endpoint: S3Endpoint) {
    this.#endpoint = endpoint;
  }

  buildHead(method: string, target: string, length: number): string {
    const second = Math.floor(Date.now() / 1_000);
    if (this.#context?.second !== second) this.#context = this.#createContext(second);
    const { key, canonicalSuffix, stringToSignPrefix, headers } = this.#context;
    const resource = target.includes("?") ? target.replace("?", "\n") : `${target}\n`;
    const digest = hash("sha256", `${method}\n${resource}\n${canonicalSuffix}`);
    const signature = hmacHex(key, stringToSignPrefix + digest);
    const contentLength = method === "GET" ? "" : `content-length: ${length}\r\n`;
    return `${method} ${target} HTTP/1.1\r\n${headers}${signature}\r\n${contentLength}\r\n`;
  }

  #createContext(second: number): SigningContext {
    const { host, port, isTls, accessKey, secretKey, sessionToken } = this.#endpoint;
    const time = new Date(second * 1_000).toISOString().replaceAll(/[-:]|\.000/g, "");
    const scope = `${time.slice(0, 8)}/${this.#endpoint.region ?? DEFAULT_REGION}/s3/aws4_request`;
    const hostname = isIP(host) === 6 ? `[${host}]` : host;
    const signed = Object.entries({
      host: port === (isTls ? 443 : 80) ? hostname : `${hostname}:${port}`,
      "x-amz-content-sha256": PAYLOAD,
      "x-amz-date": time,
      ...(sessionToken && { "x-amz-security-token": sessionToken }),
    });
    const names = signed.map(([name]) => name).join(";");
    const lines = signed.map(([name, value]) => `${name}:${value}`);
    const credential = `Credential=${accessKey}/${scope}, SignedHeaders=${names}`;
    return {
      second,
      key: deriveSigningKey(secretKey, scope),
      canonicalSuffix: [...lines, "", names, PAYLOAD].join("\n"),
      stringToSignPrefix: `AWS4-HMAC-SHA256\n${time}\n${scope}\n`,
      headers: [...lines, `authorization: AWS4-HMAC-SHA256 ${credential}, Signature=`].join("\r\n"),
    };
  }
}
