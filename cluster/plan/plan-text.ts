/** Describes a plan in the same words for the CLI and the dashboard. */
import { formatBytes, formatDuration, formatQuantity } from "../base/format.ts";
import type { Tolerance } from "../map/tolerance.ts";
import { type Inventory, listDisks, measureHost, sumBy } from "./inventory.ts";
import { formatLayout } from "./layout.ts";
import type { Limit, Upgrade } from "./limits.ts";
import type { Option, Plan, Space } from "./plan.ts";

const MAX_NAMES = 3;
const MIN_DURATION_MS = 60_000;

export function describeInventory(inventory: Inventory): string {
  const hosts = formatQuantity(inventory.length, "host");
  const disks = formatQuantity(listDisks(inventory).length, "disk");
  return `${hosts} with ${disks}, ${formatBytes(sumBy(inventory, measureHost))} in all`;
}

export function formatRebuildable({ rebuildableBytes }: Space): string {
  return rebuildableBytes === undefined ? "-" : formatBytes(rebuildableBytes);
}

export function formatTolerance({ hosts, disks }: Tolerance): string {
  if (disks === 0) return "nothing";
  const hostPart = hosts > 0 ? `${formatQuantity(hosts, "host")} or ` : "";
  return `${hostPart}${formatQuantity(disks, "disk")}`;
}

export function listLabels({ isCurrent, isRecommended }: Option): string[] {
  return [isCurrent ? "current" : [], isRecommended ? "recommended" : []].flat();
}

/** Returns sentences about what limits a layout, and what it takes to get there. */
export function describeOption(option: Option, plan: Plan): string[] {
  const { limit, upgrades, rebuildableBytes, hasSpareDisks, layout } = option;
  const sentences = [
    limit ? describeLimit(limit) : "The disks fill evenly.",
    ...upgrades.map((upgrade) => describeUpgrade(upgrade, option)),
  ];
  if (!hasSpareDisks && layout.m > 0) {
    const where = rebuildableBytes === undefined ? "A" : "On the hosts with the fewest disks, a";
    sentences.push(`${where} failed disk is rebuilt only once you replace it.`);
  }
  return [...sentences, ...describeMovement(option, plan)];
}

/** Returns sentences that apply to all layouts. */
export function describePlan({
  volumes,
  options,
  unplaced,
  lacksMonitors,
  inventory,
}: Plan): string[] {
  const sentences = Array.from(
    new Set(unplaced.map(formatLayout)),
    (name) =>
      `A pool with ${name} has too few disks or hosts here. Remove no hardware while it holds data.`,
  );
  if (options.some(({ layout }) => layout.k > 1)) {
    const { usableBytes, rebuildableBytes } = volumes;
    const rebuild =
      rebuildableBytes === undefined
        ? ""
        : `, or ${formatBytes(rebuildableBytes)} with room for a rebuild`;
    sentences.push(
      `Volumes stay replicated. The same disks hold ${formatBytes(usableBytes)} of them${rebuild}.`,
    );
  }
  const remedy = inventory.length === 2 ? "a third monitor, such as a witness" : "three monitors";
  if (lacksMonitors) sentences.push(`Writes survive the loss of a host only with ${remedy}.`);
  return sentences;
}

function describeLimit({ fullest, strandedBytes, emptiest }: Limit): string {
  return `Limited by ${formatNames(fullest, MAX_NAMES)}. That leaves ${formatBytes(strandedBytes)} of disk space unused, the largest part on ${emptiest}.`;
}

/** The short form of a limit, for the status. */
export function summarizeLimit({ fullest, strandedBytes }: Limit): string {
  const names = formatNames(fullest, fullest.length > 2 ? 1 : 2);
  return `Limited by ${names}: ${formatBytes(strandedBytes)} of disk space is unusable`;
}

function formatNames(names: readonly string[], maxCount: number): string {
  const more = names.length > maxCount ? [`${names.length - maxCount} more`] : [];
  return new Intl.ListFormat("en-GB").format([...names.slice(0, maxCount), ...more]);
}

function describeUpgrade(
  { diskBytes, from, toHost, gain }: Upgrade,
  { usableBytes }: Option,
): string {
  const size = formatBytes(diskBytes);
  const disk = from ? `Moving a disk of ${size} from ${from.host}` : `Adding a disk of ${size}`;
  const place = toHost === undefined ? "in a new host" : `to ${toHost}`;
  return `${disk} ${place} would gain about ${formatBytes((gain - 1) * usableBytes)}.`;
}

export function describeMovement(
  { movement, isCurrent, layout }: Option,
  { nearfullRatio }: Plan,
): string[] {
  if (movement === undefined) return [];
  const { writtenBytes, durationMs, peakUtilization } = movement;
  if (peakUtilization === undefined)
    return ["The present data does not fit: a pool would have too few disks."];
  if (peakUtilization >= nearfullRatio)
    return [
      `The present data does not fit: it needs ${Math.round(100 * peakUtilization)}% of the fullest disk.`,
    ];
  if (writtenBytes === 0) return [];
  const action = isCurrent ? "Moving the data" : `Changing to ${formatLayout(layout)}`;
  const duration =
    durationMs < MIN_DURATION_MS
      ? "under a minute"
      : `roughly ${formatDuration(Math.round(durationMs / MIN_DURATION_MS) * MIN_DURATION_MS)}`;
  return [`${action} would write ${formatBytes(writtenBytes)}, in ${duration} on idle hard disks.`];
}
