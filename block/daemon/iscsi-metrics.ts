/** Prometheus metrics of the iSCSI server. */
import type { LoadMeter } from "../../cluster/coordination/load-meter.ts";
import { boundHistogram, counter, gauge, type Metrics } from "../../cluster/runtime/metrics.ts";
import { REQUEST_SECONDS_BUCKETS, tallyRequests } from "../../cluster/runtime/request-metrics.ts";
import { IscsiServer, type IscsiServerOptions } from "../iscsi/server.ts";
import { COMMANDS } from "../scsi/commands.ts";

export const ISCSI_COMMAND_METRICS = {
  requests: counter<"command">({
    name: "iscsi_commands_total",
    help: "SCSI commands answered, including those that failed.",
    labels: ["command"],
  }),
  bytes: counter<"command">({
    name: "iscsi_bytes_total",
    help: "Data transferred by the SCSI commands that succeeded.",
    labels: ["command"],
  }),
  errors: counter<"command" | "error">({
    name: "iscsi_errors_total",
    help: "SCSI commands without GOOD status. Most causes are routine, except READ_ERROR, WRITE_ERROR and SPACE_ALLOCATION_FAILED.",
    labels: ["command", "error"],
  }),
  seconds: boundHistogram<"command">({
    name: "iscsi_command_seconds",
    help: "Time from receiving a SCSI command until its response is ready.",
    labels: ["command"],
    buckets: REQUEST_SECONDS_BUCKETS,
  }),
};

export const ISCSI_SERVER_METRICS = {
  connections: gauge({ name: "iscsi_connections", help: "Open iSCSI connections." }),
  paths: gauge<"state">({
    name: "iscsi_paths",
    help: "Volumes with iSCSI sessions on this server, by state: active or standby.",
    labels: ["state"],
  }),
  detach: counter({
    name: "iscsi_detaches_total",
    help: "Times that the server lost a volume, for example in a failover, and ended its sessions.",
  }),
  loginFailure: counter({ name: "iscsi_login_failures_total", help: "Refused iSCSI logins." }),
};

const SERVER_FAILURES = new Set(["READ_ERROR", "WRITE_ERROR", "SPACE_ALLOCATION_FAILED"]);

export function createMeteredIscsiServer(
  metrics: Metrics,
  { meter, ...options }: IscsiServerOptions & { readonly meter: LoadMeter },
): IscsiServer {
  const names = new Map<string | undefined, string>(COMMANDS.map(({ name }) => [name, name]));
  const { connections, paths, ...events } = metrics.add(ISCSI_SERVER_METRICS);
  const tally = tallyRequests(metrics, ISCSI_COMMAND_METRICS, "command", names);
  const server = new IscsiServer({
    ...options,
    observe: (source) => (command, byteCount, latencyMs, failure) => {
      tally(command, byteCount, latencyMs, failure);
      meter.recordRequest(source, byteCount, latencyMs, SERVER_FAILURES.has(failure ?? ""));
    },
    observeEvent: (event) => events[event].add(1),
  });
  connections.read((set) => set(server.connectionCount));
  paths.read((set) => {
    for (const [state, count] of Object.entries(server.countPaths())) set(count, { state });
  });
  return server;
}
