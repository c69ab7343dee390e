/** An HTTP server that stands in for a webhook. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { onTestFinished } from "vitest";

/** Returns the server's URL. With `pem`, a key and its certificate, it serves HTTPS. */
export async function startReceiver(
  handle: (body: string, response: ServerResponse, request: IncomingMessage) => void,
  pem?: string,
): Promise<string> {
  const listener = (request: IncomingMessage, response: ServerResponse): void => {
    // A sender that was killed leaves an incomplete request.
    text(request).then(
      (body) => handle(body, response, request),
      () => {},
    );
  };
  const server =
    pem === undefined ? createServer(listener) : createTlsServer({ key: pem, cert: pem }, listener);
  onTestFinished(() => void server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  return `${pem === undefined ? "http" : "https"}://127.0.0.1:${port}`;
}
