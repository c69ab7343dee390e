/** The listener of the NBD, iSCSI and RPC servers. It admits connections and drains them. */
import { createServer, type Server, type Socket } from "node:net";
import type { Clock } from "../base/clock.ts";
import { Waiters } from "../base/waiters.ts";
import type { Channel } from "./channel.ts";
import { ConnectionTable, type ConnectionTableOptions } from "./connection-table.ts";

export const SOCKET_OPTIONS = { noDelay: true, pauseOnConnect: true };
/** Time that running requests have to finish when the server shuts down. */
const DRAIN_TIMEOUT_MS = 5_000;

interface ChannelServerOptions<C> extends Omit<ConnectionTableOptions<C>, "close"> {
  readonly clock: Clock;
  /** Must `add` a connection for the socket, or destroy it. */
  readonly accept: (socket: Socket) => void;
}

export class ChannelServer<C extends Pick<Channel, "signal" | "close">> {
  readonly listener: Server;
  readonly table: ConnectionTable<C>;
  readonly connections = new Set<C>();
  readonly #clock: Clock;
  readonly #connectionClosed = new Waiters();

  constructor({ clock, accept, ...limits }: ChannelServerOptions<C>) {
    this.#clock = clock;
    this.listener = createServer(SOCKET_OPTIONS, accept);
    this.table = new ConnectionTable({ ...limits, close: (each, reason) => each.close(reason) });
  }

  /** Tracks the connection until it closes, and charges it to its address. */
  add(connection: C, host: string | undefined): void {
    this.connections.add(connection);
    connection.signal.addEventListener("abort", () => {
      this.connections.delete(connection);
      this.table.delete(connection);
      this.#connectionClosed.wakeAll();
    });
    this.table.add(connection, host);
  }

  /** Stops listening, asks each connection to `finish`, and closes those that take too long. */
  async close(finish: (connection: C, reason: string) => void): Promise<void> {
    const reason = "the server is shutting down";
    this.listener.close();
    for (const connection of this.connections) finish(connection, reason);
    const deadline = this.#clock.after(DRAIN_TIMEOUT_MS, () => {
      for (const connection of this.connections) connection.close(reason);
    });
    while (this.connections.size > 0) await this.#connectionClosed.wait();
    deadline.cancel();
  }
}
