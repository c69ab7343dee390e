/**
 * Gateway support for the dashboard: CORS headers for the dashboard's requests, and a landing page
 * that links to the dashboard.
 *
 * The dashboard's presigned requests must work without CORS rules on a bucket. The admin API adds
 * a token to each URL, an HMAC of the dashboard's origin, and the gateway allows that origin only.
 * The token grants no access to data: the request is authenticated and authorized as usual.
 */
import { createHmac, timingSafeEqual } from "node:crypto";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Headers, S3Response } from "../s3/handlers/call.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";
import type { Route } from "../s3/protocol/route.ts";

export const ORIGIN_TOKEN_PARAMETER = "x-kelp-origin";

export function signOrigin(keyring: Keyring, origin: string): string {
  return createHmac("sha256", keyring.secret("dashboardOrigin")).update(origin).digest("base64url");
}

/** Returns undefined unless the request has a valid token for its origin. */
export function dashboardCorsHeaders(
  { dashboard }: Gateway,
  { headers: { origin } }: HttpRequest,
  route: Route | undefined,
): Headers | undefined {
  const token = route?.query.get(ORIGIN_TOKEN_PARAMETER);
  if (dashboard === undefined || origin === undefined || token === undefined) return undefined;
  const [sent, expected] = [Buffer.from(token), Buffer.from(dashboard.signOrigin(origin))];
  if (sent.length !== expected.length || !timingSafeEqual(sent, expected)) return undefined;
  return {
    "access-control-allow-origin": origin,
    "access-control-allow-methods": "GET, HEAD, PUT, POST, DELETE",
    "access-control-allow-headers": "*",
    "access-control-expose-headers": "*",
    vary: "Origin",
  };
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
