/** From a request to its answer: who sent it, what it asks for, and what S3 says if something is wrong with it. */
import type { Readable } from "node:stream";
import { isClusterError } from "../../cluster/base/error.ts";
import { hasAction } from "../s3/access/actions.ts";
import { type Answer, document, type Headers } from "../s3/handlers/answer.ts";
import { corsOf } from "../s3/handlers/bucket-facts.ts";
import { Call } from "../s3/handlers/call.ts";
import { findObject } from "../s3/handlers/found-object.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import { HANDLERS } from "../s3/handlers/operations.ts";
import { writeRefusal } from "../s3/handlers/write-refusal.ts";
import { corsHeaders, preflightHeaders } from "../s3/protocol/cors-headers.ts";
import { errorXml, type RequestIds } from "../s3/protocol/error-xml.ts";
import { fixedAnswer } from "../s3/protocol/fixed-answer.ts";
import type { HttpRequest } from "../s3/protocol/http-request.ts";
import { type Route, routeOf } from "../s3/protocol/route.ts";
import { S3Error } from "../s3/protocol/s3-error.ts";
import { writeXml } from "../s3/xml/xml-writer.ts";
import type { Bucket } from "../store/buckets.ts";
import { isStreamed, prefetchBody } from "./streamed-body.ts";

/** How long a 503 response waits for the CORS rules of its bucket. */
const CORS_AFTER_503_MS = 1_000;

export interface Arrived {
  readonly request: HttpRequest;
  readonly body: Readable;
  readonly ids: RequestIds;
  /** The request was pipelined behind one that got a 503, and fails without another timeout. */
  readonly isBehind503?: boolean;
}

/** Never rejects. */
export async function respond(gateway: Gateway, arrived: Arrived): Promise<Answer> {
  const { request } = arrived;
  const startMs = gateway.clock.nowMs();
  let route: Route | undefined;
  let answer: Answer;
  try {
    route = routeOf(request, gateway.domains);
    if (arrived.isBehind503) throw new S3Error("SlowDown");
    answer = await answerTo(gateway, arrived, route);
    if (isStreamed(answer.body)) {
      const body = await prefetchBody(answer.body, abortReporter(gateway, arrived, route));
      answer = { ...answer, body };
    }
  } catch (error) {
    // Of any step on the way: a bucket can go while a request is under way, or be known here for a moment longer.
    answer = refusal(gateway, arrived, writeRefusal(error, route?.key ?? ""));
  }
  const { operation = "none" } = route ?? {};
  gateway.observe({ operation, status: answer.status, ms: gateway.clock.nowMs() - startMs });
  const { origin } = request.headers;
  if (origin === undefined || operation === "Preflight") return answer;
  const cors = await new Promise<Headers>((resolve, reject) => {
    // The bucket record may be unavailable too; do not wait for a second timeout.
    const waitMs = arrived.isBehind503 ? 0 : CORS_AFTER_503_MS;
    if (answer.status === 503) gateway.clock.after(waitMs, () => resolve({}));
    crossOrigin(gateway, request, route).then(resolve, reject);
  });
  return { ...answer, headers: { ...cors, ...answer.headers } };
}

function abortReporter(gateway: Gateway, { request, ids }: Arrived, { operation }: Route) {
  return (error: unknown): void => {
    const message = `${request.method} ${request.rawPath}: response aborted after a failed read`;
    gateway.log.error(message, { error, ...ids });
    gateway.observe({ operation, isAborted: true });
  };
}

async function answerTo(gateway: Gateway, arrived: Arrived, route: Route): Promise<Answer> {
  const { request, body } = arrived;
  const { operation } = route;
  if (operation === "Preflight") return await preflight(gateway, request, route);
  const nowMs = gateway.clock.wallMs();
  const { hostBucket } = route;
  const identity = gateway.authenticator.authenticate(request, { nowMs, hostBucket });
  const { accessKey, headers } = identity;
  const user = accessKey === undefined ? undefined : gateway.users.byAccessKey(accessKey)?.user;
  const call = new Call({
    gateway,
    request: { ...request, headers },
    route,
    identity,
    user,
    body,
    nowMs,
  });
  const handler = HANDLERS[operation];
  if (handler !== undefined) return await handler(call);
  if (hasAction(operation)) await checkAllowed(call, route);
  const fixed = fixedAnswer(operation, route.query);
  if (fixed === undefined) throw new S3Error("NotImplemented");
  return "document" in fixed ? document(fixed.document) : fixed;
}

/** Also what is not built is answered only to those who might do it. */
async function checkAllowed(call: Call, { operation, key }: Route): Promise<void> {
  const isAboutObject = key !== undefined && operation !== "AppendObject";
  if (!isAboutObject) {
    await call.allowedBucket();
    return;
  }
  const { versionId, action } = call;
  await findObject(call, { bucket: await call.bucket(), key, versionId }, action);
}

async function preflight(gateway: Gateway, request: HttpRequest, route: Route): Promise<Answer> {
  const bucket = await bucketOf(gateway, request, route);
  const rules = bucket && corsOf(bucket);
  const known = rules?.length === 0 ? undefined : rules;
  return { status: 200, headers: preflightHeaders(known, request) };
}

async function crossOrigin(
  gateway: Gateway,
  request: HttpRequest,
  route: Route | undefined,
): Promise<Headers> {
  const bucket = route && (await bucketOf(gateway, request, route).catch(() => undefined));
  return bucket === undefined ? {} : corsHeaders(corsOf(bucket), request);
}

async function bucketOf(
  { buckets, users }: Gateway,
  request: HttpRequest,
  { bucket: name, tenant, query }: Route,
): Promise<Bucket | undefined> {
  if (name === undefined) return undefined;
  const user = tenant === undefined ? users.byAccessKey(claimedKey(request, query)) : undefined;
  return await buckets.get({ name, tenant: tenant ?? user?.user.tenant ?? "" });
}

/**
 * Browsers ask by the URL that a page will use, without signing that. Whoever names another's key learns no more than that the bucket
 * has rules for pages.
 */
function claimedKey(
  { headers: { authorization = "" } }: HttpRequest,
  query: Route["query"],
): string {
  const inQuery = query.get("X-Amz-Credential")?.split("/", 1)[0] ?? query.get("AWSAccessKeyId");
  const [, inHeader = ""] = /(?:Credential=|^AWS )([^/:,]+)/.exec(authorization) ?? [];
  return inQuery ?? inHeader;
}

/** What the client can do something about it hears; of everything else the log has the cause. */
function refusal({ log }: Gateway, { request, ids }: Arrived, error: unknown): Answer {
  const known = error instanceof S3Error ? error : asS3Error(error);
  const { status, headers } = known;
  if (status >= 500 && known.code !== "NotImplemented") {
    log.error(`${request.method} ${request.rawPath}: ${known.message}`, { error, ...ids });
  }
  if (request.method === "HEAD" || status === 304) return { status, headers };
  const body = writeXml(errorXml(known, ids));
  return { status, headers: { "content-type": "application/xml", ...headers }, body };
}

function asS3Error(cause: unknown): S3Error {
  const isBusy =
    isClusterError(cause) && ["TIMEOUT", "OVERLOADED", "INTERRUPTED"].includes(cause.code);
  return new S3Error(isBusy ? "SlowDown" : "InternalError", undefined, { cause });
}
