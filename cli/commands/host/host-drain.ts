/** Draining a host: marks its OSDs out, and waits until other hosts have all of their data. */
import { formatPercent, formatQuantity } from "../../../cluster/base/format.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { isOsd } from "../../../cluster/map/placement.ts";
import type { Impact } from "../../../cluster/message/command.ts";
import type { ControllerSession } from "../../connect/controller.ts";
import { waitUntilDrained } from "../osd/osd-remove.ts";
import type { Host } from "./host-list.ts";

/** Returns the effect of a drain. Throws if the other hosts cannot hold the replicas or the data. */
export async function previewDrain(
  controller: ControllerSession,
  host: Pick<Host, "name" | "osds">,
): Promise<Impact> {
  const { name, osds } = host;
  const refuse = (problem: string, hint: string) =>
    errorWithHint("REJECTED", `cannot drain host ${name}: ${problem}`, hint);
  const map = await controller.map();
  const undersizedCount = countUndersizedPgs(map, osds);
  if (undersizedCount > 0) {
    const problem = `${formatQuantity(undersizedCount, "PG")} would have too few hosts for all replicas`;
    throw refuse(problem, "Add a host first, or lower the size of the pools.");
  }
  const impact = await controller.preview({ commands: [{ type: "osdOut", osds }] });
  const { fullest, bytes } = impact;
  if (bytes > 0 && fullest !== undefined && fullest.utilization >= map.ratios.backfillfull) {
    const problem = `osd.${fullest.osd} would be ${formatPercent(fullest.utilization)} full`;
    throw refuse(problem, "Add OSDs or delete data first.");
  }
  return impact;
}

/** Resolves when the host's OSDs are safe to destroy. The host may be down. Can be repeated. */
export async function drainHost(controller: ControllerSession, host: Host): Promise<void> {
  const { name, osds } = host;
  if (osds.length === 0) return;
  await previewDrain(controller, host);
  await controller.execute({ type: "osdOut", osds });
  process.stderr.write(`draining ${name}; to cancel, run kelp host drain ${name} --cancel\n`);
  await waitUntilDrained(controller, osds, name);
}

/** Counts the PGs that CRUSH could not fill without `drained`, even with all other OSDs up. */
function countUndersizedPgs(map: OsdMap, drained: readonly OsdId[]): number {
  const osds = new Map([...map.osds].map(([osd, info]) => [osd, { ...info, up: !info.destroyed }]));
  const reweights = new Map(map.reweights);
  for (const osd of drained) reweights.set(osd, { weight: 0, primaryAffinity: 0 });
  const placement = placementOf({ ...map, osds, reweights });
  let count = 0;
  for (const [pool, { pgNum }] of map.pools) {
    const size = map.poolSettings.get(pool)?.size ?? 0;
    for (let seed = 0; seed < pgNum; seed++) {
      if (placement.pgToUp({ pool, seed }).osds.filter(isOsd).length < size) count += 1;
    }
  }
  return count;
}
