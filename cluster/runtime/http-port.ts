/**
 * A daemon's HTTP monitoring endpoint: `/metrics` for Prometheus, `/healthz` (liveness), `/readyz`
 * (readiness) and any daemon-specific JSON pages.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { assert } from "../base/assert.ts";
import { ClusterError } from "../base/error.ts";
import { formatAddress, parseAddress } from "../net/address.ts";
import { ConnectionTable } from "../net/connection-table.ts";
import type { Metrics } from "./metrics.ts";
import type { Shutdown } from "./shutdown.ts";

const REQUEST_TIMEOUT_MS = 5_000;
const MAX_CONNECTIONS = 64;
const PATHS = ["/metrics", "/healthz", "/readyz"];
const MAX_HEADER_SIZE = 8 << 10;

export interface HttpPortOptions {
  readonly metrics: Metrics;
  /** Returns why the daemon is not ready, or undefined if it is. */
  readonly whyNotReady: () => string | undefined;
  /** Additional probes by path. Each resolves with the reason why it fails, if it does. */
  readonly probes?: Readonly<Record<string, () => Promise<string | undefined>>>;
  /** Additional JSON pages, by path. */
  readonly pages?: Readonly<Record<string, () => unknown>>;
  /** The pages that only clients on this host may read, because the port has no authentication. */
  readonly localPaths?: readonly string[];
}

export interface PageResponse {
  readonly status: number;
  readonly contentType: string;
  readonly text: string;
}

type Route = (path: string, socket: Socket) => PageResponse | Promise<PageResponse>;

/** A server for GET requests, with limits on connections, header size and time. */
export class HttpServer {
  readonly #server: Server;

  constructor(route: Route) {
    this.#server = createServer(
      {
        requestTimeout: REQUEST_TIMEOUT_MS,
        headersTimeout: REQUEST_TIMEOUT_MS,
        maxHeaderSize: MAX_HEADER_SIZE,
      },
      (request, response) => {
        respond(request, route).then(
          (result) => send(request, response, result),
          (error: unknown) =>
            send(request, response, textResponse(500, `internal error: ${error}`)),
        );
      },
    );
    // Refusing connections at the limit would let any client fail the probes (invariant R11).
    const table = new ConnectionTable<Socket>({
      capacity: MAX_CONNECTIONS,
      close: (socket) => socket.destroy(),
    });
    this.#server.on("connection", (socket: Socket) => {
      table.add(socket, socket.remoteAddress);
      socket.once("close", () => table.delete(socket));
    });
  }

  /** Resolves with the bound address, or rejects with CANNOT_LISTEN. */
  listen(address: string): Promise<string> {
    const { host, port } = parseAddress(address);
    return new Promise((resolve, reject) => {
      // The listener stays attached: failed accepts are emitted as errors too, and are ignored.
      this.#server.on("error", (cause) => {
        const message = `cannot listen on ${address} for HTTP: ${cause.message}`;
        reject(new ClusterError("CANNOT_LISTEN", message, { cause }));
      });
      this.#server.listen({ host, port }, () => {
        const bound = this.#server.address();
        assert(bound !== null && typeof bound === "object", "TCP server has no address");
        resolve(formatAddress(bound.address, bound.port));
      });
    });
  }

  close(): Promise<void> {
    return new Promise((resolve) => {
      this.#server.close(() => resolve());
      this.#server.closeAllConnections();
    });
  }
}

export class HttpPort extends HttpServer {
  constructor(options: HttpPortOptions) {
    super((path, socket) => routeMonitoring(options, path, socket));
  }
}

async function routeMonitoring(
  options: HttpPortOptions,
  path: string,
  socket: Socket,
): Promise<PageResponse> {
  const { metrics, whyNotReady, probes = {}, pages = {}, localPaths = [] } = options;
  // A connection to one of this host's own addresses has that address as its source.
  if (localPaths.includes(path) && socket.remoteAddress !== socket.localAddress) {
    return textResponse(403, `${path} is served only to clients on the daemon's host`);
  }
  switch (path) {
    case "/metrics": {
      const { contentType, text } = await metrics.expose();
      return { status: 200, contentType, text };
    }
    case "/healthz":
      return textResponse(200, "ok");
    case "/readyz":
      return probeResponse(whyNotReady());
    default: {
      if (Object.hasOwn(probes, path)) return probeResponse(await probes[path]?.());
      const page = Object.hasOwn(pages, path) ? pages[path] : undefined;
      if (page !== undefined) return jsonResponse(page());
      const paths = [...PATHS, ...Object.keys(probes), ...Object.keys(pages)];
      return textResponse(404, `not found; available paths: ${paths.join(", ")}`);
    }
  }
}

function probeResponse(problem: string | undefined): PageResponse {
  return problem === undefined ? textResponse(200, "ok") : textResponse(503, problem);
}

async function respond(
  { method, url, socket }: IncomingMessage,
  route: Route,
): Promise<PageResponse> {
  if (method === "GET" || method === "HEAD") return await route(url?.split("?")[0] ?? "", socket);
  return textResponse(405, "method not allowed; use GET or HEAD");
}

export function jsonResponse(value: unknown): PageResponse {
  return { status: 200, contentType: "application/json", text: `${JSON.stringify(value)}\n` };
}

export function textResponse(status: number, text: string): PageResponse {
  return { status, contentType: "text/plain; charset=utf-8", text: `${text}\n` };
}

function send({ method }: IncomingMessage, response: ServerResponse, result: PageResponse): void {
  const { status, contentType, text } = result;
  response.writeHead(status, {
    "content-type": contentType,
    "content-length": Buffer.byteLength(text),
    "cache-control": "no-store",
  });
  response.end(method === "HEAD" ? undefined : text);
}

/** Resolves with the bound address, or undefined if the daemon has no HTTP port. */
export async function serveMetrics(
  { http, shutdown }: { readonly http?: string | undefined; readonly shutdown: Shutdown },
  options: HttpPortOptions,
): Promise<string | undefined> {
  if (http === undefined) return undefined;
  const port = new HttpPort(options);
  const address = await port.listen(http);
  shutdown.register({ name: "http port", phase: "stop accepting", close: () => port.close() });
  return address;
}
