/** Reports what would survive the loss of the cluster. Reads no index shard and contacts no remote. */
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
import { ageOf } from "../backup/plan.ts";
import { attempt } from "../doctor/probes.ts";
import type { BackupStatusView } from "../view/backup-schemas.ts";
import { formatBucketName } from "../view/buckets.ts";
import {
  PROTECTION_STATES,
  type ProtectionItem,
  type ProtectionView,
  protectionView,
} from "../view/protection.ts";
import { getBackupStatus } from "./backups.ts";
import type { OperationContext, Session } from "./context.ts";
import { openFileSystems } from "./file-systems.ts";
import { openIndex } from "./gateway.ts";
import { defineOperation } from "./operation.ts";

const MAX_ITEMS_PER_KIND = 100;
const TIMEOUT_MS = 20_000;

type Rating = Omit<ProtectionItem, "name">;

/** A read can outlive its request while OSDs are down, so later requests join it. */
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
const readFileSystems = shareInFlight(listFileSystems);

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
  const [{ value: status, error }, buckets, fileSystems] = await Promise.all([
    attempt(readBackups(context), timeoutMs),
    attempt(readBuckets(context), timeoutMs),
    attempt(readFileSystems(context), timeoutMs),
  ]);
  const { schedule, running, problems = [] } = status ?? {};
  const state = status && [{ name: "state", ...rateBackup(status.state, schedule, nowMs) }];
  const volumes = status?.volumes.map((volume) => ({
    name: volume.name,
    ...rateBackup(volume, schedule, nowMs),
  }));
  const groups = [
    summarize("cluster", state, error),
    summarize("bucket", buckets.value, buckets.error),
    summarize("volume", volumes, error),
    summarize("file system", fileSystems.value, fileSystems.error),
  ];
  return { error, schedule, running, problems, groups };
}

/** A listing that fails becomes one unknown item, so that it does not look like an empty one. */
function summarize<const Kind>(kind: Kind, listing: ProtectionItem[] | undefined, error = "") {
  const all = listing ?? [{ name: "*", state: "unknown", detail: error }];
  const rank = ({ state }: ProtectionItem) => PROTECTION_STATES.indexOf(state);
  const atRisk = all.filter(({ state }) => state !== "protected" && state !== "replica").length;
  const items = all.sort((left, right) => rank(left) - rank(right)).slice(0, MAX_ITEMS_PER_KIND);
  return { kind, total: all.length, atRisk, items };
}

export function rateBackup(
  { newestMs, error, isExcluded }: Partial<BackupStatusView["volumes"][number]>,
  schedule: BackupStatusView["schedule"],
  nowMs: number,
): Rating {
  const ageMs = newestMs === undefined ? undefined : ageOf(newestMs, nowMs);
  if (!schedule) return { state: "unprotected", ageMs, detail: "backups are off" };
  if (isExcluded) return { state: "unprotected", ageMs, detail: "excluded" };
  if (ageMs === undefined) return { state: "unprotected", detail: error ?? "no backup yet" };
  if (error !== undefined || ageMs > 2 * schedule.intervalMs)
    return { state: "behind", ageMs, detail: error ?? "overdue" };
  if (!schedule.isKeySaved)
    return { state: "unprotected", ageMs, detail: "the backup key is not saved" };
  return { state: "protected", ageMs, detail: schedule.target };
}

async function listBuckets(context: OperationContext): Promise<ProtectionItem[]> {
  if ((await readRecordedPools(context.session.client)) === undefined) return [];
  const { buckets, index } = await openIndex(context);
  const reports = await new ReplicationBoard(index).readAll();
  const nowMs = Math.floor(index.clock.wallMs());
  const items: ProtectionItem[] = [];
  for await (const bucket of buckets.listAll()) {
    const report = reports.get(bucket.id);
    items.push({ name: formatBucketName(bucket), ...rateBucket(bucket, report, nowMs) });
  }
  return items;
}

export function rateBucket(
  bucket: Pick<StoredBucket, "settings">,
  report: ReplicationReport | undefined,
  nowMs: number,
): Rating {
  const replication = readReplication(bucket);
  if (readSite(bucket)?.role === "replica" && !report?.versions)
    return { state: "replica", detail: "the source shows its lag" };
  if (!replication?.rules.length) return { state: "unprotected", detail: "not replicated" };
  if (report?.epoch !== replication.epoch || Math.abs(nowMs - report.checkedAtMs) > STALE_STATUS_MS)
    return { state: "unknown", detail: "no recent status from a gateway" };
  const { problem, failed, versions, backfilledAtMs, oldestMs = report.checkedAtMs } = report;
  // The versions that a backfill or a scrub has queued are older than the queue suggests.
  const requeuedAtMs = Math.max(backfilledAtMs ?? 0, report.scrub?.lostAtMs ?? 0);
  const isFirstCopy = backfilledAtMs === undefined || (versions > 0 && oldestMs <= requeuedAtMs);
  const ageMs = isFirstCopy ? undefined : Math.max(0, nowMs - oldestMs);
  const pending = `${formatQuantity(failed || versions, "version")} ${failed ? "failed" : "pending"}`;
  if (problem || failed || (ageMs ?? Infinity) > MAX_LAG_MS)
    return { state: "behind", ageMs, detail: problem?.message ?? pending };
  const isWhole = selectsAllObjects(replication);
  const detail = `${replication.remote.name}/${replication.bucket}${versions ? `, ${pending}` : ""}`;
  return { state: isWhole ? "protected" : "partial", ageMs, detail };
}

async function listFileSystems(context: OperationContext): Promise<ProtectionItem[]> {
  const records = await (await openFileSystems(context)).fileSystems.list();
  return records.map(({ name }) => ({ name, state: "manual", detail: "not copied; use restic" }));
}
