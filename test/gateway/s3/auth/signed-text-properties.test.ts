/**
 * An application signs text from a visitor, who then sends other requests with that signature. All
 * that the gateway accepts must mean the same (invariant G57).
 */
import { createHmac } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { S3Error } from "../../../../client/s3/protocol/s3-error.ts";
import { parseQuery } from "../../../../client/s3/protocol/signing.ts";
import { Secret } from "../../../../cluster/config/config-value.ts";
import { Authenticator } from "../../../../gateway/s3/auth/authenticator.ts";
import type { HttpRequest } from "../../../../gateway/s3/protocol/request.ts";
import { routeRequest } from "../../../../gateway/s3/protocol/route.ts";
import { EXAMPLE_CREDENTIALS, httpRequest, presignV4, signV4 } from "./signer.ts";

const { accessKey, secretKey } = EXAMPLE_CREDENTIALS;
const nowMs = Date.UTC(2013, 4, 24);
const [EXPIRES, FOREVER, DATE] = [`${nowMs / 1_000 + 60}`, "9999999999", "20130524T000000Z"];
const DOMAIN = "s3.example";
const authenticator = new Authenticator({
  findKey: () => ({ secretKey: new Secret(secretKey) }),
  publicUrls: [{ isSecure: true, host: "proxy.example", pathPrefix: "/files" }],
});

type Field = readonly [name: string, value: string | undefined];
/** Returns a number below `count`. */
type Choose = (count: number) => number;

