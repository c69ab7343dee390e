/** Decides the changes of buckets (invariant A23). */
import { isDeepStrictEqual } from "node:util";
import { usageError } from "../../cluster/base/operation-error.ts";
import {
  hasOtherFilters,
  type LifecycleRule,
  storedLifecycle,
} from "../../gateway/s3/protocol/lifecycle.ts";
import {
  type BucketGrant,
  MAX_GRANTS_PER_BUCKET,
  readGrants,
  userGranteeId,
} from "../../gateway/store/bucket-grants.ts";
import { readHistory } from "../../gateway/store/bucket-history.ts";
import { storedQuota } from "../../gateway/store/bucket-quota.ts";
import type { StoredBucket } from "../../gateway/store/bucket-record.ts";
import { readSetting } from "../../gateway/store/buckets.ts";
import { isGroupName, type User } from "../../gateway/users/user.ts";
import { grantAccess, revokeAccess, updateBucket } from "../s3/bucket-settings.ts";
import {
  checkExpiryRule,
  checkNewBucket,
  createOwnedBucket,
  setExpiryRules,
} from "../s3/owned-buckets.ts";
import { checkPrefix, isValidPrefix } from "../s3/users.ts";
import type { ExpiryRule } from "../view/bucket-schemas.ts";
import { formatBucketName, parseBucketName } from "../view/buckets.ts";
import {
  type ChangeList,
  call,
  describeField,
  differs,
  formatLimit,
  formatSizeLimit,
  planHistory,
  Subject,
} from "./change-list.ts";
import { isManagedUser } from "./plan-users.ts";
import type { Declaration, DeclaredBucket, DeclaredGrant } from "./schema.ts";
import type { ClusterState } from "./state.ts";

export const NO_GATEWAY_POOLS = "the cluster has no pools for S3 yet; start a gateway first";

/** By name and also by ID. */
type Users = ReadonlyMap<string, User>;
type Grant = Omit<BucketGrant, "granteeId">;

export function planBuckets(
  list: ChangeList,
  { buckets = {} }: Declaration,
  state: ClusterState,
  users: Users,
): void {
  const counts = new Map<string, number>();
  for (const { owner } of state.buckets.values()) counts.set(owner, (counts.get(owner) ?? 0) + 1);
  for (const [name, declared] of Object.entries(buckets)) {
    const subject = new Subject(list, `bucket ${name}`, ["buckets", name]);
    const current = state.buckets.get(name);
    const owner = users.get(declared.owner);
    if (!state.hasGatewayPools) subject.refuse(NO_GATEWAY_POOLS);
    // Reject other spellings, so that two entries cannot name the same bucket.
    if (name.includes("/") || formatBucketName(parseBucketName(name)) !== name)
      subject.refuse("invalid bucket name: use NAME or TENANT:NAME");
    if (owner !== undefined && isManagedUser(owner))
      subject.at("owner").refuse(`a provisioner manages user ${owner.name} and its buckets`);
    if (current !== undefined) {
      if (current.owner !== (owner?.id ?? declared.owner))
        subject.at("owner").refuse(`the bucket belongs to ${current.owner}; choose another name`);
    } else if (owner === undefined) {
      subject.at("owner").refuse(`user ${declared.owner} does not exist; declare it`);
    } else {
      const count = (counts.get(owner.id) ?? 0) + 1;
      counts.set(owner.id, count);
      if (count > owner.bucketsMax)
        subject.refuse(
          `user ${owner.name} may own only ${owner.bucketsMax} buckets; raise its maxBuckets`,
        );
      planCreation(subject, name, declared, owner);
    }
    planSettings(subject, name, declared, current);
    planHistory(
      subject,
      `s3://${name}`,
      declared.history,
      current && readHistory(current).periodMs,
    );
    if (declared.lifecycle)
      planLifecycle(subject.at("lifecycle"), name, declared.lifecycle, current);
    if (declared.grants) planGrants(subject.at("grants"), name, declared.grants, current, users);
  }
}

