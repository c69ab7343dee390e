/**
 * The coordinator's records of off-site backups:
 *
 * - The "plan" has the operator's settings, and the backup key, encrypted with a cluster secret.
 * - The "progress" describes the current or last run. A run backs up every subject that is due.
 * - A "result" has the outcome for one subject: a volume, a bucket, a file system or the state.
 *
 * A backup is "proven" once a sample of it has been restored and compared with the source.
 */
import type { Catalog } from "../../block/volume/catalog.ts";
import { isRemoved, SNAPSHOT_PREFIX, type VolumeRecord } from "../../block/volume/record.ts";
import { NONCE_SIZE, openRecord, sealRecord } from "../../cluster/auth/gcm.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { configError } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { BACKUP_PLAN_PATH, BACKUP_RESULTS_PATH } from "../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../cluster/coordination/read-many.ts";
import { MAX_HEALTH_DETAILS } from "../../cluster/message/query.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
import {
  bool,
  bytes,
  encode,
  list,
  map,
  optional,
  record,
  str,
  type TypeOf,
  tryDecode,
  u53,
} from "../../cluster/wire/codec.ts";
import { extendedRecord } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { readNode, updateNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import { MAX_SHARED_SERIES } from "./series.ts";

export const MAX_EXCLUDED = 1_000;
/** The time in which the backups download and check all data that they reuse. 0 turns that off. */
export const DEFAULT_VERIFY_MS = 90 * DAY_MS;
const KEY_CONTEXT = utf8("backup key");
const DAMAGED = `${BACKUP_PLAN_PATH} is damaged; run kelp backup disable, and enable backups again`;

export const backupPlan = extendedRecord(
  {
    /** Disabling backups keeps the plan, because it holds the key. */
    isEnabled: bool,
    /** When the settings last changed. */
    changedMs: u53,
    /** REMOTE/BUCKET[/PREFIX]. */
    target: str,
    /** Random, and replaced with the target or the key. Results for other values do not count. */
    repositoryId: str,
    intervalMs: u53,
    keepMs: u53,
    /** The series that are not backed up. */
    excluded: list(str, { max: MAX_EXCLUDED }),
    /** The backup key (see `sealBackupKey`). */
    sealedKey: bytes,
    isKeySaved: bool,
  },
  { verifyMs: optional(u53) },
  {
    /** The retention of backups that do not record theirs. */
    legacyKeepMs: optional(u53),
  },
  {
    /** A plan from before release 0.3.0 may lack this, and then covers only the state and volumes. */
    coversAll: optional(bool),
    /** The series that are backed up although they are excluded by default. */
    included: optional(list(str, { max: MAX_EXCLUDED })),
    /** False only if the operator has declined object lock. */
    isLocked: optional(bool),
    /** The only server to which locked backups may go. */
    lockedUrl: optional(str),
  },
);
export type Plan = TypeOf<typeof backupPlan>;

/**
 * Whether a volume is backed up. Snapshots are not, and that includes the volumes that the CSI
 * driver creates as snapshots, each of which would be uploaded in full. Such a volume is backed up
 * if it outlives its source, because it may then hold the only copy of the data.
 */
export async function needsBackup(catalog: Catalog, volume: VolumeRecord): Promise<boolean> {
  const { name, owner, parent, pages, isRemoving } = volume;
  if (isRemoving) return false;
  const isSnapshot = owner !== undefined && name.startsWith(SNAPSHOT_PREFIX) && pages?.length === 0;
  if (!isSnapshot || !parent) return true;
  const source = await catalog.find(parent);
  return !source || isRemoved(source);
}

export const backupProgress = extendedRecord(
  {
    /** The last backup ID that was issued. */
    lastId: u53,
    /** The current step of the run. If the lock is free, that run was abandoned. */
    activity: optional(str),
    /** The `changedMs` of the plan that the last finished run followed. */
    planMs: optional(u53),
    /** Every subject that has had its first backup has a proven one from this time or later. */
    protectedMs: optional(u53),
    problems: list(str, { max: MAX_HEALTH_DETAILS }),
  },
  {
    /** What an intruder could do to the backups. */
    risks: optional(list(str, { max: MAX_HEALTH_DETAILS })),
  },
);
export type Progress = TypeOf<typeof backupProgress>;

/** The outcome for the state or one subject. Its znode is named after the subject's ID. */
export const backupResult = extendedRecord(
  { repositoryId: str, newestMs: optional(u53), error: optional(str) },
  {
    /** When a sample was last restored. */
    provenMs: optional(u53),
    /** A sample was wrong, so the next backup verifies all data. */
    isSuspect: optional(bool),
    /** The time of the backup that the last attempt stored, if that attempt was a retry. */
    retryBackupMs: optional(u53),
    /** Identifies the master keys in the state's backup. */
    keyDigest: optional(str),
  },
  {
    /** The bytes that a restore of the newest backup stores. */
    space: optional(record({ ownBytes: u53, shared: map(str, u53, { max: MAX_SHARED_SERIES }) })),
  },
);
export type Result = TypeOf<typeof backupResult>;

/** Returns undefined if backups were never enabled. Throws CONFIG_INVALID if the plan is damaged. */
export async function readPlan(client: ZooKeeperClient): Promise<Plan | undefined> {
  return decodePlan((await readNode(client, BACKUP_PLAN_PATH))?.data);
}

/**
 * `change` may run more than once, and returns undefined to write nothing. Throws if the stored
 * plan is damaged.
 */
export function updatePlan(
  client: ZooKeeperClient,
  change: (plan: Plan | undefined) => Plan | undefined,
) {
  return updateNode(client, BACKUP_PLAN_PATH, (data) => {
    const plan = change(decodePlan(data));
    return plan && encode(backupPlan, plan);
  });
}

function decodePlan(data: Uint8Array | undefined): Plan | undefined {
  const plan = data && tryDecode(backupPlan, data);
  if (data !== undefined && plan === undefined) throw configError(DAMAGED);
  return plan;
}

export function sealBackupKey(
  keyring: Keyring,
  backupKey: Uint8Array,
  random: RandomSource,
): Uint8Array {
  const [key, nonce] = [keyring.secret("backupKey"), random.randomBytes(NONCE_SIZE)];
  return sealRecord({ key, nonce, additionalData: KEY_CONTEXT }, backupKey);
}

/** Decrypts the plan's backup key. Throws CONFIG_INVALID if no secret in the keyring fits. */
export function openBackupKey(keyring: Keyring, { sealedKey }: Plan): Uint8Array {
  const key = openRecord(keyring.secrets("backupKey"), KEY_CONTEXT, sealedKey);
  if (key === undefined) throw configError(DAMAGED);
  return key;
}

/** Encrypts the plan's backup key again, with the keyring's current secret. */
export function resealBackupKey({
  client,
  keyring,
  machine,
}: {
  client: ZooKeeperClient;
  keyring: Keyring;
  machine: RandomSource;
}) {
  const reseal = (plan: Plan) => sealBackupKey(keyring, openBackupKey(keyring, plan), machine);
  return updatePlan(client, (plan) => plan && { ...plan, sealedKey: reseal(plan) });
}

export async function readProgress(client: ZooKeeperClient): Promise<Progress> {
  return decodeProgress((await readNode(client, BACKUP_RESULTS_PATH))?.data);
}

export function updateProgress(
  client: ZooKeeperClient,
  change: (progress: Progress) => Partial<Progress>,
) {
  return updateNode(client, BACKUP_RESULTS_PATH, (data) => {
    const progress = decodeProgress(data);
    return encode(backupProgress, { ...progress, ...change(progress) });
  });
}

/** Treats a missing or damaged record as empty. That makes a run due, which replaces the record. */
function decodeProgress(data: Uint8Array | undefined): Progress {
  return (data && tryDecode(backupProgress, data)) ?? { lastId: 0, problems: [] };
}

/** Returns the results by subject ID. A damaged one, or one of another repository, is undefined. */
export async function readResults(client: ZooKeeperClient, plan: Plan | undefined) {
  const results = new Map<string, Result | undefined>();
  for (const [id, data] of await readChildNodes(client, BACKUP_RESULTS_PATH)) {
    const result = tryDecode(backupResult, data);
    results.set(id, result?.repositoryId === plan?.repositoryId ? result : undefined);
  }
  return results;
}

/**
 * Returns Infinity without a time. A time in the future counts as old too, so that a wrong clock
 * cannot suspend the backups.
 */
export function ageOf(timeMs: number | undefined, wallMs: number): number {
  return timeMs === undefined ? Number.POSITIVE_INFINITY : Math.abs(wallMs - timeMs);
}

/** Returns the last run's problems. If it had none, reports backups that are two intervals old. */
export function listProblems(
  plan: Plan,
  { problems, protectedMs }: Progress,
  wallMs: number,
): readonly string[] {
  const ageMs = ageOf(protectedMs ?? plan.changedMs, wallMs);
  if (problems.length > 0 || ageMs < 2 * plan.intervalMs) return problems;
  return [`the changes of the last ${formatDuration(ageMs)} have no complete backup`];
}
