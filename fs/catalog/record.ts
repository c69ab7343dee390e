/** A file system's entry in the catalog, and the limits on its fields. */

import {
  type CatalogAccess,
  type CatalogCommit,
  RecordCatalog,
} from "../../client/record-catalog.ts";
import { equalBytes, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { type Epoch, type PoolId, parsePeerName } from "../../cluster/base/ids.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { epochCodec } from "../../cluster/map/osd-info.ts";
import { poolIdCodec } from "../../cluster/map/pool-info.ts";
import { parseIpRange } from "../../cluster/net/ip-range.ts";
import {
  bool,
  bytes,
  checked,
  encode,
  list,
  map,
  optional,
  record,
  str,
  type TypeOf,
  u16,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { extended, extendedRecord } from "../../cluster/wire/versioned.ts";
import { MAX_BASE_POOLS } from "../store/schema.ts";
import { checkName, FS_SERVICE } from "./environment.ts";

export const SECRET_SIZE = 32;
export const MAX_CLIENT_RANGES = 64;
export const MAX_GRANTS = 256;
const MAX_GRANT_ADDRESSES = 16;
const MAX_RANGE_LENGTH = 49;
const MAX_ID = 2 ** 32 - 1;
const MAX_MODE = 0o7777;
const MAX_CHANGE_LOG_BYTES = 32 << 10;

/** How long a server may reply after sending a read of the catalog that confirmed its tenure. */
export const LEASE_MS = 3_000;
/** How long another process waits for that lease to expire. Allows for 10% of clock drift. */
export const LEASE_WAIT_MS = 3_300;

/** The `server` of an owner that is a repair. No real server has this name. */
export const REPAIR_SERVER = "(repair)";
/** A repair increments the record's revision at this interval. */
export const REPAIR_RENEW_MS = 5_000;
/** A server evicts a repair after it has seen the same revision for this long. */
export const REPAIR_TIMEOUT_MS = 60_000;

const firstSettings = {
  /** The group of NFS servers that exports the file system. */
  group: str,
  /** The IP addresses and CIDR ranges that have access. */
  clients: list(str, { max: MAX_CLIENT_RANGES }),
  isReadOnly: bool,
  squashesRoot: bool,
  /** The quota. 0 means no limit. */
  maxBytes: u53,
  maxFiles: u53,
};
/** Records before version 4 lack the added fields, which then count as false. */
export const settingsRecord = record({
  ...firstSettings,
  requiresPrivilegedPort: optional(bool),
  trustsLoopback: optional(bool),
});
export type Settings = TypeOf<typeof settingsRecord>;

export const DEFAULT_GROUP = "default";
export const DEFAULT_SETTINGS: Settings = {
  group: DEFAULT_GROUP,
  clients: ["127.0.0.0/8", "::1"],
  isReadOnly: false,
  squashesRoot: true,
  requiresPrivilegedPort: true,
  trustsLoopback: true,
  maxBytes: 0,
  maxFiles: 0,
};

const rootAttributes = record({ uid: u32, gid: u32, mode: u16 });
export type RootAttributes = TypeOf<typeof rootAttributes>;

/** As in /tmp, every user can create files. */
export const DEFAULT_ROOT: RootAttributes = { uid: 0, gid: 0, mode: 0o1777 };

const owner = record({
  client: checked(str, parsePeerName),
  /** The name under which the server is registered. */
  server: str,
  label: str,
});

const recordFields = {
  name: str,
  id: str,
  revision: u53,
  createdMs: u53,
  metadataPool: poolIdCodec,
  dataPool: poolIdCodec,
  /** Authenticates file handles (invariant F5). Never show it to users. */
  secret: bytes,
  /** The initial attributes of the root directory. */
  root: rootAttributes,
  settings: record(firstSettings),
  /** A repair, which may have crashed. Before version 5, also the last server. */
  owner: optional(owner),
  /** A map epoch that has the pools, and by which all evicted owners were blocklisted. */
  fenceEpoch: epochCodec,
  /** The objects are being deleted. The record is deleted last. */
  isRemoving: bool,
};
/** Set before the first call is served. It distinguishes a lost journal from a new one. */
const isInitialized = optional(bool);

/** Selects the range of inode and object numbers. Each reset of the journal raises it. */
const generation = optional(u32);

const version3 = extended(
  extendedRecord(recordFields, { isInitialized }),
  record({ ...recordFields, isInitialized, generation }),
  (value) => value.generation !== undefined,
);

const version4Fields = { ...recordFields, settings: settingsRecord, isInitialized, generation };
const version4 = extended(
  version3,
  record(version4Fields),
  ({ settings }) => (settings.requiresPrivilegedPort ?? settings.trustsLoopback) !== undefined,
);

const version5Fields = {
  ...version4Fields,
  /** The group whose tenure may have the file system open, and that group's lineage. */
  holder: optional(record({ group: str, lineage: str })),
  /** The number of changes to `settings.group`. Locks do not survive one. */
  moveCount: optional(u32),
};
const version5 = extended(
  version4,
  record(version5Fields),
  ({ holder, moveCount }) => (holder ?? moveCount) !== undefined,
);

const version6Fields = {
  ...version5Fields,
  /** The ID of the user that manages the file system. The admin API calls it the owner. */
  provisioner: optional(str),
  /** Further clients, by host name, so that each can be revoked whatever its current addresses. */
  grants: optional(map(str, list(str, { max: MAX_GRANT_ADDRESSES }), { max: MAX_GRANTS })),
};
const version6 = extended(
  version5,
  record(version6Fields),
  ({ provisioner, grants }) => (provisioner ?? grants) !== undefined,
);

/** The source of a clone. `name` is NAME@SNAPSHOT, and `id` is that of the file system. */
export const cloneOrigin = record({ name: str, id: str, dataPool: poolIdCodec, snapshotId: u53 });
export type Origin = TypeOf<typeof cloneOrigin>;
/** Starts the origin's ID if the files come from a backup. No server can fill such a clone. */
export const BACKUP_ORIGIN_PREFIX = "backup:";

const cloneFields = { origin: optional(cloneOrigin), isCloning: optional(bool) };
const version7Fields = { ...version6Fields, ...cloneFields };
const version7 = extended(version6, record(version7Fields), ({ origin }) => origin !== undefined);

const version8Fields = { ...version7Fields, historyMs: optional(u53), removedAtMs: optional(u53) };
const version8 = extended(version7, record(version8Fields), (each) => each.historyMs !== undefined);

const version9Fields = { ...version8Fields, historyBudgetBytes: optional(u53) };
const version9 = extended(
  version8,
  record(version9Fields),
  ({ historyBudgetBytes }) => historyBudgetBytes !== undefined,
);

const version10Fields = {
  ...version9Fields,
  /** The pool that the owner has chosen for bulk data: an erasure-coded one, or `dataPool` again. */
  bulkPool: optional(poolIdCodec),
  /** Every erasure-coded pool that `bulkPool` has named, unless it has been deleted. */
  basePools: optional(list(poolIdCodec, { max: MAX_BASE_POOLS })),
};

/** A record is also the file system's `Layout`. `historyMs` is 0 while history is being dropped. */
export const fileSystemRecord = extended(
  version9,
  record(version10Fields),
  ({ bulkPool, basePools }) => (bulkPool ?? basePools) !== undefined,
);
export type FileSystemRecord = TypeOf<typeof fileSystemRecord>;

/**
 * The catalog object's data is a log of recent changes, which servers follow. Each transaction
 * appends a line with the name of each changed record, and then its marker.
 */
export class Catalog extends RecordCatalog<FileSystemRecord> {
  constructor(access: CatalogAccess, provisioner?: string) {
    super(FS_SERVICE, fileSystemRecord, access, { owner: provisioner, field: "provisioner" });
  }

  async readAll(): Promise<FileSystemRecord[]> {
    const records: FileSystemRecord[] = [];
    for await (const record of this.list()) records.push(record);
    return records;
  }

  protected override async commit({ steps, names, digest }: CatalogCommit) {
    const data = utf8(`${names.join("\n")}\n${changeMarker(digest)}`);
    const append = { type: "append", length: data.length } as const;
    const result = await this.operate([...steps, append, { type: "stat" }], { data });
    const stat = result.type === "done" ? result.results.at(-1) : undefined;
    // The transaction has committed, and the next one repeats a failed truncation.
    if (stat?.type === "stat" && stat.size > MAX_CHANGE_LOG_BYTES)
      await this.operate([{ type: "truncate", size: 0 }]).catch(() => {});
    return result;
  }
}

/** A removed file system is kept as `~NAME~RANDOM`, which sorts last and is not a valid name. */
export const formerNameOf = ({ name }: FileSystemRecord) => name.split("~")[1] ?? name;

export type DataPools = Pick<FileSystemRecord, "dataPool" | "bulkPool">;

/** Returns the pool in which the data ends up. If the chosen one has been deleted, it stays replicated. */
export function bulkPoolOf(
  { bulkPool, dataPool }: DataPools,
  isPoolDeleted: (pool: PoolId) => boolean = () => false,
): PoolId {
  return bulkPool === undefined || isPoolDeleted(bulkPool) ? dataPool : bulkPool;
}

export function changeMarker(digest: Uint8Array): string {
  return `#${toHex(digest)}\n`;
}

/** Whether a removal, a repair or another group is waiting for the holder. */
export function isReleaseRequested(entry: FileSystemRecord): boolean {
  const { holder, owner } = entry;
  return holder !== undefined && (owner !== undefined || !isExportedBy(holder.group, entry));
}

export function isSameRecord(left: FileSystemRecord, right: FileSystemRecord): boolean {
  return equalBytes(encode(fileSystemRecord, left), encode(fileSystemRecord, right));
}

/** Returns the settings that a server applies, in which `clients` includes the granted addresses. */
export function effectiveSettingsOf({ settings, grants }: FileSystemRecord): Settings {
  if (grants === undefined) return settings;
  return { ...settings, clients: settings.clients.concat(...grants.values()) };
}

export function hasSameSettings(left: FileSystemRecord, right: FileSystemRecord): boolean {
  return (
    equalBytes(encode(settingsRecord, left.settings), encode(settingsRecord, right.settings)) &&
    effectiveSettingsOf(left).clients.join() === effectiveSettingsOf(right).clients.join()
  );
}

function isRestoring({ isCloning, origin }: FileSystemRecord) {
  return isCloning && origin?.id.startsWith(BACKUP_ORIGIN_PREFIX);
}

export function isExportedBy(group: string, entry: FileSystemRecord): boolean {
  return !entry.isRemoving && entry.settings.group === group && !isRestoring(entry);
}

export function laterEpoch(left: Epoch, right: Epoch): Epoch {
  return left > right ? left : right;
}

export function checkSettings(value: Settings): Settings {
  const { group, clients, maxBytes, maxFiles } = value;
  checkName("group", group);
  checkInteger("size quota", maxBytes, Number.MAX_SAFE_INTEGER);
  checkInteger("file quota", maxFiles, Number.MAX_SAFE_INTEGER);
  checkClients(clients, MAX_CLIENT_RANGES);
  return value;
}

export function checkGrant(host: string, addresses: readonly string[]): void {
  checkName("host", host);
  checkClients(addresses, MAX_GRANT_ADDRESSES);
}

function checkClients(clients: readonly string[], max: number): void {
  if (clients.length > max)
    throw usageError(`too many client addresses (${clients.length}): use up to ${max} CIDR ranges`);
  const invalid = clients.find(
    (each) => each.length > MAX_RANGE_LENGTH || each.includes("%") || !parseIpRange(each),
  );
  if (invalid === undefined) return;
  throw usageError(
    `invalid client address ${JSON.stringify(invalid.slice(0, 60))}: use an IP address or a CIDR range, such as 10.0.0.0/24`,
  );
}

export function checkRoot(root: RootAttributes): RootAttributes {
  checkInteger("user ID", root.uid, MAX_ID);
  checkInteger("group ID", root.gid, MAX_ID);
  checkInteger("mode", root.mode, MAX_MODE, 8);
  return root;
}

export function checkNotRemoving({ name, isRemoving }: FileSystemRecord): void {
  if (isRemoving)
    throw new OperationError(
      "BUSY",
      `file system ${name} is being removed; to finish, run kelp fs rm ${name}`,
    );
}

export function checkComplete(entry: FileSystemRecord): void {
  checkNotRemoving(entry);
  if (!entry.isCloning) return;
  const state = isRestoring(entry)
    ? `restored from ${entry.origin?.name}; repeat that restore, or remove it`
    : "cloned; retry later";
  throw new OperationError("BUSY", `file system ${entry.name} is still being ${state}`);
}

function checkInteger(what: string, value: number, max: number, radix = 10): void {
  if (Number.isInteger(value) && value >= 0 && value <= max) return;
  throw usageError(
    `invalid ${what} ${value.toString(radix)}: use an integer from 0 to ${max.toString(radix)}`,
  );
}
