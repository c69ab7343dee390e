/** The Swift request pipeline: the counterpart of respond.ts for requests that belong to Swift. */
import type { Headers, S3Response } from "../s3/handlers/call.ts";
import { formatRequest } from "../s3/protocol/request.ts";
import { isServiceError } from "../service-error.ts";
import type { SwiftRequest } from "../swift/call.ts";
import { corsHeaders } from "../swift/cors.ts";
import { dispatch } from "../swift/dispatch.ts";
import type { SwiftGateway } from "../swift/gateway.ts";
import { routeStorageRequest, type ServiceOperation, type SwiftRoute } from "../swift/route.ts";
import { SERVICE_HANDLERS } from "../swift/services.ts";
import { SwiftError, toSwiftError } from "../swift/swift-error.ts";
import type { IncomingRequest } from "./incoming-request.ts";
import { isStreamed, prefetchBody } from "./streamed-body.ts";

/** Never rejects: errors become error responses. */
export async function respondToSwift(
  gateway: SwiftGateway,
  incoming: IncomingRequest,
  target: ServiceOperation | "storage",
): Promise<S3Response> {
  const { request, body, ids, ticket, trace } = incoming;
  if (ticket.source !== undefined) ticket.source.protocol = "swift";
  const startMs = gateway.clock.nowMs();
  const nowMs = gateway.clock.wallMs();
  let operation = target === "storage" ? "none" : `Swift${target}`;
  let routed: SwiftRequest | undefined;
  let response: S3Response;
  try {
    // Load balancers use /healthcheck for S3 too.
    if (!gateway.swift.isEnabled() && target !== "Healthcheck") {
      throw new SwiftError(403, "The Swift API is turned off on this cluster. Use S3.");
    }
    const route = target === "storage" ? routeStorageRequest(request) : undefined;
    if (route !== undefined) operation = `Swift${route.operation}`;
    if (trace !== undefined) trace.route = toTracedRoute(operation, route);
    if (incoming.isQueuedAfter503) throw new SwiftError(503, "Please reduce your request rate.");
    routed = route && { gateway, request, route, body, ticket, nowMs, requestId: ids.requestId };
    response =
      routed === undefined
        ? SERVICE_HANDLERS[target as ServiceOperation](gateway, request)
        : await dispatch(routed, trace);
    if (isStreamed(response.body)) {
      const onError = (error: unknown): void => {
        const message = `${formatRequest(request)}: response aborted after a failed read`;
        gateway.log.error(message, { error, ...ids });
        gateway.observe({ operation, isAborted: true });
      };
      response = { ...response, body: await prefetchBody(response.body, onError) };
    }
  } catch (error) {
    response = errorResponse(gateway, incoming, toSwiftError(error));
  }
  const { status } = response;
  gateway.observe({ operation, status, latencyMs: gateway.clock.nowMs() - startMs });
  const { origin } = request.headers;
  // After a server error, looking up the container could wait for a second timeout.
  const cors =
    origin !== undefined && routed !== undefined && request.method !== "OPTIONS" && status < 500
      ? await corsHeaders(routed, response).catch(() => undefined)
      : undefined;
  const headers = Object.assign(commonHeaders(ids.requestId, nowMs), cors, response.headers);
  return response.body === undefined
    ? { status, headers }
    : { status, headers, body: response.body };
}

/** Swift's transaction ID is "tx", 21 hex digits, a hyphen and the time. */
function commonHeaders(requestId: string, nowMs: number): Headers {
  const time = Math.floor(nowMs / 1_000).toString(16);
  const id = `tx${requestId.padStart(21, "0")}-${time.padStart(10, "0")}`;
  return {
    "content-type": "text/plain; charset=utf-8",
    "x-trans-id": id,
    "x-openstack-request-id": id,
  };
}

/** Omits the query, which may contain a TempURL signature (invariant G11). */
function toTracedRoute(operation: string, route: SwiftRoute | undefined) {
  const versionId = route?.query.get("version-id");
  const query = new Map(versionId === undefined ? [] : [["versionId", versionId]]);
  return { operation, bucket: route?.container || undefined, key: route?.key || undefined, query };
}

function errorResponse(
  { log }: SwiftGateway,
  { request, ids }: IncomingRequest,
  { status, headers, message, cause }: SwiftError,
): S3Response {
  if (status >= 500 && status !== 501 && !isServiceError(cause, "THROTTLED")) {
    log.error(`${formatRequest(request)}: ${message}`, { error: cause, ...ids });
  }
  if (status === 304) return { status, headers };
  if (request.method === "HEAD") return { status, headers: { "content-length": "0", ...headers } };
  return {
    status,
    headers: { "x-content-type-options": "nosniff", ...headers },
    body: message,
  };
}
