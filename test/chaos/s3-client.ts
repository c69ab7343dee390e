/** S3 over HTTP, for a client that goes to another gateway when one does not answer, as behind a load balancer. */
import { Agent, request as httpRequest, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { present } from "../../cluster/base/assert.ts";
import type { HttpRequest } from "../../gateway/s3/protocol/http-request.ts";
import type { Credentials } from "../gateway/s3/auth/signer.ts";
import { type Reply, type S3Answer, S3Caller } from "../gateway/s3/handlers/s3-caller.ts";

/** As clients have it that do not want to wait for a gateway that stands still. */
const PATIENCE_MS = 5_000;
/** Else a host that is cut off would take all of that, too, from a client that comes to it while the other gateway serves. */
const CONNECT_MS = 1_000;
export const NO_CONNECTION = "ConnectTimeoutError";
/** Then it goes back to its own: were all at one gateway, harm to the other would meet nobody. */
const ELSEWHERE_MS = 15_000;

export class S3Client {
  readonly #callers: readonly S3Caller[];
  readonly #agent = new Agent({ keepAlive: true });
  readonly #own: number;
  #current: number;
  #movedMs = 0;

  constructor(gateways: readonly string[], credentials: Credentials, own: number) {
    this.#own = own;
    this.#current = own;
    this.#callers = gateways.map(
      (host) =>
        new S3Caller({
          host,
          credentials,
          wallMs: Date.now,
          send: (request, body) => this.#send(host, request, body),
        }),
    );
  }

  /** Throws if there was no whole answer. The next request then goes to another gateway. */
  async ask(
    method: string,
    path: string,
    body?: Uint8Array,
    headers?: Readonly<Record<string, string>>,
  ): Promise<S3Answer> {
    const isLongAway = performance.now() - this.#movedMs > ELSEWHERE_MS;
    if (this.#current !== this.#own && isLongAway) this.#moveTo(this.#own);
    const caller = present(this.#callers[this.#current % this.#callers.length], "a gateway");
    try {
      const answer = await caller.send(method, path, body, headers);
      if (answer.status >= 500) this.#moveTo(this.#current + 1);
      return answer;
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
    this.#movedMs = performance.now();
    this.#agent.destroy();
  }

  async #send(address: string, request: HttpRequest, body: Uint8Array): Promise<Reply> {
    const [host = "", port = ""] = address.split(":");
    const { method, rawPath, rawQuery, headers } = request;
    const path = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
    const signal = AbortSignal.timeout(PATIENCE_MS);
    const sending = httpRequest({ host, port, method, path, headers, agent: this.#agent, signal });
    const connecting = setTimeout(() => {
      if (sending.socket?.connecting) sending.destroy(new DOMException("", NO_CONNECTION));
    }, CONNECT_MS);
    sending.once("close", () => clearTimeout(connecting));
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      sending.once("response", resolve);
      // Also behind an answer, when nobody waits for it any more.
      sending.on("error", reject);
      sending.end(body);
    });
    const bytes = await buffer(answer);
    return { status: answer.statusCode ?? 0, headers: answer.headers as Reply["headers"], bytes };
  }
}
