import { describe, expect, test } from "vitest";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import {
  type CorsRule,
  corsHeaders,
  corsRules,
  corsXml,
  preflightHeaders,
  readCors,
} from "../../../../gateway/s3/protocol/cors.ts";
import { expectXml, requestOf, withCode } from "./fixture.ts";

const RULE = `
  <ID>one</ID>
  <AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod>
  <AllowedOrigin>*.get</AllowedOrigin>
  <AllowedHeader>x-amz-*</AllowedHeader>
  <ExposeHeader>etag</ExposeHeader>
  <MaxAgeSeconds>3000</MaxAgeSeconds>`;
const MINIMAL_RULE = "<AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin>";
const bodyOf = (...rules: readonly string[]) =>
  `<CORSConfiguration xmlns>${rules.map((rule) => `<CORSRule>${rule}</CORSRule>`).join("")}</CORSConfiguration>`;

test("round-trips rules through XML and the codec", () => {
  const body = bodyOf(RULE, MINIMAL_RULE);
  const rules = readCors(body.replace(" xmlns", ""));
  expectXml(corsXml(rules), body);
  expect(decode(corsRules, encode(corsRules, rules))).toEqual(rules);
});

test.each([
  ["MalformedXML", bodyOf()],
  ["MalformedXML", bodyOf(...new Array(101).fill(MINIMAL_RULE))],
  ["MalformedXML", bodyOf("<AllowedMethod>GET</AllowedMethod>")],
  ["MalformedXML", bodyOf(`${MINIMAL_RULE}<MaxAgeSeconds>-1</MaxAgeSeconds>`)],
  ["InvalidRequest", bodyOf(`${MINIMAL_RULE}<AllowedMethod>PATCH</AllowedMethod>`)],
  ["InvalidRequest", bodyOf(`${MINIMAL_RULE}<AllowedOrigin>*.*</AllowedOrigin>`)],
  ["InvalidRequest", bodyOf(`${MINIMAL_RULE}<ExposeHeader>x-*</ExposeHeader>`)],
])("rejects a configuration with %s: %s", (code, body) => {
  expect(() => readCors(body.replace(" xmlns", ""))).toThrow(withCode(code));
});

function rule(method: "GET" | "PUT", origin: string, more: Partial<CorsRule> = {}): CorsRule {
  return { methods: [method], origins: [origin], headers: [], exposedHeaders: [], ...more };
}

const RULES = [
  rule("GET", "*suffix"),
  rule("GET", "start*end"),
  rule("GET", "prefix*"),
  rule("PUT", "*.put"),
];

/** Returns the allowed origin and methods as one string, or undefined. */
function allowedBy(headers: Readonly<Record<string, string>>): string | undefined {
  const { "access-control-allow-origin": origin, "access-control-allow-methods": methods } =
    headers;
  return origin && `${origin} ${methods}`;
}

describe("actual requests", () => {
  test.each([
    ["GET", "", undefined, undefined],
    ["GET", "", "foo.suffix", "foo.suffix GET"],
    ["GET", "", "foo.bar", undefined],
    ["GET", "", "foo.suffix.get", undefined],
    ["GET", "", "startend", "startend GET"],
    ["GET", "", "start12end", "start12end GET"],
    ["GET", "", "0start12end", undefined],
    ["GET", "", "star", undefined],
    ["GET", "", "prefix", "prefix GET"],
    ["GET", "", "bla.prefix", undefined],
    ["PUT", "", "foo.suffix", undefined],
    ["PUT", "", "foo.put", "foo.put PUT"],
    // Access-Control-Request-Method takes precedence over the request's own method.
    ["PUT", "GET", "foo.suffix", "foo.suffix GET"],
    ["PUT", "DELETE", "foo.suffix", undefined],
  ])(
    'a %s request (requested method "%s") from %s is granted %s',
    (method, requestedMethod, origin, allowed) => {
      const headers = {
        ...(origin === undefined ? {} : { origin }),
        ...(requestedMethod === "" ? {} : { "access-control-request-method": requestedMethod }),
      };
      const result = corsHeaders(RULES, requestOf(`${method} /abc/a`, headers));
      expect(allowedBy(result)).toBe(allowed);
      expect(result).toHaveProperty("vary");
    },
  );

  test("get no CORS headers from a bucket without rules", () => {
    expect(corsHeaders([], requestOf("GET /abc", { origin: "a" }))).toEqual({});
  });
});

describe("preflight requests", () => {
  const preflight = (rules: readonly CorsRule[] | undefined, headers: Record<string, string>) =>
    preflightHeaders(rules, requestOf("OPTIONS /abc/a", headers));
  const preflightRequest = { origin: "foo.put", "access-control-request-method": "PUT" };

  test("get all headers of the matching rule", () => {
    const all = rule("PUT", "*.put", {
      headers: ["X-Amz-*"],
      exposedHeaders: ["etag", "x-a"],
      maxAgeSeconds: 5,
    });
    const requestedHeaders = { "access-control-request-headers": "x-amz-date, X-AMZ-Meta-a" };
    expect(preflight([all], { ...preflightRequest, ...requestedHeaders })).toEqual({
      "access-control-allow-origin": "foo.put",
      "access-control-allow-methods": "PUT",
      "access-control-allow-headers": "x-amz-date, x-amz-meta-a",
      "access-control-expose-headers": "etag, x-a",
      "access-control-max-age": "5",
      "access-control-allow-credentials": "true",
      vary: "Origin, Access-Control-Request-Headers, Access-Control-Request-Method",
    });
  });

  test("get * and no credentials from a wildcard origin", () => {
    const headers = preflight([rule("PUT", "*")], preflightRequest);
    expect(allowedBy(headers)).toBe("* PUT");
    expect(headers).not.toHaveProperty("access-control-allow-credentials");
  });

  test.each([
    ["without an origin", RULES, {}, "BadRequest"],
    ["without a method", RULES, { origin: "foo.put" }, "BadRequest"],
    ["for a bucket without rules", undefined, preflightRequest, "AccessForbidden"],
    ["that match no rule", RULES, { ...preflightRequest, origin: "foo.suffix" }, "AccessForbidden"],
    [
      "for a header that is not allowed",
      RULES,
      { ...preflightRequest, "access-control-request-headers": "x-amz-meta-header2" },
      "AccessForbidden",
    ],
  ])("%s are rejected", (_, rules, headers, code) => {
    expect(() => preflight(rules, headers)).toThrow(withCode(code));
  });
});
