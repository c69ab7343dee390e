/** Ranges of IP addresses as policies write them: 203.0.113.0/24, 2001:db8::/32, or a single address. */

export interface IpRange {
  /** An IPv4 address as its IPv6 form ::ffff:a.b.c.d, which is also how sockets may report it. */
  readonly start: bigint;
  /** Of those 128 bits, how many an address must share. */
  readonly bits: number;
}

const BITS = 128;
const MAPPED = 0xffffn << 32n;
const MAPPED_BITS = 96;

export function parseIpRange(text: string): IpRange | undefined {
  const [address = "", size, ...more] = text.split("/");
  const start = parseIp(address);
  if (start === undefined || more.length > 0) return undefined;
  const isV4 = !address.includes(":");
  const bitsMax = isV4 ? BITS - MAPPED_BITS : BITS;
  if (size !== undefined && !/^\d{1,3}$/.test(size)) return undefined;
  const bits = size === undefined ? bitsMax : Number(size);
  if (bits > bitsMax) return undefined;
  return { start, bits: isV4 ? MAPPED_BITS + bits : bits };
}

export function isInRange(address: string, { start, bits }: IpRange): boolean {
  const ip = parseIp(address);
  const rest = BigInt(BITS - bits);
  return ip !== undefined && ip >> rest === start >> rest;
}

/** AWS calls a range public that is wider than /8 of IPv4 or /32 of IPv6. */
export function isBroad({ start, bits }: IpRange): boolean {
  const isV4 = bits >= MAPPED_BITS && start >> 32n === MAPPED >> 32n;
  return bits < (isV4 ? MAPPED_BITS + 8 : 32);
}

function parseIp(text: string): bigint | undefined {
  if (!text.includes(":")) {
    const v4 = parseV4(text);
    return v4 === undefined ? undefined : MAPPED | v4;
  }
  // A zone, as in fe80::1%eth0, is no part of the address.
  const [address = ""] = text.split("%", 1);
  const halves = address.split("::");
  if (halves.length > 2) return undefined;
  const [left, right] = halves.map(groupsOf);
  if (left === undefined || (halves.length === 2 && right === undefined)) return undefined;
  const missing = 8 - left.length - (right?.length ?? 0);
  if (halves.length === 2 ? missing < 1 : missing !== 0) return undefined;
  const groups = [...left, ...new Array<number>(missing).fill(0), ...(right ?? [])];
  return groups.reduce((sum, group) => (sum << 16n) | BigInt(group), 0n);
}

function groupsOf(half: string): readonly number[] | undefined {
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
