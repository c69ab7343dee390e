/**
 * Maps the users and groups of a backup to those of the cluster that restores it (invariant P7).
 *
 * A local user that is not in the backup is a *stranger*. A user or group whose name a stranger has
 * is restored under a new name, so that neither side gains the other's rights. The exception is an
 * unused default user, which the saved one replaces.
 *
 * A *saved* user is one in the backup. A *proof* is a value that shows two users to be the same
 * person; an equal name or ID is not enough. Proofs can contain secret keys, so never log one.
 */
import { EMPTY_BYTES, equalBytes } from "../../../cluster/base/bytes.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { groupGranteeId, readGrants, userGranteeId } from "../../../gateway/store/bucket-grants.ts";
import { readSite } from "../../../gateway/store/bucket-replication.ts";
import { isProjectOwner } from "../../../gateway/swift/names.ts";
import {
  DEFAULT_USER,
  formatIdentity,
  isScopedKey,
  MAX_KEYS_PER_USER,
  newUser,
  type User,
  type UserKey,
  userRecord,
} from "../../../gateway/users/user.ts";
import type { ClusterState } from "./archive.ts";

/** Leaves room for the suffix within the 128 characters of a name. */
const MAX_STEM_LENGTH = 112;
/** The bucket settings that can name a user. The ACL includes the owner. */
const ACCESS_SETTINGS = ["acl", "grants", "policy", "swift"] as const;

/** Returns the name without the suffix "-restored", and short enough to add one. */
const stemOf = (name: string) => name.replace(/-restored\d{0,6}$/, "").slice(0, MAX_STEM_LENGTH);

/** Returns an unused variant of the name, and adds it to `taken`. */
function claimNewName(name: string, taken: Set<string>): string {
  for (let count = 1; ; count++) {
    const candidate = `${stemOf(name)}-restored${count === 1 ? "" : count}`;
    if (taken.has(candidate)) continue;
    taken.add(candidate);
    return candidate;
  }
}

export const proofOfKey = (key: Pick<UserKey, "accessKey" | "secretKey">) =>
  `key ${key.accessKey} ${key.secretKey.reveal()}`;

/** A user that an earlier restore has created shares this value with the saved one. */
const proofOfCreation = ({ id, createdMs }: User) => `created ${stemOf(id)} ${createdMs}`;

/**
 * Two users are the same person if they share one of these values. A scoped key is no proof,
 * because its rights differ from those of its user.
 */
function proofsOf(user: User): string[] {
  const { oidc, keys } = user;
  return [
    proofOfCreation(user),
    ...(oidc ? [`oidc ${formatIdentity(oidc)}`] : []),
    ...keys.filter((key) => !isScopedKey(key)).map(proofOfKey),
  ];
}

/** Whether a policy has a condition or a variable that depends on the requester's name or ID. */
export function testsIdentity(policy: string): boolean {
  // Parse and print the JSON, so that an escape such as \u0061 cannot hide a name.
  const unescaped = JSON.stringify(JSON.parse(policy));
  return /aws:(?:userid|username|principalarn|principalaccount)/i.test(unescaped);
}

/**
 * Whether a Deny in the policy of the user or of a key could stop matching under this name and ID.
 */
export function mayEscapePolicy(saved: User, { id, name }: Pick<User, "id" | "name">): boolean {
  if (id === saved.id && name === saved.name) return false;
  return [saved, ...saved.keys].some(({ policy }) => policy && testsIdentity(policy));
}

export interface Person {
  readonly saved: User;
  /** The saved user with its local name, ID and groups. */
  readonly user: User;
  /** The local user that is the same person. Undefined if the restore creates or replaces one. */
  readonly existing: User | undefined;
  /** The unused default user that `user` replaces. */
  readonly replaced?: User | undefined;
}

export class Identities {
  /** Keyed by the ID in the backup. */
  readonly people = new Map<string, Person>();
  readonly strangers: readonly User[];
  /** The local groups that have members or grants, none of which came from the backup. */
  readonly foreignGroups: ReadonlySet<string>;
  readonly #renamedGroups = new Map<string, string>();
  /** The mapped users, by the ID under which the backup's grants refer to them. */
  readonly #grantees = new Map<string, User>();

