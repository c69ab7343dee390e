/** Generates the metrics reference from the daemons' declarations. */
import { Registry } from "prom-client";
import { ISCSI_COMMAND_METRICS, ISCSI_SERVER_METRICS } from "../../block/daemon/iscsi-metrics.ts";
import { NBD_REQUEST_METRICS, NBD_SERVER_METRICS } from "../../block/daemon/nbd-metrics.ts";
import { ADMISSION_METRICS } from "../../cluster/runtime/admission-metrics.ts";
import { gauge, type Metric } from "../../cluster/runtime/metrics.ts";
import { CLUSTER_GAUGES, IS_ACTIVE } from "../../controller/daemon/cluster-metrics.ts";
import { NFS_REQUEST_METRICS, NFS_SERVER_METRICS } from "../../fs/daemon/nfs-metrics.ts";
import {
  CERTIFICATE_EXPIRY,
  GATEWAY_METRICS,
  HISTORY_BYTES,
  NOTIFICATIONS,
  REPLICATION_METRICS,
  WORKERS,
} from "../../gateway/daemon/gateway-metrics.ts";
import { DROPPED_LINES } from "../../gateway/daemon/gateway-process.ts";
import { SERVER_METRICS } from "../../monitor/daemon/server-metrics.ts";
import { OSD_METRICS } from "../../osd/daemon/osd-metrics.ts";

export function renderMetricsReference(): string {
  return `# Metrics reference

<!-- Generated from the code by \`npm run docs\`. Do not edit. -->

See [Monitor a cluster](../how-to/monitoring.md) for how to collect these metrics. Service discovery
adds the labels \`daemon\`, \`daemon_kind\` and \`host\` to all of them. Every daemon also reports its
CPU, memory, event loop and garbage collector, as \`kelp_process_*\` and \`kelp_nodejs_*\`.

## Cluster

Only the active controller reports \`kelp_cluster_*\`. After a failover the series come from another
daemon, so aggregate them, as in \`max by (pool) (kelp_cluster_pool_objects)\`.

${renderTable([IS_ACTIVE, ...CLUSTER_GAUGES.map((declaration) => gauge(declaration))])}

## Monitors

${renderTable(Object.values(SERVER_METRICS))}

## OSDs

${renderTable(Object.values(OSD_METRICS))}

## Gateways

${renderTable([...Object.values(GATEWAY_METRICS), NOTIFICATIONS, ...Object.values(REPLICATION_METRICS), HISTORY_BYTES, WORKERS, CERTIFICATE_EXPIRY, DROPPED_LINES])}

## Block servers

${renderTable([...Object.values(NBD_REQUEST_METRICS), ...Object.values(NBD_SERVER_METRICS), ...Object.values(ISCSI_COMMAND_METRICS), ...Object.values(ISCSI_SERVER_METRICS)])}

## NFS servers

${renderTable([...Object.values(NFS_REQUEST_METRICS), ...Object.values(NFS_SERVER_METRICS)])}

## Admission control

Monitors, gateways, block servers and NFS servers export these.

${renderTable(Object.values(ADMISSION_METRICS))}
`;
}

function renderTable(metrics: readonly Metric<unknown>[]): string {
  const registry = new Registry();
  for (const metric of metrics) metric.create(registry);
  const rows = registry.getMetricsAsArray().map((metric) => {
    const {
      name,
      type,
      help,
      labelNames = [],
    } = metric as typeof metric & { labelNames?: string[] };
    const labels = labelNames.map((label) => `\`${label}\``).join(", ");
    return `| \`${name}\` | ${type} | ${labels} | ${help.replace(/\.$/, "")} |`;
  });
  return ["| Metric | Type | Labels | Description |", "|---|---|---|---|", ...rows].join("\n");
}
