/**
 * Decides what a restore does with each bucket of a backup (invariant P7).
 *
 * A missing bucket is created empty. A replica is transferred to the original owner, and gains the
 * settings that it lacks. Both get the original's creation time, which marks them as restored, so
 * that a second restore does not bring back a grant that was revoked in between.
 *
 * - A *saved* bucket is one in the backup, which the *lost cluster* made. A *local* bucket is one
 *   in the cluster that restores it.
 * - The `site` setting of a replicated bucket has its role, its *lineage*, which is the ID of the
 *   first source bucket, and secret *tokens*. Here, both saved and local tokens are hashes (see
 *   export.ts).
 * - A *stranger* is a local user that is not in the backup (see identities.ts).
 */
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { decodeUtf8, EMPTY_BYTES, equalBytes } from "../../../cluster/base/bytes.ts";
import { type Codec, encode } from "../../../cluster/wire/codec.ts";
import { findForeignGrant } from "../../../gateway/remotes/remote.ts";
import { type Acl, grantTo, privateAcl } from "../../../gateway/s3/access/acl.ts";
import { policyOf } from "../../../gateway/s3/access/identity-policy.ts";
import { parseBucketPolicy } from "../../../gateway/s3/access/policy.ts";
import { storedAcl } from "../../../gateway/s3/handlers/stored-settings.ts";
import { storedLifecycle } from "../../../gateway/s3/protocol/lifecycle.ts";
import { lockConfiguration } from "../../../gateway/service/object-lock.ts";
import { STANDARD } from "../../../gateway/service/storage-classes.ts";
import { storedClass } from "../../../gateway/store/bucket-class.ts";
import {
  type BucketGrant,
  MAX_GRANTS_PER_BUCKET,
  readGrants,
  storedGrants,
  userGranteeId,
} from "../../../gateway/store/bucket-grants.ts";
import { readHistory, storedHistory } from "../../../gateway/store/bucket-history.ts";
import { storedSwiftSettings } from "../../../gateway/store/bucket-quota.ts";
import type { BucketSetting } from "../../../gateway/store/bucket-record.ts";
import { readReplication, readSite } from "../../../gateway/store/bucket-replication.ts";
import { readSetting } from "../../../gateway/store/buckets.ts";
import { storedNotification } from "../../../gateway/store/notification-rules.ts";
import { isIdOrWildcard, isProjectOwner, parseAccount } from "../../../gateway/swift/names.ts";
import { READ_ACL, WRITE_ACL } from "../../../gateway/swift/settings.ts";
import { DEFAULT_USER } from "../../../gateway/users/user.ts";
import { formatBucketName } from "../../view/buckets.ts";
import { type ClusterState, describeKept, type RestoredItem, type SavedBucket } from "./archive.ts";
import { type Identities, proofOfKey, testsIdentity } from "./identities.ts";
import { mayAllowMore } from "./renamed-bucket.ts";

export const EMPTY_BUCKET_NOTE = "created without objects";

export interface BucketPlan extends Pick<RestoredItem, "outcome" | "notes"> {
  /** Creates the bucket, or transfers `replica`. */
  readonly change?: Pick<SavedBucket, "settings"> & {
    readonly owner: string;
    readonly replica: SavedBucket | undefined;
  };
}

/** The restoring cluster. */
interface Destination extends Pick<ClusterState, "buckets" | "users"> {
  readonly identities: Identities;
  readonly webhookIds: readonly string[];
  readonly storageClasses: readonly string[];
}

/** A bucket's settings while they are adapted to the destination. */
class Draft {
  readonly settings: Map<BucketSetting, Uint8Array>;
  readonly notes: string[] = [];

  constructor(saved: SavedBucket) {
    this.settings = new Map(saved.settings);
  }

  /** Does nothing if the bucket lacks the setting. Adds the note if the value changes. */
  edit<T>(name: BucketSetting, codec: Codec<T>, change: (value: T) => T, note?: string): void {
    const value = readSetting(this, name, codec);
    if (value === undefined) return;
    const changed = encode(codec, change(value));
    if (note && !equalBytes(changed, encode(codec, value))) this.notes.push(note);
    this.settings.set(name, changed);
  }
}

