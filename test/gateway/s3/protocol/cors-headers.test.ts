import { describe, expect, test } from "vitest";
import type { CorsRule } from "../../../../gateway/s3/protocol/cors.ts";
import { corsHeaders, preflightHeaders } from "../../../../gateway/s3/protocol/cors-headers.ts";
import { requestOf } from "./request-of.ts";

function rule(method: "GET" | "PUT", origin: string, more: Partial<CorsRule> = {}): CorsRule {
  return { methods: [method], origins: [origin], headers: [], exposedHeaders: [], ...more };
}

const RULES = [
  rule("GET", "*suffix"),
  rule("GET", "start*end"),
  rule("GET", "prefix*"),
  rule("PUT", "*.put"),
];

/** What is allowed to whom: "origin method", or undefined. */
function answer(headers: Readonly<Record<string, string>>): string | undefined {
  const { "access-control-allow-origin": origin, "access-control-allow-methods": methods } =
    headers;
  return origin && `${origin} ${methods}`;
}

describe("a request", () => {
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
    // What it says that it asks for counts more than what it is.
    ["PUT", "GET", "foo.suffix", "foo.suffix GET"],
    ["PUT", "DELETE", "foo.suffix", undefined],
  ])("%s (%s) from %s is allowed %s", (method, asked, origin, allowed) => {
    const headers = {
      ...(origin === undefined ? {} : { origin }),
      ...(asked === "" ? {} : { "access-control-request-method": asked }),
    };
    const answered = corsHeaders(RULES, requestOf(`${method} /abc/a`, headers));
    expect(answer(answered)).toBe(allowed);
    expect(answered).toHaveProperty("vary");
  });

  test("to a bucket without rules hears nothing of them", () => {
    expect(corsHeaders([], requestOf("GET /abc", { origin: "a" }))).toEqual({});
  });
});

describe("a preflight", () => {
  const preflight = (rules: readonly CorsRule[] | undefined, headers: Record<string, string>) =>
    preflightHeaders(rules, requestOf("OPTIONS /abc/a", headers));
  const asking = { origin: "foo.put", "access-control-request-method": "PUT" };

  test("hears all that the rule says", () => {
    const all = rule("PUT", "*.put", {
      headers: ["X-Amz-*"],
      exposedHeaders: ["etag", "x-a"],
      maxAgeSeconds: 5,
    });
    const wanted = { "access-control-request-headers": "x-amz-date, X-AMZ-Meta-a" };
    expect(preflight([all], { ...asking, ...wanted })).toEqual({
      "access-control-allow-origin": "foo.put",
      "access-control-allow-methods": "PUT",
      "access-control-allow-headers": "x-amz-date, x-amz-meta-a",
      "access-control-expose-headers": "etag, x-a",
      "access-control-max-age": "5",
      "access-control-allow-credentials": "true",
      vary: "Origin, Access-Control-Request-Headers, Access-Control-Request-Method",
    });
  });

  test("for anybody names nobody, and takes no cookies", () => {
    const headers = preflight([rule("PUT", "*")], asking);
    expect(answer(headers)).toBe("* PUT");
    expect(headers).not.toHaveProperty("access-control-allow-credentials");
  });

  test.each([
    ["without an origin", RULES, {}, "BadRequest"],
    ["without a method", RULES, { origin: "foo.put" }, "BadRequest"],
    ["of a bucket without rules", undefined, asking, "AccessForbidden"],
    ["that no rule fits", RULES, { ...asking, origin: "foo.suffix" }, "AccessForbidden"],
    [
      "for a header that no rule has",
      RULES,
      { ...asking, "access-control-request-headers": "x-amz-meta-header2" },
      "AccessForbidden",
    ],
  ])("%s is refused", (_, rules, headers, code) => {
    expect(() => preflight(rules, headers)).toThrow(expect.objectContaining({ code }));
  });
});