/**
 * History and expiry are part of the creation. If they were set afterwards, the repetition of a
 * killed run would lower the protection of an existing bucket.
 */
function planCreation(subject: Subject, bucket: string, declared: DeclaredBucket, owner: User) {
  const { history: historyMs, lifecycle: rules } = declared;
  subject.check(() => checkNewBucket(bucket, owner));
  const expiry = rules?.length ? `, with lifecycle ${describeRules(rules)}` : "";
  const run = call(createOwnedBucket, { bucket, owner: owner.name, historyMs, rules });
  subject.change(`create for ${owner.name}${expiry}`, run);
}

function planSettings(
  subject: Subject,
  bucket: string,
  { versioning, quota: bytesMax, maxObjects: objectsMax }: DeclaredBucket,
  current: StoredBucket | undefined,
): void {
  if (differs(versioning, current?.versioning === "enabled")) {
    const field = subject.at("versioning");
    if (
      !versioning &&
      (current?.settings.has("objectLock") || current?.settings.has("replication"))
    )
      field.refuse("the bucket needs versioning for its object lock or replication");
    const run = call(updateBucket, { bucket, isVersioned: versioning });
    const action = `${versioning ? "enable" : "suspend"} versioning`;
    field.change(action, run, { lowersProtection: !versioning });
  }
  const quota = current && readSetting(current, "quota", storedQuota);
  const differences = [
    ...describeField("quota", bytesMax, quota?.bytesMax ?? 0, formatSizeLimit),
    ...describeField("maxObjects", objectsMax, quota?.objectsMax ?? 0, formatLimit),
  ];
  const run = call(updateBucket, { bucket, quota: { bytesMax, objectsMax } });
  if (differences.length > 0) subject.change(differences.join(", "), run);
}

function planLifecycle(
  subject: Subject,
  bucket: string,
  rules: readonly ExpiryRule[],
  current: StoredBucket | undefined,
): void {
  for (const [index, rule] of rules.entries()) subject.at(index).check(() => checkExpiryRule(rule));
  if (current === undefined) return;
  const stored = readSetting(current, "lifecycle", storedLifecycle) ?? [];
  const old = toExpiryRules(stored);
  if (isDeepStrictEqual(old?.map(normalizeRule), rules.map(normalizeRule))) return;
  const lowersProtection = rules.some((rule) => expiresSooner(rule, stored));
  const action = `lifecycle ${old ? describeRules(old) : "[other rules]"} -> ${describeRules(rules)}`;
  subject.change(action, call(setExpiryRules, { bucket, rules }), { lowersProtection });
}

function normalizeRule({ prefix, days, versionDays, uploadDays }: ExpiryRule): ExpiryRule {
  return { prefix: prefix || undefined, days, versionDays, uploadDays };
}

/** Whether the rule is enabled, and applies to every object that has its prefix. */
function isUnconditional(rule: LifecycleRule): boolean {
  return rule.isEnabled && !hasOtherFilters(rule);
}

/** Returns undefined unless a file can express all of the rules. */
export function toExpiryRules(stored: readonly LifecycleRule[]): ExpiryRule[] | undefined {
  const isPlain = (rule: LifecycleRule) =>
    isUnconditional(rule) &&
    isValidPrefix(rule.filter.prefix ?? "") &&
    (rule.expirationDays ?? rule.noncurrentDays ?? rule.abortDays) !== undefined &&
    (rule.expiresAtMs ?? rule.retainedVersions ?? rule.transitions) === undefined &&
    !rule.removesDeleteMarkers;
  if (!stored.every(isPlain)) return undefined;
  return stored.map((rule) => ({
    prefix: rule.filter.prefix || undefined,
    days: rule.expirationDays,
    versionDays: rule.noncurrentDays,
    uploadDays: rule.abortDays,
  }));
}

