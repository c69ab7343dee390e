/** Decides the changes of users and their keys (invariant A22). */
import { isDeepStrictEqual } from "node:util";
import { isSameSecret } from "../../cluster/auth/secrets.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import {
  type Claim,
  claimsOf,
  describeClaim,
  MAX_KEY_POLICY_BYTES,
  MAX_USER_POLICY_BYTES,
  newUser,
  type User,
  type UserKey,
  validateUser,
} from "../../gateway/users/user.ts";
import { MAX_KEY_MARKERS, putDeclaredKey } from "../s3/declared-keys.ts";
import { checkPolicy, createKeylessUser, setPolicy, updateUser } from "../s3/users.ts";
import {
  type ChangeList,
  call,
  describeField,
  describeSet,
  differs,
  formatLimit,
  formatSizeLimit,
  Subject,
} from "./change-list.ts";
import type { Declaration, DeclaredKey, DeclaredUser } from "./schema.ts";
import type { ClusterState } from "./state.ts";

const ROLES_BY_POWER: readonly User["role"][] = ["user", "read-only", "admin"];
/** Stands in for an omitted secret, so that the rest of a key can be validated. */
const PLACEHOLDER = new Secret("placeholder");

/** A driver or a client of RGW's admin API manages such a user, so no file may declare it. */
export function isManagedUser({ role, managedBy }: User): boolean {
  return role === "provisioner" || managedBy !== undefined;
}

/** Returns all users as they will be after the changes, by name and also by ID. */
export function planUsers(list: ChangeList, { users = {} }: Declaration, state: ClusterState) {
  const idOf = ({ kind, text }: Claim) => `${kind} ${text}`;
  const holders = new Map<string, string>();
  for (const user of state.users.values())
    for (const claim of claimsOf(user)) holders.set(idOf(claim), user.name);
  const planned = new Map(state.users);
  for (const [name, declared] of Object.entries(users)) {
    const subject = new Subject(list, `user ${name}`, ["users", name]);
    const user = planUser(subject, name, declared, state);
    planned.set(name, user);
    for (const claim of claimsOf(user)) {
      const holder = holders.get(idOf(claim)) ?? name;
      if (holder !== name) subject.refuse(`${describeClaim(claim)} belongs to user ${holder}`);
      holders.set(idOf(claim), holder);
    }
  }
  return new Map([...planned.values().map((user) => [user.id, user] as const), ...planned]);
}

function planUser(subject: Subject, name: string, declared: DeclaredUser, state: ClusterState) {
  const { id, displayName, email, role, groups, maxBuckets: bucketsMax } = declared;
  const current = state.users.get(name);
  const policy = subject
    .at("policy")
    .check(() => checkPolicy(declared.policy, MAX_USER_POLICY_BYTES));
  const fields = {
    displayName,
    email,
    role,
    groups,
    bucketsMax,
    // Never false, which would resume the user.
    isSuspended: declared.suspended || undefined,
    quota: { bytesMax: declared.quota, objectsMax: declared.maxObjects },
    rateLimit: { requestsPerSecond: declared.requestRate, bytesPerSecond: declared.bandwidth },
  };
  if (current === undefined) {
    if (state.retiredIds.has(id ?? name))
      subject.refuse("this user was removed; delete it from the file, or give it a new id");
    const action =
      role === undefined || role === "user" ? "create" : `create with the role ${role}`;
    subject.change(action, call(createKeylessUser, { name, id, policy, ...fields }));
  } else {
    if (isManagedUser(current))
      subject.refuse("a provisioner manages this user; choose another name");
    if (differs(id, current.id))
      subject.at("id").refuse(`the ID is ${current.id}, and cannot change`);
    if (current.isSuspended && declared.suspended === false) subject.skip("stays suspended");
    const differences = describeDifferences(declared, current);
    const lowersProtection =
      ROLES_BY_POWER.indexOf(role ?? current.role) > ROLES_BY_POWER.indexOf(current.role);
    if (differences.length > 0) {
      const run = call(updateUser, { user: name, ...fields });
      subject.change(differences.join(", "), run, { lowersProtection });
    }
    planPolicy(subject, { user: name }, policy, current.policy);
  }
  const base = current ?? newUser({ name, id, createdMs: 0 });
  const user: User = {
    ...base,
    displayName: displayName ?? base.displayName,
    email: email ?? base.email,
    role: role ?? base.role,
    groups: groups ?? base.groups,
    bucketsMax: bucketsMax ?? base.bucketsMax,
    policy: policy ?? base.policy,
    keys: planKeys(subject, base, declared.keys ?? [], state),
  };
  const problem = validateUser(user);
  if (problem !== undefined) subject.refuse(problem);
  return user;
}

