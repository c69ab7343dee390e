/**
 * Read-only queries to the controller, and their responses. The controller computes these records
 * directly, and the CLI prints them as `--json` output.
 *
 * Cluster-wide sums are floats because they can exceed 2^53.
 */

import { epochCodec, osdIdCodec } from "../map/osd-info.ts";
import { erasureProfileCodec, poolIdCodec } from "../map/pool-info.ts";
import {
  bool,
  f64,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../wire/codec.ts";
import { messageBody } from "../wire/registry.ts";
import { pgIdCodec } from "./osd-report.ts";

export const MAX_PG_PAGE_SIZE = 1_000;
export const MAX_HEALTH_DETAILS = 50;
export const MAX_PROGRESS_EVENTS = 128;
const MAX_HEALTH_CHECKS = 128;
/** Maximum OSDs in a response, set by the frame size. Longer lists are truncated. */
export const MAX_LISTED_OSDS = 1 << 15;
export const MAX_LISTED_POOLS = 1 << 14;
const MAX_LISTED_MONITORS = 64;
const MAX_OSDS_PER_PG = 64;
export const MAX_LISTED_PG_STATES = 4_096;

/** The states of Ceph's `pg dump_stuck`. */
export const STUCK_STATES = ["inactive", "unclean", "undersized", "stale"] as const;
export type StuckState = (typeof STUCK_STATES)[number];

export const HEALTH_STATUSES = ["HEALTH_OK", "HEALTH_WARN", "HEALTH_ERR"] as const;
export type HealthStatus = (typeof HEALTH_STATUSES)[number];

export const healthCheck = record({
  /** A stable identifier, such as "OSD_DOWN". */
  code: str,
  severity: oneOf(...HEALTH_STATUSES),
  summary: str,
  /** A fixed description of the code. */
  explanation: str,
  /** A command that fixes or diagnoses the problem. */
  command: str,
  /** The size of the problem: a number of OSDs, PGs or objects. */
  count: f64,
  /** Up to MAX_HEALTH_DETAILS lines, plus one that counts the omitted lines. */
  details: list(str, { max: MAX_HEALTH_DETAILS + 1 }),
  isMuted: bool,
});
export type HealthCheck = TypeOf<typeof healthCheck>;

export const healthReport = record({
  /** The worst severity among the checks that are not muted. */
  status: oneOf(...HEALTH_STATUSES),
  checks: list(healthCheck, { max: MAX_HEALTH_CHECKS }),
});
export type HealthReport = TypeOf<typeof healthReport>;

const stuckMs = optional(u53);

/** One PG in the output of `kelp pg ls`. */
export const pgRow = record({
  pg: pgIdCodec,
  state: u32,
  up: list(u32, { max: MAX_OSDS_PER_PG }),
  upPrimary: optional(u32),
  acting: list(u32, { max: MAX_OSDS_PER_PG }),
  actingPrimary: optional(u32),
  objects: u53,
  bytes: u53,
  degraded: u53,
  misplaced: u53,
  unfound: u53,
  scrubErrors: u32,
  /** The epoch of the last report, or 0 if there was none. */
  reportEpoch: epochCodec,
  sequence: u53,
  lastClean: epochCodec,
  /** Stuck durations: how long the PG has been in each stuck state that applies to it. */
  troubleMs: record({ inactive: stuckMs, unclean: stuckMs, undersized: stuckMs, stale: stuckMs }),
});
export type PgRow = TypeOf<typeof pgRow>;

const pgFilter = record({
  pool: optional(poolIdCodec),
  /** Matches PGs with this OSD in the up or acting set. */
  osd: optional(osdIdCodec),
  /** Matches PGs with all of these state bits. 0 matches all. */
  states: u32,
  /** Matches only PGs that have not been reported. */
  unknown: bool,
  /** Matches PGs that have been stuck in `state` for at least `minDurationMs`. */
  stuck: optional(record({ state: oneOf(...STUCK_STATES), minDurationMs: u53 })),
});
export type PgFilter = TypeOf<typeof pgFilter>;

const ioRates = record({
  readOps: f64,
  writeOps: f64,
  readBytes: f64,
  writtenBytes: f64,
  recoveredObjects: f64,
  recoveredBytes: f64,
});
/** I/O rates per second. */
export type IoRates = TypeOf<typeof ioRates>;

/** One OSD in the output of `kelp df --osds`. */
const osdDfRow = record({
  osd: osdIdCodec,
  host: str,
  deviceClass: str,
  /** `crushWeight` and `reweight` are plain numbers, not 16.16 fixed point. */
  crushWeight: f64,
  reweight: f64,
  isUp: bool,
  totalBytes: u53,
  usedBytes: u53,
  /**
   * The part of `usedBytes` that this OSD's store occupies, and an upper estimate of how much of
   * the store is deleted data that has not been reclaimed yet.
   */
  storeBytes: optional(u53),
  garbageBytes: optional(u53),
  /**
   * Used bytes divided by total bytes. `variance` is its ratio to the cluster average (Ceph's VAR).
   */
  utilization: f64,
  variance: f64,
  /** The device of the journal and metadata, if it is a separate one. */
  metadata: optional(record({ totalBytes: u53, usedBytes: u53 })),
  pgCount: u32,
  /**
   * The size of the objects in the OSD's PGs. `usedBytes` covers the whole, possibly shared, disk.
   */
  dataBytes: f64,
  rates: ioRates,
  /** Whether the OSD has reported statistics yet. If it has not, they are all 0. */
  isHeard: bool,
});
export type OsdDfRow = TypeOf<typeof osdDfRow>;

export const osdDf = record({
  rows: list(osdDfRow, { max: MAX_LISTED_OSDS }),
  totalBytes: f64,
  usedBytes: f64,
  utilization: f64,
  minVariance: f64,
  maxVariance: f64,
  /** The standard deviation of the utilization, from 0 to 1. */
  deviation: f64,
  /** The utilization at which an OSD is nearfull. */
  nearfullRatio: f64,
});
export type OsdDf = TypeOf<typeof osdDf>;

/** One pool in the output of `kelp df --pools`. */
export const poolDfRow = record({
  pool: poolIdCodec,
  name: str,
  erasure: optional(erasureProfileCodec),
  pgNum: u32,
  objects: f64,
  storedBytes: f64,
  /** Raw usage, including replicas or parity. */
  usedBytes: f64,
  /** Bytes that can be stored until the first OSD is full. Undefined if unknown. */
  maxAvailBytes: optional(f64),
  /** stored / (stored + maxAvail). */
  usedRatio: f64,
  /** 0 means no quota. */
  quotaBytes: u53,
  quotaObjects: u53,
  /**
   * The used fraction of whichever quota is closer to its limit; can exceed 1. Undefined if the
   * pool has no quota.
   */
  quotaRatio: optional(f64),
  degraded: f64,
  misplaced: f64,
  unfound: f64,
  /**
   * The pg_num recommendation. `isFarOff` means that the current pg_num differs from it by more
   * than a factor of 3, the threshold of Ceph's pg_autoscaler.
   */
  advice: optional(record({ pgNum: u32, isFarOff: bool })),
});
export type PoolDfRow = TypeOf<typeof poolDfRow>;

export const progressEvent = record({
  id: str,
  title: str,
  startedAgoMs: u53,
  /** Undefined while in progress. */
  finishedAgoMs: optional(u53),
  /** The unit of `done` and `total`: object replicas or PGs. */
  unit: oneOf("copies", "pgs"),
  done: f64,
  total: f64,
  /** Always 0. Older builds reported the work that they discovered after the event began. */
  grown: f64,
  /** The completed part of the work, with objects weighted by their size. */
  fraction: f64,
  perSecond: f64,
  /** Undefined while stalled or too early to estimate. */
  etaMs: optional(u53),
});
export type ProgressEvent = TypeOf<typeof progressEvent>;
const progressEvents = list(progressEvent, { max: MAX_PROGRESS_EVENTS });

const monitorStatus = record({ name: str, isInQuorum: bool, isLeader: bool });
export type MonitorStatus = TypeOf<typeof monitorStatus>;
const monitors = list(monitorStatus, { max: MAX_LISTED_MONITORS });

const tolerance = record({ hosts: u32, disks: u32 });

export const clusterStatus = record({
  clusterId: str,
  epoch: epochCodec,
  health: healthReport,
  /** Empty if the coordinator is not Kelp's own monitors. */
  monitors,
  controller: record({ name: str, electedAgoMs: u53 }),
  osds: record({
    count: u32,
    up: u32,
    in: u32,
    /**
     * Time since an OSD last went up or down, and in or out. Undefined if that has not happened
     * since this controller was elected.
     */
    upChangedAgoMs: optional(u53),
    inChangedAgoMs: optional(u53),
  }),
  /**
   * The simultaneous failures after which reads and writes continue, and after which all data still
   * exists. Undefined while the copies of any PG are unknown.
   */
  tolerance: optional(record({ service: tolerance, data: tolerance })),
  poolCount: u32,
  /** `degraded` counts the pool's missing fragments, which the cluster's total includes. */
  erasurePools: list(
    record({ pool: poolIdCodec, name: str, profile: erasureProfileCodec, degraded: f64 }),
    { max: MAX_LISTED_POOLS },
  ),
  /** The free space of the main pool, after replication or erasure coding. */
  usable: optional(record({ bytes: f64, size: u32, erasure: optional(erasureProfileCodec) })),
  pgCount: u32,
  pgStates: list(record({ state: u32, count: u32 }), { max: MAX_LISTED_PG_STATES }),
  objects: f64,
  /** The expected number of replicas and fragments: objects times pool size. */
  copies: f64,
  degraded: f64,
  misplaced: f64,
  unfound: f64,
  storedBytes: f64,
  usedBytes: f64,
  totalBytes: f64,
  rates: ioRates,
  /** Mean latency of recent client operations on the OSDs. Undefined if there were none. */
  readLatencyMs: optional(f64),
  writeLatencyMs: optional(f64),
  progress: progressEvents,
});
export type ClusterStatus = TypeOf<typeof clusterStatus>;

export const MAX_LISTED_FLOWS = 256;

/** The data that one OSD has yet to copy to another. */
const dataFlow = record({
  from: osdIdCodec,
  to: osdIdCodec,
  /** PGs that need this copy, and how many of them are recovering or backfilling right now. */
  pgs: u32,
  activePgs: u32,
});
export type DataFlow = TypeOf<typeof dataFlow>;

/** The state of every PG, in a form that is small enough to poll. */
export const pgMapCodec = record({
  pools: list(
    record({
      pool: poolIdCodec,
      name: str,
      /** Run-length encoded states, in the order of the PG seeds. */
      runs: list(record({ state: u32, count: u32 }), { max: 1 << 20 }),
    }),
    { max: MAX_LISTED_POOLS },
  ),
  /** Active flows first, then the largest. */
  flows: list(dataFlow, { max: MAX_LISTED_FLOWS }),
});
export type PgMap = TypeOf<typeof pgMapCodec>;

export const QUERIES = {
  queryStatus: { id: 0x0360, body: messageBody({}) },
  queryHealth: { id: 0x0361, body: messageBody({}) },
  queryPgs: {
    id: 0x0362,
    /** Returns the PGs that follow `after`, ordered by pool and seed. */
    body: messageBody({ filter: pgFilter, after: optional(pgIdCodec), limit: u32 }),
  },
  queryOsdDf: { id: 0x0363, body: messageBody({}) },
  queryPoolDf: { id: 0x0364, body: messageBody({}) },
  /** Kept for older clients. This build does not send it. */
  queryProgress: { id: 0x0365, body: messageBody({}) },
  queryQuorum: { id: 0x0366, body: messageBody({}) },
  queryPgMap: { id: 0x0367, body: messageBody({}) },
} as const;

/** A controller that is not the leader responds with `notController` (see osd-report.ts). */
export const QUERY_RESPONSES = {
  status: { id: 0x0370, body: messageBody({ status: clusterStatus }) },
  health: { id: 0x0371, body: messageBody({ health: healthReport }) },
  pgs: {
    id: 0x0372,
    body: messageBody({
      rows: list(pgRow, { max: MAX_PG_PAGE_SIZE }),
      /** The `after` value for the next page. Undefined on the last page. */
      next: optional(pgIdCodec),
    }),
  },
  osdDf: { id: 0x0373, body: messageBody({ df: osdDf }) },
  poolDf: { id: 0x0374, body: messageBody({ rows: list(poolDfRow, { max: MAX_LISTED_POOLS }) }) },
  progress: { id: 0x0375, body: messageBody({ events: progressEvents }) },
  quorum: { id: 0x0376, body: messageBody({ monitors }) },
  pgMap: { id: 0x0377, body: messageBody({ pgMap: pgMapCodec }) },
} as const;
