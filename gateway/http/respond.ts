/**
 * The S3 request pipeline: routing, authentication, dispatch to a handler, error responses and CORS
 * headers. It does not depend on a socket or an HTTP framework.
 */

import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { fieldsXml, writeXml, type XmlNode } from "../../client/s3/protocol/xml-writer.ts";
import { hasAction } from "../s3/access/actions.ts";
import { SESSION_TOKEN } from "../s3/auth/signers.ts";
import { toS3Error, unexpectedError } from "../s3/error-mapping.ts";
import { ApiCall, type Headers, type S3Response, xmlResponse } from "../s3/handlers/call.ts";
import { findTarget } from "../s3/handlers/find-object.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import { HANDLERS } from "../s3/handlers/operations.ts";
import { getCorsRules } from "../s3/handlers/stored-settings.ts";
import { readStsRequest, runSts, stsErrorXml } from "../s3/handlers/sts.ts";
import { serveWebsite } from "../s3/handlers/website.ts";
import { corsHeaders, preflightHeaders } from "../s3/protocol/cors.ts";
import { formatRequest, type HttpRequest } from "../s3/protocol/request.ts";
import { type Route, routeRequest } from "../s3/protocol/route.ts";
import { stubResponse } from "../s3/protocol/unimplemented.ts";
import {
  rejectUnsupportedHeaders,
  rejectUnsupportedQuery,
} from "../s3/protocol/unknown-requests.ts";
import { routeWebsite } from "../s3/protocol/website.ts";
import { isServiceError } from "../service-error.ts";
import type { Bucket } from "../store/buckets.ts";
import { toServiceError } from "../store/operation.ts";
import type { SwiftGateway } from "../swift/gateway.ts";
import { classifyRequest } from "../swift/route.ts";
import { runBulk } from "../ticket.ts";
import { dashboardPointer } from "./dashboard-access.ts";
import type { IncomingRequest, RequestIds } from "./incoming-request.ts";
import * as minio from "./minio.ts";
import { respondToSwift } from "./respond-swift.ts";
import { forwardRgwAdminCall, isRgwAdminCall } from "./rgw-admin.ts";
import { isStreamed, prefetchBody } from "./streamed-body.ts";

/** How long a 503 response may wait for the lookup of its bucket's CORS rules. */
const CORS_AFTER_503_MS = 1_000;

const BULK_OPERATIONS = new Set<Route["operation"]>([
  "ListBuckets",
  "ListObjects",
  "ListObjectsV2",
  "ListObjectVersions",
  "ListParts",
  "ListMultipartUploads",
  "DeleteObjects",
  "CompleteMultipartUpload",
]);

const ANONYMOUS = {
  accessKey: undefined,
  scheme: "anonymous",
  via: "header",
  signedAtMs: undefined,
  body: { type: "unsigned" },
} as const;

/** Handles one request. Never rejects: errors become error responses. */
export function respond(gateway: SwiftGateway, incoming: IncomingRequest): Promise<S3Response> {
  const target = classifyRequest(incoming.request, gateway);
  return target === undefined
    ? respondToS3(gateway, incoming)
    : respondToSwift(gateway, incoming, target);
}

