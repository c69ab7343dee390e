/** Prometheus metrics of admission control, which all servers with a public port share. */
import type { AdmissionObserver } from "../net/ledger.ts";
import { counter, type Metrics } from "./metrics.ts";

export const ADMISSION_METRICS = {
  refused: counter<"resource">({
    name: "admission_refusals_total",
    help: "Connections and requests refused because their client had used its share of a resource.",
    labels: ["resource"],
  }),
  evicted: counter<"resource">({
    name: "admission_evictions_total",
    help: "Connections closed because other clients needed a resource that they held.",
    labels: ["resource"],
  }),
};

export function addAdmissionMetrics(metrics: Metrics): AdmissionObserver {
  const counters = metrics.add(ADMISSION_METRICS);
  return (outcome, resource, count = 1) => counters[outcome].add(count, { resource });
}