function describeDifferences(declared: DeclaredUser, current: User): string[] {
  const { quota, rateLimit = {} } = current;
  const { requestsPerSecond = 0, bytesPerSecond = 0 } = rateLimit;
  return [
    ...describeField("role", declared.role, current.role),
    ...(declared.suspended && !current.isSuspended ? ["suspend"] : []),
    ...describeSet("groups", declared.groups, current.groups),
    ...describeField("displayName", declared.displayName, current.displayName),
    ...describeField("email", declared.email, current.email),
    ...describeField("quota", declared.quota, quota.bytesMax ?? 0, formatSizeLimit),
    ...describeField("maxObjects", declared.maxObjects, quota.objectsMax ?? 0, formatLimit),
    ...describeField("maxBuckets", declared.maxBuckets, current.bucketsMax),
    ...describeField("requestRate", declared.requestRate, requestsPerSecond, formatLimit),
    ...describeField("bandwidth", declared.bandwidth, bytesPerSecond, formatSizeLimit),
  ];
}

/** A policy only restricts, so the first one is safe. Any replacement may allow more. */
function planPolicy(
  subject: Subject,
  holder: { user: string; accessKey?: string },
  policy: string | undefined,
  current: string | undefined,
): void {
  if (policy === undefined) return;
  const exists = current !== undefined;
  if (exists && isDeepStrictEqual(JSON.parse(policy), JSON.parse(current))) return;
  const suffix = holder.accessKey === undefined ? "" : ` of key ${holder.accessKey}`;
  const action = `${exists ? "replace" : "set"} the policy${suffix}`;
  const run = call(setPolicy, { ...holder, policy });
  subject.at("policy").change(action, run, { lowersProtection: exists });
}

/** Returns the keys that the user will have. */
function planKeys(subject: Subject, user: User, keys: readonly DeclaredKey[], state: ClusterState) {
  const planned = new Map(user.keys.map((key) => [key.accessKey, key]));
  const declaredIds = new Set<string>();
  for (const [index, declared] of keys.entries()) {
    const entry = subject.at("keys", index);
    if (declaredIds.has(declared.accessKey)) entry.refuse("this access key appears twice");
    declaredIds.add(declared.accessKey);
    const policy = entry
      .at("policy")
      .check(() => checkPolicy(declared.policy, MAX_KEY_POLICY_BYTES));
    const current = user.keys.find(({ accessKey }) => accessKey === declared.accessKey);
    const key = current
      ? planExistingKey(entry, user, { ...declared, policy }, current, state)
      : planMissingKey(entry, user, { ...declared, policy }, state);
    if (key !== undefined) planned.set(key.accessKey, key);
  }
  for (const { accessKey } of user.keys)
    if (!declaredIds.has(accessKey)) subject.listUndeclared(`key ${accessKey}`);
  return [...planned.values()];
}

function planMissingKey(subject: Subject, user: User, declared: DeclaredKey, state: ClusterState) {
  const { accessKey, secretKey, policy } = declared;
  const wasSeen = state.markers?.has(state.nameMarker(accessKey));
  if (wasSeen || user.compromisedKey?.accessKey === accessKey) {
    subject.skip(`key ${accessKey} stays revoked; declare a new access key and secret`);
    if (!wasSeen) remember(subject, [state.nameMarker(accessKey)], state);
    return undefined;
  }
  if (secretKey === undefined) subject.refuse(`key ${accessKey} does not exist; add its secretKey`);
  else {
    const input = {
      user: user.name,
      accessKey,
      secretKey: secretKey.reveal(),
      policy,
      isNew: true,
    };
    checkMarkerRoom(subject, state);
    subject.change(`add key ${accessKey}`, call(putDeclaredKey, input));
  }
  return { accessKey, secretKey: secretKey ?? PLACEHOLDER, createdMs: 0 };
}

function planExistingKey(
  subject: Subject,
  { name: user }: User,
  { accessKey, secretKey, policy }: DeclaredKey,
  current: UserKey,
  state: ClusterState,
): UserKey {
  const { nameMarker } = state;
  remember(subject, [nameMarker(accessKey), nameMarker(accessKey, current.secretKey)], state);
  // The policy comes first, so that a new secret never works without it.
  planPolicy(subject, { user, accessKey }, policy, current.policy);
  if (!secretKey || isSameSecret(secretKey.reveal(), current.secretKey.reveal())) return current;
  if (state.markers?.has(nameMarker(accessKey, secretKey))) {
    subject.skip(`key ${accessKey} does not get its earlier secret back; declare a new secret`);
    return current;
  }
  checkMarkerRoom(subject, state);
  const run = call(putDeclaredKey, { user, accessKey, secretKey: secretKey.reveal() });
  subject.change(`replace the secret of key ${accessKey}`, run);
  return { ...current, secretKey };
}

function remember(subject: Subject, names: readonly string[], state: ClusterState): void {
  const missing = names.filter((name) => state.markers?.has(name) === false);
  if (missing.length > 0) checkMarkerRoom(subject, state);
  subject.list.markers.push(...missing);
}

function checkMarkerRoom(subject: Subject, { markers }: ClusterState): void {
  const { changes, markers: added } = subject.list;
  if (markers === undefined)
    subject.refuse("keys cannot be declared until the upgrade is finished; see kelp versions");
  // No change creates more than two markers.
  else if (markers.size + added.length + 2 * (changes.length + 1) > MAX_KEY_MARKERS)
    subject.refuse(
      `the cluster can remember at most ${MAX_KEY_MARKERS} declared access keys and secrets; use kelp user key create`,
    );
}
