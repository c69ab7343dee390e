/** A TCP relay that delays data in both directions and preserves its order. */
import { connect, createServer, type Server, type Socket } from "node:net";

export interface SlowRelayOptions {
  readonly from: string;
  readonly to: string;
  readonly port: number;
  readonly delayMs: number;
}

export class SlowRelay {
  readonly #options: SlowRelayOptions;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  /** Starts listening immediately. */
  constructor(options: SlowRelayOptions) {
    this.#options = options;
    this.#server = createServer((downstream) => this.#accept(downstream));
    this.#server.listen(options.port, options.from);
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #accept(downstream: Socket): void {
    const { to, port } = this.#options;
    const upstream = connect(port, to);
    this.#forward(downstream, upstream);
    this.#forward(upstream, downstream);
  }

  #forward(source: Socket, target: Socket): void {
    const later = (callback: () => void): void => {
      setTimeout(callback, this.#options.delayMs);
    };
    this.#sockets.add(source);
    source.setNoDelay(true);
    source.on("data", (chunk) => later(() => target.write(chunk)));
    source.on("end", () => later(() => target.end()));
    source.on("error", () => {}); // "close" follows.
    source.on("close", () => {
      this.#sockets.delete(source);
      later(() => target.destroy());
    });
  }
}
