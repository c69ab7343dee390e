import { type AddressInfo, createServer } from "node:net";
import { onTestFinished } from "vitest";

/** Responds to every four-letter command with `text` until the test ends. Returns the address. */
export async function serveSrvr(text: string, host = "127.0.0.1"): Promise<string> {
  const server = createServer((socket) => {
    socket.on("error", () => {}).once("data", () => socket.end(text));
  });
  await new Promise<void>((resolve, reject) => server.on("error", reject).listen(0, host, resolve));
  onTestFinished(() => void server.close());
  return `${host}:${(server.address() as AddressInfo).port}`;
}