async function respondToS3(gateway: Gateway, incoming: IncomingRequest): Promise<S3Response> {
  const { request, trace } = incoming;
  const startMs = gateway.clock.nowMs();
  let route: Route | undefined;
  let response: S3Response;
  let toErrorXml = errorXml;
  try {
    if (isRgwAdminCall(gateway, request)) return await forwardRgwAdminCall(gateway, incoming);
    const website = routeWebsite(request, gateway.websiteDomain());
    if (website === undefined) minio.rejectAdminClient(request);
    route = website ?? routeRequest(request, gateway.domains);
    if (minio.isProbe(request, route))
      return await minio.respondToProbe(gateway, route, incoming.ticket);
    if (trace !== undefined) trace.route = route;
    const isSts = route.operation === "STS";
    if (isSts) toErrorXml = stsErrorXml;
    if (incoming.isQueuedAfter503) throw new S3Error("SlowDown");
    if (isSts) {
      const sts = await readStsRequest(gateway, incoming);
      route = { ...route, operation: sts.action };
      if (trace !== undefined) trace.route = route;
      response = await runSts(gateway, sts, incoming);
    } else if (website !== undefined) {
      response = await dispatchWebsite(gateway, incoming, route);
    } else {
      response = await dispatch(gateway, incoming, route);
    }
    if (isStreamed(response.body)) {
      const body = await prefetchBody(response.body, createAbortReporter(gateway, incoming, route));
      response = { ...response, body };
    }
  } catch (cause) {
    // Any step can fail with an index error, for example if the cached bucket has been deleted.
    const error = minio.explainAdminFailure(request, toServiceError(cause, route?.key ?? ""));
    response = errorResponse(gateway, incoming, error, toErrorXml);
  }
  const { operation = "none" } = route ?? {};
  gateway.observe({
    operation,
    status: response.status,
    latencyMs: gateway.clock.nowMs() - startMs,
  });
  const { origin } = request.headers;
  if (origin === undefined || operation === "Preflight") return response;
  const cors = await new Promise<Headers>((resolve, reject) => {
    // The bucket record may be unavailable too; do not wait for a second timeout.
    const waitMs = incoming.isQueuedAfter503 ? 0 : CORS_AFTER_503_MS;
    if (response.status === 503) gateway.clock.after(waitMs, () => resolve({}));
    lookUpCorsHeaders(gateway, request, route).then(resolve, reject);
  });
  return { ...response, headers: { ...cors, ...response.headers } };
}

function createAbortReporter(
  gateway: Gateway,
  { request, ids, trace }: IncomingRequest,
  { operation }: Route,
) {
  return (error: unknown): void => {
    const message = `${formatRequest(request)}: response aborted after a failed read`;
    gateway.log.error(message, { error, ...ids });
    if (trace !== undefined) trace.errorCode = (toS3Error(error) ?? unexpectedError(error)).code;
    gateway.observe({ operation, isAborted: true });
  };
}

async function dispatch(
  gateway: Gateway,
  incoming: IncomingRequest,
  route: Route,
): Promise<S3Response> {
  const { request, body, ticket, trace } = incoming;
  const { operation } = route;
  if (operation === "Preflight") return await preflight(gateway, request, route);
  minio.rejectExtensions(request, route);
  rejectUnsupportedQuery(request, route);
  const nowMs = gateway.clock.wallMs();
  const { hostBucket } = route;
  const identity = gateway.authenticator.authenticate(request, { nowMs, hostBucket });
  const { accessKey, headers } = identity;
  if (operation === "ListBuckets" && accessKey === undefined) {
    const page = dashboardPointer(gateway, request);
    if (page !== undefined) return page;
  }
  const token = headers[SESSION_TOKEN];
  const user =
    accessKey === undefined ? undefined : gateway.signers.find(accessKey, token)?.holder.user;
  if (trace !== undefined) trace.user = user;
  const call = new ApiCall({
    gateway,
    request: headers === request.headers ? request : { ...request, headers },
    route,
    identity,
    user,
    ticket,
    body,
    nowMs,
    requestId: incoming.ids.requestId,
    trace,
  });
  // The call must be created before any wait, while its key and policies are those just verified.
  const delay = ticket.admit(user?.id);
  if (delay !== undefined) await delay;
  rejectUnsupportedHeaders(call.options.request, route);
  const handler = HANDLERS[operation];
  if (handler !== undefined) {
    const isBulk = BULK_OPERATIONS.has(operation);
    return await (isBulk ? runBulk(ticket, async () => handler(call)) : handler(call));
  }
  if (hasAction(operation)) await authorizeUnimplemented(call, route);
  const stub = stubResponse(operation, route.query);
  if (stub === undefined) throw new S3Error("NotImplemented");
  return xmlResponse(stub);
}

