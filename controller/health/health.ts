/**
 * Computes the health checks (see health-codes.ts), most severe first. This is a pure function of
 * its input, which includes how long each condition has lasted.
 */
import { formatQuantity } from "../../cluster/base/format.ts";
import { formatPgId } from "../../cluster/map/pg-id.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import { JOB_HEALTH_CODES } from "../../cluster/message/job-report.ts";
import { HEALTH_STATUSES, type HealthCheck } from "../../cluster/message/query.ts";
import { HEALTH_CODES, healthCheck } from "./health-codes.ts";
import { diskChecks, isDiskCode } from "./health-disk.ts";
import { drainChecks } from "./health-drain.ts";
import type { HealthInput } from "./health-input.ts";
import { osdChecks } from "./health-osd.ts";
import { pgChecks } from "./health-pg.ts";
import { poolChecks } from "./health-pool.ts";
import { recoveryChecks } from "./health-recovery.ts";

const MAX_EPOCHS_KEPT = 10_000;

const ORDER = Object.keys(HEALTH_CODES);

export function healthChecks(input: HealthInput): HealthCheck[] {
  return sortChecks([
    ...monitorChecks(input),
    ...diskChecks(input),
    ...osdChecks(input),
    ...poolChecks(input),
    ...pgChecks(input),
    ...recoveryChecks(input),
    ...drainChecks(input),
    ...damageChecks(input),
    ...fileSystemChecks(input),
    ...historyChecks(input),
    ...jobChecks(input),
    ...versionChecks(input),
  ]);
}

/** Sorts by severity, then by the order of HEALTH_CODES. */
export function sortChecks(checks: readonly HealthCheck[]): HealthCheck[] {
  const rank = ({ severity }: HealthCheck): number => HEALTH_STATUSES.indexOf(severity);
  const position = ({ code }: HealthCheck): number => ORDER.indexOf(code);
  return checks.toSorted(
    (left, right) => rank(right) - rank(left) || position(left) - position(right),
  );
}

function* monitorChecks({ monitors }: HealthInput): Generator<HealthCheck> {
  const down = monitors.filter(({ isInQuorum }) => !isInQuorum);
  if (down.length === 0) return;
  const quorum = monitors.filter(({ isInQuorum }) => isInQuorum).map(({ name }) => name);
  const quorumText = quorum.length > 0 ? `quorum ${quorum.join(",")}` : "no quorum";
  yield healthCheck("MON_DOWN", {
    summary: `${down.length}/${monitors.length} mons down, ${quorumText}`,
    count: down.length,
    details: down.map(({ name }) => `mon.${name} is down (out of quorum)`),
  });
}

function* damageChecks({ damage, losses, map }: HealthInput): Generator<HealthCheck> {
  if (losses.length > 0) {
    const summary = `${formatQuantity(losses.length, "loss record")} neither restored nor accepted`;
    yield healthCheck("DATA_LOST", { summary, count: losses.length, details: losses });
  }
  if (damage.length > 0) {
    const first = damage[0]?.split(": ", 1)[0];
    const others = damage.length > 1 ? ` and ${damage.length - 1} more` : "";
    const summary = `damaged data in ${first}${others}`;
    yield healthCheck("DATA_DAMAGED", { summary, count: damage.length, details: damage });
  }
  const details = [...pgEntries(map.lostPgs)].map(
    ([pg, { epoch }]) => `PG ${formatPgId(pg)} was declared lost in epoch ${epoch}`,
  );
  const count = details.length;
  if (count === 0) return;
  yield healthCheck("PG_LOST", {
    summary: `${formatQuantity(count, "PG")} declared lost`,
    count,
    details,
  });
}

function* fileSystemChecks({ servers }: HealthInput): Generator<HealthCheck> {
  const failures = servers.flatMap(({ host, group }) =>
    group?.failedIds.length ? { host, ids: group.failedIds } : [],
  );
  const count = new Set(failures.flatMap(({ ids }) => ids)).size;
  if (count === 0) return;
  yield healthCheck("FS_FAILED", {
    summary: `${formatQuantity(count, "file system")} failed`,
    count,
    details: failures.map(
      ({ host, ids }) =>
        `the NFS server on ${host} cannot serve ${formatQuantity(ids.length, "file system")}`,
    ),
  });
}

function* historyChecks({
  epochsKept,
  minRequiredEpoch,
  pgs,
}: HealthInput): Generator<HealthCheck> {
  if (epochsKept <= MAX_EPOCHS_KEPT) return;
  const reason =
    minRequiredEpoch === undefined
      ? `${formatQuantity(pgs.unreportedCount, "PG")} not reported since the controller was elected`
      : `a PG still needs epoch ${minRequiredEpoch}`;
  yield healthCheck("EPOCH_HISTORY_LONG", {
    summary: `${epochsKept} OSD map epochs not trimmed`,
    count: epochsKept,
    details: [reason],
  });
}

function* versionChecks({ mixedVersions }: HealthInput): Generator<HealthCheck> {
  if (mixedVersions === undefined) return;
  const count = mixedVersions.size;
  const details = [...mixedVersions].map(
    ([version, names]) =>
      `${version || "unknown"}: ${formatQuantity(names.length, "daemon")}, such as ${names[0]}`,
  );
  yield healthCheck("DAEMON_OLD_VERSION", {
    summary: `daemons run ${count} different builds`,
    count,
    details,
  });
}

function* jobChecks({ jobAlerts }: HealthInput): Generator<HealthCheck> {
  for (const code of JOB_HEALTH_CODES) {
    const raised = jobAlerts.filter((alert) => alert.code === code);
    if (raised.length === 0 || isDiskCode(code)) continue;
    const count = raised.reduce((sum, alert) => sum + alert.count, 0);
    const details = raised.flatMap((alert) => alert.details);
    const finding = { summary: HEALTH_CODES[code].headline, count, details, detailCount: count };
    // `kelp host ls` does not show a busy port, because the server's process is running.
    const isPortBusy = code === "SERVER_DOWN" && details[0]?.startsWith("iSCSI ");
    yield healthCheck(code, isPortBusy ? { ...finding, command: "kelp health --detail" } : finding);
  }
}
