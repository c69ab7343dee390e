/** Prometheus metrics of the gateway. */

import { X509Certificate } from "node:crypto";
import { expiryOf } from "../../cluster/auth/certificate.ts";
import type { CertificateSource } from "../../cluster/auth/https-certificate.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { counter, gauge, histogram, type Metrics } from "../../cluster/runtime/metrics.ts";
import type { NotifierOptions } from "../jobs/notifier.ts";
import type { Replicator, ReplicatorOptions } from "../replication/replicator.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import type { ReplicationReport } from "../store/replication-status.ts";
import { MAX_WEBHOOKS } from "../webhooks/webhook.ts";

export const GATEWAY_METRICS = {
  requests: counter<"operation" | "status">({
    name: "s3_requests_total",
    help: "S3 requests completed, by operation and HTTP status.",
    labels: ["operation", "status"],
    maxSeries: 1_000,
  }),
  aborted: counter<"operation">({
    name: "s3_aborted_responses_total",
    help: "Responses cut short because a read failed after the headers had been sent.",
    labels: ["operation"],
  }),
  seconds: histogram<"operation">({
    name: "s3_request_seconds",
    help: "Time from receiving a request to starting its response.",
    labels: ["operation"],
    buckets: [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 60],
  }),
};

export const HISTORY_BYTES = gauge({ name: "s3_history_bytes", help: "History of all buckets." });

export const WORKERS = gauge({ name: "s3_workers", help: "Processes that are ready to serve." });

export const CERTIFICATE_EXPIRY = gauge({
  name: "s3_certificate_expiry_timestamp_seconds",
  help: "Unix time at which the certificate of the HTTPS port expires.",
});

export function addCertificateMetric(
  metrics: Metrics,
  source: CertificateSource | undefined,
): void {
  if (source === undefined) return;
  const { expiry } = metrics.add({ expiry: CERTIFICATE_EXPIRY });
  metrics.beforeScrape(async () => {
    const expiresAtMs = expiryOf(new X509Certificate((await source.current()).cert));
    expiry.read((set) => set(expiresAtMs / 1_000));
  });
}

/** Registers the metrics and returns the function that records each request. */
export function addGatewayMetrics(metrics: Metrics): Gateway["observe"] {
  const { requests, aborted, seconds } = metrics.add(GATEWAY_METRICS);
  return (event) => {
    if ("isAborted" in event) return aborted.add(1, { operation: event.operation });
    const { operation, status, latencyMs } = event;
    requests.add(1, { operation, status: String(status) });
    seconds.observe(latencyMs / 1_000, { operation });
  };
}

export const NOTIFICATIONS = counter<"webhook" | "result">({
  name: "s3_notifications_total",
  help: "Attempts to deliver a bucket notification, by result: delivered, failed or discarded.",
  labels: ["webhook", "result"],
  maxSeries: 3 * MAX_WEBHOOKS,
});

export function addNotificationMetric(metrics: Metrics): NotifierOptions["observe"] {
  const { attempts } = metrics.add({ attempts: NOTIFICATIONS });
  return (webhook, result) => attempts.add(1, { webhook, result });
}

const bucketGauge = (name: string, help: string) =>
  gauge<"bucket">({ name: `s3_replication_${name}`, help, labels: ["bucket"], maxSeries: 1_000 });

export const REPLICATION_METRICS = {
  versions: bucketGauge(
    "pending_versions",
    "Versions that await replication, including failed ones.",
  ),
  bytes: bucketGauge("pending_bytes", "Size of the versions that await replication."),
  failed: bucketGauge("failed_versions", "Versions whose last replication attempt failed."),
  lag: bucketGauge("lag_seconds", "Age of the oldest change that has not been replicated."),
  isStopped: bucketGauge("stopped", "1 if an error stops the replication of the whole bucket."),
  copiedBytes: counter<"remote">({
    name: "s3_replication_bytes_total",
    help: "Size of the versions that were copied to a remote or updated there.",
    labels: ["remote"],
  }),
  delay: histogram<"remote">({
    name: "s3_replication_delay_seconds",
    help: "Time from queuing a version until the remote has stored it.",
    labels: ["remote"],
    buckets: [0.25, 0.5, 1, 2, 5, 15, 60, 900, 3_600, 86_400],
  }),
};

/** Only the gateway that replicates has series. */
export function addReplicationMetrics(
  metrics: Metrics,
  clock: Clock,
  getReports: () => Replicator["reports"],
): NonNullable<ReplicatorOptions["onReplicated"]> {
  const { copiedBytes, delay, ...gauges } = metrics.add(REPLICATION_METRICS);
  const expose = (name: keyof typeof gauges, read: (report: ReplicationReport) => number) =>
    gauges[name].read((set) => {
      for (const [bucket, report] of getReports()) set(read(report), { bucket });
    });
  for (const name of ["versions", "bytes", "failed"] as const)
    expose(name, (report) => report[name]);
  expose("lag", ({ oldestMs = Infinity }) => Math.max(0, clock.wallMs() - oldestMs) / 1_000);
  expose("isStopped", ({ problem }) => (problem ? 1 : 0));
  return ({ remote, bytes, lagMs }) => {
    copiedBytes.add(bytes, { remote });
    delay.observe(lagMs / 1_000, { remote });
  };
}
