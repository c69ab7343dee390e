/** Runs `kelp znode` in this process against a fake ZooKeeper server on a real socket. */

import type { Listener } from "../../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../../cluster/net/tcp.ts";
import { FakeServer } from "../../../cluster/zookeeper/client/fake-server.ts";
import { type Outcome, runInProcess } from "../../kelp-command.ts";

export class ZnodeCommand {
  readonly server: FakeServer;
  readonly #listener: Listener;

  private constructor(server: FakeServer, listener: Listener) {
    this.server = server;
    this.#listener = listener;
  }

  static async start(): Promise<ZnodeCommand> {
    const server = new FakeServer();
    return new ZnodeCommand(server, await server.listen(tcpNetwork, "127.0.0.1:0"));
  }

  get address(): string {
    return this.#listener.address;
  }

  async stop(): Promise<void> {
    await this.#listener.close();
    this.server.dropConnections();
  }

  async run(...args: string[]): Promise<Outcome> {
    const [name = "", ...rest] = args;
    return await this.runWithoutServer(name, "--server", this.address, ...rest);
  }

  /**
   * Runs `kelp znode` without adding --server. Output is decoded as latin1 to preserve binary data.
   */
  runWithoutServer(...args: string[]): Promise<Outcome> {
    return runInProcess(["znode", ...args], "latin1");
  }
}
