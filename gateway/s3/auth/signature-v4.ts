/** AWS Signature Version 4: whether a request is what its signature was made for. */

import { trimTrailing } from "../../../cluster/base/trim.ts";
import type { HttpRequest } from "../protocol/http-request.ts";
import type { PublicUrl } from "../protocol/public-url.ts";
import { ALGORITHM, type AuthorizationV4, type Headers } from "./authorization-v4.ts";
import { signatureDoesNotMatch } from "./signature-mismatch.ts";
import { hmacHex, isSameSignature, type SigningKeys, sha256Hex } from "./signing-keys.ts";
import { canonicalPath, canonicalQuery, type QueryParameter } from "./uri-encoding.ts";

/** How the client may have seen the request that came. */
interface Appearance extends Pick<PublicUrl, "host" | "pathPrefix"> {
  /** Between the values of a header that came several times. */
  readonly joint: string;
}

export interface ReceivedRequest {
  readonly request: HttpRequest;
  readonly parameters: readonly QueryParameter[];
  /** The last line of the canonical request. */
  readonly payload: string;
}

export interface Verification {
  readonly secretKey: string;
  readonly keys: SigningKeys;
  readonly publicUrls: readonly PublicUrl[];
}

/** The key that the request was signed with, which also signs its chunks. Throws SignatureDoesNotMatch. */
export function verifyV4(
  received: ReceivedRequest,
  authorization: AuthorizationV4,
  { secretKey, keys, publicUrls }: Verification,
): Uint8Array {
  const { accessKey, scope, signature, timestamp } = authorization;
  const key = keys.find(secretKey, scope);
  let first: { readonly stringToSign: string; readonly canonicalRequest: string } | undefined;
  for (const appearance of appearances(received.request.headers, publicUrls)) {
    const canonical = canonicalRequest(received, authorization.signedHeaders, appearance);
    const stringToSign = [ALGORITHM, timestamp, scope, sha256Hex(canonical)].join("\n");
    if (isSameSignature(signature, hmacHex(key, stringToSign))) {
      keys.keep(secretKey, scope, key);
      return key;
    }
    first ??= { stringToSign, canonicalRequest: canonical };
  }
  throw signatureDoesNotMatch({ accessKey, signature, stringToSign: "", ...first });
}

/** As it came, and then what proxies and HTTP libraries are known to change. */
function* appearances(headers: Headers, publicUrls: readonly PublicUrl[]): Generator<Appearance> {
  const { host = "" } = headers;
  yield { host, pathPrefix: "", joint: ", " };
  const name = host.replace(/:(?:80|443)$/, "");
  const hosts = new Set([host, name, ...(/:\d+$/.test(name) ? [] : [`${name}:80`, `${name}:443`])]);
  const urls = [...Array.from(hosts, (one) => ({ host: one, pathPrefix: "" })), ...publicUrls];
  for (const url of urls) yield { ...url, joint: ", " };
  const isList = Object.entries(headers).some(
    ([header, value]) => header.startsWith("x-amz-") && value?.includes(", "),
  );
  if (isList) for (const url of urls) yield { ...url, joint: "," };
}

function canonicalRequest(
  { request, parameters, payload }: ReceivedRequest,
  signedHeaders: readonly string[],
  { host, pathPrefix, joint }: Appearance,
): string {
  const lines: string[] = [];
  let previous: string | undefined;
  for (const name of [...signedHeaders].sort()) {
    // Repeating the name of a long header would make the canonical request quadratic in size.
    if (name === previous) continue;
    previous = name;
    // Clients list headers that they do not send, and S3 lets them.
    const value = Object.hasOwn(request.headers, name) ? request.headers[name] : undefined;
    if (name === "host") lines.push(`host:${host}`);
    else if (value !== undefined) lines.push(`${name}:${canonicalValue(name, value, joint)}`);
  }
  return [
    request.method,
    canonicalPath(pathPrefix + request.rawPath),
    canonicalQuery(parameters.filter(({ name }) => name.toLowerCase() !== "x-amz-signature")),
    ...lines,
    "",
    signedHeaders.join(";"),
    payload,
  ].join("\n");
}

/** Not trim(): that takes 0xa0 off as well, with which some characters of UTF-8 end. */
export function withoutPadding(value: string): string {
  return trimTrailing(value.replace(/^[ \t]+/, ""), " \t");
}

function canonicalValue(name: string, value: string, joint: string): string {
  const text = withoutPadding(value).replace(/ {2,}/g, " ");
  return joint === ", " || !name.startsWith("x-amz-") ? text : text.replaceAll(", ", joint);
}
