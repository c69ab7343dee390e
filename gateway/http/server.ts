/**
 * The port that clients of S3 talk to. Fastify has no route for it: what a request is about stands in its host, its path and its query
 * as they were sent, and no router may decode or refuse them before S3's own rules do.
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { Readable } from "node:stream";
import { finished } from "node:stream/promises";
import fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from "fastify";
import { toHex } from "../../cluster/base/bytes.ts";
import type { Answer } from "../s3/handlers/answer.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import { errorXml, type RequestIds } from "../s3/protocol/error-xml.ts";
import { S3Error } from "../s3/protocol/s3-error.ts";
import { writeXml } from "../s3/xml/xml-writer.ts";
import { listenAt, requestOf } from "./listen.ts";
import { respond } from "./respond.ts";

const KEEP_ALIVE_MS = 75_000;
/** S3 takes 8 KB of headers; a path of 1,024 bytes can be three times as long when it is encoded. */
const HEADERS_BYTES_MAX = 32 << 10;
const IDLE_CHECK_MS = 100;
/** An answer does not wait for a body that nobody wants; after more than this, the connection is closed. */
const DRAINED_BYTES_MAX = 1 << 20;
/** Of one connection, behind the one that is being answered. */
const WAITING_MAX = 100;

export interface Timeouts {
  /** From the beginning of a request to the end of its headers. */
  readonly headersMs: number;
  /**
   * In which a client takes nothing at all of an answer that waits for it. Systems and proxies take some megabytes ahead of a slow
   * client, and meanwhile nothing more, so this is far above what they call slow.
   */
  readonly unreadMs: number;
  /** So long what a refused client still sends is passed over before its connection is closed. */
  readonly lingerMs: number;
}

const TIMEOUTS: Timeouts = { headersMs: 20_000, unreadMs: 300_000, lingerMs: 5_000 };
/** Node looks for late headers now and then: so often in their time. */
const CHECKS_OF_HEADERS = 4;

export interface S3ServerOptions {
  readonly gateway: Gateway;
  /** `host:port`; port 0 for any that is free. */
  readonly listen: string;
  readonly timeouts?: Partial<Timeouts>;
}

export class S3Server {
  readonly #options: S3ServerOptions;
  readonly #timeouts: Timeouts;
  readonly #app: FastifyInstance;
  /** Requests behind others of their connection. */
  readonly #waiting = new WeakMap<Socket, number>();
  /** Connections whose latest response was a 503. */
  readonly #unavailable = new WeakSet<Socket>();

