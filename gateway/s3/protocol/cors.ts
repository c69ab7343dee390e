/** CORS: a bucket's configuration as XML, and the response headers that its rules produce. */

import { isValidHeaderValue } from "../../../client/s3/protocol/object-headers.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import {
  checkChildren,
  childrenNamed,
  leafText,
  malformedXml,
  optionalText,
  readXml,
  type XmlElement,
  type XmlSource,
} from "../../../client/s3/protocol/xml-reader.ts";
import { optionalNode, type XmlNode } from "../../../client/s3/protocol/xml-writer.ts";
import {
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../../cluster/wire/codec.ts";
import type { HttpRequest } from "./request.ts";

/** Maximum configuration size, as in Amazon S3. It also bounds the cost of matching a request. */
export const MAX_CORS_BYTES = 64 << 10;
const MAX_RULES = 100;
const MAX_ENTRIES = 100;
const MAX_ID_LENGTH = 255;
const METHODS = ["GET", "PUT", "HEAD", "POST", "DELETE"] as const;

const corsRule = record({
  id: optional(str),
  /** Origins and headers may each contain one "*" wildcard. */
  origins: list(str, { max: MAX_ENTRIES }),
  methods: list(oneOf(...METHODS), { max: METHODS.length }),
  headers: list(str, { max: MAX_ENTRIES }),
  exposedHeaders: list(str, { max: MAX_ENTRIES }),
  maxAgeSeconds: optional(u53),
});
export type CorsRule = TypeOf<typeof corsRule>;
export const corsRules = list(corsRule, { max: MAX_RULES });

export function readCors(body: XmlSource): readonly CorsRule[] {
  const root = readXml(body, "CORSConfiguration");
  checkChildren(root, "CORSRule");
  const rules = childrenNamed(root, "CORSRule");
  if (rules.length === 0 || rules.length > MAX_RULES) {
    throw malformedXml(`The configuration must have between 1 and ${MAX_RULES} rules.`);
  }
  return rules.map(readRule);
}

const ELEMENTS = [
  "ID",
  "AllowedOrigin",
  "AllowedMethod",
  "AllowedHeader",
  "ExposeHeader",
  "MaxAgeSeconds",
];

function readRule(rule: XmlElement): CorsRule {
  checkChildren(rule, ...ELEMENTS);
  const origins = readPatterns(rule, "AllowedOrigin");
  const methods = readTexts(rule, "AllowedMethod").map(readMethod);
  if (origins.length === 0 || methods.length === 0) {
    throw malformedXml("Each CORSRule must have an AllowedOrigin and an AllowedMethod.");
  }
  const id = optionalText(rule, "ID");
  if (id !== undefined && id.length > MAX_ID_LENGTH) {
    throw new S3Error(
      "InvalidArgument",
      `ID length should not exceed allowed limit of ${MAX_ID_LENGTH}`,
    );
  }
  const exposedHeaders = readTexts(rule, "ExposeHeader");
  const withWildcard = exposedHeaders.find((header) => header.includes("*"));
  if (withWildcard !== undefined) {
    throw new S3Error("InvalidRequest", `ExposeHeader "${withWildcard}" contains wildcard.`);
  }
  const invalid = exposedHeaders.find((header) => !isValidHeaderValue(header));
  if (invalid !== undefined) {
    throw new S3Error("InvalidRequest", `ExposeHeader "${invalid}" contains invalid characters.`);
  }
  const maxAge = optionalText(rule, "MaxAgeSeconds")?.trim();
  if (maxAge !== undefined && !/^\d{1,10}$/.test(maxAge)) {
    throw malformedXml("MaxAgeSeconds must be a non-negative integer.");
  }
  return {
    id,
    origins,
    methods: [...new Set(methods)],
    headers: readPatterns(rule, "AllowedHeader"),
    exposedHeaders,
    maxAgeSeconds: maxAge === undefined ? undefined : Number(maxAge),
  };
}

function readMethod(text: string): (typeof METHODS)[number] {
  const method = METHODS.find((known) => known === text);
  if (method !== undefined) return method;
  const reason = `Found unsupported HTTP method in CORS config. Unsupported method is ${text}`;
  throw new S3Error("InvalidRequest", reason);
}

function readPatterns(rule: XmlElement, name: string): readonly string[] {
  const found = readTexts(rule, name);
  const withWildcard = found.find((pattern) => pattern.split("*").length > 2);
  if (withWildcard === undefined) return found;
  throw new S3Error(
    "InvalidRequest",
    `${name} "${withWildcard}" can not have more than one wildcard.`,
  );
}

function readTexts(rule: XmlElement, name: string): readonly string[] {
  const found = childrenNamed(rule, name);
  if (found.length > MAX_ENTRIES) {
    throw malformedXml(`A CORSRule can have at most ${MAX_ENTRIES} ${name} elements.`);
  }
  return found.map((element) => leafText(element).trim());
}

export function corsXml(rules: readonly CorsRule[]): XmlNode {
  return ["CORSConfiguration", rules.map(ruleXml)];
}

function ruleXml(rule: CorsRule): XmlNode {
  const each = (name: string, values: readonly string[]) =>
    values.map((value): XmlNode => [name, value]);
  const content = [
    ...optionalNode("ID", rule.id),
    ...each("AllowedMethod", rule.methods),
    ...each("AllowedOrigin", rule.origins),
    ...each("AllowedHeader", rule.headers),
    ...each("ExposeHeader", rule.exposedHeaders),
    ...optionalNode("MaxAgeSeconds", rule.maxAgeSeconds),
  ];
  return ["CORSRule", content];
}

/**
 * Maximum names in Access-Control-Request-Headers, which bounds the cost of matching. A request
 * with more matches no rule.
 */
const MAX_REQUESTED_HEADERS = 100;

/**
 * Returns the CORS headers of the first matching rule. Error responses need them too, or browsers
 * hide the error from scripts.
 */
export function corsHeaders(
  rules: readonly CorsRule[],
  { method, headers }: HttpRequest,
): Readonly<Record<string, string>> {
  if (rules.length === 0) return {};
  const { origin, "access-control-request-method": requestedMethod = method } = headers;
  const rule =
    origin === undefined ? undefined : findRule(rules, headers, { origin, requestedMethod });
  // Sent even if no rule matches, so that caches do not reuse the response for another origin.
  const vary = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";
  return { ...(rule && origin !== undefined ? allowHeaders(rule, headers, origin) : {}), vary };
}

/** Evaluates a preflight (OPTIONS) request. `rules` is undefined if CORS is not configured. */
export function preflightHeaders(
  rules: readonly CorsRule[] | undefined,
  request: HttpRequest,
): Readonly<Record<string, string>> {
  const { origin, "access-control-request-method": requestedMethod } = request.headers;
  if (!origin) {
    throw new S3Error("BadRequest", "Insufficient information. Origin request header needed.");
  }
  if (!requestedMethod)
    throw new S3Error("BadRequest", "Invalid Access-Control-Request-Method: null");
  if (rules === undefined)
    throw preflightError("CORS is not enabled for this bucket.", requestedMethod);
  const responseHeaders = corsHeaders(rules, request);
  if ("access-control-allow-origin" in responseHeaders) return responseHeaders;
  throw preflightError(
    "This CORS request is not allowed. This is usually because the evaluation of Origin, request method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the resource's CORS spec.",
    requestedMethod,
  );
}

function preflightError(reason: string, method: string): S3Error {
  return new S3Error("AccessForbidden", `CORSResponse: ${reason}`, { details: { Method: method } });
}

function findRule(
  rules: readonly CorsRule[],
  headers: HttpRequest["headers"],
  { origin, requestedMethod }: { readonly origin: string; readonly requestedMethod: string },
): CorsRule | undefined {
  const requested = requestedHeaders(headers);
  if (requested.length > MAX_REQUESTED_HEADERS) return undefined;
  return rules.find(
    (rule) =>
      rule.methods.some((method) => method === requestedMethod) &&
      rule.origins.some((pattern) => matchesPattern(pattern, origin)) &&
      requested.every((name) =>
        rule.headers.some((pattern) => matchesPattern(pattern.toLowerCase(), name)),
      ),
  );
}

function allowHeaders(rule: CorsRule, headers: HttpRequest["headers"], origin: string) {
  const allowsAnyOrigin = rule.origins.includes("*");
  const requested = requestedHeaders(headers);
  return {
    "access-control-allow-origin": allowsAnyOrigin ? "*" : origin,
    "access-control-allow-methods": rule.methods.join(", "),
    ...(requested.length > 0 ? { "access-control-allow-headers": requested.join(", ") } : {}),
    ...(rule.exposedHeaders.length > 0
      ? { "access-control-expose-headers": rule.exposedHeaders.join(", ") }
      : {}),
    ...(rule.maxAgeSeconds === undefined
      ? {}
      : { "access-control-max-age": String(rule.maxAgeSeconds) }),
    ...(allowsAnyOrigin ? {} : { "access-control-allow-credentials": "true" }),
  };
}

function requestedHeaders(headers: HttpRequest["headers"]): readonly string[] {
  const { "access-control-request-headers": names = "" } = headers;
  const requested = names.split(",").map((name) => name.trim().toLowerCase());
  return requested.filter((name) => name !== "");
}

function matchesPattern(pattern: string, text: string): boolean {
  const [before = "", after] = pattern.split("*");
  if (after === undefined) return text === pattern;
  const isLongEnough = text.length >= before.length + after.length;
  return isLongEnough && text.startsWith(before) && text.endsWith(after);
}
