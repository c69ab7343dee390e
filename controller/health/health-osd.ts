/** Health checks for OSDs, and for CRUSH subtrees that are entirely down. */

import { MAX_CLOCK_SKEW_MS } from "../../cluster/base/clock.ts";
import { findKeys } from "../../cluster/base/find-keys.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { isInMaintenance } from "../../cluster/map/osd-hosts.ts";
import type { Fullness } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { cleanDiskText } from "../../cluster/message/disk.ts";
import { peakUtilization } from "../../cluster/message/osd-report.ts";
import { type HealthCheck, MAX_HEALTH_DETAILS } from "../../cluster/message/query.ts";
import { bucketOf, type CrushMap } from "../../crush/map/types.ts";
import { itemNameOf, parentsOf } from "../edit/crush-ancestry.ts";
import { ratio } from "../stats/osd-df.ts";
import { findDiskSample, isOsdIn } from "../stats/osd-stats.ts";
import { findSilentOsds } from "../stats/pg-stats.ts";
import { type HealthCode, healthCheck } from "./health-codes.ts";
import { findDisklessOsds } from "./health-disk.ts";
import type { HealthInput } from "./health-input.ts";
import { findFullOsds, formatOsdWithHost } from "./health-space.ts";

export function* osdChecks(input: HealthInput): Generator<HealthCheck> {
  yield* maintenanceChecks(input);
  yield* downChecks(input);
  yield* fullChecks(input);
  yield* membershipChecks(input);
  yield* slowChecks(input);
  yield* slowDiskChecks(input);
  yield* repairChecks(input);
  yield* clockChecks(input);
  const silent = findSilentOsds(input.pgStats);
  if (silent.length > 0) {
    const summary = `${formatQuantity(silent.length, "osd")} not reporting statistics`;
    const details = silent.map((osd) => `osd.${osd} is up but not reporting statistics`);
    const command = `kelp osd info ${silent[0]}`;
    yield healthCheck("OSD_NO_STATS", { summary, count: silent.length, details, command });
  }
  const { map, poolSizeDefault } = input;
  if (map.osds.size < poolSizeDefault) {
    const summary = `OSD count ${map.osds.size} < default pool size ${poolSizeDefault}`;
    const count = poolSizeDefault - map.osds.size;
    yield healthCheck("TOO_FEW_OSDS", { summary, count, details: [] });
  }
}

function* maintenanceChecks({ map: { maintenance } }: HealthInput): Generator<HealthCheck> {
  if (maintenance.size === 0) return;
  yield healthCheck("HOST_IN_MAINTENANCE", {
    summary: `${formatQuantity(maintenance.size, "host")} in maintenance`,
    count: maintenance.size,
    details: [...maintenance].map((host) => `host ${host} is in maintenance`),
    command: `kelp host maintenance exit ${[...maintenance][0]}`,
  });
}

function* downChecks(input: HealthInput): Generator<HealthCheck> {
  const { map } = input;
  const down = findDownOsds(map).filter((osd) => !isInMaintenance(map, osd));
  if (down.length === 0) return;
  const listedOsds = down.slice(0, MAX_HEALTH_DETAILS);
  yield healthCheck("OSD_DOWN", {
    summary: `${formatQuantity(down.length, "osd")} down`,
    count: down.length,
    details: listedOsds.map((osd) => describeDiskProblem(input, osd, "is down")),
    detailCount: down.length,
  });
  const diskless = findDisklessOsds(input);
  const subtrees = findDownSubtrees(map, down).filter(
    ({ osds }) => !osds.some((osd) => diskless.has(osd)),
  );
  const hasBucketType = (...types: string[]) => {
    return ({ bucket }: DownSubtree): boolean => types.includes(typeNameOf(map.crush, bucket));
  };
  const isHostOrRack = hasBucketType("host", "rack");
  yield* subtreeCheck(map, "OSD_HOST_DOWN", subtrees.filter(hasBucketType("host")));
  yield* subtreeCheck(map, "OSD_RACK_DOWN", subtrees.filter(hasBucketType("rack")));
  yield* subtreeCheck(
    map,
    "OSD_SUBTREE_DOWN",
    subtrees.filter((subtree) => !isHostOrRack(subtree)),
  );
}

