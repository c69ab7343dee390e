/**
 * OSD statistics: the latest report of each OSD, and I/O rates over a sliding window.
 *
 * Reports carry deltas, so the first report of an incarnation covers an unknown interval and does
 * not count toward rates.
 */
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { OsdStat } from "../../cluster/message/osd-report.ts";
import type { ClusterStatus, IoRates } from "../../cluster/message/query.ts";
import type { StatsReport } from "./pg-stats.ts";

export const RATE_WINDOW_MS = 10_000;
/** Maximum samples kept per OSD. More frequent reports are merged. */
const MAX_SAMPLES = 16;
const MIN_SAMPLE_MS = RATE_WINDOW_MS / MAX_SAMPLES;
const MAX_DISK_SAMPLE_AGE_MS = 60_000;
/** Longer than the pause between two saves of a busy cluster's load charts, which are writes too. */
export const IDLE_AFTER_MS = 45_000;

const RATE_FIELDS = [
  "readOps",
  "writeOps",
  "readBytes",
  "writtenBytes",
  "recoveredObjects",
  "recoveredBytes",
] as const satisfies readonly (keyof OsdStat & keyof IoRates)[];

const SAMPLED_FIELDS = [...RATE_FIELDS, "readMs", "writeMs"] as const;

type Mutable<T> = { -readonly [K in keyof T]: T[K] };

interface Sample {
  fromMs: number;
  untilMs: number;
  readonly counts: Record<(typeof SAMPLED_FIELDS)[number], number>;
}

/** The latest service time of a disk, and since when all its samples have been slow or fast. */
export interface DiskSample {
  readonly osd: OsdId;
  readonly serviceMs: number;
  readonly atMs: number;
  slowSinceMs?: number | undefined;
  fastSinceMs?: number | undefined;
}

export interface OsdEntry {
  readonly nonce: number;
  readonly stat: OsdStat;
  readonly reportedAtMs: number;
  readonly samples: Sample[];
  readonly disk?: DiskSample | undefined;
}

export interface OsdStatsTable {
  map: OsdMap | undefined;
  readonly entries: Map<OsdId, OsdEntry>;
  up: number;
  in: number;
  /** When an OSD last went up or down, and in or out. Undefined if none has since the election. */
  upChangedAtMs: number | undefined;
  inChangedAtMs: number | undefined;
  /** When the map last changed, or an OSD last reported that it had written or recovered an object. */
  activeAtMs: number;
}

export function createOsdStats(): OsdStatsTable {
  return {
    map: undefined,
    entries: new Map(),
    up: 0,
    in: 0,
    upChangedAtMs: undefined,
    inChangedAtMs: undefined,
    activeAtMs: Number.POSITIVE_INFINITY,
  };
}

/** Must be called with every published map, in order. */
export function syncOsdStats(stats: OsdStatsTable, map: OsdMap, nowMs: number): void {
  const before = stats.map;
  if (before === map) return;
  stats.map = map;
  stats.activeAtMs = nowMs;
  if (before?.osds !== map.osds || before.reweights !== map.reweights)
    countOsds(stats, before, map, nowMs);
  for (const [osd, { nonce }] of stats.entries) {
    const info = map.osds.get(osd);
    // A down OSD keeps its last statistics.
    if (info === undefined || info.destroyed || info.nonce !== nonce) stats.entries.delete(osd);
  }
}

/** Returns false if the report is not from the incarnation that is up. */
export function recordOsdStat(
  stats: OsdStatsTable,
  map: OsdMap,
  { osd, nonce, stat, diskServiceUs }: Omit<StatsReport, "epoch" | "pgs">,
  nowMs: number,
): boolean {
  syncOsdStats(stats, map, nowMs);
  const info = map.osds.get(osd);
  if (info?.up !== true || info.nonce !== nonce) return false;
  if (stat.writeOps > 0 || stat.recoveredObjects > 0) stats.activeAtMs = nowMs;
  const previous = stats.entries.get(osd);
  const samples = previous === undefined ? [] : addSample(previous, stat, nowMs);
  let disk = findDiskSample(stats, osd, nowMs);
  if (diskServiceUs !== undefined)
    disk = { ...disk, osd, serviceMs: diskServiceUs / 1_000, atMs: nowMs };
  const capped = capUsage(stat.metadata ? { ...stat, metadata: capUsage(stat.metadata) } : stat);
  stats.entries.set(osd, { nonce, stat: capped, reportedAtMs: nowMs, samples, disk });
  return true;
}

export function isClusterIdle({ activeAtMs }: OsdStatsTable, nowMs: number): boolean {
  return nowMs - activeAtMs >= IDLE_AFTER_MS;
}

/** An OSD excludes its reserve from the capacity, so a full disk can report more than 100%. */
function capUsage<Space extends Capacity>(space: Space): Space {
  return space.usedBytes > space.totalBytes ? { ...space, usedBytes: space.totalBytes } : space;
}

/** Returns undefined unless the OSD's current incarnation has sent a recent sample. */
export function findDiskSample({ entries }: OsdStatsTable, osd: OsdId, nowMs: number) {
  const disk = entries.get(osd)?.disk;
  return disk && nowMs - disk.atMs <= MAX_DISK_SAMPLE_AGE_MS ? disk : undefined;
}