const escapeAll = (text: string) =>
  encodeURIComponent(text).replace(/[!'()*]/g, (found) => `%${found.charCodeAt(0).toString(16)}`);
const formatQuery = (fields: readonly Field[], encode = escapeAll) =>
  fields
    .map(([name, value]) => encode(name) + (value === undefined ? "" : `=${encode(value)}`))
    .join("&");
const toFields = (rawQuery: string) =>
  parseQuery(rawQuery).map(({ name, value }): Field => [name, value]);

/** Each fragment imitates a separator or a later part of the string to sign. */
const hostileText = fc.string({
  maxLength: 3,
  unit: fc.constantFrom(
    ...["a", "b", ":", ",", ", ", "&", "=", "?", "/", "\n", "\r\n", "k=v", "x:bucket/"],
    ...["&versionId=1", "&tagging", "&response-expires=0", "\nx-amz-tagging:a=b"],
    `\n${FOREVER}\n/other/secret?response-content-language=`,
    `\n\n${FOREVER}\n/other?policy&response-content-language=`,
  ),
});
const fieldsOf = (...names: string[]) =>
  fc.array(fc.tuple(fc.constantFrom(...names), hostileText), { maxLength: 3 });
const original = fc.record({
  method: fc.constantFrom("GET", "PUT"),
  path: fc.constantFrom("/", "/app/", "/app/key", "/app/key/", "/app/x:bucket/key", "/app/a%3Facl"),
  headers: fieldsOf("content-type", "x-amz-acl", "x-amz-meta-a", "x-amz-tagging"),
  query: fieldsOf("response-content-disposition", "response-content-type", "uploadId"),
});
type Original = typeof original extends fc.Arbitrary<infer T> ? T : never;

/** Concatenates without escaping or checking anything, as the SDKs do. */
function stringToSignV2({ method, path, headers, query }: Original, date: string): string {
  const values = new Map(headers);
  const amazon = [...values.keys()].filter((name) => name.startsWith("x-amz-")).sort();
  const sorted = query.toSorted(([a], [b]) => a.localeCompare(b));
  const resource = query.length === 0 ? path : `${path}?${formatQuery(sorted, String)}`;
  const lines = amazon.map((name) => `${name}:${values.get(name)?.trim()}`);
  return [method, "", values.get("content-type")?.trim() ?? "", date, ...lines, resource].join(
    "\n",
  );
}

/** Splits at some of the separators, and leaves the others inside the parts. */
function splitAtSome(text: string, separator: string, choose: Choose): string[] {
  const [first = "", ...rest] = text.split(separator);
  const parts = [first];
  for (const part of rest) parts.push(choose(4) === 3 ? `${parts.pop()}${separator}${part}` : part);
  return parts;
}

function splitField(text: string, separator: string, choose: Choose): Field {
  const [name = "", ...value] = splitAtSome(text, separator, choose);
  return [name, value.length === 0 ? undefined : value.join(separator)];
}

/** Builds one of the requests whose components concatenate to `text`. */
function reinterpretV2(text: string, choose: Choose): HttpRequest {
  const [method = "", md5, type, date, ...lines] = splitAtSome(text, "\n", choose);
  // The path of a request ends at the first "?".
  const [path, subresources] = splitField(lines.pop() ?? "", "?", () => 0);
  const parameters = subresources === undefined ? [] : splitAtSome(subresources, "&", choose);
  const query = parameters.map((parameter) => splitField(parameter, "=", choose));
  const headers = lines.map((line) => splitField(line, ":", choose));
  if (md5) headers.push(["content-md5", md5]);
  if (type) headers.push(["content-type", type]);
  const signature = createHmac("sha1", secretKey).update(text).digest("base64");
  // A date is sometimes sent as an expiry time, and the reverse.
  const isInHeader = (date === DATE) !== (choose(6) === 5);
  if (isInHeader) headers.push(["date", date], ["authorization", `AWS ${accessKey}:${signature}`]);
  else query.push(["AWSAccessKeyId", accessKey], ["Expires", date], ["Signature", signature]);
  const request = httpRequest(method, `http://${DOMAIN}`, Object.fromEntries(headers) as never);
  const rawQuery = formatQuery(query);
  return hoist({ ...request, rawPath: path, rawQuery }, (name, value) => !isSendable(name, value));
}

/** Whether an HTTP parser can deliver this header. */
function isSendable(name: string, value: string | undefined): boolean {
  return /^[a-z0-9-]+$/.test(name) && !/[\r\n]/.test(value ?? "\n") && value === value?.trim();
}

function hoist(request: HttpRequest, isMoved: (name: string, value?: string) => boolean) {
  const entries = Object.entries(request.headers);
  const moved = entries.filter(([name, value]) => isMoved(name, value));
  const headers = Object.fromEntries(entries.filter((entry) => !moved.includes(entry)));
  return { ...request, headers, rawQuery: formatQuery([...toFields(request.rawQuery), ...moved]) };
}

function withHeaders(request: HttpRequest, headers: HttpRequest["headers"]): HttpRequest {
  return { ...request, headers: { ...request.headers, ...headers } };
}

function mapQuery(request: HttpRequest, change: (fields: Field[]) => Field[]): HttpRequest {
  return { ...request, rawQuery: formatQuery(change(toFields(request.rawQuery))) };
}

const isHoistable = (name: string) => /^(?:content-type|x-amz-(?:acl|meta-a|tagging))$/.test(name);

/** Changes that a canonical form could hide. */
const CHANGES: readonly ((request: HttpRequest, choose: Choose) => HttpRequest)[] = [
  (request) => request,
  (request) => hoist(request, isHoistable),
  (request) => mapQuery(request, (fields) => fields.toReversed()),
  (request) => mapQuery(request, (fields) => [...fields, ["usage", undefined]]),
  (request) =>
    mapQuery(request, (fields) =>
      fields.map(([name, value]) => [name, isHoistable(name) ? ` ${value}` : value]),
    ),
  (request) => {
    // Version 4 leaves Content-Type unsigned, unless it is listed or is in a presigned URL.
    const names = toFields(request.rawQuery).map(([name]) => name);
    const isHoisted = names.includes("content-type") && !("authorization" in request.headers);
    return isHoisted ? withHeaders(request, { "content-type": "text/html" }) : request;
  },
  (request) => {
    const value = request.headers["x-amz-tagging"]?.replace(/,(?=[^ ])/g, ", ");
    return value === undefined ? request : withHeaders(request, { "x-amz-tagging": value });
  },
  (request) => ({ ...request, rawPath: request.rawPath.replace(/(.)\/$/, "$1") }),
  (request) => ({ ...request, rawPath: `/files${request.rawPath}` }),
  (request, choose) => {
    const [bucket, key = ""] = splitField(request.rawPath.slice(1), "/", choose);
    return withHeaders({ ...request, rawPath: `/${key}` }, { host: `${bucket}.${DOMAIN}` });
  },
];

/** Returns what the handlers would act on, or undefined if the request is refused. */
function findMeaning(request: HttpRequest): string | undefined {
  if (/\s/.test(request.rawPath)) return undefined;
  try {
    const { operation, tenant, bucket, key, query, hostBucket } = routeRequest(request, [DOMAIN]);
    const identity = authenticator.authenticate(request, { nowMs, hostBucket });
    if (identity.accessKey === undefined) return undefined;
    const isRelevant = ([name]: Field) => /^(?:x-amz-|content-)/.test(name);
    const headers = Object.entries(identity.headers).filter(isRelevant);
    const parameters = [...query].filter(([name]) => /^(?:response-|\w+Id$|Expires$)/.test(name));
    return JSON.stringify([operation, tenant, bucket, key, headers.sort(), parameters.sort()]);
  } catch (error) {
    if (error instanceof S3Error) return undefined;
    throw error;
  }
}

/** `send` returns a request that has the signature of `signed`. */
async function checkSignature(
  send: (signed: Original, choose: Choose) => HttpRequest,
): Promise<void> {
  const choices = fc.array(fc.nat(59), { minLength: 24, maxLength: 24 });
  const attempts = fc.noShrink(fc.array(choices, { minLength: 12, maxLength: 12 }));
  let comparisons = 0;
  const property = fc.property(original, attempts, (signed, all) => {
    const meaningsByRequest = new Map<string, string>();
    for (const numbers of all) {
      const remaining = [...numbers];
      const choose = (count: number) => (remaining.pop() ?? 0) % count;
      let request = send(signed, choose);
      for (let count = choose(3); count > 0; count--)
        request = CHANGES[choose(CHANGES.length)]?.(request, choose) ?? request;
      const meaning = findMeaning(request);
      if (meaning !== undefined) meaningsByRequest.set(JSON.stringify(request), meaning);
    }
    if (meaningsByRequest.size > 1) comparisons += 1;
    const meanings = new Set(meaningsByRequest.values());
    expect(meanings.size, [...meaningsByRequest].join("\n")).toBeLessThanOrEqual(1);
  });
  await fc.assert(property, { numRuns: 1_000 });
  expect(comparisons).toBeGreaterThan(10);
}

test.each([
  ["URL", EXPIRES],
  ["header", DATE],
])("a Version 2 signature in a %s is valid for one request", async (_, date) => {
  await checkSignature((signed, choose) => reinterpretV2(stringToSignV2(signed, date), choose));
});

/** The proxy removes its prefix from the path that the client has signed. */
function signBehindProxy(
  { method, path, headers, query }: Original,
  sign: (request: HttpRequest) => HttpRequest,
): HttpRequest {
  const rawPath = path.replace(":", "%3A");
  const url = `http://proxy.example/files${rawPath}?${formatQuery(query)}`;
  const request = httpRequest(method, url, Object.fromEntries(headers));
  // The first header of the list travels in the query, as with the AWS SDK for JavaScript.
  const isMoved = (name: string, value?: string) =>
    name === headers[0]?.[0] || !isSendable(name, value);
  return { ...sign(hoist(request, isMoved)), rawPath };
}

const signing = { ...EXAMPLE_CREDENTIALS, nowMs };

test.each([
  ["URL", (request: HttpRequest) => presignV4(request, signing, 60)],
  ["header", (request: HttpRequest) => signV4(request, signing)],
])("a Version 4 signature in a %s is valid for one request", async (_, sign) => {
  await checkSignature((signed) => signBehindProxy(signed, sign));
});
