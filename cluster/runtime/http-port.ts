/**
 * A daemon's HTTP monitoring endpoint: `/metrics` for Prometheus, `/healthz` (liveness), `/readyz`
 * (readiness) and any daemon-specific JSON pages.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { assert } from "../base/assert.ts";
import { ClusterError } from "../base/error.ts";
import { formatAddress, parseAddress } from "../net/tcp.ts";
import type { Metrics } from "./metrics.ts";

const REQUEST_TIMEOUT_MS = 5_000;
const MAX_CONNECTIONS = 64;
const PATHS = ["/metrics", "/healthz", "/readyz"];
const MAX_HEADER_SIZE = 8 << 10;

export interface HttpPortOptions {
  readonly metrics: Metrics;
  /** Returns why the daemon is not ready, or undefined if it is. */
  readonly whyNotReady: () => string | undefined;
  /** Called before each scrape. */
  readonly collect?: () => void | Promise<void>;
  /** Additional JSON pages, by path. */
  readonly pages?: Readonly<Record<string, () => unknown>>;
}

interface PageResponse {
  readonly status: number;
  readonly contentType: string;
  readonly text: string;
}

export class HttpPort {
  readonly #options: HttpPortOptions;
  readonly #server: Server;

  constructor(options: HttpPortOptions) {
    this.#options = options;
    this.#server = createServer(
      {
        requestTimeout: REQUEST_TIMEOUT_MS,
        headersTimeout: REQUEST_TIMEOUT_MS,
        maxHeaderSize: MAX_HEADER_SIZE,
      },
      (request, response) => {
        this.#route(request).then(
          (result) => send(request, response, result),
          (error: unknown) =>
            send(request, response, textResponse(500, `internal error: ${error}`)),
        );
      },
    );
    this.#server.maxConnections = MAX_CONNECTIONS;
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

  async #route({ method, url }: IncomingMessage): Promise<PageResponse> {
    if (method !== "GET" && method !== "HEAD")
      return textResponse(405, "method not allowed; use GET or HEAD");
    const { metrics, collect, whyNotReady, pages = {} } = this.#options;
    const path = url?.split("?")[0] ?? "";
    switch (path) {
      case "/metrics": {
        await collect?.();
        const { contentType, text } = await metrics.expose();
        return { status: 200, contentType, text };
      }
      case "/healthz":
        return textResponse(200, "ok");
      case "/readyz": {
        const reason = whyNotReady();
        return reason === undefined ? textResponse(200, "ok") : textResponse(503, reason);
      }
      default: {
        const page = Object.hasOwn(pages, path) ? pages[path] : undefined;
        if (page === undefined)
          return textResponse(
            404,
            `not found; available paths: ${[...PATHS, ...Object.keys(pages)].join(", ")}`,
          );
        return {
          status: 200,
          contentType: "application/json",
          text: `${JSON.stringify(page())}\n`,
        };
      }
    }
  }
}

function textResponse(status: number, text: string): PageResponse {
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
