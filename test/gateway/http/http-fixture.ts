/** A gateway that listens on a port, for tests that need a real socket. */

import { once } from "node:events";
import { Agent, request as httpRequest, type IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { onTestFinished } from "vitest";
import type { CertificateSource } from "../../../cluster/auth/https-certificate.ts";
import type { IpRange } from "../../../cluster/net/ip-range.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { AccessLog } from "../../../gateway/http/access-log.ts";
import { Admission } from "../../../gateway/http/admission.ts";
import { S3Server, type Timeouts } from "../../../gateway/http/server.ts";
import type { HttpRequest } from "../../../gateway/s3/protocol/request.ts";
import { GatewayFixture } from "../s3/handlers/gateway-fixture.ts";
import { type RawResponse, S3Caller } from "../s3/handlers/s3-caller.ts";

export class HttpFixture extends GatewayFixture<typeof realClock> {
  readonly accessLines: string[] = [];
  isLogging = false;
  trustedProxies: readonly IpRange[] | undefined;
  readonly accessLog = new AccessLog(
    realClock,
    (line) => this.accessLines.push(line),
    () => this.isLogging,
  );
  readonly #server: S3Server;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 50 });
  /** `host:port`. */
  host = "";

  private constructor(timeouts: Partial<Timeouts>, certificate?: CertificateSource) {
    super(realClock);
    this.#server = new S3Server({
      gateway: this.gateway,
      admission: new Admission({ clock: realClock, users: this.gateway.users }),
      listen: "127.0.0.1:0",
      timeouts,
      certificate,
      accessLog: this.accessLog,
      trustedProxies: () => this.trustedProxies,
    });
  }

  /** Starts the server and creates a bucket named "bucket". */
  static async start(
    timeouts: Partial<Timeouts> = {},
    certificate?: CertificateSource,
  ): Promise<HttpFixture> {
    const fixture = new HttpFixture(timeouts, certificate);
    fixture.host = await fixture.#server.listen();
    await fixture.caller().put("/bucket");
    return fixture;
  }

  async close(): Promise<void> {
    this.#agent.destroy();
    await this.#server.close();
  }

  /** Like `caller`, but over HTTP. */
  client(name = "alice"): S3Caller {
    const credentials = name === "" ? undefined : { accessKey: name, secretKey: name };
    const { host } = this;
    return new S3Caller({
      host,
      credentials,
      wallMs: Date.now,
      send: (...args) => this.send(...args),
    });
  }

  send(request: HttpRequest, body: Uint8Array): Promise<RawResponse> {
    return sendHttp(this.host, request, body, this.#agent);
  }

  async connect(options: { readonly allowHalfOpen?: boolean } = {}): Promise<RawConnection> {
    const [host = "", port = ""] = this.host.split(":");
    const socket = connect({ host, port: Number(port), noDelay: true, ...options });
    onTestFinished(() => void socket.destroy());
    await once(socket, "connect");
    return new RawConnection(socket);
  }
}

export async function sendHttp(
  address: string,
  request: HttpRequest,
  body: Uint8Array,
  agent?: Agent,
): Promise<RawResponse> {
  const [host = "", port = ""] = address.split(":");
  const { method, rawPath, rawQuery, headers } = request;
  const path = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
  const options = { host, port, method, path, headers, agent };
  const sending = httpRequest(options);
  // Node 24 also reports a reset during the response body here. Reading the body still fails.
  sending.on("error", () => {});
  sending.end(body);
  const [response] = (await once(sending, "response")) as [IncomingMessage];
  const { statusCode = 0 } = response;
  const bytes = await buffer(response);
  return { status: statusCode, headers: response.headers as RawResponse["headers"], bytes };
}

/** A connection for sending arbitrary bytes. */
export class RawConnection {
  readonly socket: Socket;
  text = "";

  constructor(socket: Socket) {
    this.socket = socket;
    socket.on("error", () => {});
    socket.on("data", (bytes: Buffer) => {
      this.text += bytes.toString("latin1");
    });
  }

  write(...lines: readonly (string | Uint8Array)[]): this {
    for (const line of lines) this.socket.write(line);
    return this;
  }

  /** Returns the response statuses once `count` have arrived or the connection is closed. */
  async statuses(count: number): Promise<readonly number[]> {
    for (;;) {
      const found = [...this.text.matchAll(/HTTP\/1\.1 (\d{3}) /g)].map(([, status]) =>
        Number(status),
      );
      if (found.length >= count || this.socket.closed) return found;
      await Promise.race([once(this.socket, "data"), once(this.socket, "close")]).catch(() => {});
    }
  }

  async closed(): Promise<string> {
    if (!this.socket.closed) await new Promise((resolve) => this.socket.once("close", resolve));
    return this.text;
  }
}

/** Serializes the request line and headers. */
export function headerText({ method, rawPath, rawQuery, headers }: HttpRequest): string {
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  const path = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
  return `${method} ${path} HTTP/1.1\r\n${lines.join("")}\r\n`;
}
