/**
 * A bucket's history setting, and the record that outlives a bucket with history.
 *
 *   deleted.<id>.[<tenant>/]<name>   like the bucket object, with the settings that a restore keeps
 *   last.[<tenant>/]<name>           the ID of the last such bucket with this name
 *
 * DeleteBucket writes these objects instead of a tombstone, so the garbage collector leaves the closed
 * shards alone until gateway/history/expiry.ts writes one (invariant H5).
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import type { HistoryPolicy } from "../../client/class/bucket-index/index-values.ts";
import { call } from "../../client/class/class-method.ts";
import { decodeUtf8, utf8 } from "../../cluster/base/bytes.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import {
  decode,
  encode,
  map,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { conflict } from "./bucket-errors.ts";
import {
  type BucketName,
  type BucketSetting,
  bucketRecord,
  type NewBucket,
  qualifiedName,
  RECORD_ATTRIBUTE,
  readBucket,
  type StoredBucket,
  toSettingStep,
} from "./bucket-record.ts";
import { markStep } from "./marks.ts";
import {
  attributesOf,
  callIndex,
  type IndexPool,
  operateIfExists,
  operateIfMatches,
  operateOrThrow,
} from "./operation.ts";
import { firstShardName } from "./shard-directory.ts";

export const MAX_HOLDS = 16;
/** Puts a reopened bucket above the generations that concurrent changes of its deleted record can reach. */
const GENERATION_GAP = 100;

/** None of these grants access, deletes objects or sends them elsewhere. */
export const KEPT_SETTINGS: readonly BucketSetting[] = [
  "cors",
  "encryption",
  "history",
  "objectLock",
  "ownership",
  "publicAccessBlock",
  "quota",
  "site",
  "storageClass",
  "tags",
];

export const storedHistory = versioned(
  1,
  record({
    periodMs: u53,
    /** By holder. A hold keeps the changes after `fromMs`, and lapses at `untilMs`. */
    holds: map(str, record({ fromMs: u53, untilMs: u53 }), { max: MAX_HOLDS }),
    /** Set only in the record of a deleted bucket. */
    deletedAtMs: optional(u53),
  }),
);
export type HistorySetting = TypeOf<typeof storedHistory>;

const NO_HISTORY: HistorySetting = { periodMs: 0, holds: new Map() };

export function readHistory({ settings }: Pick<StoredBucket, "settings">): HistorySetting {
  const stored = settings.get("history");
  return stored === undefined ? NO_HISTORY : decode(storedHistory, stored);
}

export function withHistory<B extends Pick<StoredBucket, "settings">>(
  bucket: B,
  change: Partial<HistorySetting>,
): B {
  const value = encode(storedHistory, { ...readHistory(bucket), ...change });
  return { ...bucket, settings: new Map(bucket.settings).set("history", value) };
}

/** Returns undefined if the bucket has never had the setting, which is never removed. */
export function historyPolicyOf(
  bucket: Pick<StoredBucket, "settings" | "generation">,
): HistoryPolicy | undefined {
  if (!bucket.settings.has("history")) return undefined;
  const { periodMs, holds } = readHistory(bucket);
  const starts = Array.from(holds.values(), ({ fromMs }) => fromMs);
  const heldFromMs = starts.length === 0 ? undefined : Math.min(...starts);
  return { generation: bucket.generation, periodMs, heldFromMs };
}

/** Returns the time with which the OSDs date changes (invariant G20). */
export function readIndexTime({ client, pool }: IndexPool, { id }: Pick<StoredBucket, "id">) {
  return callIndex(client, { pool, object: firstShardName(id) }, indexClass.clusterTime, {});
}

export function deletedObjectName(bucket: BucketName & Pick<StoredBucket, "id">): string {
  return `deleted.${bucket.id}.${qualifiedName(bucket)}`;
}

export function parseDeletedObjectName(object: string): BucketName | undefined {
  const [, tenant = "", name] = /^deleted\.[^.]+\.[^.]+\.(?:([^/]*)\/)?([^/]+)$/.exec(object) ?? [];
  return name === undefined ? undefined : { tenant, name };
}

