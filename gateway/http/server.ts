/**
 * The S3 HTTP server: connection handling, pipelining, timeouts and Expect: 100-continue.
 *
 * It bypasses Fastify's router. S3 routes on the host, path and query exactly as sent, so they must
 * not be decoded or rejected before route.ts sees them.
 */
import { randomBytes } from "node:crypto";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { finished } from "node:stream/promises";
import fastify, { type FastifyInstance } from "fastify";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { writeXml } from "../../client/s3/protocol/xml-writer.ts";
import type { CertificateSource } from "../../cluster/auth/https-certificate.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { formatAddress, parseAddress } from "../../cluster/net/address.ts";
import {
  type FloatingIp,
  FloatingPort,
  listenOnFloatingIp,
} from "../../cluster/net/floating-ip.ts";
import type { IpRange } from "../../cluster/net/ip-range.ts";
import { HTTPS_PORT } from "../../cluster/net/tcp.ts";
import { recyclePayload } from "../../cluster/wire/payload-pool.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import { formatRequest } from "../s3/protocol/request.ts";
import type { SwiftGateway } from "../swift/gateway.ts";
import type { Ticket } from "../ticket.ts";
import type { AccessEntry, AccessLog } from "./access-log.ts";
import type { Admission } from "./admission.ts";
import { RELAYED_HEADER } from "./dashboard-access.ts";
import { abortConnection, acceptHttps } from "./https.ts";
import type { IncomingRequest, RequestIds } from "./incoming-request.ts";
import { listenAt, offerConnections, toHttpRequest } from "./listen.ts";
import { RequestTicket } from "./request-ticket.ts";
import { errorXml, respond } from "./respond.ts";
import type { ServedEndpoint } from "./served-endpoint.ts";
import { isStreamed } from "./streamed-body.ts";

const KEEP_ALIVE_MS = 75_000;
/**
 * Maximum size of the request line and headers. S3 allows 8 KB of headers, plus a 1,024-byte key
 * that percent-encoding can triple.
 */
const MAX_HEADER_BYTES = 32 << 10;
const IDLE_CHECK_MS = 100;
/** An unread request body up to this size is drained. A larger one closes the connection. */
const MAX_DRAINED_BYTES = 1 << 20;
/** Maximum pipelined requests queued per connection. */
const MAX_PIPELINED_REQUESTS = 100;
/** Estimated memory of a parsed request, and of each header name or value, beyond their text. */
const REQUEST_BYTES = 4 << 10;
const STRING_BYTES = 64;
/**
 * A streamed response applies backpressure only after this many bytes, or half of its memory.
 * Decryption yields a stripe as 64 blocks, which are cheaper to send with one system call.
 */
const SEND_BATCH_BYTES = 4 << 20;
/** A queued chunk counts as at least this size. A Swift large object can have one-byte chunks. */
const MIN_CHUNK_COST_BYTES = 1 << 10;

export interface Timeouts {
  /** Time limit for receiving the request headers, and separately for a TLS handshake. */
  readonly headersMs: number;
  /**
   * Send timeout: how long a response may stall because the client is not reading. It is long
   * because kernels and proxies buffer megabytes for a slow client, and then accept no data until
   * that buffer drains.
   */
  readonly sendMs: number;
  /** Lingering close: how long to discard request data after an error, before closing. */
  readonly lingerMs: number;
}

const TIMEOUTS: Timeouts = { headersMs: 20_000, sendMs: 300_000, lingerMs: 5_000 };
/** Node polls for header timeouts. This is the number of polls per `headersMs`. */
const HEADER_TIMEOUT_POLLS = 4;

