/** CIDR ranges and single addresses, such as 203.0.113.0/24 or 2001:db8::/32, for access rules. */
import ipaddr, { type IPv6 } from "ipaddr.js";
import { normalizeIpv6 } from "./address.ts";

export interface IpRange {
  /** IPv4 addresses are mapped to ::ffff:a.b.c.d, as dual-stack sockets report them. */
  readonly start: IPv6;
  /** The prefix length, out of 128 bits. */
  readonly bits: number;
}

const IPV6_BITS = 128;
const IPV4_PREFIX_BITS = 96;
const IPV4_START = ipaddr.IPv6.parse("::ffff:0:0");

export function parseIpRange(text: string): IpRange | undefined {
  const [, address = "", size] = /^([^/]*)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const start = parseIp(address);
  const mappedBits = address.includes(":") ? 0 : IPV4_PREFIX_BITS;
  const bits = size === undefined ? IPV6_BITS : mappedBits + Number(size);
  return start === undefined || bits > IPV6_BITS ? undefined : { start, bits };
}

export function isInRange(address: string, { start, bits }: IpRange): boolean {
  return parseIp(address)?.match(start, bits) ?? false;
}

export function isInRanges(address: string, ranges: readonly IpRange[] = []): boolean {
  return ranges.some((range) => isInRange(address, range));
}

/** Returns the /64 network of an IPv6 address, or the IPv4 address that it maps. */
export function networkOf(address: string): string {
  const mapped = /^::ffff:(\d+\.[\d.]+)$/.exec(address)?.[1];
  if (mapped !== undefined) return mapped;
  const ip = parseIp(address);
  if (ip === undefined) return address;
  if (ip.isIPv4MappedAddress()) return ip.toIPv4Address().toString();
  const groups = ip.parts.slice(0, 4).map((part) => part.toString(16));
  return `${groups.join(":")}::/64`;
}

/** AWS considers a range public if it is wider than /8 for IPv4 or /32 for IPv6. */
export function isBroad({ start, bits }: IpRange): boolean {
  // An IPv6 range such as ::/64 contains all mapped IPv4 addresses.
  const hasIpv4 = start.match(IPV4_START, Math.min(bits, IPV4_PREFIX_BITS));
  return bits < (hasIpv4 ? IPV4_PREFIX_BITS + 8 : 32);
}

/**
 * Ignores an IPv6 zone ID, as in fe80::1%eth0. Passes only hexadecimal groups to ipaddr.js, which
 * would accept octal and short IPv4 forms, and would read ::a.b.c.d as IPv4-mapped.
 */
function parseIp(text: string): IPv6 | undefined {
  if (!text.includes(":"))
    return /^\d+\.[\d.]+$/.test(text) ? parseIp(`::ffff:${text}`) : undefined;
  const [address = ""] = text.split("%", 1);
  const hex = address.replace(/(?<=:)\d{1,3}(?:\.\d{1,3}){3}$/, (dotted) => {
    const [a, b, c, d] = dotted
      .split(".")
      .map((part) => Number(part).toString(16).padStart(2, "0"));
    return `${a}${b}:${c}${d}`;
  });
  // An octet above 255 yields a group of five digits, which is invalid.
  if (normalizeIpv6(hex) === undefined) return undefined;
  return ipaddr.IPv6.parse(hex);
}
