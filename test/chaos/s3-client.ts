/** An S3 client that fails over to another gateway after an error, as a load balancer would. */
import { Agent, request as httpRequest, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { HttpRequest } from "../../gateway/s3/protocol/request.ts";
import type { Credentials } from "../gateway/s3/auth/signer.ts";
import {
  type ClientResponse,
  type RawResponse,
  S3Caller,
} from "../gateway/s3/handlers/s3-caller.ts";

/** Bounds the wait for a paused gateway. */
const REQUEST_TIMEOUT_MS = 5_000;
/** A shorter timeout for connecting, so that clients leave a partitioned host quickly. */
const CONNECT_TIMEOUT_MS = 1_000;
export const CONNECT_TIMEOUT_ERROR = "ConnectTimeoutError";
/** After this time a client returns to its home gateway, so that every gateway stays under load. */
const FAILBACK_MS = 15_000;

export class S3Client {
  readonly #callers: readonly S3Caller[];
  readonly #agent = new Agent({ keepAlive: true });
  readonly #homeGateway: number;
  #current: number;
  #lastFailoverMs = 0;

  constructor(gateways: readonly string[], credentials: Credentials, home: number) {
    this.#homeGateway = home;
    this.#current = home;
    this.#callers = gateways.map(
      (host) =>
        new S3Caller({
          host,
          credentials,
          wallMs: Date.now,
          send: (request, body) => this.#sendHttp(host, request, body),
        }),
    );
  }

  /**
   * Throws unless a complete response arrives. After an error, the next request uses another
   * gateway.
   */
  async send(
    method: string,
    path: string,
    body?: Uint8Array,
    headers?: Readonly<Record<string, string>>,
  ): Promise<ClientResponse> {
    const isFailbackDue = performance.now() - this.#lastFailoverMs > FAILBACK_MS;
    if (this.#current !== this.#homeGateway && isFailbackDue) this.#moveTo(this.#homeGateway);
    const caller = assertDefined(this.#callers[this.#current % this.#callers.length], "a gateway");
    try {
      const response = await caller.send(method, path, body, headers);
      if (response.status >= 500) this.#moveTo(this.#current + 1);
      return response;
    } catch (error) {
      this.#moveTo(this.#current + 1);
      throw error;
    }
  }

  close(): void {
    this.#agent.destroy();
  }

  #moveTo(gateway: number): void {
    this.#current = gateway;
    this.#lastFailoverMs = performance.now();
    this.#agent.destroy();
  }

  async #sendHttp(address: string, request: HttpRequest, body: Uint8Array): Promise<RawResponse> {
    const [host = "", port = ""] = address.split(":");
    const { method, rawPath, rawQuery, headers } = request;
    const path = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
    const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
    const sending = httpRequest({ host, port, method, path, headers, agent: this.#agent, signal });
    const connecting = setTimeout(() => {
      if (sending.socket?.connecting) sending.destroy(new DOMException("", CONNECT_TIMEOUT_ERROR));
    }, CONNECT_TIMEOUT_MS);
    sending.once("close", () => clearTimeout(connecting));
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      sending.once("response", resolve);
      // Keep the listener after the response, to absorb late errors.
      sending.on("error", reject);
      sending.end(body);
    });
    const bytes = await buffer(response);
    return {
      status: response.statusCode ?? 0,
      headers: response.headers as RawResponse["headers"],
      bytes,
    };
  }
}
