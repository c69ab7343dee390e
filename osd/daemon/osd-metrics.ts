/** What an OSD tells Prometheus. It only counts what it does; this reads the counts. */
import { counter, gauge, type Metrics } from "../../cluster/runtime/metrics.ts";
import { BACKGROUND_KINDS } from "../scheduler/background.ts";
import type { OsdWork, WorkCounts } from "./osd-work.ts";

const OSD_METRICS = {
  isServing: gauge({ name: "osd_serving", help: "1 while the map shows this OSD up, else 0" }),
  operations: counter({
    name: "osd_operations_total",
    help: "Operations of clients that were answered",
    labels: ["kind"],
  }),
  operationSeconds: counter({
    name: "osd_operation_seconds_total",
    help: "Time that answered operations of clients took, added up",
    labels: ["kind"],
  }),
  operationBytes: counter({
    name: "osd_operation_bytes_total",
    help: "Bytes that clients read and wrote",
    labels: ["kind"],
  }),
  inFlight: gauge({ name: "osd_operations_in_flight", help: "Operations that are being done" }),
  slow: gauge({
    name: "osd_slow_operations",
    help: "Operations that are being done and take longer than they should",
  }),
  commits: counter({
    name: "osd_commits_total",
    help: "Writes of clients that became durable here",
  }),
  commitSeconds: counter({
    name: "osd_commit_seconds_total",
    help: "Time until they were durable, added up",
  }),
  recoveredObjects: counter({
    name: "osd_recovered_objects_total",
    help: "Objects that were brought to where they belong",
  }),
  recoveredBytes: counter({
    name: "osd_recovered_bytes_total",
    help: "Bytes that were brought to where they belong",
  }),
  waiting: gauge({
    name: "osd_background_waiting",
    help: "Pieces of background work that wait for their turn",
    labels: ["kind"],
  }),
  totalBytes: gauge({ name: "osd_total_bytes", help: "Size of the disk" }),
  usedBytes: gauge({ name: "osd_used_bytes", help: "Bytes of the disk that are used" }),
} as const;

export interface MetricSources {
  readonly work: OsdWork;
  readonly isServing: () => boolean;
  /** As it was last seen. */
  readonly space: () => { readonly totalBytes: number; readonly usedBytes: number };
}

/** The function that it returns brings the counters up to date, before each scrape. */
export function addOsdMetrics(
  metrics: Metrics,
  { work, isServing, space }: MetricSources,
): () => void {
  const live = metrics.add(OSD_METRICS);
  live.isServing.read((set) => set(isServing() ? 1 : 0));
  live.inFlight.read((set) => set(work.operations.inFlightCount));
  live.slow.read((set) => set(work.operations.slow.slowOps));
  live.waiting.read((set) => {
    for (const kind of BACKGROUND_KINDS) set(work.scheduler.waitingCount(kind), { kind });
  });
  live.totalBytes.read((set) => set(space().totalBytes));
  live.usedBytes.read((set) => set(space().usedBytes));
  let last: Readonly<WorkCounts> = { ...work.counts };
  const read = { kind: "read" };
  const write = { kind: "write" };
  return () => {
    const { counts } = work;
    const grown = (name: keyof WorkCounts): number => counts[name] - last[name];
    live.operations.add(grown("readOps"), read);
    live.operations.add(grown("writeOps"), write);
    live.operationSeconds.add(grown("readMs") / 1000, read);
    live.operationSeconds.add(grown("writeMs") / 1000, write);
    live.operationBytes.add(grown("readBytes"), read);
    live.operationBytes.add(grown("writtenBytes"), write);
    live.commits.add(grown("commits"));
    live.commitSeconds.add(grown("commitMs") / 1000);
    live.recoveredObjects.add(grown("recoveredObjects"));
    live.recoveredBytes.add(grown("recoveredBytes"));
    last = { ...counts };
  };
}