function* subtreeCheck(
  map: OsdMap,
  code: HealthCode,
  subtrees: readonly DownSubtree[],
): Generator<HealthCheck> {
  if (subtrees.length === 0) return;
  const types = new Set(subtrees.map(({ bucket }) => typeNameOf(map.crush, bucket)));
  const parts = [...types].map((type) => {
    const list = subtrees.filter(({ bucket }) => typeNameOf(map.crush, bucket) === type);
    const osdCount = list.reduce((sum, { osds }) => sum + osds.length, 0);
    return `${formatQuantity(list.length, type)} (${formatQuantity(osdCount, "osd")}) down`;
  });
  const details = subtrees.map(({ bucket, osds }) => {
    const name = `${typeNameOf(map.crush, bucket)} ${itemNameOf(map.crush, bucket)}`;
    return `${name}${locationSuffix(map, bucket)} (${formatQuantity(osds.length, "osd")}) is down`;
  });
  yield healthCheck(code, { summary: parts.join(", "), count: subtrees.length, details });
}

function describeDiskProblem({ map, osdStats }: HealthInput, osd: OsdId, problem: string): string {
  const name = osdStats.entries.get(osd)?.stat.diskName;
  const disk = name ? `; its disk is ${cleanDiskText(name)}` : "";
  return `osd.${osd}${locationSuffix(map, osd)} ${problem}${disk}`;
}

function locationSuffix({ crush }: OsdMap, item: number): string {
  const location = formatLocation(crush, item);
  return location === "" ? "" : ` (${location})`;
}

export const FULL_CODES: readonly (readonly [Fullness, HealthCode, string])[] = [
  ["full", "OSD_FULL", "full"],
  ["backfillfull", "OSD_BACKFILLFULL", "almost full"],
  ["nearfull", "OSD_NEARFULL", "near full"],
];

function* fullChecks({ map, osdStats }: HealthInput): Generator<HealthCheck> {
  for (const [fullness, code, label] of FULL_CODES) {
    const osds = findFullOsds(map, fullness);
    if (osds.length === 0) continue;
    const details = osds.map((osd) => {
      const stat = osdStats.entries.get(osd)?.stat;
      const text = `${formatOsdWithHost(map, osd)} is ${label}`;
      if (stat === undefined) return text;
      const peak = peakUtilization(stat);
      const device = peak > ratio(stat.usedBytes, stat.totalBytes) ? " of its metadata device" : "";
      return `${text} at ${Math.floor(100 * peak)}%${device}`;
    });
    yield healthCheck(code, {
      summary: formatQuantity(osds.length, `${fullness} osd`),
      count: osds.length,
      details,
    });
  }
}

function* membershipChecks({ map, membership }: HealthInput): Generator<HealthCheck> {
  const { isCoordinatorSuspect, flapping, unreachable, blockedMarkOuts } = membership;
  if (isCoordinatorSuspect) {
    const summary = "many OSDs lost their sessions at once";
    yield healthCheck("COORDINATOR_TROUBLE", { summary, count: 1, details: [] });
  }
  if (flapping.length > 0) {
    const details = flapping.map((osd) => `osd.${osd} was marked down too often`);
    const summary = `${formatQuantity(flapping.length, "osd")} flapping`;
    yield healthCheck("OSD_FLAPPING", { summary, count: flapping.length, details });
  }
  if (unreachable.length > 0) {
    const details = unreachable.map(({ osd, reason }) => `osd.${osd}: ${reason}`);
    const summary = `${formatQuantity(unreachable.length, "osd")} running but kept down by network failures`;
    const command = `kelp osd info ${unreachable[0]?.osd}`;
    yield healthCheck("OSD_UNREACHABLE", { summary, count: unreachable.length, details, command });
  }
  if (blockedMarkOuts.length > 0) {
    const details = blockedMarkOuts.map(
      ({ osd, reason }) => `osd.${osd} is down and in: ${reason}`,
    );
    const summary = `${formatQuantity(blockedMarkOuts.length, "osd")} down but not marked out`;
    const osds = blockedMarkOuts.map(({ osd }) => osd);
    const command = suggestMarkOut(map, osds);
    yield healthCheck("OSD_OUT_BRAKE", { summary, count: osds.length, details, command });
  }
  if (map.flags.size > 0) {
    const summary = `${[...map.flags].join(",")} ${map.flags.size === 1 ? "flag" : "flags"} set`;
    const command = `kelp cluster flag unset ${[...map.flags].join(" ")}`;
    yield healthCheck("OSDMAP_FLAGS", { summary, count: map.flags.size, details: [], command });
  }
}

