/**
 * ZooKeeper's quotas on subtrees. Clients define the quota of /app by creating two znodes:
 *
 *   /zookeeper/quota/app/zookeeper_limits   count=10,bytes=-1=;byteHardLimit=4096;countHardLimit=-1
 *   /zookeeper/quota/app/zookeeper_stats    count=3,bytes=120
 *
 * The server counts the subtree when the stats znode is created, and updates it on every later
 * write (mutation.ts). These znodes are the only state, so rollback, snapshots and the digest cover
 * quotas without further work. The limit on the whole tree is in quota.ts.
 */
import { utf8 } from "../../cluster/base/bytes.ts";
import { ERRORS, type ErrorCode } from "../../cluster/zookeeper/protocol/errors.ts";
import type { Identity } from "./batch.ts";
import { hasReservedCapacity } from "./quota.ts";
import type { Tree } from "./state.ts";
import { CHILD_COUNT, packedSize, type ZnodeId } from "./znode.ts";

export const QUOTA_ROOT = "/zookeeper/quota";
const LIMITS_SUFFIX = "/zookeeper_limits";
const STATS_SUFFIX = "/zookeeper_stats";

// Replicated behaviour depends on these three values, so they must not change (invariant M5).

/** Maximum components in the path of a quota. Every write looks up this many prefixes at most. */
export const MAX_QUOTA_DEPTH = 32;
/** A larger limits or stats znode is read as empty. Valid contents are under 140 bytes. */
const MAX_QUOTA_DATA_BYTES = 256;
/**
 * Znodes that one batch may visit to count new quotas. The last count may exceed it. Without a
 * limit, a multi that recreates a stats znode many times could stall every member for minutes.
 */
export const MAX_COUNTED_PER_BATCH = 100_000;

/** The value of a missing field, which for a limit means unlimited. */
const UNSET = -1;
const MAX_LOGGED_PATH_LENGTH = 200;
const HARD_LIMIT_FIELDS = { count: "countHardLimit", bytes: "byteHardLimit" } as const;

/** A number of znodes and the size of their data, or a change in them. */
export interface Usage {
  readonly count: number;
  readonly bytes: number;
}

interface PathQuota {
  readonly path: string;
  readonly limits: ZnodeId;
  readonly stats: ZnodeId;
}

/** Returns the quota that a znode counts against: the one on its longest prefix that has limits. */
export function findPathQuota({ znodes, settings }: Tree, path: string): PathQuota | undefined {
  if (settings.pathQuotas === undefined) return undefined;
  let quota: PathQuota | undefined;
  let directory = znodes.find(QUOTA_ROOT);
  let end = 0;
  for (let depth = 0; depth < MAX_QUOTA_DEPTH && end < path.length; depth++) {
    if (directory === undefined || znodes.int(directory, CHILD_COUNT) === 0) break;
    const slash = path.indexOf("/", end + 1);
    end = slash < 0 ? path.length : slash;
    const prefix = path.slice(0, end);
    if (prefix === "/zookeeper") break;
    directory = znodes.find(QUOTA_ROOT + prefix);
    const limits = znodes.find(QUOTA_ROOT + prefix + LIMITS_SUFFIX);
    if (limits === undefined) continue;
    const stats = znodes.find(QUOTA_ROOT + prefix + STATS_SUFFIX);
    quota = stats === undefined ? undefined : { path: prefix, limits, stats };
  }
  return quota;
}

/** If `path` is the stats znode of a quota, returns the path that the quota applies to. */
export function parseStatsPath({ settings }: Tree, path: string): string | undefined {
  if (settings.pathQuotas === undefined) return undefined;
  const target = parseQuotaPath(path, STATS_SUFFIX);
  return target !== undefined && canHaveQuota(target) ? target : undefined;
}

function parseQuotaPath(path: string, suffix: string): string | undefined {
  const isMatch = path.startsWith(`${QUOTA_ROOT}/`) && path.endsWith(suffix);
  return isMatch ? path.slice(QUOTA_ROOT.length, -suffix.length) : undefined;
}

