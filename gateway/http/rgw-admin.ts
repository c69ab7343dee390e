/**
 * Forwards the calls of RGW's admin API to Kelp's. Its paths are also valid keys in a bucket named
 * "admin", so the access key decides. A gateway cannot verify the signature (invariant A3).
 */
import { createSecureContext, type SecureContext } from "node:tls";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import { fetchBounded } from "../../cluster/net/bounded-fetch.ts";
import { readDocument } from "../s3/body/upload-body.ts";
import type { S3Response } from "../s3/handlers/call.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";
import { findRgwSecret } from "../users/user.ts";
import type { IncomingRequest } from "./incoming-request.ts";

export const MAX_RGW_BODY_BYTES = 1_024;
/** Enough for the usage of about 100,000 buckets. */
const MAX_RESPONSE_BYTES = 16 << 20;
/** Exceeds the admin API's own timeout. */
const TIMEOUT_MS = 50_000;
const FORWARDED_HEADERS = /^(?:authorization|date|content-(?:md5|type)|x-amz-.*)$/;

/** Parsing the CAs blocks for about 50 ms, and the caller is not authenticated yet. */
let trusted: { readonly ca: string | undefined; readonly context: SecureContext } | undefined;

export function isRgwAdminCall({ users }: Gateway, { rawPath, headers }: HttpRequest): boolean {
  if (rawPath !== "/admin/user" && rawPath !== "/admin/bucket") return false;
  const { authorization = "" } = headers;
  const [, accessKey = ""] = /^AWS ([^:]+):/.exec(authorization) ?? [];
  return findRgwSecret(users.byApiKey?.(accessKey), accessKey) !== undefined;
}

/** Tries each admin API in turn, until one accepts the connection. */
export async function forwardRgwAdminCall(
  { dashboard, clock, log }: Gateway,
  { request, body: source, ticket }: IncomingRequest,
): Promise<S3Response> {
  await ticket.admit(undefined);
  const { method, rawPath, rawQuery } = request;
  const reading = { payload: { type: "unsigned" }, maxBytes: MAX_RGW_BODY_BYTES, clock } as const;
  const bytes = await readDocument(source, { ...reading, headers: request.headers });
  // Node sends the body of a GET or DELETE without a length, so it would parse as another request.
  const body = method === "PUT" ? decodeUtf8Lossy(bytes) : undefined;
  const entries = Object.entries(request.headers).filter(([name]) => FORWARDED_HEADERS.test(name));
  const headers = Object.fromEntries(entries) as Record<string, string>;
  return await ticket.run("admin", async () => {
    const ca = await dashboard?.readAuthorities();
    if (trusted === undefined || trusted.ca !== ca)
      trusted = { ca, context: createSecureContext({ ca }) };
    const secureContext = trusted.context;
    const options = { method, headers, body, secureContext, maxBytes: MAX_RESPONSE_BYTES };
    for (const origin of dashboard?.listUrls() ?? []) {
      try {
        const url = new URL(`${origin}${rawPath}?${rawQuery}`);
        const response = await fetchBounded(url, options, TIMEOUT_MS);
        const { status } = response;
        return {
          status,
          headers: { "content-type": "application/json" },
          body: await response.text(),
        };
      } catch (error) {
        log.warn(`cannot forward a request to the admin API at ${origin}`, { error });
      }
    }
    throw new S3Error("ServiceUnavailable", "No admin API can be reached.");
  });
}
