/** A webhook that answers the gateway's notifications with mutated HTTP responses. */
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { createPrng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { mutateBytes } from "./mutate.ts";

const RESPONSES = [
  "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok",
  "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
  "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n",
  `HTTP/1.0 200 OK\r\n\r\n${"x".repeat(100_000)}`,
  "HTTP/1.1 307 Moved\r\nlocation: /\r\ncontent-length: 0\r\n\r\n",
];

export async function startWebhookReceiver() {
  const prng = createPrng(1);
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => {}).on("close", () => sockets.delete(socket));
    socket.once("data", () => {
      const valid = Buffer.from(randomPick(prng, RESPONSES));
      socket.end(randomChance(prng, 0.5) ? mutateBytes(prng, valid) : valid);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    close(): void {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
