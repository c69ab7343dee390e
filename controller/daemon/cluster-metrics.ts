/**
 * Prometheus metrics of the whole cluster. Only the active controller reports them, from the same
 * queries that serve `kelp status`, `kelp df --osds` and `kelp df`.
 */
import { isClusterError } from "../../cluster/base/error.ts";
import { ROLES } from "../../cluster/base/principal.ts";
import type { CredentialRecord } from "../../cluster/coordination/credential-store.ts";
import { countPgKinds, isInState, PG_KINDS, PG_STATES } from "../../cluster/map/pg-state.ts";
import {
  type ClusterStatus,
  HEALTH_STATUSES,
  MAX_LISTED_OSDS,
  MAX_LISTED_POOLS,
  type OsdDfRow,
  type PoolDfRow,
} from "../../cluster/message/query.ts";
import { gauge, type Metrics } from "../../cluster/runtime/metrics.ts";
import { HEALTH_CODES } from "../health/health-codes.ts";
import type { RunningController } from "./start-controller.ts";

export interface MetricsSnapshot {
  readonly status: ClusterStatus;
  readonly osds: readonly OsdDfRow[];
  readonly pools: readonly PoolDfRow[];
  readonly credentials: readonly CredentialRecord[];
  readonly backupTimeMs?: number | undefined;
}

/** An undefined value omits the series. */
type Value = number | boolean | undefined;
type Sample = readonly [value: Value, labels: Readonly<Record<string, string>>];

export interface ClusterGauge {
  readonly name: string;
  readonly help: string;
  readonly labels: readonly string[];
  readonly maxSeries?: number;
  readonly read: (snapshot: MetricsSnapshot) => readonly Sample[];
}

function total(name: string, help: string, read: (status: ClusterStatus) => Value): ClusterGauge {
  return { name: `cluster_${name}`, help, labels: [], read: ({ status }) => [[read(status), {}]] };
}

function perOsd(name: string, help: string, read: (osd: OsdDfRow) => Value): ClusterGauge {
  return {
    name: `cluster_osd_${name}`,
    help,
    // "host" is a target label, which names the controller's host.
    labels: ["osd", "osd_host"],
    maxSeries: MAX_LISTED_OSDS,
    read: ({ osds }) =>
      osds.map((row) => [read(row), { osd: `osd.${row.osd}`, osd_host: row.host }]),
  };
}

function perPool(name: string, help: string, read: (pool: PoolDfRow) => Value): ClusterGauge {
  return {
    name: `cluster_pool_${name}`,
    help,
    labels: ["pool"],
    maxSeries: MAX_LISTED_POOLS,
    read: ({ pools }) => pools.map((row) => [read(row), { pool: row.name }]),
  };
}

