/** Prometheus metrics of the NFS server. */

import type { LoadMeter } from "../../cluster/coordination/load-meter.ts";
import { boundHistogram, counter, gauge, type Metrics } from "../../cluster/runtime/metrics.ts";
import { REQUEST_SECONDS_BUCKETS, tallyRequests } from "../../cluster/runtime/request-metrics.ts";
import { MOUNT, NFS } from "../nfs/protocol.ts";
import { OPERATION_LABELS } from "../nfs4/service.ts";
import type { CallObserver } from "../rpc/connection.ts";
import type { RpcServer } from "../rpc/server.ts";
import type { CatalogExports } from "../server/export-table.ts";
import type { ServedExport } from "../server/served-export.ts";

/** Maximum series of a metric that is labelled by file system. */
const MAX_FILE_SYSTEM_SERIES = 100;

const SERVER_FAILURES = new Set(["IO", "NOSPC", "SERVERFAULT"]);

const PROCEDURES = [
  ...Object.keys({ ...NFS.procedures, ...MOUNT.procedures }),
  ...OPERATION_LABELS.values(),
];

export const NFS_REQUEST_METRICS = {
  requests: counter<"procedure">({
    name: "nfs_requests_total",
    help: "NFS and MOUNT calls answered, including those that failed.",
    labels: ["procedure"],
  }),
  bytes: counter<"procedure">({
    name: "nfs_bytes_total",
    help: "Total size of the arguments and replies of the calls that succeeded.",
    labels: ["procedure"],
  }),
  errors: counter<"procedure" | "error">({
    name: "nfs_errors_total",
    help: "Calls that failed, by NFS or RPC error. Some errors, such as NOENT, are routine.",
    labels: ["procedure", "error"],
  }),
  seconds: boundHistogram<"procedure">({
    name: "nfs_request_seconds",
    help: "Time from receiving a call until its reply is ready.",
    labels: ["procedure"],
    buckets: REQUEST_SECONDS_BUCKETS,
  }),
};

const perFileSystem = (name: string, help: string) =>
  gauge<"file_system">({ name, help, labels: ["file_system"] });

export const NFS_SERVER_METRICS = {
  active: gauge<"group">({
    name: "nfs_active",
    help: "1 on the active server of a group, and 0 on a standby.",
    labels: ["group"],
  }),
  connections: gauge({ name: "nfs_connections", help: "Open NFS connections." }),
  memory: gauge({
    name: "nfs_in_flight_bytes",
    help: "Memory reserved for calls in flight and for unsent replies.",
  }),
  buffered: gauge({
    name: "nfs_buffered_bytes",
    help: "Memory taken by writes that have been answered as UNSTABLE and are not durable yet.",
  }),
  failures: counter({
    name: "nfs_file_system_failures_total",
    help: "Times that the server lost a file system, for example by fencing, or could not open one.",
  }),
  clients: gauge({ name: "nfs_clients", help: "NFSv4 clients known to the server." }),
  reclaiming: gauge({
    name: "nfs_reclaiming_clients",
    help: "Clients that have yet to reclaim after a failover. The grace period ends at 0.",
  }),
  expired: gauge({
    name: "nfs_expired_clients",
    help: "Clients that lost opens or locks by expiry, eviction or reboot since the last takeover.",
  }),
  opens: gauge({ name: "nfs_opens", help: "Opens held by NFSv4 clients." }),
  locks: gauge({ name: "nfs_locks", help: "Byte ranges locked by NFSv4 clients." }),
  up: perFileSystem(
    "nfs_file_system_up",
    "0 if the file system has failed or awaits a takeover, otherwise 1. Covers 100 file systems, failed ones first.",
  ),
  usedBytes: perFileSystem(
    "nfs_file_system_used_bytes",
    "File data stored, before replication. Covers the 100 largest values.",
  ),
  files: perFileSystem("nfs_file_system_files", "Inodes in use. Covers the 100 largest values."),
};

export interface ServerState {
  readonly group: string;
  isActive: boolean;
  /** Undefined on a standby. */
  serving: { readonly server: RpcServer; readonly exports: CatalogExports } | undefined;
}

/** Registers the metrics, and returns the functions that record events. */
export function addNfsMetrics(
  metrics: Metrics,
  state: Readonly<ServerState>,
  meter: LoadMeter,
): { readonly observe: CallObserver; readonly onTenureFailure: () => void } {
  const names = new Map(PROCEDURES.map((name) => [name, name]));
  const tally = tallyRequests(metrics, NFS_REQUEST_METRICS, "procedure", names);
  const { active, connections, memory, buffered, failures, up, usedBytes, files, ...counts } =
    metrics.add(NFS_SERVER_METRICS);
  const readEach = (
    metric: typeof up,
    order: "lowest" | "highest",
    read: (served: ServedExport) => number | undefined,
  ) =>
    metric.read((set) => {
      const series = (state.serving?.exports.list() ?? []).flatMap((served) => {
        const value = read(served);
        return value === undefined ? [] : { name: served.name, value };
      });
      series.sort((a, b) => (order === "lowest" ? a.value - b.value : b.value - a.value));
      for (const { name, value } of series.slice(0, MAX_FILE_SYSTEM_SERIES))
        set(value, { file_system: name });
    });
  const findTable = () => state.serving?.exports.currentState;
  for (const name of ["clients", "reclaiming", "expired", "opens", "locks"] as const)
    counts[name].read((set) => set(findTable()?.counts[name] ?? 0));
  active.read((set) => set(Number(state.isActive), { group: state.group }));
  connections.read((set) => set(state.serving?.server.connectionCount ?? 0));
  memory.read((set) => set(state.serving?.server.budget.used ?? 0));
  buffered.read((set) => set(state.serving?.exports.bufferedBytes ?? 0));
  readEach(up, "lowest", ({ hasFailed }) => Number(!hasFailed && findTable() !== undefined));
  readEach(usedBytes, "highest", ({ usage }) => usage?.usedBytes);
  readEach(files, "highest", ({ usage }) => usage?.inodeCount);
  return {
    observe({ procedure, receivedBytes, sentBytes, client, fileSystem: fs }, latencyMs, error) {
      const bytes = receivedBytes + sentBytes;
      tally(procedure, bytes, latencyMs, error);
      meter.recordRequest(
        { protocol: "nfs", client, fs },
        bytes,
        latencyMs,
        SERVER_FAILURES.has(error ?? ""),
      );
    },
    onTenureFailure: () => failures.add(1),
  };
}