  constructor(options: S3ServerOptions) {
    this.#options = options;
    this.#timeouts = { ...TIMEOUTS, ...options.timeouts };
    const { headersMs, lingerMs } = this.#timeouts;
    this.#app = fastify({
      http: {
        maxHeaderSize: HEADERS_BYTES_MAX,
        headersTimeout: headersMs,
        connectionsCheckingInterval: headersMs / CHECKS_OF_HEADERS,
      },
      keepAliveTimeout: KEEP_ALIVE_MS,
      // A large upload takes as long as it takes. Who sends nothing is cut off (upload-body.ts).
      requestTimeout: 0,
      bodyLimit: Number.MAX_SAFE_INTEGER,
      rewriteUrl: () => "/",
      return503OnClosing: false,
      forceCloseConnections: "idle",
      clientErrorHandler: (error, socket) => refuseConnection(error, socket, lingerMs),
    });
    // Before anything looks at the method, the type or the length: what is wrong about them S3's own rules say.
    this.#app.addHook("onRequest", (request, reply) => this.#answer(request, reply));
    // Whoever waits for "100 Continue" gets it when its body is wanted, or is refused without sending it.
    this.#app.server.on("checkContinue", (request: IncomingMessage, response: ServerResponse) => {
      // Also a body that nobody wants is passed over in the end, when the answer has gone.
      request.once("resume", () => {
        if (!response.headersSent) response.writeContinue();
      });
      this.#app.server.emit("request", request, response);
    });
    // HTTP knows no other expectation, and S3 does not mind.
    this.#app.server.on("checkExpectation", (request, response) => {
      this.#app.server.emit("request", request, response);
    });
  }

  /** The address that was taken; rejects with CANNOT_LISTEN if it cannot be had. */
  async listen(): Promise<string> {
    return await listenAt(this.#app, this.#options.listen);
  }

  /** What runs is answered first. */
  async close(): Promise<void> {
    const closing = this.#app.close();
    // Who gets an answer meanwhile would keep its connection.
    const timer = setInterval(() => this.#app.server.closeIdleConnections(), IDLE_CHECK_MS);
    await closing.finally(() => clearInterval(timer));
  }

  /**
   * Who sends the next request before it has an answer means that one to come after this one. Until then the response has no
   * socket. Node reads on meanwhile, so whoever sends ever more of them is cut off.
   */
  async #turnOf(socket: Socket, response: ServerResponse): Promise<void> {
    const waiting = (this.#waiting.get(socket) ?? 0) + 1;
    this.#waiting.set(socket, waiting);
    if (waiting > WAITING_MAX) socket.destroy();
    await once(response, "socket");
    this.#waiting.set(socket, (this.#waiting.get(socket) ?? 1) - 1);
  }

  /** Of an answer that nobody reads, pieces would stay in memory. Who waits for the cluster is not meant: for them nothing is there. */
  #cutOffUnread(response: ServerResponse, socket: Socket): void {
    response.setTimeout(this.#timeouts.unreadMs, () => {
      if (socket.writableLength > 0) socket.destroy();
    });
  }

  async #answer({ raw, originalUrl }: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> {
    const { socket } = raw;
    const isPipelined = reply.raw.socket === null;
    if (isPipelined) await this.#turnOf(socket, reply.raw);
    const isBehind503 = this.#unavailable.delete(socket) && isPipelined;
    const ids = idsOf();
    const request = requestOf(raw, originalUrl);
    const answer = await respond(this.#options.gateway, { request, body: raw, ids, isBehind503 });
    if (answer.status === 503) this.#unavailable.add(socket);
    reply.status(answer.status);
    reply.headers({
      "x-amz-request-id": ids.requestId,
      "x-amz-id-2": ids.hostId,
      server: "Kelp",
      ...answer.headers,
    });
    this.#cutOffUnread(reply.raw, raw.socket);
    const payload = payloadOf(answer);
    // A reset, unlike an orderly close, cannot be mistaken for the end of the body.
    if (payload instanceof Readable) payload.once("error", () => raw.socket.resetAndDestroy());
    if (isLongBodyLeft(raw)) {
      reply.header("connection", "close");
      const isWhole = typeof payload === "string" || payload instanceof Uint8Array;
      // Who waits for "100 Continue" sends nothing.
      if (isWhole && (raw.headers.expect === undefined || raw.readableDidRead)) {
        reply.header("content-length", Buffer.byteLength(payload));
        return reply.send(
          Readable.from(thenLinger(payload, raw, this.#timeouts.lingerMs), { objectMode: false }),
        );
      }
    } else if (raw.readableDidRead) {
      // Node passes over a body that nobody has begun to read; of others the rest would stand before the next request.
      raw.unpipe().resume();
    }
    return reply.send(payload);
  }
}

/** What came is no HTTP, or came too slowly. The client may keep its own end of the connection open for ever. */
function refuseConnection(
  { code }: { readonly code?: string },
  socket: Socket,
  lingerMs: number,
): void {
  if (!socket.writable) return;
  const isSlow = code === "ERR_HTTP_REQUEST_TIMEOUT";
  const error = new S3Error(isSlow ? "RequestTimeout" : "BadRequest");
  const body = writeXml(errorXml(error, idsOf()));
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
const REQUEST_ID_START = toHex(randomBytes(4));
let requestCount = 0;

/** Nobody answers twice with the same: random ones for each request cost as much as a signature. */
function idsOf(): RequestIds {
  requestCount = (requestCount + 1) >>> 0;
  const requestId = `${REQUEST_ID_START}${requestCount.toString(16).padStart(8, "0")}`;
  return { requestId, hostId: HOST_ID };
}

/** Fastify puts a type of its own in the place of one that it cannot read, but not before a stream. */
const READABLE_TYPE = /^[\w.+-]+\/[\w.+-]+(; ?charset=[\w-]+)?$/;

function payloadOf({ headers, body }: Answer): string | Uint8Array | Readable | undefined {
  if (body === undefined || typeof body === "string") return body;
  const isBytes = body instanceof Uint8Array;
  if (isBytes && READABLE_TYPE.test(headers?.["content-type"] ?? "")) return body;
  return Readable.from(isBytes ? [body] : body, { objectMode: false });
}

/**
 * The client has its answer at once. Were the connection closed while bytes are on their way here, its system would report a reset
 * instead, and a client that sends all before it reads would never hear what was wrong.
 */
async function* thenLinger(payload: string | Uint8Array, rest: IncomingMessage, lingerMs: number) {
  yield payload;
  rest.unpipe().resume();
  await finished(rest, { signal: AbortSignal.timeout(lingerMs) }).catch(() => {});
}

function isLongBodyLeft({ complete, headers }: IncomingMessage): boolean {
  if (complete) return false;
  const length = Number(headers["content-length"] ?? Number.POSITIVE_INFINITY);
  const hasBody =
    headers["content-length"] !== undefined || headers["transfer-encoding"] !== undefined;
  return hasBody && length > DRAINED_BYTES_MAX;
}
