/** An address under which clients know the gateway, where a proxy stands in front of it. */
import { trimTrailing } from "../../../cluster/base/trim.ts";
export interface PublicUrl {
  /** Clients speak TLS with the proxy. */
  readonly isSecure: boolean;
  /** In lower case, with the port if it is not the usual one. */
  readonly host: string;
  /** "/storage" if the proxy takes that off the path; else empty. */
  readonly pathPrefix: string;
}

/** Undefined if the text is not one. */
export function parsePublicUrl(text: string): PublicUrl | undefined {
  if (!/^https?:\/\/[^/?#@]+(?:\/[^?#]*)?$/i.test(text) || !URL.canParse(text)) return undefined;
  const { protocol, host, pathname } = new URL(text);
  return { isSecure: protocol === "https:", host, pathPrefix: trimTrailing(pathname, "/") };
}

/**
 * The one that a request came through, by its Host header without the bucket. Where the same host is public with and without TLS,
 * nobody can tell which way it came: then it counts as insecure.
 */
export function publicUrlOf(urls: readonly PublicUrl[], sentHost: string): PublicUrl | undefined {
  if (urls.length === 0) return undefined;
  const host = sentHost.toLowerCase().replace(/:(?:80|443)$/, "");
  const fitting = urls.filter((url) => url.host === host);
  return fitting.find(({ isSecure }) => !isSecure) ?? fitting[0];
}
