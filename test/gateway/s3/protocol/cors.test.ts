import { expect, test } from "vitest";
import { decode, encode } from "../../../../cluster/wire/codec.ts";
import { corsRules, corsXml, readCors } from "../../../../gateway/s3/protocol/cors.ts";
import { expectXml } from "./expect-xml.ts";

const RULE = `
  <ID>one</ID>
  <AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod>
  <AllowedOrigin>*.get</AllowedOrigin>
  <AllowedHeader>x-amz-*</AllowedHeader>
  <ExposeHeader>etag</ExposeHeader>
  <MaxAgeSeconds>3000</MaxAgeSeconds>`;
const LEAST = "<AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin>";
const bodyOf = (...rules: readonly string[]) =>
  `<CORSConfiguration xmlns>${rules.map((rule) => `<CORSRule>${rule}</CORSRule>`).join("")}</CORSConfiguration>`;

test("rules come back as they were given, also from where they are stored", () => {
  const body = bodyOf(RULE, LEAST);
  const rules = readCors(body.replace(" xmlns", ""));
  expectXml(corsXml(rules), body);
  expect(decode(corsRules, encode(corsRules, rules))).toEqual(rules);
});

test.each([
  ["MalformedXML", bodyOf()],
  ["MalformedXML", bodyOf(...new Array(101).fill(LEAST))],
  ["MalformedXML", bodyOf("<AllowedMethod>GET</AllowedMethod>")],
  ["MalformedXML", bodyOf(`${LEAST}<MaxAgeSeconds>-1</MaxAgeSeconds>`)],
  ["InvalidRequest", bodyOf(`${LEAST}<AllowedMethod>PATCH</AllowedMethod>`)],
  ["InvalidRequest", bodyOf(`${LEAST}<AllowedOrigin>*.*</AllowedOrigin>`)],
  ["InvalidRequest", bodyOf(`${LEAST}<ExposeHeader>x-*</ExposeHeader>`)],
])("%s: %s", (code, body) => {
  expect(() => readCors(body.replace(" xmlns", ""))).toThrow(expect.objectContaining({ code }));
});