export interface S3ServerOptions {
  readonly gateway: SwiftGateway;
  readonly admission: Admission;
  /** `host:port`. Port 0 picks a free port. */
  readonly listen: string;
  readonly httpsPort?: boolean | undefined;
  readonly floatingIp?: FloatingIp | undefined;
  /** Serves HTTPS instead of HTTP. */
  readonly certificate?: CertificateSource | undefined;
  readonly endpoint?: ServedEndpoint | undefined;
  readonly accessLog?: AccessLog;
  readonly trustedProxies?: () => readonly IpRange[] | undefined;
  readonly timeouts?: Partial<Timeouts>;
  /** Offers each accepted socket to another process, and resolves with whether one took it. */
  readonly handOff?: ((socket: Socket) => Promise<boolean>) | undefined;
}

interface ServedRequest extends IncomingRequest {
  readonly body: IncomingMessage;
  readonly ticket: RequestTicket;
  readonly trace: AccessEntry | undefined;
}

export class S3Server {
  /** The listeners on port 443. Their failure does not affect the main port. */
  readonly httpsPorts: FloatingPort[] = [];
  readonly #options: S3ServerOptions;
  readonly #timeouts: Timeouts;
  readonly #app: FastifyInstance;
  /** Number of pipelined requests queued on each connection. */
  readonly #pipelined = new WeakMap<Socket, number>();
  /** Connections whose latest response was a 503. */
  readonly #socketsAfter503 = new WeakSet<Socket>();
  /** The latest streamed response of each connection. */
  readonly #streamedResponses = new WeakMap<Socket, ServerResponse>();
  readonly #abortHandshakes: () => void;
  readonly #adopted = new Set<Promise<unknown>>();
  #isClosing = false;
  #closeFloating: (() => Promise<void>) | undefined;