  /** `retiredIds` belonged to removed local users, whose buckets and permissions may remain. */
  constructor(backup: ClusterState, local: ClusterState, retiredIds: ReadonlySet<string>) {
    const byProof = new Map(
      local.users.flatMap((user) => proofsOf(user).map((proof) => [proof, user])),
    );
    // Returns the local user that is the same person, or undefined.
    const find = (saved: User) => proofsOf(saved).flatMap((proof) => byProof.get(proof) ?? [])[0];
    const replaced = findReplaceableDefault(backup, local, find);
    const known = new Set([replaced, ...backup.users.map(find)]);
    this.strangers = local.users.filter((user) => !known.has(user));

    const restored = backup.users.flatMap((saved) => byProof.get(proofOfCreation(saved)) ?? []);
    const foreignGroups = findForeignGroups(local, restored);
    this.foreignGroups = foreignGroups;
    const savedGroups = listGroups(backup);
    const takenGroups = new Set([...foreignGroups, ...savedGroups]);
    for (const group of savedGroups) {
      if (foreignGroups.has(group))
        this.#renamedGroups.set(group, claimNewName(group, takenGroups));
    }

    const namesOf = ({ users }: ClusterState) => users.flatMap(({ name, id }) => [name, id]);
    const localNames = new Set([...namesOf(local), ...retiredIds]);
    const taken = new Set([...localNames, ...namesOf(backup)]);
    const choose = (name: string) => (localNames.has(name) ? claimNewName(name, taken) : name);
    for (const saved of backup.users) {
      const existing = find(saved);
      const groups = saved.groups.map((group) => this.#renamedGroups.get(group) ?? group);
      if (saved.id === replaced?.id) {
        // The saved creation time identifies the user in later restores, even without its keys.
        const user = { ...saved, groups, keys: mergeKeys(replaced, saved) };
        this.#add({ saved, user, existing: undefined, replaced });
        continue;
      }
      const id = existing?.id ?? choose(saved.id);
      const name = existing?.name ?? (saved.name === saved.id ? id : choose(saved.name));
      // If a local user with this ID was removed, restore the user as suspended. It may be the same
      // person, whose keys must not start working again unnoticed.
      const mayBeRemoved = retiredIds.has(saved.id);
      const isSuspended = existing
        ? existing.isSuspended
        : saved.isSuspended || mayBeRemoved || mayEscapePolicy(saved, { id, name });
      const { createdMs } = existing ?? saved;
      const keys = existing?.id === DEFAULT_USER ? mergeKeys(existing, saved) : saved.keys;
      const user = { ...saved, id, name, groups, isSuspended, createdMs, keys };
      this.#add({ saved, user, existing });
    }
  }

  #add(person: Person): void {
    this.people.set(person.saved.id, person);
    this.#grantees.set(userGranteeId(person.saved), person.user);
  }

  /**
   * Returns the local ID of a saved user, or undefined if the backup lacks that user. The owner ID
   * of a Keystone project is the same on every cluster, and is returned as it is.
   */
  mapId(id: string): string | undefined {
    return this.people.get(id)?.user.id ?? (isProjectOwner(id) ? id : undefined);
  }

  /** Whether a user ID or a tenant means the same people on both clusters. */
  keepsMeaning(account: string): boolean {
    if (this.strangers.some(({ id, tenant }) => account === id || account === tenant)) return false;
    if (this.people.has(account) || isProjectOwner(account)) return this.mapId(account) === account;
    return [...this.people.values()].some(({ user }) => user.tenant === account);
  }

  /**
   * Translates grants to the local users and groups. Drops those of users that the backup lacks.
   */
  mapGrants<T extends { type: string; name: string; granteeId: string }>(
    grants: readonly T[],
  ): T[] {
    return grants.flatMap((grant) => {
      if (grant.type === "group") {
        const name = this.#renamedGroups.get(grant.name) ?? grant.name;
        return { ...grant, name, granteeId: groupGranteeId(name) };
      }
      const user = this.#grantees.get(grant.granteeId);
      return user ? { ...grant, name: user.name, granteeId: userGranteeId(user) } : [];
    });
  }
}