/** Marking out many OSDs can fill the others, so this suggests only a preview. */
export function suggestMarkOut({ flags }: OsdMap, osds: readonly OsdId[]): string | undefined {
  if (flags.has("noout")) return "kelp cluster flag unset noout";
  return osds.length > MAX_HEALTH_DETAILS ? undefined : `kelp osd out ${osds.join(" ")} --dry-run`;
}

/** The default of Ceph's mon_osd_warn_num_repaired. */
export const TOO_MANY_REPAIRS = 10;

function* repairChecks(input: HealthInput): Generator<HealthCheck> {
  const details: string[] = [];
  let count = 0;
  let command: string | undefined;
  for (const [osd, { stat }] of input.osdStats.entries) {
    const { repairs = 0 } = stat;
    if (repairs < TOO_MANY_REPAIRS) continue;
    count += repairs;
    command ??= `kelp disk replace ${osd}`;
    details.push(describeDiskProblem(input, osd, `needed ${repairs} repairs`));
  }
  if (count === 0) return;
  const summary = `Too many repairs on ${formatQuantity(details.length, "osd")}`;
  yield healthCheck("OSD_TOO_MANY_REPAIRS", { summary, count, details, command });
}

function* slowDiskChecks(input: HealthInput): Generator<HealthCheck> {
  const { map, osdStats, nowMs } = input;
  const osds = [...map.slowOsds].filter((osd) => map.osds.get(osd)?.up && isOsdIn(map, osd));
  const count = osds.length;
  if (count === 0) return;
  const details = osds.map((osd) => {
    const sample = findDiskSample(osdStats, osd, nowMs);
    const latest = sample ? `now ${Math.round(sample.serviceMs)} ms per write` : "no recent sample";
    return describeDiskProblem(input, osd, `is marked slow (${latest})`);
  });
  const summary = `slow disk on osd.${osds[0]}${count > 1 ? ` and ${count - 1} more` : ""}`;
  const command = `kelp osd info ${osds[0]}`;
  yield healthCheck("OSD_SLOW_DISK", { summary, count, details, command });
}

function* slowChecks({ map, osdStats, pgStats }: HealthInput): Generator<HealthCheck> {
  const silent = new Set<OsdId>(findSilentOsds(pgStats));
  const slow: { osd: OsdId; ops: number; oldestMs: number }[] = [];
  for (const [osd, { stat }] of osdStats.entries) {
    // Ignore outdated statistics from OSDs that are down or no longer reporting.
    if (stat.slowOps === 0 || silent.has(osd) || map.osds.get(osd)?.up !== true) continue;
    slow.push({ osd, ops: stat.slowOps, oldestMs: stat.oldestSlowMs });
  }
  if (slow.length === 0) return;
  slow.sort((left, right) => left.osd - right.osd);
  const ops = slow.reduce((sum, entry) => sum + entry.ops, 0);
  const slowest = slow.reduce((left, right) => (right.oldestMs > left.oldestMs ? right : left));
  const oldest = seconds(slowest.oldestMs);
  const names = slow.slice(0, MAX_SLOW_OSDS_NAMED).map(({ osd }) => `osd.${osd}`);
  const rest = slow.length > names.length ? ",..." : "";
  const daemons =
    slow.length === 1
      ? `${names[0]} has slow ops`
      : `daemons [${names.join(",")}${rest}] have slow ops`;
  yield healthCheck("SLOW_OPS", {
    summary: `${formatQuantity(ops, "slow op")}, oldest one blocked for ${oldest} sec, ${daemons}`,
    count: ops,
    command: `kelp osd info ${slowest.osd}`,
    details: slow.map(
      (entry) =>
        `osd.${entry.osd}: ${formatQuantity(entry.ops, "slow op")}, oldest ${seconds(entry.oldestMs)} sec`,
    ),
  });
}

