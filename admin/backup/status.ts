/**
 * Reports what would survive the loss of the cluster. Contacts no remote.
 *
 * The cluster state and each bucket, volume and file system get a *rating*: one of
 * PROTECTION_STATES, with the reason and the age of the off-site copy. That copy is a backup or,
 * for a bucket, a replica. A *proof* is the restore test that follows each backup.
 */
import { formatQuantity } from "../../cluster/base/format.ts";
import type { StoredBucket } from "../../gateway/store/bucket-record.ts";
import {
  readReplication,
  readSite,
  selectsAllObjects,
} from "../../gateway/store/bucket-replication.ts";
import { readRecordedPools } from "../../gateway/store/pools.ts";
import {
  MAX_LAG_MS,
  ReplicationBoard,
  type ReplicationReport,
  STALE_STATUS_MS,
} from "../../gateway/store/replication-status.ts";
import { estimateFreeBytes } from "../cluster/capacity.ts";
import { attempt } from "../cluster/probes.ts";
import type { OperationContext, Session } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { ageOf, type Result, readPlan, readResults } from "../repository/plan.ts";
import { STATE } from "../repository/series.ts";
import { openIndex } from "../s3/gateway.ts";
import type { BackupStatusView } from "../view/backup-schemas.ts";
import { formatBucketName } from "../view/buckets.ts";
import {
  PROTECTION_STATES,
  type ProtectionItem,
  type ProtectionView,
  protectionView,
} from "../view/protection.ts";
import { getBackupStatus, toScheduleView } from "./access.ts";
import { listSubjects } from "./subjects.ts";

const MAX_ITEMS_PER_KIND = 100;
const TIMEOUT_MS = 20_000;
/** The rest of the status needs no controller, and must not wait long for one. */
const CAPACITY_TIMEOUT_MS = 2_000;

type Rating = Omit<ProtectionItem, "name">;

/**
 * Wraps `read` so that concurrent calls in one session share one read. While OSDs are down, a read
 * outlives its request, and such reads would otherwise pile up. A shared read uses the first
 * caller's context, so its result must not depend on the caller.
 */
function shareInFlight<T>(read: (context: OperationContext) => Promise<T>): typeof read {
  const inFlight = new WeakMap<Session, Promise<T>>();
  return (context) => {
    const { session } = context;
    const result = inFlight.get(session) ?? read(context).finally(() => inFlight.delete(session));
    inFlight.set(session, result);
    return result;
  };
}

const readBackups = shareInFlight((context) => getBackupStatus.run(context, {}));
const readBuckets = shareInFlight(listBuckets);
const readFileSystems = shareInFlight((context) => rateSubjects(context, "fs"));
const readSpace = shareInFlight(readRestoreSpace);

export const getProtection = defineOperation({
  name: "protection.get",
  summary: "Show what has an off-site copy, and how old that is",
  allow: ["apiAdmin"],
  input: {},
  output: protectionView,
  run: (context) => readProtection(context, TIMEOUT_MS),
  audit: "read-only",
});

export async function readProtection(
  context: OperationContext,
  timeoutMs: number,
): Promise<ProtectionView> {
  const nowMs = Math.floor(context.session.client.clock.wallMs());
  const [{ value: status, error }, buckets, fileSystems, space] = await Promise.all([
    attempt(context.clock, readBackups(context), timeoutMs),
    attempt(context.clock, readBuckets(context), timeoutMs),
    attempt(context.clock, readFileSystems(context), timeoutMs),
    attempt(context.clock, readSpace(context), timeoutMs),
  ]);
  const { schedule, running, risks, problems = [] } = status ?? {};
  const state = status && [{ name: "state", ...rateBackup(status.state, schedule, nowMs) }];
  const volumes = status?.volumes.map(({ name, isExcluded, ...result }) => {
    const exclusion = isExcluded ? "by the schedule" : undefined;
    return { name, ...rateBackup({ ...result, exclusion }, schedule, nowMs) };
  });
  // A run that cannot use the remote records one problem, titled with the target, and no error for
  // any subject. Nothing counts as protected then.
  const failure = problems.find((problem) => problem.startsWith(`${schedule?.target}: `));
  const demote = (item: ProtectionItem): ProtectionItem =>
    failure && item.state === "protected" ? { ...item, state: "behind", detail: failure } : item;
  const groups = [
    summarize("cluster", state?.map(demote), error),
    summarize("bucket", buckets.value?.map(demote), buckets.error),
    summarize("volume", volumes?.map(demote), error),
    summarize("file system", fileSystems.value?.map(demote), fileSystems.error),
  ];
  return { error, schedule, running, problems, risks, restore: space.value, groups };
}