/** Whether `rule` may delete something earlier than the stored rules do. */
function expiresSooner(rule: ExpiryRule, stored: readonly LifecycleRule[]): boolean {
  const covering = stored.filter(
    (old) => isUnconditional(old) && (rule.prefix ?? "").startsWith(old.filter.prefix ?? ""),
  );
  const isSooner = (days: number | undefined, read: (old: LifecycleRule) => number | undefined) =>
    days !== undefined && covering.every((old) => days < (read(old) ?? Infinity));
  return (
    isSooner(rule.days, (old) => old.expirationDays) ||
    isSooner(rule.versionDays, (old) => (old.retainedVersions ? undefined : old.noncurrentDays)) ||
    isSooner(rule.uploadDays, (old) => old.abortDays)
  );
}

function describeRules(rules: readonly ExpiryRule[]): string {
  const describe = ({ prefix = "", days, versionDays, uploadDays }: ExpiryRule) => {
    const ages = Object.entries({ objects: days, versions: versionDays, uploads: uploadDays });
    const effects = ages.flatMap(([noun, age]) => (age ? `${noun} ${age}d` : []));
    return `${prefix}*: ${effects.join(", ")}`;
  };
  return `[${rules.map(describe).join("; ")}]`;
}

/** Omits the grants of removed users, which have no effect. */
export function listEffectiveGrants(bucket: StoredBucket, users: Users): BucketGrant[] {
  return readGrants(bucket).filter(({ type, name, granteeId }) => {
    const user = users.get(name);
    return type === "group" || (user !== undefined && userGranteeId(user) === granteeId);
  });
}

function planGrants(
  subject: Subject,
  bucket: string,
  declared: readonly DeclaredGrant[],
  current: StoredBucket | undefined,
  users: Users,
): void {
  const idOf = ({ type, name, prefix }: Grant) =>
    `${type} ${name}${prefix && ` on ${JSON.stringify(prefix)}`}`;
  const wanted = new Map<string, Grant>();
  for (const [index, entry] of declared.entries()) {
    const grant = subject.at(index).check(() => resolveGrant(entry, users));
    if (grant === undefined) continue;
    if (wanted.has(idOf(grant))) subject.at(index).refuse(`${idOf(grant)} appears twice`);
    wanted.set(idOf(grant), grant);
  }
  const effective = current ? listEffectiveGrants(current, users) : [];
  const old = new Map(effective.map((grant) => [idOf(grant), grant]));
  const stored = current ? readGrants(current).map(idOf) : [];
  const orphans = stored.filter((id) => !old.has(id) && !wanted.has(id));
  if (wanted.size + orphans.length > MAX_GRANTS_PER_BUCKET)
    subject.refuse(
      `a bucket can have at most ${MAX_GRANTS_PER_BUCKET} grants, and ${orphans.length} belong to removed users; remove those with kelp bucket revoke`,
    );
  // Revocations come first, because they make room.
  for (const [id, { type, name, prefix }] of old)
    if (!wanted.has(id))
      subject.change(`revoke ${id}`, call(revokeAccess, { bucket, type, name, prefix }));
  for (const [id, grant] of wanted)
    if (old.get(id)?.access !== grant.access)
      subject.change(`grant ${grant.access} to ${id}`, call(grantAccess, { bucket, ...grant }));
}

function resolveGrant({ user, group, access, prefix = "" }: DeclaredGrant, users: Users): Grant {
  checkPrefix(prefix);
  if (access === "replicate" && prefix) throw usageError("replication cannot have a prefix");
  if (user !== undefined && group === undefined) {
    const name = users.get(user)?.name;
    if (name === undefined) throw usageError(`user ${user} does not exist; declare it`);
    return { type: "user", name, access, prefix };
  }
  if (user !== undefined || group === undefined) throw usageError("name either a user or a group");
  if (!isGroupName(group)) throw usageError(`${JSON.stringify(group)} is not a valid group name`);
  return { type: "group", name: group, access, prefix };
}
