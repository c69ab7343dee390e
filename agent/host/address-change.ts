/**
 * Plans `kelp host set-address` on one host. The plan is a layout with a pending move, which the
 * agent completes once the monitors have a quorum (address-startup.ts).
 *
 * A move is one host's change from its recorded IP address to a new one. It is pending while the
 * host's layout (host.json) has it, but the cluster's host record may not.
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

/** Returns the client address of a monitor at `ip`, with the default port. */
export const monitorAddressOf = (ip: string) => formatAddress(ip, portOf({ ports: {} }, "mon.1"));

export async function selectListening(addresses: readonly string[]): Promise<string[]> {
  const distinct = [...new Set(addresses)];
  const outcomes = await probePorts(distinct);
  return distinct.filter((_, index) => outcomes[index] === "open");
}

/**
 * Returns the addresses that the cluster last recorded, as this host has saved them. For a host
 * with a pending move, that is the old address. A host without the cluster key has no peer cache,
 * so it gets only its own address, and `revocations` is undefined.
 */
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

/**
 * Returns this host's record. Throws if it was removed or belongs to another machine. A replacement
 * at the same address keeps the ID, so the secret's hash is compared too (invariant N14).
 */
export function requireOwnRecord(hosts: Hosts, { name, id, secretHash }: HostMembership) {
  const record = hosts.get(name);
  if (record?.id !== id) throw replacedError(name);
  // A layout of release 0.2 has no secret hash, and passes this check.
  const isSameMachine = (secretHash ?? record.secretHash) === record.secretHash;
  if (!isSameMachine) throw replacedError(name);
  return record;
}

export function replacedError(name: string): Error {
  const hint = `Stop this machine with kelp down, or rejoin it with kelp host replace ${name}.`;
  return refusalError(`${name} was removed or replaced`, hint);
}

/**
 * Whether another machine has taken over this host at another address. Either the record lists this
 * host's ID as replaced, or it has the same ID with both another address and another secret.
 * Another secret alone does not count, because the record may be from before this machine's rejoin.
 */
export function isReplaced(record: HostRecord | undefined, { address, member }: JoinedLayout) {
  if (record?.id !== member.id) return record?.replacedIds?.includes(member.id) === true;
  const { secretHash = record.secretHash } = member;
  return record.address !== address && record.secretHash !== secretHash;
}

/**
 * Returns the moves whose agent still authenticates at the old address on another machine. That
 * suggests that the moved host is a copy, and the original still runs (invariant N27).
 */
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

/**
 * Returns the layout at the `wanted` addresses, with `move` added to any pending move. `saved` is
 * the result of `readSavedAddresses`, and `seeds` are further monitors for the connect string.
 * Throws if two hosts would move to one address.
 */
export function withAddresses(
  layout: JoinedLayout,
  { saved, wanted, seeds }: { saved: Addresses; wanted: Addresses; seeds: readonly string[] },
  move: PendingMove,
): JoinedLayout {
  const { member } = layout;
  // The addresses that the layout contains now: the saved ones, after any earlier pending move.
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
  // Refuse two moves to one address: a later command could not tell their monitors apart.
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

/** Returns the layout at its addresses before the pending move. `move` must be `layout.move`. */
export function withoutMove(layout: JoinedLayout, move: PendingMove): JoinedLayout {
  const saved = new Map(move.hosts.map(({ name, from }) => [name, from]));
  return { ...withAddresses(layout, { saved, wanted: saved, seeds: [] }, move), move: undefined };
}