async function readRestoreSpace(context: OperationContext): Promise<ProtectionView["restore"]> {
  const { client } = context.session;
  const bytes = sumRestoreBytes((await readResults(client, await readPlan(client))).values());
  if (bytes === undefined) return undefined;
  const { value: capacityBytes } = await attempt(
    context.clock,
    readCapacity(context),
    CAPACITY_TIMEOUT_MS,
  );
  return { bytes, capacityBytes };
}

/**
 * Returns the bytes that a restore of all newest backups would store. Returns undefined if there is
 * no backup, or if one of them is from an earlier build, which did not record its size.
 */
export function sumRestoreBytes(results: Iterable<Result | undefined>): number | undefined {
  const shared = new Map<string, number>();
  let total: number | undefined;
  for (const result of results) {
    if (result?.newestMs === undefined) continue;
    if (result.space === undefined) return undefined;
    total = (total ?? 0) + result.space.ownBytes;
    for (const [name, bytes] of result.space.shared) {
      // Clones keep their common data in a shared series. Count each such series once, with the
      // size that its largest user needs.
      const countedBytes = shared.get(name) ?? 0;
      if (bytes <= countedBytes) continue;
      total += bytes - countedBytes;
      shared.set(name, bytes);
    }
  }
  return total;
}

/** Returns the stored plus the free bytes of the cluster, or undefined if that is unknown. */
async function readCapacity(context: OperationContext): Promise<number | undefined> {
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const freeBytes = await estimateFreeBytes(context);
  if (freeBytes === undefined) return undefined;
  return Math.floor(rows.reduce((sum, { storedBytes }) => sum + storedBytes, freeBytes));
}

/**
 * Counts the items of one kind, and returns the most urgent ones. `listing` is undefined if it has
 * failed. It then becomes one unknown item, so that it does not look like an empty listing.
 */
function summarize<const Kind>(kind: Kind, listing: ProtectionItem[] | undefined, error = "") {
  const all = listing ?? [{ name: "*", state: "unknown", detail: error }];
  const rank = ({ state }: ProtectionItem) => PROTECTION_STATES.indexOf(state);
  const atRisk = all.filter((item) => rank(item) < PROTECTION_STATES.indexOf("excluded")).length;
  const items = all.sort((left, right) => rank(left) - rank(right)).slice(0, MAX_ITEMS_PER_KIND);
  return { kind, total: all.length, atRisk, items };
}

/**
 * Rates a subject by its backups. `schedule` is undefined if backups are off or do not cover this
 * kind of subject. The first condition that applies decides.
 */
export function rateBackup(
  { newestMs, provenMs, error, exclusion }: Partial<Result> & { exclusion?: string | undefined },
  schedule: BackupStatusView["schedule"],
  nowMs: number,
): Rating {
  const [ageMs, proofAgeMs] = [newestMs, provenMs].map((timeMs) => timeMs && ageOf(timeMs, nowMs));
  const rate = (state: Rating["state"], detail: string) => ({ state, ageMs, proofAgeMs, detail });
  if (!schedule) return rate("unprotected", "backups are off");
  if (exclusion) return rate("excluded", exclusion);
  if (ageMs === undefined) return rate(error ? "unprotected" : "pending", error ?? "no backup yet");
  if (error !== undefined) return rate("behind", error);
  if (Math.max(ageMs, proofAgeMs ?? 0) > 2 * schedule.intervalMs) return rate("behind", "overdue");
  if (!schedule.isKeySaved) return rate("unprotected", "the backup key is not saved");
  if (proofAgeMs === undefined) return rate("pending", "no restore test yet");
  return rate("protected", schedule.target);
}

