/**
 * Streams the dashboard's S3 requests to a gateway, so that a browser needs to reach and trust only
 * one port (invariant A21).
 *
 * Downloads and media elements cannot send the session's secret in a header (see access.ts). A
 * relay URL therefore has a *ticket*: that secret and one S3 request, encrypted. It works only
 * together with the session's cookie. `POST /v1/s3/presigned-urls` in bucket-routes.ts issues it.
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
/** Only these headers reach the gateway. Never add the cookie, which is half of the session. */
const REQUEST_HEADERS =
  /^(?:content-(?:length|type)|if-(?:match|none-match|range)|range|user-agent|x-kelp-bucket-id)$/;
/** Only these headers reach the browser, so a gateway can neither redirect nor set a cookie. */
const RESPONSE_HEADERS =
  /^(?:accept-ranges|content-(?:encoding|length|range)|etag|last-modified|x-amz-.*|x-kelp-bucket-id)$/;
const MEDIA_TYPE = /^(?:image|audio|video)\/[\w.+-]+/;

export const s3Relay: FastifyPluginAsync<RouteContext> = async (scope, routes) => {
  const { context, access } = routes;
  // The user ID of each transfer in progress.
  const usersBySocket = new Map<Duplex, string>();
  // An upload may outlast the server's request timeout, which Node reports as a client error. Wrap
  // Fastify's listener, so that it ignores this timeout during a transfer.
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
  // Leave the body unread, so that the handler can stream it.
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
      // `Access` compares the ticket with the cookie only for a session, so refuse callers with
      // keys.
      if (session === undefined) throw accessDenied("Only the dashboard can use this URL.");
      // Refuse chunked bodies. Node would forward the body of a GET without framing, and the
      // gateway would parse it as another request.
      if (body.headers["transfer-encoding"]) throw usageError("The body needs a Content-Length.");
      const ownRelays = [...usersBySocket.values()].filter((id) => id === user.id);
      if (ownRelays.length >= MAX_RELAYS_PER_USER)
        throw new OperationError("OVERLOADED", "Too many transfers are in progress. Try again.");
      const signal = abortOnClose(reply);
      signal.throwIfAborted();
      usersBySocket.set(socket, user.id);
      // End the transfer if the caller loses access (invariant A18). The gateway checks only the
      // signing key, which can be another user's. Errors other than DENIED mean that the monitors
      // are unreachable, and the transfer then continues like any S3 request.
      const stopWatching = context.callers.accountOf(caller).watch(({ code }) => {
        if (code === "DENIED") socket.destroy();
      });
      signal.addEventListener("abort", () => {
        stopWatching();
        usersBySocket.delete(socket);
        // Discard the rest of the body: a browser reads an early error only after sending it all.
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
    // A HEAD response has no body to execute, so it can report the object's real type.
    "content-type": method === "HEAD" ? type : safeType,
    "content-disposition": disposition?.startsWith("attachment;") ? disposition : "attachment",
    "content-security-policy": DOWNLOAD_POLICY,
  };
}