function* clockChecks({ map, osdStats, wallOffsetMs }: HealthInput): Generator<HealthCheck> {
  const details: string[] = [];
  let command: string | undefined;
  for (const [osd, { stat, reportedAtMs }] of osdStats.entries) {
    const skewMs = stat.wallMs - (reportedAtMs + wallOffsetMs);
    if (Math.abs(skewMs) <= MAX_CLOCK_SKEW_MS || map.osds.get(osd)?.up !== true) continue;
    const direction = skewMs > 0 ? "ahead of" : "behind";
    details.push(`osd.${osd} is ${seconds(Math.abs(skewMs))} s ${direction} the controller`);
    command ??= `kelp osd info ${osd}`;
  }
  const count = details.length;
  if (count === 0) return;
  const summary = `clock skew detected on ${formatQuantity(count, "osd")}`;
  yield healthCheck("CLOCK_SKEW", { summary, count, details, command });
}

const MAX_SLOW_OSDS_NAMED = 10;

function seconds(ms: number): number {
  return Math.floor(ms / 1000);
}

/** The item's ancestor buckets up to the root, following each item's first parent. */
function* ancestorsOf(map: CrushMap, item: number): Generator<number> {
  for (let [id] = parentsOf(map, item); id !== undefined; [id] = parentsOf(map, id)) yield id;
}

/**
 * Formats a CRUSH location, such as "root=default,rack=r1,host=a". Empty if the item has no parent.
 */
export function formatLocation(map: CrushMap, item: number): string {
  const names = [...ancestorsOf(map, item)].map(
    (id) => `${typeNameOf(map, id)}=${itemNameOf(map, id)}`,
  );
  return names.toReversed().join(",");
}

export function typeNameOf(map: CrushMap, bucket: number): string {
  const type = bucketOf(map, bucket)?.type ?? 0;
  return map.typeNames.get(type) ?? `type ${type}`;
}

export interface DownSubtree {
  readonly bucket: number;
  readonly osds: readonly OsdId[];
}

/** The highest buckets that contain an OSD from `down` and no OSD that is up. */
export function findDownSubtrees(map: OsdMap, down: readonly OsdId[]): DownSubtree[] {
  const { crush, osds } = map;
  const bucketsWithUpOsd = new Set<number>();
  for (const [osd, { up }] of osds) {
    if (!up) continue;
    for (const bucket of ancestorsOf(crush, osd)) {
      // This bucket and its ancestors were already visited for another OSD.
      if (bucketsWithUpOsd.has(bucket)) break;
      bucketsWithUpOsd.add(bucket);
    }
  }
  const found = new Map<number, OsdId[]>();
  for (const osd of down) {
    let highest: number | undefined;
    for (const bucket of ancestorsOf(crush, osd)) {
      if (bucketsWithUpOsd.has(bucket)) break;
      highest = bucket;
    }
    if (highest === undefined) continue;
    const members = found.get(highest);
    if (members === undefined) found.set(highest, [osd]);
    else members.push(osd);
  }
  return [...found].map(([bucket, members]) => ({ bucket, osds: members }));
}

/** The OSDs that are down and in, in ascending order. */
export function findDownOsds(map: OsdMap): OsdId[] {
  const down = findKeys(
    map.osds,
    ({ up, destroyed }, osd) => !up && !destroyed && isOsdIn(map, osd),
  );
  return down.sort((left, right) => left - right);
}
