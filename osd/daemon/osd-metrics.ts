/** The OSD's Prometheus metrics. */
import { counter, gauge, type Metrics } from "../../cluster/runtime/metrics.ts";
import { BACKGROUND_KINDS } from "../scheduler/scheduler.ts";
import type { StoreSpace } from "../store/object-store.ts";
import type { ActivityCounts, OsdActivity } from "./osd-activity.ts";

export const OSD_METRICS = {
  isServing: gauge({ name: "osd_serving", help: "1 while the map shows this OSD up, else 0" }),
  operations: counter({
    name: "osd_operations_total",
    help: "Client operations completed",
    labels: ["kind"],
  }),
  operationSeconds: counter({
    name: "osd_operation_seconds_total",
    help: "Total duration of completed client operations",
    labels: ["kind"],
  }),
  operationBytes: counter({
    name: "osd_operation_bytes_total",
    help: "Bytes read and written by clients",
    labels: ["kind"],
  }),
  inFlight: gauge({ name: "osd_operations_in_flight", help: "Client operations in flight" }),
  slow: gauge({
    name: "osd_slow_operations",
    help: "Client operations in flight that exceed the slow operation threshold",
  }),
  commits: counter({
    name: "osd_commits_total",
    help: "Client writes made durable on this OSD",
  }),
  commitSeconds: counter({
    name: "osd_commit_seconds_total",
    help: "Total time taken to make client writes durable",
  }),
  recoveredObjects: counter({
    name: "osd_recovered_objects_total",
    help: "Objects recovered or backfilled",
  }),
  recoveredBytes: counter({
    name: "osd_recovered_bytes_total",
    help: "Bytes recovered or backfilled",
  }),
  waiting: gauge({
    name: "osd_background_waiting",
    help: "Background work items waiting for admission",
    labels: ["kind"],
  }),
  totalBytes: gauge({ name: "osd_total_bytes", help: "Disk capacity in bytes" }),
  usedBytes: gauge({ name: "osd_used_bytes", help: "Disk usage in bytes" }),
  service: gauge({ name: "osd_disk_service_seconds", help: "Latest service time of the disk" }),
} as const;

export interface MetricSources {
  readonly activity: OsdActivity;
  readonly isServing: () => boolean;
  /** Returns the most recent measurement. */
  readonly space: () => StoreSpace;
  readonly disk: { readonly serviceMs: number | undefined };
}

/** Registers the OSD's Prometheus metrics. Call the returned function before each scrape. */
export function addOsdMetrics(
  metrics: Metrics,
  { activity, isServing, space, disk }: MetricSources,
): () => void {
  const live = metrics.add(OSD_METRICS);
  live.isServing.read((set) => set(isServing() ? 1 : 0));
  live.inFlight.read((set) => set(activity.operations.inFlightCount));
  live.slow.read((set) => set(activity.operations.slow.slowOps));
  live.waiting.read((set) => {
    for (const kind of BACKGROUND_KINDS) set(activity.scheduler.waitingCount(kind), { kind });
  });
  live.totalBytes.read((set) => set(space().totalBytes));
  live.usedBytes.read((set) => set(space().usedBytes));
  live.service.read((set) => disk.serviceMs !== undefined && set(disk.serviceMs / 1000));
  let last: Readonly<ActivityCounts> = { ...activity.counts };
  const read = { kind: "read" };
  const write = { kind: "write" };
  return () => {
    const { counts } = activity;
    const delta = (name: keyof ActivityCounts): number => counts[name] - last[name];
    live.operations.add(delta("readOps"), read);
    live.operations.add(delta("writeOps"), write);
    live.operationSeconds.add(delta("readMs") / 1000, read);
    live.operationSeconds.add(delta("writeMs") / 1000, write);
    live.operationBytes.add(delta("readBytes"), read);
    live.operationBytes.add(delta("writtenBytes"), write);
    live.commits.add(delta("commits"));
    live.commitSeconds.add(delta("commitMs") / 1000);
    live.recoveredObjects.add(delta("recoveredObjects"));
    live.recoveredBytes.add(delta("recoveredBytes"));
    last = { ...counts };
  };
}