/** Ignores credentials and all S3 request headers. */
async function dispatchWebsite(
  gateway: Gateway,
  { request: original, body, ticket, trace }: IncomingRequest,
  route: Route,
): Promise<S3Response> {
  if (route.operation === "Preflight") return await preflight(gateway, original, route);
  const kept = Object.entries(original.headers).filter(([name]) => !name.startsWith("x-amz-"));
  const request = { ...original, headers: Object.fromEntries(kept) };
  const nowMs = gateway.clock.wallMs();
  const options = {
    gateway,
    request,
    route,
    identity: ANONYMOUS,
    user: undefined,
    ticket,
    body,
    nowMs,
    trace,
  };
  await ticket.admit(undefined);
  return await serveWebsite(new ApiCall(options));
}

/** Unimplemented operations are authorized too, so that their responses disclose nothing. */
async function authorizeUnimplemented(call: ApiCall, { operation, key }: Route): Promise<void> {
  const isObjectOperation = key !== undefined && operation !== "AppendObject";
  await (isObjectOperation ? findTarget(call) : call.authorizeBucket());
}

async function preflight(
  gateway: Gateway,
  request: HttpRequest,
  route: Route,
): Promise<S3Response> {
  const bucket = await findBucket(gateway, request, route);
  const rules = bucket && getCorsRules(bucket);
  const configured = rules?.length === 0 ? undefined : rules;
  return { status: 200, headers: preflightHeaders(configured, request) };
}

async function lookUpCorsHeaders(
  gateway: Gateway,
  request: HttpRequest,
  route: Route | undefined,
): Promise<Headers> {
  const bucket = route && (await findBucket(gateway, request, route).catch(() => undefined));
  return bucket === undefined ? {} : corsHeaders(getCorsRules(bucket), request);
}

async function findBucket(
  { buckets, signers }: Gateway,
  request: HttpRequest,
  { bucket: name, tenant, query }: Route,
): Promise<Bucket | undefined> {
  if (name === undefined) return undefined;
  const token =
    request.headers[SESSION_TOKEN] ?? query.get("X-Amz-Security-Token") ?? query.get(SESSION_TOKEN);
  const parentKey = token === undefined ? undefined : signers.openToken(token)?.parentKey;
  const accessKey = parentKey ?? unverifiedAccessKey(request, query);
  const user = tenant === undefined ? signers.findParent(accessKey) : undefined;
  return await buckets.get({ name, tenant: tenant ?? user?.user.tenant ?? "" });
}

/**
 * Extracts the unverified access key, to find the tenant for a CORS lookup. Preflight requests are
 * not signed. Naming another user's key reveals only the bucket's CORS configuration.
 */
function unverifiedAccessKey(
  { headers: { authorization = "" } }: HttpRequest,
  query: Route["query"],
): string {
  const inQuery = query.get("X-Amz-Credential")?.split("/", 1)[0] ?? query.get("AWSAccessKeyId");
  const [, inHeader = ""] = /(?:Credential=|^AWS )([^/:,]+)/.exec(authorization) ?? [];
  return inQuery ?? inHeader;
}

/** Unexpected errors become InternalError or SlowDown; only the log shows their cause. */
function errorResponse(
  { log }: Gateway,
  { request, ids, trace }: IncomingRequest,
  cause: unknown,
  toXml = errorXml,
): S3Response {
  const expected = toS3Error(cause);
  const s3Error = expected ?? unexpectedError(cause);
  const { status, headers } = s3Error;
  if (trace !== undefined) trace.errorCode = s3Error.code;
  if (status >= 500 && status !== 501 && !isServiceError(cause, "THROTTLED")) {
    log.error(`${formatRequest(request)}: ${s3Error.message}`, {
      error: expected ?? cause,
      ...ids,
    });
  }
  if (request.method === "HEAD" || status === 304) return { status, headers };
  const body = writeXml(toXml(s3Error, ids));
  return { status, headers: { "content-type": "application/xml", ...headers }, body };
}

export function errorXml(error: S3Error, { requestId, hostId }: RequestIds): XmlNode {
  const fields = { Code: error.code, Message: error.message, ...error.details };
  return ["Error", fieldsXml({ ...fields, RequestId: requestId, HostId: hostId })];
}