async function rateSubjects(context: OperationContext, kind: "bucket" | "fs") {
  const { client } = context.session;
  const plan = await readPlan(client);
  const results = await readResults(client, plan);
  const schedule = plan?.isEnabled && plan.coversAll ? toScheduleView(plan) : undefined;
  // Without a schedule, buckets are rated only by their replicas. Skip the listing, which reads the
  // index of every bucket that has no backup.
  if (kind === "bucket" && !schedule) return [];
  const lacksState = kind === "bucket" && results.get(STATE)?.error !== undefined;
  const stateError = lacksState ? "the backup of its owner and keys has failed" : undefined;
  const subjects = await listSubjects(context, kind, plan && { ...plan, results });
  return subjects.map(({ id, exclusion, error = stateError, subject }) => {
    const result = { ...results.get(id), error: results.get(id)?.error ?? error, exclusion };
    return {
      name: subject.name,
      ...rateBackup(result, schedule, Math.floor(client.clock.wallMs())),
    };
  });
}

/** Rates each bucket by its backup or its replica. There are none before the S3 pools exist. */
async function listBuckets(context: OperationContext): Promise<ProtectionItem[]> {
  if ((await readRecordedPools(context.session.client)) === undefined) return [];
  const { buckets, index } = await openIndex(context);
  const reports = await new ReplicationBoard(index).readAll();
  const nowMs = Math.floor(index.clock.wallMs());
  const backups = new Map((await rateSubjects(context, "bucket")).map((each) => [each.name, each]));
  const items: ProtectionItem[] = [];
  for await (const bucket of buckets.listAll()) {
    const name = formatBucketName(bucket);
    const backup = backups.get(name);
    const replica = rateBucket(bucket, reports.get(bucket.id), nowMs);
    // A replica is never shown as protected, because no restore has been tested from it.
    const state = replica.state === "protected" ? "replicated" : replica.state;
    items.push(backup && showsBackup(backup, replica) ? backup : { name, ...replica, state });
  }
  return items;
}

/** Whether a bucket is listed with the rating of its backup instead of that of its replica. */
function showsBackup(backup: Rating, replica: Rating): boolean {
  if (replica.state === "unprotected") return true;
  if (replica.state === "behind") return false;
  return backup.state === "protected" || backup.state === "behind";
}

/** Rates a bucket by its replication alone. `report` is the replicating gateway's last status. */
export function rateBucket(
  bucket: Pick<StoredBucket, "settings">,
  report: ReplicationReport | undefined,
  nowMs: number,
): Rating {
  const replication = readReplication(bucket);
  // `report.versions` counts the versions that the bucket has yet to send.
  if (readSite(bucket)?.role === "replica" && !report?.versions)
    return { state: "replica", detail: "the source shows its lag" };
  if (!replication?.rules.length) return { state: "unprotected", detail: "no backup or replica" };
  if (report?.epoch !== replication.epoch || Math.abs(nowMs - report.checkedAtMs) > STALE_STATUS_MS)
    return { state: "unknown", detail: "no recent status from a gateway" };
  const { problem, failed, versions, backfilledAtMs, oldestMs = report.checkedAtMs } = report;
  // A backfill or scrub queues old versions under a new time. While any of those is pending, the
  // age of the copy is unknown.
  const requeuedAtMs = Math.max(backfilledAtMs ?? 0, report.scrub?.lostAtMs ?? 0);
  const isFirstCopy = backfilledAtMs === undefined || (versions > 0 && oldestMs <= requeuedAtMs);
  const ageMs = isFirstCopy ? undefined : Math.max(0, nowMs - oldestMs);
  const pending = `${formatQuantity(failed || versions, "version")} ${failed ? "failed" : "pending"}`;
  const isLagging = ageMs === undefined || ageMs > MAX_LAG_MS;
  if (problem || failed || isLagging)
    return { state: "behind", ageMs, detail: problem?.message ?? pending };
  const isWhole = selectsAllObjects(replication);
  const detail = `${replication.remote.name}/${replication.bucket}${versions ? `, ${pending}` : ""}`;
  return { state: isWhole ? "protected" : "partial", ageMs, detail };
}