  constructor(options: S3ServerOptions) {
    this.#options = options;
    this.#timeouts = { ...TIMEOUTS, ...options.timeouts };
    const { headersMs, lingerMs } = this.#timeouts;
    const unused = () => assertDefined<never>(undefined, "the schema compiler");
    this.#app = fastify({
      http: {
        maxHeaderSize: MAX_HEADER_BYTES,
        headersTimeout: headersMs,
        connectionsCheckingInterval: headersMs / HEADER_TIMEOUT_POLLS,
      },
      keepAliveTimeout: KEEP_ALIVE_MS,
      // Uploads have no overall time limit. Stalled ones time out in upload-body.ts.
      requestTimeout: 0,
      bodyLimit: Number.MAX_SAFE_INTEGER,
      // No route has a schema, and loading the default compilers is a tenth of a gateway's start.
      schemaController: { compilersFactory: { buildValidator: unused, buildSerializer: unused } },
      rewriteUrl: () => "/",
      return503OnClosing: false,
      forceCloseConnections: "idle",
      clientErrorHandler: (error, socket) => {
        // An error response would end up inside the body that is being streamed.
        const isStreaming = this.#streamedResponses.get(socket)?.writableEnded === false;
        if (!isStreaming) rejectConnection(error, socket, lingerMs, options.accessLog);
        else abortConnection(socket);
      },
    });
    const { certificate, endpoint, gateway } = options;
    const https = { certificate, endpoint, handshakeMs: headersMs, log: gateway.log };
    this.#abortHandshakes = acceptHttps(this.#app.server, https);
    this.#app.server.on("connection", (socket) => options.admission.track(socket));
    if (options.handOff) offerConnections(this.#app.server, options.handOff);
    // Handle requests in the first hook, before Fastify validates method, type or length.
    // The response is hijacked, because Fastify would rewrite the Content-Type of stored objects.
    this.#app.addHook("onRequest", ({ raw, originalUrl }, reply) => {
      const response = reply.hijack().raw;
      const ids = nextRequestIds();
      const entry = options.accessLog?.begin(raw, response, ids.requestId);
      const handled = this.#handle(raw, originalUrl, response, ids, entry).catch(
        (error: unknown) => {
          // Do not log the query: that of a presigned URL is a credential.
          const request = formatRequest(toHttpRequest(raw, originalUrl));
          options.gateway.log.error(`${request}: cannot send the response`, { error });
          response.destroy();
        },
      );
      if (entry !== undefined) void handled.then(() => entry.end());
    });
    // Send 100 Continue only when the body is read, so that a rejected client never sends it.
    this.#app.server.on("checkContinue", (request: IncomingMessage, response: ServerResponse) => {
      // "resume" also fires when Node drains an unread body after the response.
      request.once("resume", () => {
        if (!response.headersSent) response.writeContinue();
      });
      this.#app.server.emit("request", request, response);
    });
    // Like S3, ignore other Expect values instead of responding with 417.
    this.#app.server.on("checkExpectation", (request, response) => {
      this.#app.server.emit("request", request, response);
    });
  }

  get httpServer(): Server {
    return this.#app.server;
  }

  get isReady(): boolean {
    return !this.#isClosing && this.#options.gateway.health.isReady();
  }

  /** Replaces `listen` in a worker. Node enforces header timeouts only after this event. */
  async startUnbound(): Promise<void> {
    await this.#app.ready();
    this.#app.server.emit("listening");
  }

  /** Serves a connection that another process has accepted, and resolves when it has closed. */
  async adopt(socket: Socket): Promise<void> {
    const closed = new Promise((resolve) => socket.once("close", resolve));
    this.#adopted.add(closed);
    socket.allowHalfOpen = true;
    this.#app.server.emit("connection", socket);
    await closed.then(() => this.#adopted.delete(closed));
  }

  /** Resolves with the bound address. Rejects with CANNOT_LISTEN. */
  async listen(): Promise<string> {
    const { listen, certificate, floatingIp, httpsPort, gateway } = this.#options;
    const { host, port } = parseAddress(listen);
    // For "localhost", Fastify would add a plain HTTP server on each further loopback address.
    const needsLookup = certificate !== undefined && host === "localhost";
    const address = needsLookup ? formatAddress((await lookup(host)).address, port) : listen;
    const bound = await listenAt(this.#app, address);
    const pauseOnConnect = this.#options.handOff !== undefined;
    const options = { log: gateway.log, allowHalfOpen: true, noDelay: true, pauseOnConnect };
    const main = { ...options, skipsClientRecord: httpsPort === true };
    this.#closeFloating = listenOnFloatingIp(this.#app.server, floatingIp, main);
    for (const ip of httpsPort ? [{ current: host }, floatingIp] : [])
      if (ip) this.httpsPorts.push(new FloatingPort(this.#app.server, HTTPS_PORT, ip, options));
    return bound;
  }

  /** Waits for requests in flight to finish. */
  async close(): Promise<void> {
    this.#isClosing = true;
    const extra = [...this.httpsPorts.map((port) => port.close()), ...this.#adopted];
    const closing = Promise.all([this.#app.close(), this.#closeFloating?.(), ...extra]);
    // Connections that become idle during shutdown would otherwise stay open for keep-alive.
    const timer = setInterval(() => {
      this.#app.server.closeIdleConnections();
      this.#abortHandshakes();
    }, IDLE_CHECK_MS);
    await closing.finally(() => clearInterval(timer));
  }

  /**
   * Waits until the earlier requests on this connection are done, so that pipelined requests
   * execute in order. Node assigns the socket to the response at that point. It keeps parsing
   * requests meanwhile, so a client that queues too many is disconnected.
   */
  async #waitForEarlierRequests(socket: Socket, response: ServerResponse, target: string) {
    const queued = (this.#pipelined.get(socket) ?? 0) + 1;
    this.#pipelined.set(socket, queued);
    if (queued > MAX_PIPELINED_REQUESTS) socket.destroy();
    const { rawHeaders } = response.req;
    const bytes = rawHeaders.reduce((sum, text) => sum + text.length + STRING_BYTES, target.length);
    this.#options.admission.retain(socket, REQUEST_BYTES + bytes, response, "socket");
    await once(response, "socket");
    this.#pipelined.set(socket, (this.#pipelined.get(socket) ?? 1) - 1);
  }

  /** Disconnects a client that stops reading. Time spent waiting for the cluster does not count. */
  #setSendTimeout(response: ServerResponse, socket: Socket): void {
    response.setTimeout(this.#timeouts.sendMs, () => {
      if (socket.writableLength > 0) socket.destroy();
    });
  }

  async #handle(
    raw: IncomingMessage,
    target: string,
    out: ServerResponse,
    ids: RequestIds,
    entry: AccessEntry | undefined,
  ): Promise<void> {
    const { socket } = raw;
    const isPipelined = out.socket === null;
    if (isPipelined) await this.#waitForEarlierRequests(socket, out, target);
    const isQueuedAfter503 = this.#socketsAfter503.delete(socket) && isPipelined;
    const received = toHttpRequest(raw, target, this.#options.trustedProxies?.());
    const request = this.#options.gateway.dashboard?.unwrap(received) ?? received;
    if (request !== received) out.setHeader(RELAYED_HEADER, "true");
    if (entry !== undefined) entry.remoteAddress = request.remoteAddress;
    const { gateway, admission } = this.#options;
    const ticket = new RequestTicket(admission, raw, request);
    try {
      const incoming = { request, body: raw, ids, ticket, isQueuedAfter503, trace: entry };
      const startMs = gateway.clock.nowMs();
      const response = await respond(gateway, incoming);
      const hasFailed = response.status >= 500 && response.status !== 501;
      admission.options.meter?.recordRequest(
        ticket.source,
        0,
        gateway.clock.nowMs() - startMs,
        hasFailed,
      );
      if (entry !== undefined) entry.response = response;
      if (response.status === 503) this.#socketsAfter503.add(socket);
      const delay = ticket.beforeResponse(response);
      if (delay !== undefined) await delay;
      const sending = this.#send(incoming, response, out, socket);
      if (sending !== undefined) await sending;
    } finally {
      ticket.end(out);
    }
  }

  /** Returns a promise unless the whole response has been passed to the socket. */
  #send(
    { request, body: raw, ids, ticket, trace: entry }: ServedRequest,
    response: S3Response,
    out: ServerResponse,
    socket: Socket,
  ): Promise<void> | undefined {
    const { status, body } = response;
    const headers = buildHeaders(response, ids, request.method);
    const mustClose = hasLargeUnreadBody(raw);
    if (mustClose) headers.push("connection", "close");
    // Node drains only a body that was never read. A partly read one would block the connection.
    else if (raw.readableDidRead && !raw.readableEnded) raw.unpipe().resume();
    if (isStreamed(body)) {
      this.#setSendTimeout(out, socket);
      this.#streamedResponses.set(socket, out);
      return sendStream(out, { status, headers, body }, ticket, entry);
    }
    out.writeHead(status, headers);
    if (entry !== undefined && request.method !== "HEAD" && !socket.destroyed) {
      entry.bytesOut = Buffer.byteLength(body ?? "");
    }
    if (mustClose && body !== undefined) {
      out.write(body);
      // A client that expects 100 Continue may send its body or withhold it, so close only this side.
      if (raw.headers.expect !== undefined && !raw.readableDidRead) socket.end();
      ticket.end(out);
      this.#setSendTimeout(out, socket);
      return drainRequest(raw, this.#timeouts.lingerMs).then(() => void out.end());
    }
    out.end(body);
    if (socket.writableLength > 0) this.#setSendTimeout(out, socket);
    return undefined;
  }
}

/** Responds to malformed HTTP or a header timeout, and closes the connection after `lingerMs`. */
function rejectConnection(
  { code }: { readonly code?: string },
  socket: Socket,
  lingerMs: number,
  accessLog: AccessLog | undefined,
): void {
  if (!socket.writable) return;
  const isSlow = code === "ERR_HTTP_REQUEST_TIMEOUT";
  const error = new S3Error(isSlow ? "RequestTimeout" : "BadRequest");
  const ids = nextRequestIds();
  const body = writeXml(errorXml(error, ids));
  accessLog?.logRejection(socket, ids.requestId, error, Buffer.byteLength(body));
  const lines = [
    `HTTP/1.1 ${error.status} Bad Request`,
    "content-type: application/xml",
    `content-length: ${Buffer.byteLength(body)}`,
    "connection: close",
  ];
  socket.end(`${lines.join("\r\n")}\r\n\r\n${body}`);
  setTimeout(() => socket.destroy(), lingerMs).unref();
}

const HOST_ID = toHex(randomBytes(16));
const REQUEST_ID_PREFIX = toHex(randomBytes(4));
let requestCount = 0;

/** Request IDs are a random prefix plus a counter; fresh random bytes per request are too slow. */
function nextRequestIds(): RequestIds {
  requestCount = (requestCount + 1) >>> 0;
  const requestId = `${REQUEST_ID_PREFIX}${requestCount.toString(16).padStart(8, "0")}`;
  return { requestId, hostId: HOST_ID };
}

/** Returns alternating names and values, the form that Node writes without copying it to a map. */
function buildHeaders(
  { status, headers = {}, body }: S3Response,
  { requestId, hostId }: RequestIds,
  method: string,
): string[] {
  const list = ["x-amz-request-id", requestId, "x-amz-id-2", hostId, "server", "Kelp"];
  const hasContent = method !== "HEAD" && status !== 204 && status !== 304;
  for (const name in headers) list.push(name, headers[name] as string);
  // Node decodes a Content-Disposition that follows Content-Length as UTF-8, so this comes last.
  if (hasContent && headers["content-length"] === undefined && !isStreamed(body)) {
    list.push("content-length", String(body === undefined ? 0 : Buffer.byteLength(body)));
  }
  return list;
}

/** Stops reading `body` if the client disconnects. Recycles its chunks (invariant R19). */
export async function sendStream(
  out: ServerResponse,
  { status, headers, body }: { status: number; headers: string[]; body: AsyncIterable<Uint8Array> },
  ticket: Ticket,
  entry: AccessEntry | undefined,
): Promise<void> {
  let batchBytes = 0;
  try {
    for await (const chunk of body) {
      if (!out.headersSent) out.writeHead(status, headers);
      await ticket.pace(chunk.byteLength);
      if (entry !== undefined && !out.destroyed) entry.bytesOut += chunk.byteLength;
      batchBytes += Math.max(chunk.byteLength, MIN_CHUNK_COST_BYTES);
      const hasRoom = out.write(chunk, () => recyclePayload(chunk));
      if (!hasRoom && batchBytes >= Math.min(SEND_BATCH_BYTES, ticket.heldBytes / 2)) {
        batchBytes = 0;
        await untilWritable(out);
      }
      if (out.destroyed) return;
    }
    if (!out.headersSent) out.writeHead(status, headers);
    // Shutdown closes the connection of a response that has ended, even if it is not yet sent.
    if (out.writableNeedDrain) await untilWritable(out);
    out.end();
  } catch (error) {
    // The first chunk is prefetched, so an error before it is sent is not a read error.
    if (!out.headersSent) throw error;
    // `respond` has logged the read error. Reset the connection, because the client could mistake
    // an orderly close for the end of the body.
    if (out.socket !== null) abortConnection(out.socket);
  }
}

function untilWritable(out: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      out.off("drain", finish).off("close", finish);
      resolve();
    };
    if (out.destroyed) resolve();
    else out.on("drain", finish).on("close", finish);
  });
}

/**
 * Discards the rest of a request (a lingering close). Closing with unread input would reset the
 * connection, and a client that writes its whole body first would miss the error.
 */
async function drainRequest(request: IncomingMessage, lingerMs: number): Promise<void> {
  request.unpipe().resume();
  await finished(request, { signal: AbortSignal.timeout(lingerMs) }).catch(() => {});
}

function hasLargeUnreadBody({ complete, headers }: IncomingMessage): boolean {
  if (complete) return false;
  const length = Number(headers["content-length"] ?? Number.POSITIVE_INFINITY);
  const hasBody =
    headers["content-length"] !== undefined || headers["transfer-encoding"] !== undefined;
  return hasBody && length > MAX_DRAINED_BYTES;
}