/** A client cannot shorten a bucket's period by deleting it and creating it again. */
export async function withDefaultHistory(
  index: IndexPool,
  bucket: NewBucket,
  defaultMs = 0,
): Promise<NewBucket> {
  const former = await readLastDeleted(index, bucket);
  const inheritedMs = former?.owner === bucket.owner ? readHistory(former).periodMs : 0;
  const isDeclined = bucket.settings.has("history") || (bucket.declinesHistory && !former);
  const periodMs = Math.max(inheritedMs, isDeclined ? readHistory(bucket).periodMs : defaultMs);
  return periodMs > 0 ? withHistory(bucket, { periodMs }) : bucket;
}

function lastDeletedAddress({ pool }: IndexPool, name: BucketName) {
  return { pool, object: `last.${qualifiedName(name)}` };
}

async function readLastDeleted(index: IndexPool, name: BucketName) {
  const address = lastDeletedAddress(index, name);
  const results = await operateIfExists(index.client, address, [{ type: "getAttributes" }]);
  const id = results && attributesOf(results[0]).get("id");
  return id && (await readBucket(index, name, deletedObjectName({ ...name, id: decodeUtf8(id) })));
}

export async function removeLastDeleted(index: IndexPool, bucket: StoredBucket): Promise<void> {
  await operateIfMatches(index.client, lastDeletedAddress(index, bucket), [
    { type: "compareAttribute", name: "id", value: utf8(bucket.id) },
    { type: "remove" },
  ]);
}

/** Each closed shard names its bucket, so that a repair can replace a lost record (invariant H12). */
export const closedBucket = versioned(1, record({ tenant: str, name: str, record: bucketRecord }));

export function closingSteps(bucket: StoredBucket): ObjectStep[] {
  if (!bucket.settings.has("history")) return [];
  const value = encode(closedBucket, { record: bucket, ...bucket });
  return [{ type: "setAttributes", attributes: new Map([[RECORD_ATTRIBUTE, value]]) }];
}

/** Replaces any record that an earlier, failed deletion has left. */
export async function recordDeletion(index: IndexPool, bucket: StoredBucket): Promise<void> {
  const before = await readBucket(index, bucket, deletedObjectName(bucket));
  if (before !== undefined && before.generation >= bucket.generation) throw conflict("The bucket");
  await operateOrThrow(index.client, lastDeletedAddress(index, bucket), [
    { type: "create", isExclusive: false },
    { type: "setAttributes", attributes: new Map([["id", utf8(bucket.id)]]) },
  ]);
  const { wallMs: deletedAtMs } = await readIndexTime(index, bucket);
  await swapDeleted(index, before, withHistory(bucket, { deletedAtMs }));
}

/** While a revival was in flight, the bucket may have got a hold, or been revived and deleted again. */
export async function supersedeDeleted<B extends StoredBucket>(
  index: IndexPool,
  bucket: B,
): Promise<B> {
  if (!bucket.settings.has("history")) return bucket;
  const deleted = await readBucket(index, bucket, deletedObjectName(bucket));
  if (deleted === undefined) return bucket;
  const generation = Math.max(bucket.generation, deleted.generation + GENERATION_GAP);
  const setting = readHistory(deleted.generation > bucket.generation ? deleted : bucket);
  return withHistory({ ...bucket, generation }, { ...setting, deletedAtMs: undefined });
}

/** Throws CONFLICT unless the stored record equals `before`. Works on a full cluster. */
export async function swapDeleted(
  { client, pool }: IndexPool,
  before: StoredBucket | undefined,
  after: StoredBucket,
): Promise<void> {
  const settingSteps = KEPT_SETTINGS.map((name) => {
    const value = after.settings.get(name);
    return value
      ? call(indexClass.setRowEvenIfFull, { key: utf8(name), value })
      : toSettingStep(name, undefined);
  });
  const isDone = await operateIfMatches(client, { pool, object: deletedObjectName(after) }, [
    { type: "create", isExclusive: false },
    {
      type: "compareAttribute",
      name: RECORD_ATTRIBUTE,
      value: before && encode(bucketRecord, before),
    },
    {
      type: "setAttributes",
      attributes: new Map([[RECORD_ATTRIBUTE, encode(bucketRecord, after)]]),
    },
    markStep("history"),
    markStep("usage"),
    ...settingSteps,
  ]);
  if (!isDone) throw conflict("The bucket");
}
