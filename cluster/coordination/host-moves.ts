/** Changes of the hosts' addresses, and the pause of backups and replication that can follow one. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { configError } from "../base/error.ts";
import { refusalError, usageError } from "../base/operation-error.ts";
import { decode, encode, map, record, str, type TypeOf, tryDecode } from "../wire/codec.ts";
import { versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { readEnsembleConfig } from "../zookeeper/client/ensemble-config.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { readNode } from "../zookeeper/recipe/update-node.ts";
import type { CoordinatorAccess } from "./client-messenger.ts";
import { CredentialStore } from "./credential-store.ts";
import { addressesOf, ipOf, tryReadEndpoint } from "./endpoint.ts";
import { hostRecord, MAX_JOINED_HOSTS, readJoinedHosts } from "./host-store.ts";
import { HOSTS_PATH, MOVES_PATH, PATHS, UNCONFIRMED_MOVE_PATH } from "./paths.ts";

const addressChange = record({ from: str, to: str });
export type AddressChange = TypeOf<typeof addressChange>;
export type HostMove = AddressChange & { readonly name: string };
const hostMoves = versioned(1, map(str, addressChange, { max: MAX_JOINED_HOSTS }));

/** Returns the latest move of each host. */
export async function readMoves(client: ZooKeeperClient): Promise<TypeOf<typeof hostMoves>> {
  const node = await readNode(client, MOVES_PATH);
  const moves = node ? tryDecode(hostMoves, node.data) : new Map();
  if (moves !== undefined) return moves;
  throw configError(`${MOVES_PATH} is damaged; rejoin a host that waits with kelp host replace`);
}

export function describeMoves(moves: readonly HostMove[]): string {
  return moves.map(({ name, from, to }) => `moved ${name} from ${from} to ${to}`).join("; ");
}

/** Throws if a move would give a host the address of another, or a floating one. */
export function requireDistinctAddresses(
  addresses: ReadonlyMap<string, string>,
  moves: readonly HostMove[],
  floating: readonly string[],
): void {
  const after = new Map(addresses);
  for (const { name, to } of moves) after.set(name, to);
  for (const { name, to } of moves) {
    const [owner] = [...after].find(([other, address]) => other !== name && address === to) ?? [];
    if (owner !== undefined)
      throw usageError(`${name} and ${owner} cannot both have ${to}; name each host's new address`);
    if (floating.map(ipOf).includes(to))
      throw usageError(`${to} is a floating address; give ${name} another one`);
  }
}

/**
 * Changes the host records in one transaction, and returns the moves that it applied. It skips a
 * host that is no longer at `from`, so that a delayed command cannot undo a later one.
 */
export async function commitMoves(
  access: CoordinatorAccess,
  moves: readonly HostMove[],
  { isOffline = false } = {},
): Promise<HostMove[]> {
  const attempt = () => ignoreError("BADVERSION", tryCommit(access, moves, isOffline));
  for (;;) {
    const applied = await withRetries(access.client, attempt);
    if (applied !== undefined) return applied;
  }
}

async function tryCommit(
  access: CoordinatorAccess,
  moves: readonly HostMove[],
  isOffline: boolean,
) {
  const { client } = access;
  await client.sync(HOSTS_PATH);
  // The version of this znode orders moves and joins, so no two hosts get one address.
  const totals = await client.getData(HOSTS_PATH);
  const hosts = await readJoinedHosts(client);
  const due = moves.filter(
    ({ name, from, to }) => from !== to && hosts.get(name)?.address === from,
  );
  if (due.length === 0) return due;
  const addresses = new Map([...hosts].map(([name, { address }]) => [name, address]));
  requireDistinctAddresses(addresses, due, addressesOf(await tryReadEndpoint(client)));
  const changes = client.transaction().setData(HOSTS_PATH, totals.data, totals.stat.version);
  const stored = await readNode(client, MOVES_PATH);
  // A damaged list is replaced. Its earlier entries serve only to find outdated settings.
  const earlier = (stored && tryDecode(hostMoves, stored.data)) ?? [];
  const latest = new Map([...earlier].filter(([name]) => hosts.has(name)));
  for (const { name, from, to } of due) {
    const path = childPath(HOSTS_PATH, name);
    const { data, stat } = await client.getData(path);
    const moved = { ...decode(hostRecord, data), address: to };
    changes.setData(path, encode(hostRecord, moved), stat.version);
    latest.set(name, { from, to });
    for (const role of ["gateway", "nbd"] as const)
      await new CredentialStore(access).replaceHost(`${role}.${name}`, role, from, to);
  }
  if (stored) changes.setData(MOVES_PATH, encode(hostMoves, latest));
  else changes.create(MOVES_PATH, encode(hostMoves, latest));
  // Copies of a majority of the monitors form a quorum of their own (invariant N27).
  const config = await ignoreError("NOAUTH", ignoreError("NONODE", client.getConfig()));
  const { servers } = readEnsembleConfig(config ?? EMPTY_BYTES);
  const monitors = servers.filter(({ id }) => due.some(({ name }) => hosts.get(name)?.id === id));
  const mayBeCopy = isOffline || 2 * monitors.length > servers.length;
  if (mayBeCopy && !(await isMoveUnconfirmed(client))) changes.create(UNCONFIRMED_MOVE_PATH);
  // The write to the configuration makes a snapshot due.
  await changes.setData(PATHS.config, EMPTY_BYTES).commit();
  return due;
}

export async function isMoveUnconfirmed(client: ZooKeeperClient): Promise<boolean> {
  return (await withRetries(client, () => client.exists(UNCONFIRMED_MOVE_PATH))) !== undefined;
}

export async function requireConfirmedMove(client: ZooKeeperClient): Promise<void> {
  if ((await readNode(client, UNCONFIRMED_MOVE_PATH)) === undefined) return;
  const hint = "Unless this cluster is a copy of another, run kelp host confirm-move.";
  throw refusalError("backups are paused, because the hosts' addresses have changed", hint);
}
