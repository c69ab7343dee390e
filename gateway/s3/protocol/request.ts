/** The raw HTTP request, its query, and the public URLs of reverse proxies. */

import { decodeForm } from "../../../client/s3/protocol/uri.ts";
import { trimTrailing } from "../../../cluster/base/bytes.ts";
import { isLoopbackHost } from "../../../cluster/net/address.ts";

/** A request as received, before it is decoded or authenticated. */
export interface HttpRequest {
  readonly method: string;
  /** The path exactly as sent, without the query. */
  readonly rawPath: string;
  /** The query exactly as sent, without the "?". */
  readonly rawQuery: string;
  /** Names are lowercase. The values of a repeated header are joined with ", " or ",". */
  readonly headers: Readonly<Record<string, string | undefined>>;
  /** The client's IP address, also if the request came through a trusted proxy. */
  readonly remoteAddress: string;
  /** Set if the peer is a trusted proxy. `isSecure` is undefined without X-Forwarded-Proto. */
  readonly proxy?: { readonly isSecure: boolean | undefined } | undefined;
  /** True if the connection to this gateway uses TLS. */
  readonly isEncrypted?: boolean;
  /** The TLS version of the connection to this gateway, such as "1.3". */
  readonly tlsVersion?: string | undefined;
}

export function isRead({ method }: HttpRequest): boolean {
  return method === "GET" || method === "HEAD";
}

const CREDENTIAL_PARAMETER =
  /((?:[?&;]|%3F|%26)(?:signature|x-amz-signature|x-amz-security-token|temp_url_sig)(?:=|%3D))[^&]*/gi;

/** If a client encodes the "?" of a signed URL, the path and the key contain its credentials. */
export function redactCredentials(text: string): string {
  return text.replace(CREDENTIAL_PARAMETER, "$1REDACTED");
}

/** Identifies a request in the log, without its credentials (invariant G11). */
export function formatRequest({ method, rawPath }: HttpRequest): string {
  return `${method} ${redactCredentials(rawPath)}`;
}

/** Decoded parameters. As on AWS, the first value of a repeated parameter wins. */
export type Query = ReadonlyMap<string, string>;

export function readQuery(rawQuery: string): Query {
  const query = new Map<string, string>();
  for (const [name, value] of formFields(rawQuery)) if (!query.has(name)) query.set(name, value);
  return query;
}

/** Parses `a=1&b`, keeping order and duplicates. */
export function formFields(text: string): readonly (readonly [name: string, value: string])[] {
  if (text === "") return [];
  const fields = text.split("&").filter((field) => field !== "");
  return fields.map((field) => {
    const [name = "", ...value] = field.split("=");
    return [decodeForm(name), decodeForm(value.join("="))];
  });
}

/** A URL at which clients reach the gateway through a reverse proxy. */
export interface PublicUrl {
  /** Whether clients connect to the proxy with TLS. */
  readonly isSecure: boolean;
  /** Lowercase, including the port unless it is the default. */
  readonly host: string;
  /** The path prefix that the proxy strips, such as "/storage", or "". */
  readonly pathPrefix: string;
}

/** Returns undefined if the text is not a valid public URL. */
export function parsePublicUrl(text: string): PublicUrl | undefined {
  if (!/^https?:\/\/[^/?#@]+(?:\/[^?#]*)?$/i.test(text) || !URL.canParse(text)) return undefined;
  const { protocol, host, pathname } = new URL(text);
  return { isSecure: protocol === "https:", host, pathPrefix: trimTrailing(pathname, "/") };
}

export function formatPublicUrl({ isSecure, host, pathPrefix }: PublicUrl): string {
  return `${isSecure ? "https" : "http"}://${host}${pathPrefix}`;
}

/**
 * Finds the public URL that matches a Host header (without any bucket name). If a host is public
 * both with and without TLS, the scheme is unknown and the request is treated as insecure.
 */
export function findPublicUrl(urls: readonly PublicUrl[], sentHost: string): PublicUrl | undefined {
  if (urls.length === 0) return undefined;
  const host = sentHost.toLowerCase().replace(/:(?:80|443)$/, "");
  const matching = urls.filter((url) => url.host === host);
  return matching.find(({ isSecure }) => !isSecure) ?? matching[0];
}

/**
 * Whether the client uses HTTPS, to this gateway or to a proxy. Any client can send the Host header
 * of an https URL, so that counts only from a trusted proxy or over loopback (invariant S6).
 */
export function isSecureRequest(
  { remoteAddress, proxy, isEncrypted = false }: HttpRequest,
  url: PublicUrl | undefined,
): boolean {
  if (proxy !== undefined) return proxy.isSecure ?? url?.isSecure ?? isEncrypted;
  if (url === undefined) return isEncrypted;
  return url.isSecure && (isEncrypted || isLoopbackHost(remoteAddress));
}
