/**
 * Streams the dashboard's S3 requests to a gateway, so that a browser needs to reach and trust only
 * one port (invariant A21).
 *
 * Downloads and media elements cannot send the session's secret in a header. A relay URL therefore
 * has an encrypted ticket with that secret and one S3 request, and works only with the cookie.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import type { FastifyPluginAsync, FastifyRequest } from "fastify";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { openJson } from "../../gateway/http/dashboard-access.ts";
import { sendToGateway } from "../s3/buckets.ts";
import { accessDenied, DOWNLOAD_POLICY } from "./access.ts";
import { RELAY_PATH, type RelayTicket, selectS3Access } from "./bucket-routes.ts";
import { abortOnClose, type RouteContext } from "./routing.ts";

export const MAX_RELAYS_PER_USER = 64;
const MAX_UPLOAD_MS = 6 * 3_600_000;
const REQUEST_HEADERS =
  /^(?:content-(?:length|type)|if-(?:match|none-match|range)|range|user-agent|x-kelp-bucket-id)$/;
const RESPONSE_HEADERS =
  /^(?:accept-ranges|content-(?:encoding|length|range)|etag|last-modified|x-amz-.*|x-kelp-bucket-id)$/;
const MEDIA_TYPE = /^(?:image|audio|video)\/[\w.+-]+/;

export const s3Relay: FastifyPluginAsync<RouteContext> = async (scope, routes) => {
  const { context, access } = routes;
  const usersBySocket = new Map<Duplex, string>();
  // An upload may outlast the server's request timeout, which Node reports as a client error.
  const [rejectClient] = scope.server.listeners("clientError");
  scope.server.removeAllListeners("clientError").on("clientError", (error, socket) => {
    const isSlow = "code" in error && error.code === "ERR_HTTP_REQUEST_TIMEOUT";
    if (!isSlow || !usersBySocket.has(socket)) rejectClient?.(error, socket);
  });
  const openTicket = ({ query, method }: FastifyRequest): RelayTicket => {
    const keys = context.options.keyring.secrets("relayTickets");
    const ticket = openJson<RelayTicket>(keys, method, `${Object(query).ticket}`);
    if (ticket === undefined) throw accessDenied("This URL is invalid. Reload the dashboard.");
    return ticket;
  };
  scope.removeAllContentTypeParsers();
  scope.addContentTypeParser("*", async () => undefined);
  scope.route({
    method: ["GET", "HEAD", "PUT", "POST", "DELETE"],
    url: RELAY_PATH,
    config: { audience: "user", allowsReadOnly: false, openTicket },
    schema: { hide: true },
    handlerTimeout: MAX_UPLOAD_MS,
    async handler(request, reply) {
      const { raw: body, socket } = request;
      const caller = access.callerOf(request);
      const { session, user } = caller;
      if (session === undefined) throw accessDenied("Only the dashboard can use this URL.");
      // Node would forward such a GET body without framing, and so as another request.
      if (body.headers["transfer-encoding"]) throw usageError("The body needs a Content-Length.");
      const ownRelays = [...usersBySocket.values()].filter((id) => id === user.id);
      if (ownRelays.length >= MAX_RELAYS_PER_USER)
        throw new OperationError("OVERLOADED", "Too many transfers are in progress. Try again.");
      const signal = abortOnClose(reply);
      signal.throwIfAborted();
      usersBySocket.set(socket, user.id);
      // The gateway checks only the key that signs, which can be another user's (invariant A18).
      // Like any S3 request, a transfer continues while the monitors are unreachable.
      const stopWatching = context.callers.accountOf(caller).watch(({ code }) => {
        if (code === "DENIED") socket.destroy();
      });
      signal.addEventListener("abort", () => {
        stopWatching();
        usersBySocket.delete(socket);
        // A browser reads an early error response only after it has sent the whole body.
        body.unpipe().resume();
      });
      const { target } = openTicket(request);
      const s3 = selectS3Access({ ...routes, request, reply }, target.user);
      const headers = pickHeaders(body, REQUEST_HEADERS);
      const response = await sendToGateway(context, s3, target, { headers, body, signal });
      reply.status(response.statusCode ?? 502).headers(toSafeHeaders(response, request.method));
      return reply.send(response);
    },
  });
};

function pickHeaders({ headers }: IncomingMessage, names: RegExp) {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => names.test(name)));
}

/** Neither an object's metadata nor a gateway may make a browser execute the response. */
function toSafeHeaders(response: IncomingMessage, method: string) {
  const { "content-type": type = "", "content-disposition": disposition } = response.headers;
  // With nosniff, only a JavaScript or CSS type can load as a script, a worker or a style sheet.
  const safeType = MEDIA_TYPE.exec(type)?.[0] ?? "application/octet-stream";
  return {
    ...pickHeaders(response, RESPONSE_HEADERS),
    "content-type": method === "HEAD" ? type : safeType,
    "content-disposition": disposition?.startsWith("attachment;") ? disposition : "attachment",
    "content-security-policy": DOWNLOAD_POLICY,
  };
}
