/**
 * The hosts that `kelp bootstrap` and `kelp join` have added. Each has a record in
 * `/kelp/host/<name>`. Adding a host also writes `/kelp/host` itself, whose version orders
 * concurrent joins.
 */
import {
  bool,
  decode,
  encode,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
} from "../wire/codec.ts";
import { extendedRecord, versioned } from "../wire/versioned.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { childPath } from "../zookeeper/protocol/path.ts";
import { ignoreError, withRetries } from "../zookeeper/recipe/retry.ts";
import { HOSTS_PATH, SERVICE_ROLES } from "./paths.ts";
import { readChildNodes } from "./read-many.ts";

/** Roles are encoded by position, so only append. A monitor host holds the cluster key. */
export const HOST_ROLES = ["monitor", "osd", "gateway", "nbd", "nfs"] as const;
export type HostRole = (typeof HOST_ROLES)[number];
export const hostRoles = list(oneOf(...HOST_ROLES), { max: HOST_ROLES.length });
/** NFS clients do not follow a failover to another address, so standby servers must be asked for. */
export const DEFAULT_TOKEN_ROLES: readonly HostRole[] = ["osd", "gateway", "nbd"];
/** The number of monitors that the agents run once enough hosts have the monitor role. */
export const MONITOR_COUNT = 3;

export const MAX_JOINED_HOSTS = 4_096;
export const MAX_DISKS_PER_JOIN = 128;
export const MAX_REPLACED_IDS = 16;
export const AGENT_PORT = 6788;

export const hostRecord = extendedRecord(
  {
    /** Never reused. It is also the server ID of the host's monitor. */
    id: u32,
    /** IP address. */
    address: str,
    roles: hostRoles,
    /** Hash of the secret that lets the host repeat an interrupted join. */
    secretHash: str,
    /** The store UUIDs of the OSDs that the host joined with. */
    stores: list(str, { max: MAX_DISKS_PER_JOIN }),
    /** Set by `kelp host rm`, so that the agents replace the host's monitor. */
    isLeaving: bool,
  },
  /** The IDs of the machines that this one has replaced at another address. */
  { replacedIds: optional(list(u32, { max: MAX_REPLACED_IDS })) },
);
export type HostRecord = TypeOf<typeof hostRecord>;
export type Hosts = ReadonlyMap<string, HostRecord>;

export const hostTotals = versioned(
  1,
  record({
    lastId: u32,
    /** Unused. Kept so that the records of earlier builds decode. */
    replicas: u32,
  }),
);
export type HostTotals = TypeOf<typeof hostTotals>;
export interface StoredTotals extends HostTotals {
  readonly version: number;
}

/** The names of the credentials that a host holds, apart from those of its OSDs. */
export function hostCredentials(host: string) {
  return ["agent", ...SERVICE_ROLES].map((kind) => `${kind}.${host}`);
}

export function decodeHosts(nodes: ReadonlyMap<string, Uint8Array>): Hosts {
  return new Map([...nodes].map(([name, data]) => [name, decode(hostRecord, data)]));
}

export async function readJoinedHosts(client: ZooKeeperClient): Promise<Hosts> {
  return decodeHosts(await readChildNodes(client, HOSTS_PATH));
}

export async function readHostTotals(client: ZooKeeperClient): Promise<StoredTotals> {
  await client.sync(HOSTS_PATH);
  const { data, stat } = await client.getData(HOSTS_PATH);
  const totals = data.byteLength === 0 ? { lastId: 0, replicas: 0 } : decode(hostTotals, data);
  return { ...totals, version: stat.version };
}

/** Returns undefined, and changes nothing, if the totals have changed since they were read. */
export async function createHost(
  client: ZooKeeperClient,
  name: string,
  fields: Omit<HostRecord, "id">,
  totals: StoredTotals,
  transaction = client.transaction(),
): Promise<HostRecord | undefined> {
  const host = { ...fields, id: totals.lastId + 1 };
  const changes = transaction
    .setData(HOSTS_PATH, encode(hostTotals, { ...totals, lastId: host.id }), totals.version)
    .create(childPath(HOSTS_PATH, name), encode(hostRecord, host));
  return (await ignoreError("BADVERSION", changes.commit())) && host;
}

/** `change` must be idempotent, because it is applied again after a concurrent or unconfirmed write. */
export async function updateHost(
  client: ZooKeeperClient,
  name: string,
  change: (host: HostRecord) => HostRecord,
): Promise<void> {
  const path = childPath(HOSTS_PATH, name);
  await withRetries(client, async () => {
    for (;;) {
      const { data, stat } = await client.getData(path);
      const changed = encode(hostRecord, change(decode(hostRecord, data)));
      if (await ignoreError("BADVERSION", client.setData(path, changed, stat.version))) return;
    }
  });
}

export async function deleteHost(client: ZooKeeperClient, name: string): Promise<void> {
  const path = childPath(HOSTS_PATH, name);
  await withRetries(client, () => ignoreError("NONODE", client.delete(path)));
}
