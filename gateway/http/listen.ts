/** What every HTTP server of a gateway does alike. */
import type { IncomingMessage } from "node:http";
import type { FastifyInstance } from "fastify";
import { assert } from "../../cluster/base/assert.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { formatAddress, parseAddress } from "../../cluster/net/tcp.ts";
import type { HttpRequest } from "../s3/protocol/http-request.ts";

type Listening = Pick<FastifyInstance, "server"> & {
  listen(place: { readonly host: string; readonly port: number }): Promise<string>;
};

/** Resolves with the address that was taken; rejects with CANNOT_LISTEN if it cannot be had. */
export async function listenAt(app: Listening, address: string): Promise<string> {
  const { host, port } = parseAddress(address);
  await app.listen({ host, port }).catch((cause: Error) => {
    const message = `cannot listen on ${address}: ${cause.message}`;
    throw new ClusterError("CANNOT_LISTEN", message, { cause });
  });
  // Later errors are failed accepts, for example for lack of file descriptors. The client retries.
  app.server.on("error", () => {});
  const bound = app.server.address();
  assert(bound !== null && typeof bound === "object", "a TCP server has an address");
  return formatAddress(bound.address, bound.port);
}

/** Clients may name the whole URL, as they would to a proxy. Their Host header says the same. */
const ORIGIN = /^https?:\/\/[^/?]*/i;

/** As it was sent: what is signed is neither decoded nor put in order. */
export function requestOf(
  { method = "", headers, socket }: IncomingMessage,
  target: string,
): HttpRequest {
  const url = target.startsWith("/") ? target : target.replace(ORIGIN, "") || "/";
  const question = url.indexOf("?");
  const joined: Record<string, string | undefined> = {};
  for (const name in headers) {
    const value = headers[name];
    joined[name] = Array.isArray(value) ? value.join(", ") : value;
  }
  return {
    method,
    rawPath: question < 0 ? url : url.slice(0, question),
    rawQuery: question < 0 ? "" : url.slice(question + 1),
    headers: joined,
    remoteAddress: socket.remoteAddress ?? "",
  };
}
