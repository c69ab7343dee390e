/** Bounds what the connections of the admin API can consume, authenticated or not. */
import { once } from "node:events";
import type { Socket } from "node:net";
import { tcpSocketOf } from "../../gateway/http/https.ts";
import type { RouteContext } from "./routing.ts";

export const MAX_CONNECTIONS = 1_024;
/** Maximum pipelined requests queued per connection. */
const MAX_PIPELINED_REQUESTS = 8;

/**
 * At the limit, a new connection replaces the oldest one that no admin has used. Refusing the new
 * one instead would let any client lock out the admins with idle connections.
 */
export function limitConnections({ app, access }: RouteContext): void {
  const all = new Set<Socket>();
  const evictable = new Set<Socket>();
  const forget = (socket: Socket): void => {
    all.delete(socket);
    evictable.delete(socket);
  };
  app.server.on("connection", (socket: Socket) => {
    all.add(socket);
    evictable.add(socket);
    socket.once("close", () => forget(socket));
    if (all.size <= MAX_CONNECTIONS) return;
    const [oldest = socket] = evictable;
    forget(oldest.destroy());
  });
  app.addHook("preParsing", async (request) => {
    if (access.findCaller(request)?.user.isAdmin !== true) return;
    evictable.delete(tcpSocketOf(request.socket));
  });
}

/**
 * Handles the requests of a connection one at a time. Node does not close a queued response when
 * its connection closes, so a file that was opened for that response would stay open forever.
 */
export function serializePipelinedRequests({ app }: RouteContext): void {
  const queueLengths = new WeakMap<Socket, number>();
  app.addHook("onRequest", async ({ socket }, reply) => {
    if (reply.raw.socket !== null) return;
    const length = (queueLengths.get(socket) ?? 0) + 1;
    queueLengths.set(socket, length);
    if (length > MAX_PIPELINED_REQUESTS) socket.destroy();
    await once(reply.raw, "socket");
    queueLengths.set(socket, (queueLengths.get(socket) ?? 1) - 1);
  });
}
