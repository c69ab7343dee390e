/** HTTP requests to servers that may be slow or hostile. Node's `fetch` cannot take a CA. */
import { once } from "node:events";
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import type { SecureContext } from "node:tls";

const TIMEOUT_MS = 10_000;
export const MAX_RESPONSE_BYTES = 256 << 10;

export interface FetchOptions {
  readonly method?: string;
  readonly headers?: Record<string, string>;
  readonly body?: string | undefined;
  /** PEM certificates that replace the default CAs. */
  readonly ca?: string | undefined;
  readonly secureContext?: SecureContext;
  readonly maxBytes?: number;
}

/** Does not follow redirects. */
export async function fetchBounded(
  url: URL,
  { body, maxBytes, ...options }: FetchOptions,
  timeoutMs = TIMEOUT_MS,
): Promise<Response> {
  const signal = AbortSignal.timeout(timeoutMs);
  const outgoing = (url.protocol === "http:" ? http : https).request(url, {
    ...options,
    signal,
    agent: false,
  });
  outgoing.on("error", () => {}).end(body);
  const [response] = (await once(outgoing, "response")) as [IncomingMessage];
  const headers = { "content-type": response.headers["content-type"] ?? "" };
  return new Response((await readBody(response, maxBytes)) || null, {
    status: response.statusCode ?? 0,
    headers,
  });
}

export async function readBody(
  response: IncomingMessage,
  maxBytes = MAX_RESPONSE_BYTES,
): Promise<string> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of response) {
    size += chunk.byteLength;
    if (size > maxBytes) throw new Error(`the response exceeds ${maxBytes} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}