export class BucketPlanner {
  readonly #destination: Destination;
  readonly #byName = new Map<string, SavedBucket>();
  readonly #byLineage = new Map<string, SavedBucket[]>();
  readonly #backup: ClusterState;
  /** The IDs of the local users whose keys the lost cluster's remotes had. */
  readonly #senders: readonly string[];

  constructor(destination: Destination, backup: ClusterState) {
    this.#destination = destination;
    this.#backup = backup;
    const proofs = new Set(backup.remotes.map(proofOfKey));
    this.#senders = destination.users
      .filter(({ keys }) => keys.some((key) => proofs.has(proofOfKey(key))))
      .map(({ id }) => id);
    for (const bucket of destination.buckets) {
      this.#byName.set(formatBucketName(bucket), bucket);
      const lineage = readSite(bucket)?.lineage;
      if (lineage) this.#byLineage.set(lineage, [...(this.#byLineage.get(lineage) ?? []), bucket]);
    }
  }

  /** Decides whether to create the bucket, transfer its replica, or change nothing. Does no I/O. */
  plan(saved: SavedBucket): BucketPlan {
    if (readSite(saved)?.role === "replica")
      return { outcome: "skipped", notes: ["it was a replica; restore the state of its source"] };
    const owner = this.#destination.identities.mapId(saved.record.owner);
    if (owner === undefined) return refuse(`its owner ${saved.record.owner} is not in the backup`);
    const replica = this.#findReplicaByToken(saved) ?? this.#findReplicaBySender(saved, owner);
    const local = replica ?? this.#byName.get(formatBucketName(saved));
    const draft = this.#adapt(saved, owner, local ?? saved);
    if (local === undefined) {
      const change = { owner, settings: draft.settings, replica: undefined };
      return { outcome: "restored", notes: [EMPTY_BUCKET_NOTE, ...draft.notes], change };
    }
    if (local.tenant !== saved.tenant)
      return refuse(`its replica ${formatBucketName(local)} is in another tenant`);
    if (replica && needsTransfer(replica, saved))
      return this.#planTransfer(saved, draft, replica, owner);
    if (local.record.owner !== owner)
      return refuse(`the name belongs to a bucket of user ${local.record.owner}`);
    // An earlier transfer has disabled the replica's rules. Do the same to the draft, so that the
    // comparison does not report them as a difference.
    if (replica) disableLifecycle(draft);
    return compareWithLocal(saved, draft, local);
  }

