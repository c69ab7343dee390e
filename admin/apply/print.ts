/** Describes a running cluster as a file for `kelp apply`. The result contains no secret. */
import { isRemoved, type VolumeRecord } from "../../block/volume/record.ts";
import { formatExactDuration, formatExactSize } from "../../cluster/base/units.ts";
import type { FileSystemRecord } from "../../fs/catalog/record.ts";
import { storedLifecycle } from "../../gateway/s3/protocol/lifecycle.ts";
import { readHistory } from "../../gateway/store/bucket-history.ts";
import { storedQuota } from "../../gateway/store/bucket-quota.ts";
import type { StoredBucket } from "../../gateway/store/bucket-record.ts";
import { readSetting } from "../../gateway/store/buckets.ts";
import { DEFAULT_MAX_BUCKETS, type User } from "../../gateway/users/user.ts";
import { toScheduleView } from "../backup/access.ts";
import type { OperationContext } from "../core/context.ts";
import { runOperation } from "../core/operation.ts";
import type { Plan } from "../repository/plan.ts";
import { seriesToTarget } from "../view/protection.ts";
import { listEffectiveGrants, toExpiryRules } from "./plan-buckets.ts";
import { isManagedUser } from "./plan-users.ts";
import { type ClusterState, readState } from "./state.ts";

export async function describeCluster(context: OperationContext) {
  return describeState(await runOperation(context, readState, { userIds: [] }));
}

/** Omits what provisioners manage, and what is being removed or imported. */
function describeState(state: ClusterState) {
  const usersById = new Map(state.users.values().map((user) => [user.id, user]));
  return {
    users: describeAll(state.users, describeUser),
    buckets: describeAll(state.buckets, (bucket) =>
      describeBucket(bucket, usersById.get(bucket.owner), state.users),
    ),
    volumes: describeAll(state.volumes, describeVolume),
    fileSystems: describeAll(state.fileSystems, describeFileSystem),
    remotes: describeAll(state.remotes, ({ url, region, ca }) => ({ url, region, ca })),
    backups: state.backups && describeBackups(state.backups),
    alerts: describeAll(state.alerts, ({ ca }) => ({ ca })),
  };
}

function describeAll<T>(items: ReadonlyMap<string, T>, describe: (item: T) => object | undefined) {
  const entries = [...items].map(([name, item]) => [name, describe(item)] as const);
  const described = entries.filter(([, value]) => value !== undefined);
  return described.length === 0 ? undefined : Object.fromEntries(described);
}

const formatSize = (bytes = 0) => (bytes === 0 ? undefined : formatExactSize(bytes));
const formatExactPeriod = (ms = 0) => (ms === 0 ? "off" : formatExactDuration(ms));
const parsePolicy = (policy: string | undefined): unknown => policy && JSON.parse(policy);
const unless = <T>(usual: T, value: T) => (value === usual ? undefined : value);

function describeUser(user: User) {
  if (isManagedUser(user)) return undefined;
  // A file cannot express a key that reads all buckets.
  const keys = user.keys.filter(({ readsAllBuckets }) => !readsAllBuckets);
  return {
    id: unless(user.name, user.id),
    displayName: unless(user.name, user.displayName),
    email: user.email || undefined,
    role: unless("user", user.role),
    groups: user.groups.length > 0 ? user.groups : undefined,
    suspended: user.isSuspended || undefined,
    quota: formatSize(user.quota.bytesMax),
    maxObjects: user.quota.objectsMax || undefined,
    maxBuckets: unless(DEFAULT_MAX_BUCKETS, user.bucketsMax),
    requestRate: user.rateLimit?.requestsPerSecond,
    bandwidth: formatSize(user.rateLimit?.bytesPerSecond),
    policy: parsePolicy(user.policy),
    keys: keys.map(({ accessKey, policy }) => ({ accessKey, policy: parsePolicy(policy) })),
  };
}

function describeBucket(
  bucket: StoredBucket,
  owner: User | undefined,
  users: ClusterState["users"],
) {
  if (owner !== undefined && isManagedUser(owner)) return undefined;
  const quota = readSetting(bucket, "quota", storedQuota);
  return {
    owner: owner?.name ?? bucket.owner,
    versioning: bucket.versioning === "enabled",
    history: formatExactPeriod(readHistory(bucket).periodMs),
    quota: formatSize(quota?.bytesMax),
    maxObjects: quota?.objectsMax || undefined,
    grants: listEffectiveGrants(bucket, users).map(({ type, name, access, prefix }) => ({
      [type]: name,
      access,
      prefix: prefix || undefined,
    })),
    lifecycle: toExpiryRules(readSetting(bucket, "lifecycle", storedLifecycle) ?? []),
  };
}

function describeVolume(volume: VolumeRecord) {
  if (volume.owner !== undefined || isRemoved(volume) || volume.transfer) return undefined;
  return {
    size: formatSize(volume.size),
    history: formatExactPeriod(volume.historyMs),
    requestRate: volume.rateLimit?.requestsPerSecond,
    bandwidth: formatSize(volume.rateLimit?.bytesPerSecond),
    clients: Object.fromEntries(volume.grants),
  };
}

function describeFileSystem({ provisioner, isRemoving, settings, historyMs }: FileSystemRecord) {
  if (provisioner !== undefined || isRemoving) return undefined;
  return {
    clients: settings.clients,
    quota: formatSize(settings.maxBytes),
    maxFiles: settings.maxFiles || undefined,
    history: formatExactPeriod(historyMs),
    readOnly: settings.isReadOnly,
    squashRoot: settings.squashesRoot,
    privilegedPort: settings.requiresPrivilegedPort ?? false,
    trustLoopback: settings.trustsLoopback ?? false,
  };
}

function describeBackups(plan: Plan) {
  const { target, intervalMs, keepMs, verifyMs, isLocked, excluded, included } =
    toScheduleView(plan);
  return {
    enabled: plan.isEnabled,
    target,
    every: formatExactPeriod(intervalMs),
    keep: formatExactPeriod(keepMs),
    verifyEvery: formatExactPeriod(verifyMs),
    lock: isLocked,
    exclude: excluded.map(seriesToTarget),
    include: included?.map(seriesToTarget),
  };
}