/** Per-second rates over the last RATE_WINDOW_MS. */
export function ratesOf({ samples }: OsdEntry, nowMs: number): IoRates {
  const rates = noRates();
  const recent = samples.filter(({ untilMs }) => nowMs - untilMs < RATE_WINDOW_MS);
  const [first] = recent;
  if (first === undefined) return rates;
  const seconds = Math.max(nowMs - first.fromMs, MIN_SAMPLE_MS) / 1000;
  for (const { counts } of recent)
    for (const name of RATE_FIELDS) rates[name] += counts[name] / seconds;
  return rates;
}

export function clusterRates(stats: OsdStatsTable, nowMs: number): IoRates {
  const sum = noRates();
  for (const entry of stats.entries.values()) {
    if (nowMs - entry.reportedAtMs >= RATE_WINDOW_MS) continue;
    const rates = ratesOf(entry, nowMs);
    for (const name of RATE_FIELDS) sum[name] += rates[name];
  }
  return sum;
}

/** The mean duration of the client operations of the last RATE_WINDOW_MS. */
export function clusterLatencies(
  stats: OsdStatsTable,
  nowMs: number,
): Pick<ClusterStatus, "readLatencyMs" | "writeLatencyMs"> {
  const sums = { readOps: 0, readMs: 0, writeOps: 0, writeMs: 0 };
  for (const { samples } of stats.entries.values()) {
    for (const { untilMs, counts } of samples) {
      if (nowMs - untilMs >= RATE_WINDOW_MS) continue;
      sums.readOps += counts.readOps;
      sums.readMs += counts.readMs;
      sums.writeOps += counts.writeOps;
      sums.writeMs += counts.writeMs;
    }
  }
  return {
    readLatencyMs: sums.readOps === 0 ? undefined : sums.readMs / sums.readOps,
    writeLatencyMs: sums.writeOps === 0 ? undefined : sums.writeMs / sums.writeOps,
  };
}

export interface Capacity {
  readonly totalBytes: number;
  readonly usedBytes: number;
}

export function clusterCapacity(stats: OsdStatsTable): Capacity {
  return capacityOf(groupByDisk(stats, stats.entries.keys()));
}

export interface Disk {
  readonly osds: OsdId[];
  /** The most recent report of any of these OSDs. */
  newest: OsdEntry;
}

/** Groups OSDs by the file system they are on. OSDs that have not reported are left out. */
export function groupByDisk(stats: OsdStatsTable, osds: Iterable<OsdId>): Disk[] {
  const disks = new Map<string | OsdId, Disk>();
  for (const osd of osds) {
    const entry = stats.entries.get(osd);
    if (entry === undefined) continue;
    const id = entry.stat.diskId ?? osd;
    const disk = disks.get(id) ?? { osds: [], newest: entry };
    disks.set(id, disk);
    disk.osds.push(osd);
    if (entry.reportedAtMs > disk.newest.reportedAtMs) disk.newest = entry;
  }
  return [...disks.values()];
}

export function capacityOf(disks: readonly Disk[]): Capacity {
  let totalBytes = 0;
  let usedBytes = 0;
  for (const { newest } of disks) {
    totalBytes += newest.stat.totalBytes;
    usedBytes += newest.stat.usedBytes;
  }
  return { totalBytes, usedBytes };
}

/** Updates the samples in place: with thousands of OSDs, new ones would keep the GC busy. */
function addSample({ samples, reportedAtMs }: OsdEntry, stat: OsdStat, nowMs: number): Sample[] {
  let expired: Sample | undefined;
  while (samples[0] !== undefined && nowMs - samples[0].untilMs >= RATE_WINDOW_MS)
    expired = samples.shift();
  const last = samples.at(-1);
  if (last !== undefined && nowMs - last.fromMs < MIN_SAMPLE_MS) {
    for (const name of SAMPLED_FIELDS) last.counts[name] += stat[name];
    last.untilMs = nowMs;
    return samples;
  }
  const sample = expired ?? {
    fromMs: 0,
    untilMs: 0,
    counts: { readMs: 0, writeMs: 0, ...noRates() },
  };
  sample.fromMs = reportedAtMs;
  sample.untilMs = nowMs;
  for (const name of SAMPLED_FIELDS) sample.counts[name] = stat[name];
  samples.push(sample);
  return samples;
}

export function noRates(): Mutable<IoRates> {
  return {
    readOps: 0,
    writeOps: 0,
    readBytes: 0,
    writtenBytes: 0,
    recoveredObjects: 0,
    recoveredBytes: 0,
  };
}

function countOsds(
  stats: OsdStatsTable,
  before: OsdMap | undefined,
  map: OsdMap,
  nowMs: number,
): void {
  stats.up = 0;
  stats.in = 0;
  let hasUpChanged = false;
  let hasInChanged = false;
  for (const [osd, { up }] of map.osds) {
    const isIn = isOsdIn(map, osd);
    stats.up += Number(up);
    stats.in += Number(isIn);
    if (before === undefined) continue;
    hasUpChanged ||= (before.osds.get(osd)?.up === true) !== up;
    hasInChanged ||= isOsdIn(before, osd) !== isIn;
  }
  for (const [osd, { up }] of before?.osds ?? []) {
    if (before === undefined || map.osds.has(osd)) continue;
    hasUpChanged ||= up;
    hasInChanged ||= isOsdIn(before, osd);
  }
  if (hasUpChanged) stats.upChangedAtMs = nowMs;
  if (hasInChanged) stats.inChangedAtMs = nowMs;
}

export function isOsdIn({ osds, reweights }: OsdMap, osd: OsdId): boolean {
  return osds.has(osd) && (reweights.get(osd)?.weight ?? 0) > 0;
}