  #planTransfer(saved: SavedBucket, draft: Draft, replica: SavedBucket, owner: string): BucketPlan {
    const holders = this.#listWidenedPolicies(saved.name, replica.name).join(", ");
    if (holders !== "")
      return refuse(
        `the policies of ${holders} may allow more on its replica ${replica.name}; give both buckets the same resources in them, and restore again`,
      );
    this.#mergeInto(draft, replica, owner);
    const { settings, notes } = draft;
    if (replica.name !== saved.name)
      notes.push(`update the user and key policies that name ${saved.name}`);
    return { outcome: "restored", notes, change: { owner, settings, replica } };
  }

  /** Lists the replicas of buckets that the lost cluster created after the backup. */
  *listNewerReplicas(): Generator<RestoredItem> {
    const known = new Set(
      this.#backup.buckets.map((each) => readSite(each)?.lineage ?? each.record.id),
    );
    for (const [name, local] of this.#byName) {
      const site = readSite(local);
      if (site?.role !== "replica" || known.has(site.lineage)) continue;
      if (!this.#hasOnlyTrustedWriters(local)) continue;
      const notes = ["newer than the backup; fail it over, and share it with kelp bucket grant"];
      yield { kind: "bucket", name, outcome: "skipped", notes };
    }
  }

  /**
   * Finds the replica of a bucket whose backup predates its replication, and so has no token. The
   * replica must have the bucket's name and lineage. A lineage can be forged, so no other user, on
   * either cluster, may have been able to replicate to it.
   */
  #findReplicaBySender(saved: SavedBucket, owner: string): SavedBucket | undefined {
    const local = this.#byName.get(formatBucketName(saved));
    if (local === undefined) return undefined;
    if (readSite(saved) !== undefined) return undefined;
    if (readSite(local)?.lineage !== saved.record.id) return undefined;
    const { remotes } = this.#backup;
    const isShared = remotes.some((each) => findForeignGrant(each, saved.record.owner, saved.name));
    return !isShared && this.#hasOnlyTrustedWriters(local, owner) ? local : undefined;
  }

  /**
   * Whether the lost cluster can replicate to the bucket, and nobody else can, apart from the
   * default user (the operator) and `owner`.
   */
  #hasOnlyTrustedWriters(local: SavedBucket, owner?: string): boolean {
    const { users } = this.#destination;
    // An unknown grantee becomes "", which matches no trusted user.
    const grantees = readGrants(local)
      .filter(({ access }) => access === "replicate")
      .map(({ granteeId }) => users.find((user) => userGranteeId(user) === granteeId)?.id ?? "");
    const writers = [local.record.owner, ...grantees];
    const isSender = (id: string) => this.#senders.includes(id);
    if (!writers.some(isSender)) return false;
    return writers.every((id) => isSender(id) || id === DEFAULT_USER || id === owner);
  }

  /**
   * Finds the local bucket that shares the saved one's lineage and a token. A user can give its own
   * bucket any lineage, but only the replicating sites know a token. Prefers the original bucket,
   * and then the configured target of the replication.
   */
  #findReplicaByToken(saved: SavedBucket): SavedBucket | undefined {
    const { lineage = saved.record.id, tokens = [] } = readSite(saved) ?? {};
    const matches = (this.#byLineage.get(lineage) ?? []).filter((local) =>
      readSite(local)?.tokens.some((token) => tokens.includes(token)),
    );
    const name = readReplication(saved)?.bucket ?? saved.name;
    return (
      matches.find(({ record }) => record.id === saved.record.id) ??
      matches.find((local) => local.name === name) ??
      matches[0]
    );
  }

  /** Names the users and keys that could escape their policy through the replica's name. */
  #listWidenedPolicies(oldName: string, newName: string): string[] {
    if (oldName === newName) return [];
    return [...this.#destination.identities.people.values()]
      .flatMap(({ user, existing = user }) => [existing, ...existing.keys])
      .filter((holder) => policyOf(holder).some((policy) => mayAllowMore(policy, oldName, newName)))
      .map((holder) => ("accessKey" in holder ? `key ${holder.accessKey}` : `user ${holder.name}`));
  }

  /**
   * Translates the saved settings for this cluster, and drops those that are unsafe here. `target`
   * is the local bucket that would get them, or `saved` if the bucket is to be created.
   */
  #adapt(saved: SavedBucket, owner: string, target: SavedBucket): Draft {
    const { identities, webhookIds, storageClasses } = this.#destination;
    const draft = new Draft(saved);
    const replication = readReplication(saved);
    if (replication)
      draft.notes.push(
        `replication to ${replication.remote.name}/${replication.bucket} is not restored`,
      );
    for (const name of ["replication", "site", "import"] as const) draft.settings.delete(name);
    draft.edit("history", storedHistory, ({ periodMs }) => ({
      periodMs: Math.max(periodMs, readHistory(target).periodMs),
      holds: new Map(),
    }));
    draft.edit("grants", storedGrants, (grants) => identities.mapGrants(grants));
    draft.edit("acl", storedAcl, (acl) => mapAcl(acl, owner, (id) => identities.mapId(id)));
    draft.edit(
      "notification",
      storedNotification,
      (rules) => rules.filter(({ webhook }) => webhookIds.includes(webhook.id)),
      "dropped the notification rules whose webhook is missing",
    );
    draft.edit("storageClass", storedClass, ({ name }) => {
      if (storageClasses.includes(name)) return { name };
      draft.notes.push(`storage class ${name} is not defined here`);
      return { name: STANDARD };
    });
    filterContainerAcls(
      draft,
      (entry) => {
        const id = findUserInAclEntry(entry, owner);
        return id === undefined || identities.keepsMeaning(id);
      },
      "dropped the Swift ACL entries of renamed or missing users",
    );
    const policy = saved.settings.get("policy");
    if (policy === undefined) return draft;
    // A local bucket keeps its own policy, so a different saved one would not apply.
    const isDisplaced = target.settings.has("policy") && !hasSame(saved, target, "policy");
    const fits = !isDisplaced && this.#policyKeepsMeaning(decodeUtf8(policy), saved.name, target);
    if (!fits) dropPolicy(draft, saved, policy, owner);
    return draft;
  }

  /**
   * Whether the policy applies to the same people here, and allows no more on `target`. A policy is
   * either kept or dropped. It is never rewritten, because conditions and variables can match users
   * by a pattern.
   */
  #policyKeepsMeaning(policy: string, oldName: string, target: SavedBucket): boolean {
    const { identities } = this.#destination;
    if (testsIdentity(policy) && identities.strangers.length > 0) return false;
    try {
      const parsed = parseBucketPolicy(policy, target);
      if (mayAllowMore(parsed, oldName, target.name)) return false;
      return parsed.statements
        .flatMap(({ principals: { value } }) => [...value.userIds, ...value.accounts])
        .every((account) => identities.keepsMeaning(account));
    } catch (error) {
      // The policy's resources are invalid for a replica with another name.
      if (error instanceof S3Error) return false;
      throw error;
    }
  }

  /**
   * Changes `draft` into the settings to write to the replica. A setting that the replica has is
   * removed from the draft, and so stays, except for those in `merged`. The grants of both apply.
   */
  #mergeInto(draft: Draft, replica: SavedBucket, owner: string): void {
    const { settings, notes } = draft;
    const hasRetention = readSetting(replica, "objectLock", lockConfiguration)?.defaultRetention;
    const merged: BucketSetting[] = ["acl", "grants", "history"];
    if (!hasRetention) merged.push("objectLock");
    const kept = listDifferences(draft, replica).filter(
      (name) => replica.settings.has(name) && !merged.includes(name),
    );
    for (const name of kept) settings.delete(name);
    if (kept.length > 0) notes.push(describeKept(kept));
    if (!replica.settings.has("lifecycle")) disableLifecycle(draft);

    // The old site may still have writes to send with the previous owner's key. Let that user keep
    // replicating, unless the replica has a grant for replication already.
    const previous = this.#destination.users.find(({ id }) => id === replica.record.owner);
    const grants = [...readGrants(replica), ...readGrants(draft)];
    const hasSender = readGrants(replica).some(({ access }) => access === "replicate");
    if (previous && previous.id !== owner && !hasSender)
      grants.unshift({
        type: "user",
        name: previous.name,
        granteeId: userGranteeId(previous),
        access: "replicate",
        prefix: "",
      });
    const unique = [...new Map(grants.map((grant) => [keyOf(grant), grant])).values()];
    for (const { name } of unique.slice(MAX_GRANTS_PER_BUCKET))
      notes.push(`no room for the grant of ${name}`);
    settings.set("grants", encode(storedGrants, unique.slice(0, MAX_GRANTS_PER_BUCKET)));
    const name = formatBucketName(replica);
    notes.unshift(`the replica ${name} now belongs to ${owner}`);
    if (readSite(replica)?.role === "replica")
      notes.push(`it is read-only until kelp bucket failover ${name}`);
  }
}

