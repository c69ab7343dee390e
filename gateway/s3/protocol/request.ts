/** The raw HTTP request, S3's percent-encoding, and the public URLs of reverse proxies. */

import { trimTrailing } from "../../../cluster/base/bytes.ts";
import { S3Error } from "../s3-error.ts";

/** A request as received, before it is decoded or authenticated. */
export interface HttpRequest {
  readonly method: string;
  /** The path exactly as sent, without the query. */
  readonly rawPath: string;
  /** The query exactly as sent, without the "?". */
  readonly rawQuery: string;
  /** Names are lowercase. The values of a repeated header are joined with ", ". */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly remoteAddress: string;
  /** True if the connection to this gateway uses TLS. */
  readonly isEncrypted?: boolean;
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

/** Also decodes raw UTF-8 bytes, which some clients send and node:http passes on as Latin-1. */
export function decodeUri(text: string): string {
  if (!/[%\u0080-\u00ff]/.test(text)) return text;
  const escaped = text.replace(/[\u0080-\u00ff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  try {
    return decodeURIComponent(escaped);
  } catch (cause) {
    throw invalidUri(cause);
  }
}

export function invalidUri(cause?: unknown): S3Error {
  return new S3Error("InvalidURI", "Couldn't parse the specified URI.", { cause });
}

/** Decodes application/x-www-form-urlencoded text, in which "+" is a space. */
export function decodeForm(text: string): string {
  return decodeUri(text.replaceAll("+", " "));
}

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

/** Encodes a key for encoding-type=url or a header. Slashes are not encoded. */
export function encodeUri(text: string): string {
  return encodeURIComponent(text).replace(/%2F|[!'()*]/g, (found) =>
    found === "%2F" ? "/" : `%${found.charCodeAt(0).toString(16).toUpperCase()}`,
  );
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
