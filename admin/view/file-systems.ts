/** File systems and NFS servers as the CLI and the admin API show them. */

import { isIPv6 } from "node:net";
import { addressesOf, type Endpoint, ipOf } from "../../cluster/coordination/endpoint.ts";
import type { RegisteredDaemon } from "../../cluster/coordination/registration.ts";
import {
  DEFAULT_SETTINGS,
  type FileSystemRecord,
  formerNameOf,
  REPAIR_SERVER,
} from "../../fs/catalog/record.ts";
import type { TenureRecord } from "../../fs/catalog/server-group.ts";
import type { FileSystemConnection } from "../../fs/connect/connect.ts";
import type { FileSystemEntry, NfsServerEntry } from "./file-system-schemas.ts";

type Registrations = ReadonlyMap<string, RegisteredDaemon>;

/** Active servers come first. */
export function listNfsServers(daemons: Registrations): NfsServerEntry[] {
  return Array.from(daemons.values(), ({ publicUrl, address, host, group }) => ({
    address: publicUrl?.replace("nfs://", "") ?? address,
    host,
    group: group?.name ?? "",
    isActive: group?.isActive === true,
  })).sort((a, b) => Number(b.isActive) - Number(a.isActive) || a.address.localeCompare(b.address));
}

export async function describeFileSystem(
  { client, fileSystems }: FileSystemConnection,
  daemons: Registrations,
  record: FileSystemRecord,
  { endpoint, tenure }: { endpoint: Endpoint | undefined; tenure: TenureRecord | undefined },
): Promise<FileSystemEntry> {
  const { id, createdMs, dataPool, settings, owner, isRemoving } = record;
  const pool = (await client.ready()).poolSettings.get(dataPool)?.name ?? `${dataPool}`;
  const servers = listNfsServers(daemons).filter(({ group }) => group === settings.group);
  const ownerGroup = daemons.get(tenure?.server ?? "")?.group;
  let state: FileSystemEntry["state"] = servers[0]?.isActive ? "starting" : "offline";
  if (ownerGroup?.isActive && ownerGroup.name === settings.group) state = "active";
  // A deposed server also reports a failure, which does not matter once there is another owner.
  const groups =
    state === "active" ? [ownerGroup] : [...daemons.values()].map(({ group }) => group);
  if (groups.some((group) => group?.failedIds.includes(id))) state = "failed";
  if (state === "active" && owner?.server === REPAIR_SERVER) state = "starting";
  if (state === "active" && record.isCloning) state = "cloning";
  if (isRemoving || record.removedAtMs) state = "removing";
  // One damaged file system must not make a listing fail.
  const counters = await fileSystems.measure(record).catch(() => undefined);
  const usage = counters && {
    bytes: counters.usedBytes,
    files: counters.inodeCount,
    snapshotBytes: counters.snapshotRevision && (counters.snapshotBytes ?? 0),
  };
  const { requiresPrivilegedPort = false, trustsLoopback = false } = settings;
  const options = { ...settings, requiresPrivilegedPort, trustsLoopback };
  return {
    name: formerNameOf(record),
    id,
    historyMs: record.historyMs || undefined,
    owner: record.provisioner,
    origin: record.origin?.name,
    isCloning: record.isCloning,
    pool,
    createdMs,
    ...options,
    grants: Array.from(record.grants ?? [], ([host, addresses]) => ({ host, addresses })),
    state,
    usage,
    // Only the servers that agents run follow the floating address.
    ...(settings.group === DEFAULT_SETTINGS.group && describeFloatingAddress(endpoint, servers[0])),
    servers,
  };
}

function describeFloatingAddress(endpoint?: Endpoint, server?: NfsServerEntry) {
  const [ip, ...extras] = addressesOf(endpoint).map(ipOf);
  if (endpoint === undefined || ip === undefined || server === undefined) return undefined;
  const addressAt = (host: string) =>
    server.address.replace(/^.*:/, isIPv6(host) ? `[${host}]:` : `${host}:`);
  // The name may point at a reverse proxy or at further addresses, which serve only HTTP.
  const mountAddress = addressAt(endpoint.proxies.length + extras.length > 0 ? ip : endpoint.name);
  return { mountAddress, floatingAddress: addressAt(ip) };
}