function refuse(note: string): BucketPlan {
  return { outcome: "conflict", notes: [note] };
}

/** False for the original bucket, and for a replica that an earlier restore has transferred. */
function needsTransfer(replica: SavedBucket, saved: SavedBucket): boolean {
  const isOriginal = replica.record.id === readSite(replica)?.lineage;
  const isTransferred = replica.record.createdMs === saved.record.createdMs;
  return !isOriginal && !isTransferred;
}

/** Reports how a bucket that the restore leaves alone differs from the backup. */
function compareWithLocal(saved: SavedBucket, draft: Draft, local: SavedBucket): BucketPlan {
  const different = listDifferences(draft, local).filter((name) => !hasSame(saved, local, name));
  const isPolicyDropped = saved.settings.has("policy") && !draft.settings.has("policy");
  if (isPolicyDropped && !hasSame(saved, local, "policy"))
    return { outcome: "conflict", notes: draft.notes };
  if (different.length > 0) return refuse(describeKept(different));
  return { outcome: "unchanged", notes: [] };
}

/**
 * Removes the policy, and makes the bucket private. The policy may deny what the ACLs and grants
 * allow, so they must not apply without it.
 */
function dropPolicy(draft: Draft, saved: SavedBucket, policy: Uint8Array, owner: string): void {
  draft.settings.delete("policy");
  draft.settings.delete("grants");
  draft.settings.set("acl", encode(storedAcl, privateAcl(owner)));
  filterContainerAcls(draft, () => false);
  const grants = readGrants(saved).map(
    ({ type, name, access, prefix }) => `${type} ${name} ${access} ${prefix}*`,
  );
  draft.notes.push(
    "its policy does not fit the users or the bucket here, so it is left out with the ACLs and grants",
    `the policy was ${JSON.stringify(JSON.parse(decodeUtf8(policy)))}`,
    `the grants were ${grants.join(", ") || "empty"}`,
  );
}

