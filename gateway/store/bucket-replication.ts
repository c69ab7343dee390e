/**
 * The two bucket settings of replication. "replication" says where the bucket sends its versions.
 * "site" is its role among the Kelp buckets that hold the same data (service/sites.ts).
 */
import type { IndexedVersion } from "../../client/class/bucket-index/index-values.ts";
import { formatVersionId, sequenceHintOf } from "../../client/class/bucket-index/version-id.ts";
import { boundedString } from "../../client/class/class-method.ts";
import {
  bool,
  bytes,
  type Codec,
  decode,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { ServiceError } from "../service-error.ts";
import type { BucketSetting, StoredBucket } from "./bucket-record.ts";

export const MAX_REPLICATION_RULES = 100;
/** A site that has missed more failovers than this cannot rejoin. */
export const MAX_TERM_TOKENS = 32;

export const objectTags = list(record({ key: str, value: str }), { max: 10 });

const replicationRule = record({ prefix: str, tags: objectTags, copiesDeleteMarkers: bool });
export type ReplicationRule = TypeOf<typeof replicationRule>;

export const storedReplication = versioned(
  1,
  record({
    /** The bucket generation at which every version last became pending. */
    epoch: u32,
    remote: record({ id: str, name: str }),
    /** The name of the target bucket. */
    bucket: str,
    /** The ID of the target bucket, once it is known to be on a Kelp cluster. */
    targetId: optional(str),
    /** An operator chose the target, so the bucket's owner needs no permission for the remote. */
    isByOperator: bool,
    storageClass: optional(str),
    /** The target's KMS key for encrypted versions. */
    keyId: optional(str),
    /** The enabled rules, highest priority first. */
    rules: list(replicationRule, { max: MAX_REPLICATION_RULES }),
    /** The XML as it was received, because clients compare what they get with what they put. */
    document: bytes,
  }),
);
export type Replication = TypeOf<typeof storedReplication>;

/** Only a source accepts writes. A retiring bucket is a source in the last step of a failback. */
const SITE_ROLES = ["source", "replica", "retiring"] as const;

export const storedSite = versioned(
  1,
  record({
    /** The ID of the first source bucket. */
    lineage: boundedString(64),
    /** Incremented by each failover and failback. */
    term: u32,
    role: oneOf(...SITE_ROLES),
    /** A random secret for each term, newest first. No response may include one (invariant X37). */
    tokens: list(boundedString(64), { max: MAX_TERM_TOKENS }),
  }),
);
export type Site = TypeOf<typeof storedSite>;

type Settings = Pick<StoredBucket, "settings">;

function createReader<T>(name: BucketSetting, codec: Codec<T>) {
  const cache = new WeakMap<Uint8Array, T>();
  return ({ settings }: Settings): T | undefined => {
    const stored = settings.get(name);
    if (stored !== undefined && !cache.has(stored)) cache.set(stored, decode(codec, stored));
    return stored && cache.get(stored);
  };
}

export const readReplication = createReader("replication", storedReplication);
export const readSite = createReader("site", storedSite);

export function isReplica(bucket: Settings): boolean {
  return (readSite(bucket)?.role ?? "source") !== "source";
}

export function checkWritable(bucket: Pick<StoredBucket, "name" | "settings">): void {
  if (!isReplica(bucket)) return;
  const message = `Bucket ${bucket.name} is a read-only replica. An operator can run kelp bucket failover.`;
  throw new ServiceError("REPLICA_READ_ONLY", message);
}

/** The fields that some index methods have. */
interface MutationInput {
  readonly key: string;
  readonly copy?: { readonly sequence?: number };
  readonly revision?: number;
  readonly replication?: { readonly isReplica: boolean } | undefined;
  readonly selector?: { readonly type: string };
  readonly role?: { readonly type: string };
}

const STORAGE_METHODS = ["beginUpload", "putPart", "abortUpload", "expireUpload", "transition"];

/** A replica may delete and move versions, but only its source adds or changes any (invariant X36). */
export function isAllowedOnReplica(method: string, input: MutationInput): boolean {
  if (input.copy?.sequence !== undefined || STORAGE_METHODS.includes(method)) return true;
  if (method === "updateCopy") return input.revision !== undefined;
  if (method === "raiseVersion" || method === "destroyVersion") return true;
  // The successor of a retiring bucket might not learn of the removal (invariant X44).
  if (method === "remove" && !input.replication?.isReplica) return false;
  const isRemoval = method === "remove" || method === "expireVersion";
  return isRemoval && (input.selector ?? input.role)?.type !== "current";
}

/** Returns the rule that replicates a version, if any. `tags` is undefined for a delete marker. */
export function findRule(
  rules: readonly ReplicationRule[],
  key: string,
  tags: ReplicationRule["tags"] | undefined,
): ReplicationRule | undefined {
  const rule = rules.find(
    ({ prefix, tags: required }) =>
      key.startsWith(prefix) &&
      required.every((tag) => tags?.some((own) => own.key === tag.key && own.value === tag.value)),
  );
  return tags !== undefined || rule?.copiesDeleteMarkers ? rule : undefined;
}

export function selectsAllObjects({ rules }: Replication): boolean {
  return rules.some(({ prefix, tags }) => prefix === "" && tags.length === 0);
}

/** Whether the version may have been raised from below `position` to above it (invariant X44). */
export function mayBeRaisedPast(
  bucket: Settings,
  version: IndexedVersion,
  position: number,
): boolean {
  const { revision, sequence } = version;
  if (!revision || sequence <= position || readSite(bucket) === undefined) return false;
  const original = sequenceHintOf(formatVersionId(version)) ?? 0;
  // The hint in an imported ID can be any number.
  return original < position || original > sequence;
}

/** The part of both settings that the index shards need. */
export function shardReplicationOf(bucket: Settings) {
  const term = readSite(bucket)?.term;
  const epoch = readReplication(bucket)?.epoch.toString();
  if (term === undefined && epoch === undefined) return undefined;
  return { term: term ?? 0, epoch, isReplica: readSite(bucket)?.role === "replica" };
}
