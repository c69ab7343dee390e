/** A TCP proxy on loopback that adds latency, and can be cut. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** Bytes in flight per direction of a connection, like a TCP window. */
const WINDOW_BYTES = 4 << 20;

export class SlowLink {
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ noDelay: true });
  #isCut = false;

  /** Returns the port of the proxy. */
  async listen(targetPort: number, roundTripMs: number): Promise<number> {
    this.#server.on("connection", (near) => {
      if (this.#isCut) return void near.destroy();
      const far = connect({ host: "127.0.0.1", port: targetPort, noDelay: true });
      this.#forward(near, far, roundTripMs / 2);
      this.#forward(far, near, roundTripMs / 2);
    });
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return (this.#server.address() as AddressInfo).port;
  }

  setCut(isCut: boolean): void {
    this.#isCut = isCut;
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.setCut(true);
    this.#server.close();
  }

  #forward(from: Socket, to: Socket, delayMs: number): void {
    let bytesInFlight = 0;
    const count = (bytes: number): void => {
      bytesInFlight += bytes;
      if (bytesInFlight < WINDOW_BYTES) from.resume();
      else from.pause();
    };
    this.#sockets.add(from);
    from.on("error", () => {});
    from.on("data", (chunk: Buffer) => {
      count(chunk.length);
      setTimeout(() => to.write(chunk, () => count(-chunk.length)), delayMs);
    });
    from.on("close", () => {
      this.#sockets.delete(from);
      setTimeout(() => to.end(), delayMs);
    });
  }
}
