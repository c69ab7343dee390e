/**
 * Gateway support for the dashboard: requests that the admin API relays, and a landing page that
 * links to the dashboard.
 *
 * The admin API encrypts a presigned request together with its client's address and scheme. A gateway
 * that cannot decrypt them has no request to run, so no policy sees the relay as the client (invariant A21).
 */
import { NONCE_SIZE, openRecord, sealRecord } from "../../cluster/auth/gcm.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Generations } from "../../cluster/auth/secrets.ts";
import { decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";

export const RELAY_SCHEME = "Kelp-Relay ";
/** A response header, which confirms that the gateway has decrypted the request. */
export const RELAYED_HEADER = "x-kelp-relayed";

/** The result opens only for a request with the same HTTP method. */
export function sealJson(
  key: Uint8Array,
  method: string,
  value: object,
  random: RandomSource,
): string {
  const parameters = { key, nonce: random.randomBytes(NONCE_SIZE), additionalData: utf8(method) };
  return Buffer.from(sealRecord(parameters, utf8(JSON.stringify(value)))).toString("base64url");
}

export function openJson<T>(keys: Generations<Uint8Array>, method: string, text: string) {
  const plaintext = openRecord(keys, utf8(method), Buffer.from(text, "base64url"));
  return plaintext && (JSON.parse(decodeUtf8Lossy(plaintext)) as T);
}

/** Returns undefined unless the admin API has relayed the request. */
export function unwrapRelayed(keyring: Keyring, request: HttpRequest): HttpRequest | undefined {
  const { authorization } = request.headers;
  if (!authorization?.startsWith(RELAY_SCHEME)) return undefined;
  const { authorization: _, ...headers } = request.headers;
  const keys = keyring.secrets("dashboardOrigin");
  const original = openJson<HttpRequest>(keys, request.method, authorization.split(" ")[1] ?? "");
  return original && { ...original, headers };
}

/** Returns a page with links to the dashboard if the request is from a browser's address bar. */
export function dashboardPointer(
  { dashboard }: Gateway,
  { headers: { accept = "" } }: HttpRequest,
): S3Response | undefined {
  if (dashboard === undefined || !accept.startsWith("text/html")) return undefined;
  const links = dashboard.listUrls().map((url) => {
    const text = url.replaceAll(/[&<>"']/g, (found) => `&#${found.charCodeAt(0)};`);
    return `<li><a href="${text}">${text}</a></li>`;
  });
  const advice =
    links.length === 0
      ? "<p>No dashboard is running. To start one, set <code>kelp.dashboardPort</code> on a monitor.</p>"
      : `<p>To browse buckets and watch the cluster, open the dashboard:</p><ul>${links.join("")}</ul>`;
  const body = `<!doctype html>
<html lang="en"><meta charset="utf-8"><title>Kelp S3 endpoint</title>
<meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
<style>body{font:16px/1.6 system-ui,sans-serif;max-width:36rem;margin:15vh auto;padding:0 1rem}</style>
<h1>This is Kelp's S3 endpoint</h1>${advice}
<p>For a sign-in link, run <code>kelp dashboard</code>.</p></html>
`;
  const headers = {
    "content-type": "text/html; charset=utf-8",
    "content-security-policy": "default-src 'none'; style-src 'unsafe-inline'",
    vary: "Accept",
  };
  return { status: 200, headers, body };
}
