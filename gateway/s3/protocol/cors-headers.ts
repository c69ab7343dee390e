/** What a browser hears of a bucket's CORS rules. The first one that fits counts. */
import type { CorsRule } from "./cors.ts";
import type { HttpRequest } from "./http-request.ts";
import { S3Error } from "./s3-error.ts";

/** A request that names more headers matches no rule: each one is compared with every pattern. */
const REQUESTED_HEADERS_MAX = 100;

/** For every answer, also a refusal: without them a page cannot read why. */
export function corsHeaders(
  rules: readonly CorsRule[],
  { method, headers }: HttpRequest,
): Readonly<Record<string, string>> {
  if (rules.length === 0) return {};
  const { origin, "access-control-request-method": asked = method } = headers;
  const rule = origin === undefined ? undefined : findRule(rules, headers, { origin, asked });
  // Also where nothing is allowed, or a cache would give this answer to those who would be.
  const vary = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
  return { ...(rule && origin !== undefined ? allowed(rule, headers, origin) : {}), vary };
}

/** Before it lets a page send anything but simple requests, a browser asks. Rules are undefined if the bucket has none. */
export function preflightHeaders(
  rules: readonly CorsRule[] | undefined,
  request: HttpRequest,
): Readonly<Record<string, string>> {
  const { origin, "access-control-request-method": asked } = request.headers;
  if (!origin) {
    throw new S3Error("BadRequest", "Insufficient information. Origin request header needed.");
  }
  if (!asked) throw new S3Error("BadRequest", "Invalid Access-Control-Request-Method: null");
  if (rules === undefined) throw refused("CORS is not enabled for this bucket.", asked);
  const answer = corsHeaders(rules, request);
  if ("access-control-allow-origin" in answer) return answer;
  throw refused(
    "This CORS request is not allowed. This is usually because the evaluation of Origin, request method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec.",
    asked,
  );
}

function refused(reason: string, method: string): S3Error {
  return new S3Error("AccessForbidden", `CORSResponse: ${reason}`, { details: { Method: method } });
}

function findRule(
  rules: readonly CorsRule[],
  headers: HttpRequest["headers"],
  { origin, asked }: { readonly origin: string; readonly asked: string },
): CorsRule | undefined {
  const wanted = requestedHeaders(headers);
  if (wanted.length > REQUESTED_HEADERS_MAX) return undefined;
  return rules.find(
    (rule) =>
      rule.methods.some((method) => method === asked) &&
      rule.origins.some((pattern) => fits(pattern, origin)) &&
      wanted.every((name) => rule.headers.some((pattern) => fits(pattern.toLowerCase(), name))),
  );
}

function allowed(rule: CorsRule, headers: HttpRequest["headers"], origin: string) {
  const isForAll = rule.origins.includes("*");
  const wanted = requestedHeaders(headers);
  return {
    "access-control-allow-origin": isForAll ? "*" : origin,
    "access-control-allow-methods": rule.methods.join(", "),
    ...(wanted.length > 0 ? { "access-control-allow-headers": wanted.join(", ") } : {}),
    ...(rule.exposedHeaders.length > 0
      ? { "access-control-expose-headers": rule.exposedHeaders.join(", ") }
      : {}),
    ...(rule.maxAgeSeconds === undefined
      ? {}
      : { "access-control-max-age": String(rule.maxAgeSeconds) }),
    ...(isForAll ? {} : { "access-control-allow-credentials": "true" }),
  };
}

function requestedHeaders(headers: HttpRequest["headers"]): readonly string[] {
  const { "access-control-request-headers": names = "" } = headers;
  const wanted = names.split(",").map((name) => name.trim().toLowerCase());
  return wanted.filter((name) => name !== "");
}

function fits(pattern: string, text: string): boolean {
  const [before = "", after] = pattern.split("*");
  if (after === undefined) return text === pattern;
  const isLongEnough = text.length >= before.length + after.length;
  return isLongEnough && text.startsWith(before) && text.endsWith(after);
}
