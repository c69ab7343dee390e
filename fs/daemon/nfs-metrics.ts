/** Prometheus metrics of the NFS server. */

import { boundHistogram, counter, gauge, type Metrics } from "../../cluster/runtime/metrics.ts";
import { REQUEST_SECONDS_BUCKETS, tallyRequests } from "../../cluster/runtime/request-metrics.ts";
import { MOUNT, NFS } from "../nfs/protocol.ts";
import { OPERATION_LABELS } from "../nfs4/service.ts";
import type { CallObserver } from "../rpc/connection.ts";
import type { RpcServer } from "../rpc/server.ts";
import type { CatalogExports } from "../server/export-table.ts";
import type { ServedExport } from "../server/served-export.ts";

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
  failures: counter({
    name: "nfs_file_system_failures_total",
    help: "Times that the server lost a file system, for example by fencing, or could not open one.",
  }),
  up: perFileSystem(
    "nfs_file_system_up",
    "1 if the active server has opened the file system, and 0 if not.",
  ),
  usedBytes: perFileSystem("nfs_file_system_used_bytes", "File data stored, before replication."),
  files: perFileSystem("nfs_file_system_files", "Inodes in use."),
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
): { readonly observe: CallObserver; readonly onTenureFailure: () => void } {
  const names = new Map(PROCEDURES.map((name) => [name, name]));
  const tally = tallyRequests(metrics, NFS_REQUEST_METRICS, "procedure", names);
  const { active, connections, memory, failures, up, usedBytes, files } =
    metrics.add(NFS_SERVER_METRICS);
  const readEach = (metric: typeof up, read: (served: ServedExport) => number | undefined) =>
    metric.read((set) => {
      for (const served of state.serving?.exports.list() ?? []) {
        const value = read(served);
        if (value !== undefined) set(value, { file_system: served.name });
      }
    });
  active.read((set) => set(Number(state.isActive), { group: state.group }));
  connections.read((set) => set(state.serving?.server.connectionCount ?? 0));
  memory.read((set) => set(state.serving?.server.budget.used ?? 0));
  readEach(up, ({ openFileSystem }) => Number(openFileSystem !== undefined));
  readEach(usedBytes, ({ openFileSystem }) => openFileSystem?.usage.usedBytes);
  readEach(files, ({ openFileSystem }) => openFileSystem?.usage.inodeCount);
  return {
    observe: ({ procedure, receivedBytes, sentBytes }, latencyMs, error) =>
      tally(procedure, receivedBytes + sentBytes, latencyMs, error),
    onTenureFailure: () => failures.add(1),
  };
}
