/** A gateway with a port, for what only a socket can show. */
import { once } from "node:events";
import { Agent, request as httpRequest, type IncomingMessage } from "node:http";
import { connect, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { S3Server, type Timeouts } from "../../../gateway/http/server.ts";
import type { HttpRequest } from "../../../gateway/s3/protocol/http-request.ts";
import { GatewayWorld } from "../s3/handlers/gateway-fixture.ts";
import { type Reply, S3Caller } from "../s3/handlers/s3-caller.ts";

export class HttpWorld extends GatewayWorld<typeof realClock> {
  readonly #server: S3Server;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 50 });
  /** `host:port`. */
  host = "";

  private constructor(timeouts: Partial<Timeouts>) {
    super(realClock);
    this.#server = new S3Server({ gateway: this.gateway, listen: "127.0.0.1:0", timeouts });
  }

  /** With a bucket. */
  static async start(timeouts: Partial<Timeouts> = {}): Promise<HttpWorld> {
    const world = new HttpWorld(timeouts);
    world.host = await world.#server.listen();
    await world.caller().put("/bucket");
    return world;
  }

  async close(): Promise<void> {
    this.#agent.destroy();
    await this.#server.close();
  }

  /** As `caller`, but over HTTP. */
  client(name = "alice"): S3Caller {
    const credentials = name === "" ? undefined : { accessKey: name, secretKey: name };
    const { host } = this;
    return new S3Caller({ host, credentials, wallMs: Date.now, send: (...of) => this.send(...of) });
  }

  async send(request: HttpRequest, body: Uint8Array): Promise<Reply> {
    const [host = "", port = ""] = this.host.split(":");
    const { method, rawPath, rawQuery, headers } = request;
    const path = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
    const options = { host, port, method, path, headers, agent: this.#agent };
    const sending = httpRequest(options);
    sending.end(body);
    const [answer] = (await once(sending, "response")) as [IncomingMessage];
    const { statusCode = 0 } = answer;
    const bytes = await buffer(answer);
    return { status: statusCode, headers: answer.headers as Reply["headers"], bytes };
  }

  async connect(options: { readonly allowHalfOpen?: boolean } = {}): Promise<RawConnection> {
    const [host = "", port = ""] = this.host.split(":");
    const socket = connect({ host, port: Number(port), noDelay: true, ...options });
    await once(socket, "connect");
    return new RawConnection(socket);
  }
}

/** A client that writes what it wants. */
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

  /** The status of each answer, once there are so many or the server has closed the connection. */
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

/** The beginning of a request as it is written: `headerText(signed)` and then its body. */
export function headerText({ method, rawPath, rawQuery, headers }: HttpRequest): string {
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  const path = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
  return `${method} ${path} HTTP/1.1\r\n${lines.join("")}\r\n`;
}
