/** A TCP proxy on loopback that adds latency, limits the bandwidth, and can be cut. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";

/** Bytes in flight per direction of a connection, like a TCP window. */
const WINDOW_BYTES = 4 << 20;

/** Returns a function that queues bytes in one direction of the link, and tells when they arrive. */
function createQueue(delayMs: number, mbit: number): (bytes: number) => number {
  let idleAtMs = 0;
  return (bytes) => {
    idleAtMs = Math.max(idleAtMs, performance.now()) + (8 * bytes) / (1_000 * mbit);
    return idleAtMs + delayMs;
  };
}

export class SlowLink {
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer({ noDelay: true });
  #isCut = false;

  /** Returns the port of the proxy. */
  async listen(targetPort: number, roundTripMs: number, mbit = Infinity): Promise<number> {
    const [up, down] = [createQueue(roundTripMs / 2, mbit), createQueue(roundTripMs / 2, mbit)];
    this.#server.on("connection", (near) => {
      if (this.#isCut) return void near.destroy();
      const far = connect({ host: "127.0.0.1", port: targetPort, noDelay: true });
      this.#forward(near, far, up);
      this.#forward(far, near, down);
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

  #forward(from: Socket, to: Socket, enqueue: (bytes: number) => number): void {
    let previous: Promise<unknown> = Promise.resolve();
    // Timers with different durations can fire out of order.
    const send = (bytes: number, deliver: () => void): void => {
      previous = Promise.all([previous, delay(enqueue(bytes) - performance.now())]).then(deliver);
    };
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
      send(chunk.length, () => to.write(chunk, () => count(-chunk.length)));
    });
    from.on("close", () => {
      this.#sockets.delete(from);
      send(0, () => to.end());
    });
  }
}
