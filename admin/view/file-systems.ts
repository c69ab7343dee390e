/**
 * File systems and NFS servers as the CLI and the admin API show them.
 *
 * Each file system is exported by a group of NFS servers, of which one is active. The group's
 * tenure is the durable record of which server that is.
 */

import { isIPv6 } from "node:net";
import type { PoolId } from "../../cluster/base/ids.ts";
import { addressesOf, type Endpoint, ipOf } from "../../cluster/coordination/endpoint.ts";
import type { RegisteredDaemon } from "../../cluster/coordination/registration.ts";
import { formatProfile } from "../../cluster/erasure/profile.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  bulkPoolOf,
  DEFAULT_SETTINGS,
  type FileSystemRecord,
  formerNameOf,
  REPAIR_SERVER,
} from "../../fs/catalog/record.ts";
import type { TenureRecord } from "../../fs/catalog/server-group.ts";
import type { FileSystemConnection } from "../../fs/connect/connect.ts";
import { type Counters, END_KEY } from "../../fs/store/schema.ts";
import type { FileSystemEntry, NfsServerEntry } from "./file-system-schemas.ts";

/** A conversion that is still running never shows as complete. */
const MAX_PERCENT = 99;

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

/**
 * `daemons` are the registered NFS servers of all groups. `tenure` is that of the file system's
 * group.
 */
export async function describeFileSystem(
  { client, fileSystems }: FileSystemConnection,
  daemons: Registrations,
  record: FileSystemRecord,
  { endpoint, tenure }: { endpoint: Endpoint | undefined; tenure: TenureRecord | undefined },
): Promise<FileSystemEntry> {
  const { id, createdMs, settings } = record;
  const map = await client.ready();
  const servers = listNfsServers(daemons).filter(({ group }) => group === settings.group);
  const state = deriveState(record, daemons, tenure, servers);
  // One damaged file system must not make a listing fail.
  const counters = await fileSystems.measure(record).catch(() => undefined);
  const usage = counters && {
    bytes: counters.usedBytes,
    files: counters.inodeCount,
    // Without snapshots, `snapshotRevision` is undefined, and so is the result.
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
    pool: namePool(map, findBulkPool(map, record)),
    ...(counters && describeConversion(map, record, counters)),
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

const findBulkPool = (map: OsdMap, record: FileSystemRecord) =>
  bulkPoolOf(record, (pool) => pool <= map.poolIdMax && !map.pools.has(pool));
const namePool = (map: OsdMap, pool: PoolId) => map.poolSettings.get(pool)?.name ?? `${pool}`;

/** The progress is an estimate: small files stay replicated, and restored files can share data. */
export function describeConversion(
  map: OsdMap,
  record: FileSystemRecord,
  { conversion, baseBytes, usedBytes, snapshotBytes = 0 }: Counters,
): Pick<FileSystemEntry, "erasureCoded" | "convertedPercent"> {
  const { dataPool, isInitialized } = record;
  if (record.bulkPool === undefined && baseBytes === undefined) return {};
  const bulkPool = findBulkPool(map, record);
  const bytesByPool = new Map([[bulkPool, 0], ...(baseBytes ?? [])]);
  bytesByPool.delete(dataPool);
  const erasureCoded = Array.from(bytesByPool, ([pool, bytes]) => {
    const profile = map.erasureProfiles.get(pool);
    return {
      pool: namePool(map, pool),
      profile: profile ? formatProfile(profile) : "deleted",
      bytes,
    };
  });
  if (bulkPool !== record.bulkPool || !isInitialized) return { erasureCoded };
  const others = [...bytesByPool].filter(([pool]) => pool !== bulkPool && map.pools.has(pool));
  const otherBytes = others.reduce((sum, [, bytes]) => sum + bytes, 0);
  const hasPassed = conversion?.pool === bulkPool && conversion.nextIno === END_KEY;
  if (hasPassed && otherBytes === 0) return { erasureCoded };
  const totalBytes = Math.max(usedBytes + snapshotBytes, otherBytes, 1);
  const movedBytes = bytesByPool.get(bulkPool) ?? totalBytes - otherBytes;
  return {
    erasureCoded,
    convertedPercent: Math.min(Math.floor((100 * movedBytes) / totalBytes), MAX_PERCENT),
  };
}

/** `servers` are those of the file system's group. */
function deriveState(
  record: FileSystemRecord,
  daemons: Registrations,
  tenure: TenureRecord | undefined,
  servers: readonly NfsServerEntry[],
): FileSystemEntry["state"] {
  const { id, settings, owner } = record;
  if (record.isRemoving || record.removedAtMs) return "removing";
  const ownerGroup = daemons.get(tenure?.server ?? "")?.group;
  const hasActiveOwner = ownerGroup?.isActive && ownerGroup.name === settings.group;
  if (!hasActiveOwner) {
    const hasFailed = [...daemons.values()].some(({ group }) => group?.failedIds.includes(id));
    if (hasFailed) return "failed";
    return servers.some(({ isActive }) => isActive) ? "starting" : "offline";
  }
  // A deposed server also reports a failure, which does not matter once there is another owner.
  if (ownerGroup.failedIds.includes(id)) return "failed";
  // A repair owns the file system, so the server cannot serve it yet.
  if (owner?.server === REPAIR_SERVER) return "starting";
  return record.isCloning ? "cloning" : "active";
}

/**
 * Returns the mount addresses that follow a failover, or undefined if there is no floating address
 * or no server. NFS uses only the first floating address.
 */
function describeFloatingAddress(endpoint?: Endpoint, server?: NfsServerEntry) {
  const [ip, ...extras] = addressesOf(endpoint).map(ipOf);
  if (endpoint === undefined || ip === undefined || server === undefined) return undefined;
  // Replaces the host in the server's address, and keeps its port.
  const addressAt = (host: string) =>
    server.address.replace(/^.*:/, isIPv6(host) ? `[${host}]:` : `${host}:`);
  // The name may point at a reverse proxy or at further addresses, which serve only HTTP.
  const nameMayLeadElsewhere = endpoint.proxies.length > 0 || extras.length > 0;
  const mountAddress = addressAt(nameMayLeadElsewhere ? ip : endpoint.name);
  return { mountAddress, floatingAddress: addressAt(ip) };
}
