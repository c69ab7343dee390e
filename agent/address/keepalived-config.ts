/**
 * Turns an agent's request into keepalived.conf. That file can name programs to run, so nothing but
 * IP addresses and numbers is taken from the request (invariant N13).
 *
 * Each floating address gets its own VRRP instance. The candidates are the hosts that may hold the
 * addresses. An instance does not preempt the current holder unless this host claims its address
 * (see spreader.ts).
 */
import { createHash } from "node:crypto";
import { isIP, SocketAddress } from "node:net";
import { usageError } from "../../cluster/base/operation-error.ts";
import { ipOf, MAX_ADDRESSES } from "../../cluster/coordination/endpoint.ts";
import { MAX_CANDIDATES } from "../../cluster/coordination/floating-address.ts";
import { listLocalAddresses } from "../../cluster/net/floating-ip.ts";
import { isInRange, parseIpRange } from "../../cluster/net/ip-range.ts";

/** A backup takes over after three missed advertisements. */
const ADVERT_SECONDS = 0.5;
/** Gratuitous ARP is repeated, because a second holder may have redirected the clients. */
const ARP_REFRESH_SECONDS = 2;
/**
 * The priority of an address's preferred host. A backup with a higher priority takes over sooner.
 */
const FIRST_PRIORITY = 250;
/** Each further candidate has this much less priority, which delays its takeover by 30 ms. */
const PRIORITY_STEP = 15;
/** Exceeds every other priority, so that a claim preempts the holder. */
const CLAIM_PRIORITY = 254;
const MAX_ROUTER_ID = 255;

export interface VrrpSettings {
  /** IP/PREFIX, or several of one subnet with commas between them. */
  readonly address: string;
  /** The address, as IP/PREFIX, that this host should take from its holder. */
  readonly claim?: string | undefined;
  /** This host's address in the cluster. */
  readonly source: string;
  /** The addresses of all candidates, in the same order on every host. */
  readonly candidates: readonly string[];
}

export interface VrrpPlan {
  /** The first address, as IP/PREFIX. */
  readonly address: string;
  /** All floating addresses, without their prefix length. */
  readonly ips: readonly string[];
  /** The interface that gets the addresses. Advertisements may use another. */
  readonly device: string;
  /** The text of keepalived.conf. */
  readonly config: string;
}

/** `settings` is unchecked JSON. Throws if it is malformed, or if this host cannot use it. */
export function planVrrp(settings: VrrpSettings, local = listLocalAddresses()): VrrpPlan {
  // The template makes this a string, whatever the JSON contained.
  const addresses = `${settings.address}`.split(",", MAX_ADDRESSES);
  const [address = ""] = addresses;
  const ips = addresses.map(ipOf).map(requireIp);
  // `prefix` goes into the configuration, and relies on the check by parseIpRange below.
  const [ip = "", prefix] = address.split("/");
  const source = requireIp(settings.source);
  const candidates = Array.from(settings.candidates.slice(0, MAX_CANDIDATES), requireIp);
  const subnet = parseIpRange(address);
  if (subnet === undefined || !candidates.includes(source))
    throw usageError(`invalid VRRP settings for ${JSON.stringify(address)}`);
  if (isIP(ip) !== isIP(source))
    throw usageError(`${ip} and the host's address ${source} are of different IP versions`);
  // Ignore the floating addresses themselves, which this host may hold at the moment.
  const others = local.filter((each) => !ips.includes(each.ip));
  const device = others.find(
    (each) => each.cidr?.endsWith(`/${prefix}`) && isInRange(each.ip, subnet),
  )?.device;
  if (device === undefined) {
    const found = others.filter((each) => isIP(each.ip) === isIP(ip)).map(({ cidr }) => cidr);
    throw usageError(
      `no interface is in the subnet of ${address} (found ${found.join(", ") || "none"})`,
    );
  }
  for (const each of ips) {
    if (!isInRange(each, subnet)) throw usageError(`${each} is not in the subnet of ${address}`);
    if (isReserved(each, Number(prefix)))
      throw usageError(`${each} is the network or broadcast address of its subnet`);
  }
  const sourceDevice = others.find((each) => each.ip === source)?.device;
  if (sourceDevice === undefined)
    throw usageError(`the interface of ${source} is down or is loopback`);
  // A sole candidate lists itself as its peer. Without any peer, keepalived would multicast, which
  // could disturb the network's routers.
  const peers = candidates.length > 1 ? candidates.filter((each) => each !== source) : candidates;
  // A deprecated IPv6 address is not chosen as the source of the host's own connections.
  const lifetime = isIP(ip) === 6 ? " preferred_lft 0" : "";
  const instances = Array.from(assignRouterIds(ips), ([routerId, each], index) => {
    const isClaimed = settings.claim === `${each}/${prefix}`;
    // Each address prefers another host, so that hosts that start together need no claims.
    const rank = (candidates.indexOf(source) + index) % candidates.length;
    return `vrrp_instance kelp${index === 0 ? "" : routerId} {
  version 3
  state BACKUP
  ${isClaimed ? "preempt_delay 0" : "nopreempt"}
  interface ${sourceDevice}
  virtual_router_id ${routerId}
  priority ${isClaimed ? CLAIM_PRIORITY : FIRST_PRIORITY - PRIORITY_STEP * rank}
  advert_int ${ADVERT_SECONDS}
  garp_master_refresh ${ARP_REFRESH_SECONDS}
  unicast_src_ip ${source}
  check_unicast_src
  unicast_peer {
    ${peers.join("\n    ")}
  }
  virtual_ipaddress {
    ${each}/${prefix} dev ${device}${lifetime}
  }
}
`;
  });
  const config = `# Generated by Kelp. Do not edit.\n${instances.join("")}`;
  return { address, ips, device, config };
}

/** Returns the IPs by router ID. If two hash to the same ID, the later one gets the next free ID. */
function assignRouterIds(ips: readonly string[]): Map<number, string> {
  const assigned = new Map<number, string>();
  for (const ip of ips) {
    let id = 1 + (createHash("sha256").update(ip).digest().readUInt16BE() % MAX_ROUTER_ID);
    while (assigned.has(id)) id = 1 + (id % MAX_ROUTER_ID);
    assigned.set(id, ip);
  }
  return assigned;
}

/** Whether `ip` is the network or broadcast address of an IPv4 subnet. */
function isReserved(ip: string, prefix: number): boolean {
  if (isIP(ip) !== 4) return false;
  const size = 2 ** (32 - prefix);
  const hostPart = Buffer.from(ip.split(".").map(Number)).readUInt32BE() % size;
  return hostPart === 0 || hostPart === size - 1;
}

/** Accepts only the canonical form, so that addresses can be compared as text. */
function requireIp(address: unknown): string {
  if (typeof address === "string" && isIP(address) !== 0) {
    const family = isIP(address) === 4 ? "ipv4" : "ipv6";
    if (new SocketAddress({ address, family }).address === address) return address;
  }
  throw usageError(`invalid IP address ${JSON.stringify(address)}`);
}
