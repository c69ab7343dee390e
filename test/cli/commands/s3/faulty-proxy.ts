/** An HTTP proxy in front of a gateway that records requests and injects faults. */
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { toHttpRequest } from "../../../../gateway/http/listen.ts";
import { sendHttp } from "../../../gateway/http/http-fixture.ts";
import type { RawResponse } from "../../../gateway/s3/handlers/s3-caller.ts";

export interface Exchange {
  readonly body: Buffer;
  readonly out: ServerResponse;
  forward(): Promise<RawResponse>;
}

/** Returns the response to send, or undefined if it has used `out` itself. */
type Fault = (exchange: Exchange) => RawResponse | undefined | Promise<RawResponse | undefined>;

export function errorResponse(status: number, code: string, message = code): RawResponse {
  const bytes = Buffer.from(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`);
  return { status, headers: {}, bytes };
}

export class FaultyProxy {
  /** Lines such as "POST /bucket/key?uploads=". */
  readonly requests: string[] = [];
  readonly #faults: { pattern: RegExp; fault: Fault; times: number }[] = [];
  readonly #server = createServer();

  /** Returns the proxy's URL. */
  async listen(gateway: string): Promise<string> {
    this.#server.on("request", (incoming, out) => {
      const handle = async (body: Buffer) => {
        const line = `${incoming.method} ${incoming.url}`;
        this.requests.push(line);
        const forward = () => sendHttp(gateway, toHttpRequest(incoming, `${incoming.url}`), body);
        const found = this.#faults.find(({ pattern, times }) => times > 0 && pattern.test(line));
        if (found !== undefined) found.times -= 1;
        const response = await (found ? found.fault({ body, out, forward }) : forward());
        if (response) out.writeHead(response.status, response.headers).end(response.bytes);
      };
      buffer(incoming)
        .then(handle)
        .catch(() => out.destroy());
    });
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Applies a fault to the next `times` requests that match. */
  inject(pattern: RegExp, fault: Fault, times = 1): void {
    this.#faults.push({ pattern, fault, times });
  }

  count(pattern: RegExp): number {
    return this.requests.filter((line) => pattern.test(line)).length;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }
}