/** A quota on the root or on /zookeeper would have to account for its own stats znode. */
function canHaveQuota(path: string): boolean {
  const names = path.split("/", MAX_QUOTA_DEPTH + 2).slice(1);
  return names.length > 0 && names.length <= MAX_QUOTA_DEPTH && names[0] !== "zookeeper";
}

/** Checks the creation of a znode that may define a quota. */
export function validateQuotaZnode(tree: Tree, path: string): Exclude<ErrorCode, 0> | undefined {
  if (tree.settings.pathQuotas === undefined) return undefined;
  const target = parseQuotaPath(path, LIMITS_SUFFIX);
  if (target !== undefined && !canHaveQuota(target)) return ERRORS.BADARGUMENTS;
  const isOverBudget = tree.countedInBatch >= MAX_COUNTED_PER_BATCH;
  return isOverBudget && parseStatsPath(tree, path) !== undefined ? ERRORS.THROTTLEDOP : undefined;
}

/**
 * Whether a write must be rejected. If it only exceeds a limit that is not enforced, this sets the
 * writer's `quotaWarning`. As in ZooKeeper, a hard limit replaces the soft one, and a write that
 * reduces the usage is also rejected unless it gets within the limit.
 */
export function exceedsPathQuota(
  tree: Tree,
  writer: { readonly identities: readonly Identity[]; quotaWarning: string | undefined },
  path: string,
  change: Usage,
): boolean {
  const quota = findPathQuota(tree, path);
  if (quota === undefined) return false;
  const { settings } = tree;
  // Any client can create a quota on /kelp, so the cluster must not be subject to one.
  const isEnforced =
    settings.pathQuotas?.isEnforced === true && !hasReservedCapacity(settings, writer.identities);
  const limits = readFields(tree, quota.limits);
  const usage = readUsage(tree, quota.stats);
  for (const unit of ["count", "bytes"] as const) {
    const hardLimit = limits.get(HARD_LIMIT_FIELDS[unit]) ?? UNSET;
    const isHard = hardLimit >= 0;
    const limit = isHard ? hardLimit : (limits.get(unit) ?? UNSET);
    const total = usage[unit] + change[unit];
    if (change[unit] === 0 || limit < 0 || total <= limit) continue;
    if (isHard && isEnforced) return true;
    writer.quotaWarning =
      `quota exceeded on ${quota.path.slice(0, MAX_LOGGED_PATH_LENGTH)}: ` +
      `${unit}=${total}, ${isHard ? "unenforced hard" : "soft"} limit ${limit}`;
  }
  return false;
}

export function readUsage(tree: Tree, stats: ZnodeId): Usage {
  const fields = readFields(tree, stats);
  return { count: fields.get("count") ?? UNSET, bytes: fields.get("bytes") ?? UNSET };
}

export function encodeUsage({ count, bytes }: Usage): Uint8Array {
  return utf8(`count=${count},bytes=${bytes}`);
}

/** Clients can write anything to these znodes. Malformed fields are ignored. */
function readFields({ znodes }: Tree, id: ZnodeId): Map<string, number> {
  const data = znodes.data(id);
  const fields = new Map<string, number>();
  if (typeof data !== "string" || data.length > MAX_QUOTA_DATA_BYTES) return fields;
  for (const field of data.split(/[,;]/)) {
    const [name = "", value = ""] = field.split("=");
    if (/^[+-]?\d{1,19}$/.test(value)) fields.set(name, Number(value));
  }
  return fields;
}

/** Counts the znode at `path` and its descendants. */
export function measureSubtree(tree: Tree, path: string): Usage {
  let count = 0;
  let bytes = 0;
  for (const id of walkSubtree(tree, path)) {
    count += 1;
    bytes += packedSize(tree.znodes.data(id));
  }
  return { count, bytes };
}

export function* walkSubtree({ znodes }: Tree, path: string): Iterable<ZnodeId> {
  const root = znodes.find(path);
  const stack = root === undefined ? [] : [root];
  for (let id = stack.pop(); id !== undefined; id = stack.pop()) {
    yield id;
    for (const child of znodes.children(id)) stack.push(child);
  }
}
