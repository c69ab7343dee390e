/** Prometheus metrics of the NBD server. */
import type { LoadMeter, LoadSource } from "../../cluster/coordination/load-meter.ts";
import { boundHistogram, counter, gauge, type Metrics } from "../../cluster/runtime/metrics.ts";
import { REQUEST_SECONDS_BUCKETS, tallyRequests } from "../../cluster/runtime/request-metrics.ts";
import { COMMAND } from "../nbd/protocol.ts";
import type { NbdServer } from "../nbd/server.ts";
import type { RequestObserver } from "../nbd/transmission.ts";

const COMMAND_NAMES = new Map<number, string>([
  [COMMAND.read, "read"],
  [COMMAND.write, "write"],
  [COMMAND.flush, "flush"],
  [COMMAND.trim, "trim"],
  [COMMAND.writeZeroes, "write_zeroes"],
  [COMMAND.blockStatus, "block_status"],
]);

export const NBD_REQUEST_METRICS = {
  requests: counter<"command">({
    name: "nbd_requests_total",
    help: "NBD requests answered, including those that failed.",
    labels: ["command"],
  }),
  bytes: counter<"command">({
    name: "nbd_bytes_total",
    help: "Total length of the NBD requests that succeeded.",
    labels: ["command"],
  }),
  errors: counter<"command" | "error">({
    name: "nbd_errors_total",
    help: "NBD requests that failed, by error: EINVAL, EIO, ENOSPC, ENOTSUP or EPERM.",
    labels: ["command", "error"],
  }),
  seconds: boundHistogram<"command">({
    name: "nbd_request_seconds",
    help: "Time from receiving the header of a request until its reply is ready.",
    labels: ["command"],
    buckets: REQUEST_SECONDS_BUCKETS,
  }),
};

export const NBD_SERVER_METRICS = {
  connections: gauge({ name: "nbd_connections", help: "Open NBD connections." }),
  attachments: gauge({ name: "nbd_attachments", help: "Volumes and snapshots that are open." }),
  memory: gauge({
    name: "nbd_in_flight_bytes",
    help: "Memory reserved for NBD and iSCSI requests in flight and for unsent replies.",
  }),
  detaches: counter({
    name: "nbd_detaches_total",
    help: "Times that the server lost a volume, for example by fencing, and closed its connections.",
  }),
};

/** Registers the metrics. The result returns the function that records a connection's requests. */
export function addRequestMetrics(metrics: Metrics, meter: LoadMeter) {
  const tally = tallyRequests(metrics, NBD_REQUEST_METRICS, "command", COMMAND_NAMES);
  return (source: LoadSource): RequestObserver =>
    ({ command, length }, latencyMs, error) => {
      tally(command, length, latencyMs, error);
      const hasData =
        error === undefined && (command === COMMAND.read || command === COMMAND.write);
      meter.recordRequest(
        source,
        hasData ? length : 0,
        latencyMs,
        error === "EIO" || error === "ENOSPC",
      );
    };
}

export function addServerMetrics(metrics: Metrics, server: NbdServer): void {
  const { connections, attachments, memory, detaches } = metrics.add(NBD_SERVER_METRICS);
  connections.read((set) => set(server.connectionCount));
  attachments.read((set) => set(server.exports.attachmentCount));
  memory.read((set) => set(server.budget.used));
  let reportedCount = 0;
  metrics.beforeScrape(() => {
    detaches.add(server.exports.detachCount - reportedCount);
    reportedCount = server.exports.detachCount;
  });
}
