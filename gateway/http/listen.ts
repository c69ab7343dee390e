/** Binding the S3 port, and converting Node's requests for signature verification. */
import type { IncomingMessage } from "node:http";
import type { Server, Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { assert } from "../../cluster/base/assert.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { formatAddress, parseAddress } from "../../cluster/net/address.ts";
import type { IpRange } from "../../cluster/net/ip-range.ts";
import { LISTEN_BACKLOG } from "../../cluster/net/tcp.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";
import { resolveClient } from "./client-address.ts";
import { isEncrypted, tlsVersionOf } from "./https.ts";

type Listenable = Pick<FastifyInstance, "server"> & {
  listen(options: { host: string; port: number; backlog: number }): Promise<string>;
};

/** Resolves with the bound address. Rejects with CANNOT_LISTEN. */
export async function listenAt(app: Listenable, address: string): Promise<string> {
  const { host, port } = parseAddress(address);
  await app.listen({ host, port, backlog: LISTEN_BACKLOG }).catch((cause: Error) => {
    const message = `cannot listen on ${address}: ${cause.message}`;
    throw new ClusterError("CANNOT_LISTEN", message, { cause });
  });
  // Errors after this point come from accept(), such as EMFILE. Ignore them; the client retries.
  app.server.on("error", () => {});
  const bound = app.server.address();
  assert(bound !== null && typeof bound === "object", "the server must be bound to a TCP address");
  return formatAddress(bound.address, bound.port);
}

/** Runs the server's current "connection" listeners only for the sockets that `handOff` declines. */
export function offerConnections(server: Server, handOff: (socket: Socket) => Promise<boolean>) {
  const listeners = server.listeners("connection");
  // Data that this process had read would be lost. node:http does not pass this option on.
  Object.assign(server, { pauseOnConnect: true });
  server.removeAllListeners("connection").on("connection", async (socket) => {
    if (await handOff(socket.on("error", () => {}))) return;
    for (const listener of listeners) listener.call(server, socket);
    socket.resume();
  });
}

/** Matches the scheme and host of an absolute-form target. The Host header repeats them. */
const ORIGIN = /^https?:\/\/[^/?]*/i;

/** Keeps the path and query exactly as sent, because signatures cover them. */
export function toHttpRequest(
  message: IncomingMessage,
  target: string,
  trustedProxies?: readonly IpRange[],
): HttpRequest {
  const { method = "", socket } = message;
  const { remoteAddress, proxy } = resolveClient(message, trustedProxies);
  const url = target.startsWith("/") ? target : target.replace(ORIGIN, "") || "/";
  const queryStart = url.indexOf("?");
  return {
    method,
    rawPath: queryStart < 0 ? url : url.slice(0, queryStart),
    rawQuery: queryStart < 0 ? "" : url.slice(queryStart + 1),
    headers: joinRepeatedHeaders(message),
    remoteAddress,
    proxy,
    isEncrypted: isEncrypted(socket),
    tlsVersion: tlsVersionOf(socket),
  };
}

function joinRepeatedHeaders(message: IncomingMessage): HttpRequest["headers"] {
  let headers = message.headers as HttpRequest["headers"];
  // Node joins the values of every repeated header except Set-Cookie.
  const cookies = message.headers["set-cookie"];
  if (cookies !== undefined) headers = { ...headers, "set-cookie": cookies.join(", ") };
  // The AWS SDK for Java sends aws-chunked on a line of its own, and signs the list without spaces.
  if (headers["content-encoding"]?.includes(", ")) {
    const encodings = message.headersDistinct["content-encoding"];
    headers = { ...headers, "content-encoding": encodings?.join(",") };
  }
  return headers;
}
