/**
 * Finds the client of a request that may have passed through reverse proxies (invariant S6).
 *
 * Each proxy appends its peer's address to X-Forwarded-For, so the list is read from the right. The
 * first address that is not a trusted proxy is the client, which may have forged all earlier ones.
 */
import type { IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { type IpRange, isInRanges } from "../../cluster/net/ip-range.ts";
import type { HttpRequest } from "../s3/protocol/request.ts";

const MAX_PROXY_HOPS = 8;

export function resolveClient(
  { socket, headers }: IncomingMessage,
  trustedProxies: readonly IpRange[] | undefined,
): Pick<HttpRequest, "remoteAddress" | "proxy"> {
  let { remoteAddress = "" } = socket;
  if (!isInRanges(remoteAddress, trustedProxies)) return { remoteAddress };
  const hops = splitList(headers["x-forwarded-for"]) ?? [];
  for (const hop of hops.slice(-MAX_PROXY_HOPS).reverse()) {
    remoteAddress = parseHop(hop);
    if (!isInRanges(remoteAddress, trustedProxies)) break;
  }
  const isSecure = splitList(headers["x-forwarded-proto"])?.every((scheme) => scheme === "https");
  return { remoteAddress, proxy: { isSecure } };
}

function splitList(header: string | string[] | undefined): string[] | undefined {
  return header
    ?.toString()
    .toLowerCase()
    .split(",")
    .map((item) => item.trim());
}

/** Some proxies add a port. A malformed entry must not yield the proxy's own, internal address. */
function parseHop(text: string): string {
  const [, v6, v4] = /^(?:\[([^\]]+)\]|([\d.]+))(?::\d+)?$/.exec(text) ?? [];
  const address = v6 ?? v4 ?? text;
  return isIP(address) === 0 || address.includes("%") ? "unknown" : address;
}
