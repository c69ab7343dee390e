/** Posts messages to webhooks. Signatures follow the Standard Webhooks specification. */
import { createHmac } from "node:crypto";
import http from "node:http";
import https from "node:https";
import type { Clock } from "../../cluster/base/clock.ts";
import { SECRET_PREFIX, type Webhook } from "./webhook.ts";

/** Timeout of a whole request, including the DNS lookup and the response body. */
export const WEBHOOK_TIMEOUT_MS = 10_000;
/** The response body is discarded. It is read only so that the connection can be reused. */
const MAX_RESPONSE_BYTES = 64 << 10;
/** Idle connections are closed before the 5 s after which many servers close them. */
const AGENT_OPTIONS = { keepAlive: true, timeout: 4_000 };

export interface WebhookMessage {
  /** The same in each attempt, so that the receiver can detect duplicates. */
  readonly id: string;
  /** JSON, unless `headers` has another content type. */
  readonly body: string;
  readonly headers?: Readonly<Record<string, string>> | undefined;
}

type Target = Omit<Webhook, "owners">;

export class WebhookClient {
  readonly #clock: Clock;
  readonly #httpAgent = new http.Agent(AGENT_OPTIONS);
  readonly #httpsAgent = new https.Agent(AGENT_OPTIONS);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Throws unless the response has a 2xx status. Redirects are not followed. */
  async post(webhook: Target, message: WebhookMessage): Promise<void> {
    const status = await this.#send(webhook, message);
    if (status < 200 || status > 299) throw new Error(`HTTP status ${status}`);
  }

  /** Fails the requests in flight. */
  close(): void {
    this.#httpAgent.destroy();
    this.#httpsAgent.destroy();
  }

  #send(webhook: Target, message: WebhookMessage): Promise<number> {
    const url = new URL(webhook.url);
    const options = { method: "POST", headers: this.#headers(webhook, message) };
    const request =
      url.protocol === "https:"
        ? https.request(url, { ...options, agent: this.#httpsAgent, ca: webhook.ca })
        : http.request(url, { ...options, agent: this.#httpAgent });
    return new Promise((resolve, reject) => {
      let status: number | undefined;
      let failure = "the connection was closed without a response";
      const timer = this.#clock.after(WEBHOOK_TIMEOUT_MS, () =>
        request.destroy(new Error(`no response within ${WEBHOOK_TIMEOUT_MS / 1_000} s`)),
      );
      request.on("response", (response) => {
        status = response.statusCode;
        let bytes = 0;
        // The status decides, even if the body is cut short.
        response.on("error", () => {});
        response.on("data", (chunk: Buffer) => {
          bytes += chunk.byteLength;
          if (bytes > MAX_RESPONSE_BYTES) request.destroy();
        });
      });
      request.on("error", ({ message: text, code }: NodeJS.ErrnoException) => {
        // The error has no message if several addresses of the host were tried.
        failure = text.trim() || (code ?? failure);
      });
      request.on("close", () => {
        timer.cancel();
        if (status === undefined) reject(new Error(failure));
        else resolve(status);
      });
      request.end(message.body);
    });
  }

  #headers({ token, signingSecret }: Target, { id, body, headers: extra }: WebhookMessage) {
    const timestamp = String(Math.floor(this.#clock.wallMs() / 1_000));
    const headers: Record<string, string> = {
      "content-type": "application/json",
      "user-agent": "Kelp",
      "webhook-id": id,
      "webhook-timestamp": timestamp,
      ...extra,
      ...(token && { authorization: `Bearer ${token.reveal()}` }),
    };
    if (signingSecret !== undefined) {
      const key = Buffer.from(signingSecret.reveal().slice(SECRET_PREFIX.length), "base64");
      const hmac = createHmac("sha256", key).update(`${id}.${timestamp}.${body}`);
      headers["webhook-signature"] = `v1,${hmac.digest("base64")}`;
    }
    return headers;
  }
}
