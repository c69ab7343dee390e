/** An OIDC provider that issues any token that a test asks for, including invalid ones. */
import { generateKeyPairSync, type KeyObject } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { SignJWT, UnsecuredJWT } from "jose";

export function createSigningKey(kid: string) {
  const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return { privateKey, jwk: { ...publicKey.export({ format: "jwk" }), kid } };
}

const KEY = createSigningKey("first");
const FOREIGN_KEY = createSigningKey("first");
export const PUBLIC_KEYS = JSON.stringify({ keys: [KEY.jwk] });

export interface TokenOptions {
  readonly claims?: object;
  readonly header?: object;
  /** Null leaves the token unsigned. */
  readonly key?: KeyObject | Uint8Array | null;
}

export const INVALID_TOKENS: [string, TokenOptions][] = [
  ["another issuer", { claims: { iss: "https://other.test" } }],
  ["another audience", { claims: { aud: "other" } }],
  ["no audience", { claims: { aud: undefined } }],
  ["a past expiry", { claims: { exp: -60 } }],
  ["no expiry", { claims: { exp: undefined } }],
  ["a future start", { claims: { nbf: 2 ** 33 } }],
  ["a subject that is not a string", { claims: { sub: ["app"] } }],
  ["the algorithm none", { key: null }],
  ["the algorithm HS256", { header: { alg: "HS256" }, key: Buffer.from(PUBLIC_KEYS) }],
  ["a key of its own", { header: { jwk: FOREIGN_KEY.jwk }, key: FOREIGN_KEY.privateKey }],
];

export async function signToken(
  iss: string,
  { claims, header, key = KEY.privateKey }: TokenOptions = {},
): Promise<string> {
  const payload = { iss, sub: "app", aud: "kelp", iat: 0, exp: 2 ** 34, ...claims };
  if (key === null) return new UnsecuredJWT(payload).encode();
  return await new SignJWT(payload)
    .setProtectedHeader({ alg: "ES256", kid: "first", ...header })
    .sign(key);
}

/** `documents` holds the response for each path. Any other path is a redirect to /redirected. */
export async function startFakeIssuer() {
  const requests: string[] = [];
  const documents = new Map<string, object>();
  const server = createServer(({ url: path = "" }, response) => {
    requests.push(path);
    const headers = { "content-type": "application/json", location: "/redirected" };
    response
      .writeHead(documents.has(path) ? 200 : 302, headers)
      .end(JSON.stringify(documents.get(path)));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  documents.set("/keys", JSON.parse(PUBLIC_KEYS)).set("/.well-known/openid-configuration", {
    issuer: url,
    jwks_uri: `${url}/keys`,
    authorization_endpoint: `${url}/authorize`,
    token_endpoint: `${url}/token`,
    userinfo_endpoint: `${url}/userinfo`,
    id_token_signing_alg_values_supported: ["ES256", "HS256", "none"],
  });
  return { url, requests, documents, close: () => void server.close() };
}
