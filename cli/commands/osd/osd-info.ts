/** `kelp osd info`: reports one OSD's entry in the cluster map. */

import { formatDecimalWeight } from "../../../cluster/base/format.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import type { CrushMap } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { type Cell, formatFields, type TableOptions } from "../../output/table.ts";
import { deviceClassOf } from "../crush/crush-items.ts";
import { osdStatus, STATUS_STYLE } from "./osd-state.ts";

export interface OsdReport extends OsdInfo {
  readonly osd: OsdId;
  readonly status: string;
  readonly in: boolean;
  /** Decimal weight, not 16.16 fixed point. */
  readonly reweight: number;
  readonly primaryAffinity: number;
  readonly crushWeight: number;
  readonly deviceClass: string;
  /** CRUSH location, from the root down. */
  readonly location: readonly { readonly type: string; readonly name: string }[];
}

/** Returns undefined if the OSD does not exist. */
export function buildOsdReport(map: OsdMap, osd: OsdId): OsdReport | undefined {
  const info = map.osds.get(osd);
  const weights = map.reweights.get(osd);
  if (info === undefined || weights === undefined) return undefined;
  const { crush } = map;
  const { weight = 0, location } = findCrushLocation(crush, osd);
  return {
    osd,
    ...info,
    status: osdStatus(info),
    in: weights.weight > 0,
    reweight: weights.weight / WEIGHT_ONE,
    primaryAffinity: weights.primaryAffinity / WEIGHT_ONE,
    crushWeight: weight / WEIGHT_ONE,
    deviceClass: deviceClassOf(crush, osd) ?? "",
    location,
  };
}

export function formatOsdReport(report: OsdReport, options: TableOptions = {}): string[] {
  const { location, cleanFrom, cleanTo, lostAt, fullness } = report;
  const style = STATUS_STYLE[osdStatus(report)];
  const position = location.map(({ type, name }) => `${type}=${name}`).join(" ");
  const fields: [string, Cell][] = [
    ["osd", String(report.osd)],
    ["status", { text: `${report.status}, ${report.in ? "in" : "out"}`, style }],
    ["location", position === "" ? "none (set one with kelp crush add)" : position],
    ["class", report.deviceClass],
    ["crush weight", formatDecimalWeight(report.crushWeight)],
    ["reweight", formatDecimalWeight(report.reweight)],
    ["primary affinity", formatDecimalWeight(report.primaryAffinity)],
    ["fullness", fullness],
    ["host", report.host],
    ["address", report.address],
    ["heartbeats", report.heartbeatAddress],
    ["version", report.version],
    ["uuid", report.uuid],
    ["created", formatEpoch(report.born)],
    ["up from", formatEpoch(report.upFrom)],
    ["up thru", formatEpoch(report.upThru)],
    ["down at", formatEpoch(report.downAt)],
    ...(cleanTo > 0
      ? [["last clean run", `epochs ${cleanFrom} to ${cleanTo}`] satisfies [string, Cell]]
      : []),
    ...(lostAt > 0 ? [["lost at", formatEpoch(lostAt)] satisfies [string, Cell]] : []),
  ];
  return formatFields(
    fields.map(([name, value]) => [name, value === "" ? "-" : value]),
    options,
  );
}

function formatEpoch(epoch: number): string {
  return epoch === 0 ? "never" : `epoch ${epoch}`;
}

/**
 * Finds the OSD's CRUSH location and weight, following the first parent and ignoring shadow trees.
 */
function findCrushLocation(
  crush: CrushMap,
  osd: OsdId,
): { readonly weight: number | undefined; readonly location: OsdReport["location"] } {
  const location: { type: string; name: string }[] = [];
  let weight: number | undefined;
  let item: number = osd;
  const shadows = shadowIdsOf(crush);
  const trees = crush.buckets.filter((bucket) => bucket !== undefined && !shadows.has(bucket.id));
  for (;;) {
    const parent = trees.find((bucket) => bucket?.items.includes(item) === true);
    if (parent === undefined || location.length > crush.buckets.length) break;
    weight ??= itemWeightsOf(parent)[parent.items.indexOf(item)];
    location.unshift({
      type: crush.typeNames.get(parent.type) ?? `type${parent.type}`,
      name: crush.itemNames.get(parent.id) ?? String(parent.id),
    });
    item = parent.id;
  }
  return { weight, location };
}
