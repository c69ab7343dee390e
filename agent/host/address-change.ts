/**
 * Plans `kelp host set-address` on one host. The plan is a layout with a pending move, which the
 * agent completes once the monitors have a quorum (address-startup.ts).
 */
import { isIP } from "node:net";
import { attempt, probePorts } from "../../admin/cluster/probes.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { refusalError, usageError } from "../../cluster/base/operation-error.ts";
import { isAgentAt } from "../../cluster/coordination/agent-requests.ts";
import { type HostMove, requireDistinctAddresses } from "../../cluster/coordination/host-moves.ts";
import { AGENT_PORT, type HostRecord, type Hosts } from "../../cluster/coordination/host-store.ts";
import { formatAddress, parseAddress } from "../../cluster/net/address.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { readPeerCache } from "../doctor/peer-cache.ts";
import { portOf } from "../layout/daemons.ts";
import type { HostMembership, JoinedLayout, PendingMove } from "../layout/layout.ts";
import { isLocalAddress } from "../layout/preflight.ts";

/** Matches an IPv6 address in brackets, or a run of digits and dots that may be an IPv4 address. */
const IP_IN_TEXT = /(?<=\[)[\da-f:.]+|[\d.]+/g;

/** IP addresses by host name. */
export type Addresses = ReadonlyMap<string, string>;

export const monitorAddressOf = (ip: string) => formatAddress(ip, portOf({ ports: {} }, "mon.1"));

export async function selectListening(addresses: readonly string[]): Promise<string[]> {
  const distinct = [...new Set(addresses)];
  const outcomes = await probePorts(distinct);
  return distinct.filter((_, index) => outcomes[index] === "open");
}

/** Returns the addresses that the cluster last recorded. Without the cluster key, only this host's. */
export async function readSavedAddresses(directory: string, layout: JoinedLayout) {
  const { agents = [], revocations } =
    (await attempt(realClock, readPeerCache(directory))).value ?? {};
  const addresses = new Map(agents.map(({ name, address }) => [name, parseAddress(address).host]));
  addresses.set(layout.member.name, layout.address);
  for (const { name, from } of layout.move?.hosts ?? []) addresses.set(name, from);
  return { addresses, revocations };
}

/** Pairs each wanted address with the recorded one. Throws if a change is invalid. */
export function planMoves(recorded: Addresses, wanted: Addresses, floating: readonly string[]) {
  const moves = [...wanted].map(([name, to]): HostMove => {
    const from = recorded.get(name);
    if (from === undefined)
      throw usageError(
        `unknown host "${name}"; this host knows ${[...recorded.keys()].join(", ")}`,
      );
    if (isIP(from) !== isIP(to))
      throw usageError(`cannot move ${name} from ${from} to ${to}: the IP version must not change`);
    return { name, from, to };
  });
  requireDistinctAddresses(recorded, moves, floating);
  return moves;
}

/** Throws if the record is another machine's. A replacement at the same address keeps the ID (invariant N14). */
export function requireOwnRecord(hosts: Hosts, { name, id, secretHash }: HostMembership) {
  const record = hosts.get(name);
  if (record?.id !== id) throw replacedError(name);
  // A layout of release 0.2 has no secret hash.
  const isSameMachine = (secretHash ?? record.secretHash) === record.secretHash;
  if (!isSameMachine) throw replacedError(name);
  return record;
}

export function replacedError(name: string): Error {
  const hint = `Stop this machine with kelp down, or rejoin it with kelp host replace ${name}.`;
  return refusalError(`${name} was removed or replaced`, hint);
}

/** Whether a successor is recorded at another address. A record from before a rejoin does not count. */
export function isReplaced(record: HostRecord | undefined, { address, member }: JoinedLayout) {
  if (record?.id !== member.id) return record?.replacedIds?.includes(member.id) === true;
  const { secretHash = record.secretHash } = member;
  return record.address !== address && record.secretHash !== secretHash;
}

/** Returns the moves whose agent still authenticates at the old address on another machine (invariant N27). */
export async function selectOccupied(keyring: Keyring, moves: readonly HostMove[]) {
  const checks = moves.map(async (move) => {
    if (await isLocalAddress(move.from)) return [];
    const agent = { uuid: move.name, address: formatAddress(move.from, AGENT_PORT) };
    const isThere = await isAgentAt({ ...agent, keyring, machine: REAL_MACHINE });
    return isThere ? [move] : [];
  });
  return (await Promise.all(checks)).flat();
}

export async function requireVacated(keyring: Keyring, moves: readonly HostMove[]): Promise<void> {
  const occupied = await selectOccupied(keyring, moves);
  const problems = occupied.map(({ name, from }) => `${name} still answers at ${from}`);
  if (problems.length === 0) return;
  const hint =
    "If this machine is a copy, keep it off that network. While the old addresses work, " +
    "name one host at a time, and run the command on that host first.";
  throw refusalError(problems.join(", "), hint);
}

/** Returns the layout at the wanted addresses. `seeds` are further monitors for the connect string. */
export function withAddresses(
  layout: JoinedLayout,
  { saved, wanted, seeds }: { saved: Addresses; wanted: Addresses; seeds: readonly string[] },
  move: PendingMove,
): JoinedLayout {
  const { member } = layout;
  const inUse = new Map(saved);
  for (const { name, to } of layout.move?.hosts ?? []) inUse.set(name, to);
  const replacements = new Map([...wanted].map(([name, to]) => [inUse.get(name), to]));
  const replace = (ip: string) => replacements.get(ip) ?? ip;
  // All addresses are replaced in one pass, because two hosts may have swapped theirs.
  const replaceAll = (text: string) => text.replaceAll(IP_IN_TEXT, replace);
  const servers = new Set([...replaceAll(member.coordinator).split(","), ...seeds]);
  const coordinator = member.externalTls ? member.coordinator : [...servers].join();
  const stillPending = layout.move?.hosts.filter(({ name }) => !wanted.has(name)) ?? [];
  const hosts = [...stillPending, ...move.hosts];
  // A later command could not tell two monitors at one address apart.
  requireDistinctAddresses(new Map(), hosts, []);
  return {
    ...layout,
    address: replace(layout.address),
    daemons: layout.daemons.map((entry) =>
      entry.address ? { ...entry, address: replace(entry.address) } : entry,
    ),
    member: { ...member, coordinator, serverLines: member.serverLines?.map(replaceAll) },
    move: { ...move, hosts },
  };
}

/** Returns the layout at the addresses that it had before its pending move. */
export function withoutMove(layout: JoinedLayout, move: PendingMove): JoinedLayout {
  const saved = new Map(move.hosts.map(({ name, from }) => [name, from]));
  return { ...withAddresses(layout, { saved, wanted: saved, seeds: [] }, move), move: undefined };
}