export const CLUSTER_GAUGES: readonly ClusterGauge[] = [
  total("health_status", "0 for HEALTH_OK, 1 for HEALTH_WARN, 2 for HEALTH_ERR", ({ health }) =>
    HEALTH_STATUSES.indexOf(health.status),
  ),
  {
    name: "cluster_health_check",
    help: "1 while the health check is raised and not muted, else 0",
    labels: ["code", "status"],
    read: ({ status }) =>
      Object.entries(HEALTH_CODES).map(([code, { severity }]) => {
        const check = status.health.checks.find((each) => each.code === code);
        return [check?.isMuted === false, { code, status: check?.severity ?? severity }];
      }),
  },
  total("map_epoch", "Current epoch of the cluster map", ({ epoch }) => epoch),
  {
    name: "cluster_monitor_in_quorum",
    help: "1 while the monitor or ZooKeeper server is in the quorum, else 0",
    labels: ["address"],
    read: ({ status }) =>
      status.monitors.map(({ name, isInQuorum }) => [isInQuorum, { address: name }]),
  },
  total("capacity_bytes", "Raw capacity of all disks", ({ totalBytes }) => totalBytes),
  total("used_bytes", "Raw usage of all disks", ({ usedBytes }) => usedBytes),
  {
    name: "cluster_pgs",
    help: "PGs by their most severe condition; each PG is counted once",
    labels: ["condition"],
    read: ({ status }) => {
      const counts = countPgKinds(status.pgStates);
      return PG_KINDS.map((condition) => [counts[condition], { condition }]);
    },
  },
  {
    name: "cluster_pgs_in_state",
    help: "PGs that have the state; a PG can have several",
    labels: ["state"],
    read: ({ status }) =>
      PG_STATES.map((state) => {
        const matching = status.pgStates.filter((each) => isInState(each.state, state));
        return [matching.reduce((sum, { count }) => sum + count, 0), { state }];
      }),
  },
  total("replicas", "Expected object replicas: objects times pool size", ({ copies }) => copies),
  total("degraded_replicas", "Object replicas that are missing", ({ degraded }) => degraded),
  total("misplaced_replicas", "Object replicas that have to move", ({ misplaced }) => misplaced),
  total("unfound_objects", "Objects with no available current replica", ({ unfound }) => unfound),
  perOsd("up", "1 while the OSD is up, else 0", ({ isUp }) => isUp),
  perOsd("in", "1 while the OSD is in, else 0", ({ reweight }) => reweight > 0),
  perOsd("pgs", "PGs that the OSD serves", ({ pgCount }) => pgCount),
  perOsd("used_ratio", "Used fraction of the OSD's disk", (row) =>
    row.isHeard ? row.utilization : undefined,
  ),
  perOsd(
    "metadata_used_ratio",
    "Used fraction of the OSD's metadata device, if any",
    ({ metadata }) => metadata && metadata.usedBytes / metadata.totalBytes,
  ),
  perPool("pgs", "PGs of the pool", ({ pgNum }) => pgNum),
  perPool("objects", "Objects in the pool", ({ objects }) => objects),
  perPool(
    "stored_bytes",
    "Size of the pool's objects, before replication",
    (row) => row.storedBytes,
  ),
  perPool("available_bytes", "Bytes that fit before an OSD is full", (row) => row.maxAvailBytes),
  perPool("quota_used_ratio", "Used fraction of the pool's quota, if any", (row) => row.quotaRatio),
  {
    name: "cluster_backup_timestamp_seconds",
    help: "Unix time of the newest complete off-site backup, or 0; absent while backups are disabled",
    labels: [],
    read: ({ backupTimeMs }) => [[backupTimeMs && backupTimeMs / 1_000, {}]],
  },
  {
    name: "cluster_credential_expiry_timestamp_seconds",
    help: "Unix time at which the first credential of the role expires",
    labels: ["role"],
    read: ({ credentials }) =>
      ROLES.map((role) => {
        const timesMs = credentials.flatMap((each) => (each.role === role ? each.expiresAtMs : []));
        return [timesMs.length === 0 ? undefined : Math.min(...timesMs) / 1_000, { role }];
      }),
  },
];

export const IS_ACTIVE = gauge({
  name: "controller_active",
  help: "1 while this process runs the active controller, else 0",
});

export type MetricsSource = Pick<
  RunningController,
  "controller" | "client" | "listCredentials" | "backupTimeMs"
>;

/** `source` returns undefined while this process has no controller. */
export function addClusterMetrics(metrics: Metrics, source: () => MetricsSource | undefined): void {
  let snapshot: MetricsSnapshot | undefined;
  metrics.beforeScrape(async () => {
    const running = source();
    snapshot = running && (await takeSnapshot(running));
  });
  metrics.add({ isActive: IS_ACTIVE }).isActive.read((set) => set(snapshot === undefined ? 0 : 1));
  for (const { read, ...declaration } of CLUSTER_GAUGES) {
    metrics.add({ live: gauge(declaration) }).live.read((set) => {
      for (const [value, labels] of snapshot === undefined ? [] : read(snapshot)) {
        if (value !== undefined) set(Number(value), labels);
      }
    });
  }
}

async function takeSnapshot(source: MetricsSource): Promise<MetricsSnapshot | undefined> {
  const { controller, client } = source;
  // A disconnected controller may have been replaced without knowing it.
  if (!controller.isLeading || client.status !== "connected") return undefined;
  try {
    const status = await controller.query({ type: "queryStatus" });
    const osds = await controller.query({ type: "queryOsdDf" });
    const pools = await controller.query({ type: "queryPoolDf" });
    if (status.type !== "status" || osds.type !== "osdDf" || pools.type !== "poolDf")
      return undefined;
    const credentials = source.listCredentials();
    return {
      status: status.status,
      osds: osds.df.rows,
      pools: pools.rows,
      credentials,
      backupTimeMs: source.backupTimeMs(),
    };
  } catch (error) {
    // The metrics of the monitor in this process must remain available.
    if (isClusterError(error, "OVERLOADED")) return undefined;
    throw error;
  }
}
