/** The syntax of network addresses. This module uses no sockets, so it also loads in a browser. */
import { configError } from "../base/error.ts";

const MAX_OCTET = 255;

/** `host:port` or `[v6]:port`. */
export function parseAddress(address: string): { host: string; port: number } {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s\p{Cc}:[\]]+)):(\d{1,5})$/u.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port > 65_535) {
    throw configError(`invalid address "${address}": expected host:port`);
  }
  return { host, port };
}

export function formatAddress(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Accepts only four decimal numbers without leading zeros. */
export function isIpv4(text: string): boolean {
  const octets = text.split(".");
  const isOctet = (part: string) => /^(?:0|[1-9]\d{0,2})$/.test(part) && Number(part) <= MAX_OCTET;
  return octets.length === 4 && octets.every(isOctet);
}

/** Returns the shortest form of an IPv6 address without a zone ID, or undefined for other text. */
export function normalizeIpv6(text: string): string | undefined {
  const url = `http://[${text}]`;
  if (!/^[\da-f:.]+$/i.test(text) || !URL.canParse(url)) return undefined;
  return new URL(url).hostname.slice(1, -1);
}

/** Does not resolve names, so the only loopback name is "localhost". */
export function isLoopbackHost(host: string): boolean {
  if (isIpv4(host)) return host.startsWith("127.");
  const [withoutZone = ""] = host.split("%", 1);
  const ipv6 = normalizeIpv6(withoutZone);
  if (ipv6 === undefined) return host === "localhost";
  // A dual-stack socket reports 127.0.0.1 as ::ffff:7f00:1.
  return ipv6 === "::1" || /^::ffff:7f[\da-f]{2}:[\da-f]+$/.test(ipv6);
}
