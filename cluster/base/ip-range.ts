/** A CIDR range or a single address, such as 203.0.113.0/24 or 2001:db8::/32. */
export interface IpRange {
  /** IPv4 addresses are mapped to ::ffff:a.b.c.d, as dual-stack sockets report them. */
  readonly start: bigint;
  /** The prefix length, out of 128 bits. */
  readonly bits: number;
}

const IPV6_BITS = 128;
const IPV4_MAPPED = 0xffffn << 32n;
const IPV4_PREFIX_BITS = 96;

export function parseIpRange(text: string): IpRange | undefined {
  const [address = "", size, ...more] = text.split("/");
  const start = parseIp(address);
  if (start === undefined || more.length > 0) return undefined;
  const isV4 = !address.includes(":");
  const maxBits = isV4 ? IPV6_BITS - IPV4_PREFIX_BITS : IPV6_BITS;
  if (size !== undefined && !/^\d{1,3}$/.test(size)) return undefined;
  const bits = size === undefined ? maxBits : Number(size);
  if (bits > maxBits) return undefined;
  return { start, bits: isV4 ? IPV4_PREFIX_BITS + bits : bits };
}

export function isInRange(address: string, { start, bits }: IpRange): boolean {
  const ip = parseIp(address);
  const hostBits = BigInt(IPV6_BITS - bits);
  return ip !== undefined && ip >> hostBits === start >> hostBits;
}

/** AWS considers a range public if it is wider than /8 for IPv4 or /32 for IPv6. */
export function isBroad({ start, bits }: IpRange): boolean {
  const isV4 = bits >= IPV4_PREFIX_BITS && start >> 32n === IPV4_MAPPED >> 32n;
  return bits < (isV4 ? IPV4_PREFIX_BITS + 8 : 32);
}

function parseIp(text: string): bigint | undefined {
  if (!text.includes(":")) {
    const v4 = parseV4(text);
    return v4 === undefined ? undefined : IPV4_MAPPED | v4;
  }
  // Strip the zone ID, as in fe80::1%eth0.
  const [address = ""] = text.split("%", 1);
  const halves = address.split("::");
  if (halves.length > 2) return undefined;
  const [left, right] = halves.map(parseGroups);
  if (left === undefined || (halves.length === 2 && right === undefined)) return undefined;
  const missing = 8 - left.length - (right?.length ?? 0);
  if (halves.length === 2 ? missing < 1 : missing !== 0) return undefined;
  const groups = [...left, ...new Array<number>(missing).fill(0), ...(right ?? [])];
  return groups.reduce((sum, group) => (sum << 16n) | BigInt(group), 0n);
}

function parseGroups(half: string): readonly number[] | undefined {
  if (half === "") return [];
  const groups: number[] = [];
  const parts = half.split(":");
  for (const [index, part] of parts.entries()) {
    const v4 = index === parts.length - 1 ? parseV4(part) : undefined;
    if (v4 !== undefined) groups.push(Number(v4 >> 16n), Number(v4 & 0xffffn));
    else if (/^[\da-f]{1,4}$/i.test(part)) groups.push(Number.parseInt(part, 16));
    else return undefined;
  }
  return groups;
}

function parseV4(text: string): bigint | undefined {
  const parts = text.split(".");
  if (parts.length !== 4 || !parts.every((part) => /^\d{1,3}$/.test(part) && Number(part) < 256)) {
    return undefined;
  }
  return parts.reduce((sum, part) => (sum << 8n) | BigInt(part), 0n);
}
