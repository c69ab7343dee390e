/** A fake server that gives a fixed response to any four-letter command. */
import { once } from "node:events";
import { createServer, type Server } from "node:net";

export class FakeFourLetterServer {
  readonly #server: Server;

  private constructor(server: Server) {
    this.#server = server;
  }

  /**
   * Any "%s" in `response` is replaced by the command. If it is undefined, the server never
   * responds.
   */
  static async start(response: string | undefined): Promise<FakeFourLetterServer> {
    const server = createServer((socket) => {
      socket.on("error", () => {});
      socket.once("data", (word) => {
        if (response !== undefined) socket.end(response.replace("%s", word.toString()));
      });
    });
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    return new FakeFourLetterServer(server);
  }

  get address(): string {
    const address = this.#server.address();
    if (address === null || typeof address === "string")
      throw new Error("the server is not listening");
    return `127.0.0.1:${address.port}`;
  }

  async stop(): Promise<void> {
    this.#server.close();
    await once(this.#server, "close");
  }
}
