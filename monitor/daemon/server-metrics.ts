/** Prometheus metrics of the ZooKeeper server, read from its state. */

import type { AdmissionObserver } from "../../cluster/net/ledger.ts";
import { counter, gauge, type Metrics } from "../../cluster/runtime/metrics.ts";
import { usedBytes } from "../tree/quota.ts";
import type { ServerState } from "../zookeeper/server-state.ts";

export const SERVER_METRICS = {
  connections: gauge({ name: "monitor_connections", help: "Open ZooKeeper client connections" }),
  outstanding: gauge({
    name: "monitor_requests_outstanding",
    help: "Client requests awaiting a response",
  }),
  watches: gauge({ name: "monitor_watches", help: "Watches set by clients of this monitor" }),
  znodes: gauge({ name: "monitor_znodes", help: "Znodes in the tree" }),
  ephemerals: gauge({ name: "monitor_ephemerals", help: "Ephemeral znodes in the tree" }),
  dataBytes: gauge({ name: "monitor_data_bytes", help: "Total size of znode paths and data" }),
  quotaUsed: gauge({
    name: "monitor_quota_used_bytes",
    help: "Size of the tree as charged to its quota",
  }),
  quota: gauge({ name: "monitor_quota_bytes", help: "Size limit of the tree" }),
  sessions: gauge({ name: "monitor_sessions", help: "Sessions in the whole ensemble" }),
  isServing: gauge({
    name: "monitor_serving",
    help: "1 while this monitor serves clients, else 0",
  }),
  received: counter({
    name: "monitor_packets_received_total",
    help: "Packets received from clients",
  }),
  sent: counter({
    name: "monitor_packets_sent_total",
    help: "Responses and watch events sent to clients",
  }),
  receivedBytes: counter({
    name: "monitor_received_bytes_total",
    help: "Bytes received from clients",
  }),
  events: counter({ name: "monitor_watch_events_total", help: "Watch events sent to clients" }),
  requests: counter({
    name: "monitor_requests_total",
    help: "Completed client requests",
    labels: ["kind"],
  }),
  requestSeconds: counter({
    name: "monitor_request_seconds_total",
    help: "Total latency of completed client requests",
    labels: ["kind"],
  }),
  authFailed: counter({
    name: "monitor_auth_failed_total",
    help: "Connections closed because authentication failed",
  }),
  slowClosed: counter({
    name: "monitor_slow_clients_closed_total",
    help: "Connections closed because the client read too slowly",
  }),
  rejected: counter({
    name: "monitor_connections_rejected_total",
    help: "Connections rejected by a connection limit",
  }),
  applied: counter({ name: "monitor_entries_applied_total", help: "Log entries applied" }),
} as const;

/** Registers the metrics. Call the returned function before each scrape to update the counters. */
export function addServerMetrics(
  metrics: Metrics,
  state: ServerState,
  rejectedCount: () => number,
  observe?: AdmissionObserver,
): () => void {
  const instruments = metrics.add(SERVER_METRICS);
  const { counts } = state;
  instruments.connections.read((set) => set(state.clients.size));
  instruments.outstanding.read((set) => set(state.outstanding));
  instruments.watches.read((set) => set(state.watches.size));
  instruments.znodes.read((set) => set(state.tree.znodes.count));
  instruments.ephemerals.read((set) => set(state.tree.ephemeralCount));
  instruments.dataBytes.read((set) => set(state.tree.dataSize));
  instruments.quotaUsed.read((set) => set(usedBytes(state.tree)));
  instruments.quota.read((set) => set(state.tree.settings.quota?.maxBytes ?? 0));
  instruments.sessions.read((set) => set(state.tree.sessions.count));
  instruments.isServing.read((set) => set(state.isServing ? 1 : 0));
  const { readLatency, writeLatency } = counts;
  const updates = [
    trackCounter(instruments.received, () => counts.packetsReceived),
    trackCounter(instruments.sent, () => counts.packetsSent),
    trackCounter(instruments.receivedBytes, () => counts.receivedBytes),
    trackCounter(instruments.events, () => counts.eventsSent),
    trackCounter(instruments.authFailed, () => counts.authFailures),
    trackCounter(instruments.slowClosed, () => counts.slowClientsClosed),
    trackCounter(instruments.applied, () => counts.entriesApplied),
    trackCounter({ add: (by) => observe?.("evicted", "memory", by) }, () => counts.evictions),
    trackCounter(instruments.rejected, rejectedCount),
    ...Object.entries({ read: readLatency, write: writeLatency }).flatMap(([kind, latency]) => [
      trackCounter({ add: (by) => instruments.requests.add(by, { kind }) }, () => latency.count),
      trackCounter(
        { add: (by) => instruments.requestSeconds.add(by, { kind }) },
        () => latency.totalMs / 1000,
      ),
    ]),
  ];
  return () => {
    for (const update of updates) update();
  };
}

/** Keeps a Prometheus counter monotonic when the `srst` command resets the underlying count. */
function trackCounter(counter: { add(by: number): void }, read: () => number): () => void {
  let last = 0;
  return () => {
    const value = read();
    counter.add(value >= last ? value - last : value);
    last = value;
  };
}