/**
 * Returns the user or tenant that an entry of a Swift ACL names. Returns undefined if the entry
 * means the same on every cluster, in which case the caller keeps it.
 */
function findUserInAclEntry(entry: string, owner: string): string | undefined {
  const account = parseAccount(entry);
  if (account !== undefined) return account;
  // A referrer rule, or `.rlistings`.
  if (entry.startsWith(".")) return undefined;
  const [first = ""] = entry.split(":");
  const isKeystoneEntry = entry.includes(":") && isIdOrWildcard(first);
  if (isKeystoneEntry || isProjectOwner(owner)) return undefined;
  return first;
}

/** Gives the ACL a new owner, and translates its users. Drops the grants of unknown users. */
export function mapAcl(acl: Acl, owner: string, mapId: Identities["mapId"]): Acl {
  const grants = acl.grants.flatMap((grant) => {
    if (grant.grantee.type === "group") return grant;
    const id = mapId(grant.grantee.id);
    return id === undefined ? [] : grantTo(id, grant.permission);
  });
  return { owner, grants };
}

/**
 * Disables the rules that delete noncurrent versions. Such a rule may have been set with a stolen
 * key on the lost cluster, and would erase the versions that the replica has kept.
 */
function disableLifecycle(draft: Draft): void {
  draft.edit(
    "lifecycle",
    storedLifecycle,
    (rules) =>
      rules.map((rule) =>
        rule.noncurrentDays === undefined ? rule : { ...rule, isEnabled: false },
      ),
    "lifecycle rules that delete old versions are disabled until you enable them",
  );
}

function filterContainerAcls(draft: Draft, keeps: (entry: string) => boolean, note?: string): void {
  const filter = ([name, value]: [string, string]): [string, string] => {
    if (name !== READ_ACL && name !== WRITE_ACL) return [name, value];
    return [name, value.split(",").filter(keeps).join()];
  };
  draft.edit("swift", storedSwiftSettings, (settings) => new Map([...settings].map(filter)), note);
}

function keyOf({ granteeId, access, prefix }: BucketGrant): string {
  return `${granteeId}|${access}|${prefix}`;
}

/** Whether `local` has the wanted value of a setting. It may have additional grants. */
function hasSame(
  wanted: Pick<SavedBucket, "settings">,
  local: SavedBucket,
  name: BucketSetting,
): boolean {
  if (name !== "grants")
    return equalBytes(
      wanted.settings.get(name) ?? EMPTY_BYTES,
      local.settings.get(name) ?? EMPTY_BYTES,
    );
  const present = new Set(readGrants(local).map(keyOf));
  return readGrants(wanted).every((grant) => present.has(keyOf(grant)));
}

function listDifferences(draft: Draft, local: SavedBucket): BucketSetting[] {
  return [...draft.settings.keys()].filter((name) => !hasSame(draft, local, name));
}