/**
 * Returns the local default user if the saved one may replace it: it has only its initial key, and
 * no record refers to it. The merged user has the keys of both, so any existing right would pass to
 * the other side.
 */
function findReplaceableDefault(
  backup: ClusterState,
  local: ClusterState,
  findLocal: (saved: User) => User | undefined,
): User | undefined {
  const isDefault = ({ id, name }: User) => id === DEFAULT_USER && name === DEFAULT_USER;
  const saved = backup.users.find(isDefault);
  const user = local.users.find(isDefault);
  if (saved === undefined || user === undefined) return undefined;
  // The merged user needs room for the local key.
  if (saved.keys.length === MAX_KEYS_PER_USER) return undefined;
  // Neither user may already be matched with one on the other side.
  if (findLocal(saved) !== undefined) return undefined;
  if (backup.users.some((other) => findLocal(other) === user)) return undefined;
  const { name, createdMs, keys } = user;
  const initial = newUser({ name, createdMs, role: "admin", keys: keys.slice(0, 1) });
  // Ignore the local replicas of the saved user's buckets. The operator may have created them, and
  // the saved user is about to own them in any case.
  const owned = backup.buckets.filter(({ record }) => record.owner === name);
  const tokens = new Map(owned.map((bucket) => [bucket.name, readSite(bucket)?.tokens[0]]));
  const others = local.buckets.filter(
    (bucket) => !readSite(bucket)?.tokens.some((token) => token === tokens.get(bucket.name)),
  );
  // Search the encoded setting for the name. An accidental match only causes a rename.
  const mentions = (value: Uint8Array = EMPTY_BYTES) => Buffer.from(value).includes(name);
  const isUsed =
    // An unreadable record could refer to the user.
    local.omissions.length > 0 ||
    // The lost cluster used this user's key to reach this cluster.
    backup.remotes.some(({ accessKey }) => accessKey === keys[0]?.accessKey) ||
    !equalBytes(encode(userRecord, user), encode(userRecord, initial)) ||
    others.some(({ settings }) => ACCESS_SETTINGS.some((key) => mentions(settings.get(key)))) ||
    local.remotes.some(({ grants }) => grants.some((grant) => grant.name === name)) ||
    local.webhooks.some(({ owners }) => owners.includes(name));
  return isUsed ? undefined : user;
}

/** Local keys come first, because `kelp s3` uses the first key, and `kelp up` may replace it. */
function mergeKeys({ keys }: User, saved: User): User["keys"] {
  const isMissing = (key: UserKey) => keys.every(({ accessKey }) => accessKey !== key.accessKey);
  return [...keys, ...saved.keys.filter(isMissing)].slice(0, MAX_KEYS_PER_USER);
}

/**
 * Returns the local groups that did not come from the backup. `restored` are the local users that
 * are saved ones by their creation time, such as those from an earlier restore.
 */
function findForeignGroups(local: ClusterState, restored: readonly User[]): Set<string> {
  const ids = new Set(restored.map(({ id }) => id));
  const buckets = local.buckets.filter(({ record }) => !ids.has(record.owner));
  const foreign = listGroups({ ...local, buckets });
  const own = new Set(restored.flatMap(({ groups }) => groups));
  // The groups of those users came from the backup. The exception is a group whose renamed variant
  // they also have: an earlier restore found that name foreign.
  for (const group of own) if (!own.has(`${group}-restored`)) foreign.delete(group);
  return foreign;
}

function listGroups({ users, buckets, remotes }: ClusterState): Set<string> {
  const grants = [...buckets.flatMap(readGrants), ...remotes.flatMap((remote) => remote.grants)];
  const granted = grants.filter(({ type }) => type === "group").map(({ name }) => name);
  return new Set([...users.flatMap(({ groups }) => groups), ...granted].sort());
}
