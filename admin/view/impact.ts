/** The wording of a previewed map change, shared by `--dry-run` and the dashboard. */
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatPercent,
  formatQuantity,
} from "../../cluster/base/format.ts";
import { type ErasureProfile, formatProfile } from "../../cluster/erasure/profile.ts";
import { formatPgId } from "../../cluster/map/pg-id.ts";
import type { ErasurePreview, Impact } from "../../cluster/message/command.ts";

const MAX_NAMED_PGS = 8;

export interface ImpactLine {
  readonly label: string;
  readonly text: string;
  readonly isWarning: boolean;
}

/** Describes the consequences of the change. The change itself is in `impact.text`. */
export function describeImpact(impact: Impact): ImpactLine[] {
  const { fullest, undersizedCount, unreportedCount, mayRebalance } = impact;
  const lines = impact.erasure ? describeErasure(impact.erasure) : [];
  lines.push(line("Data to move", describeMovement(impact)));
  if (impact.duration !== undefined) {
    const { seconds, bytesPerSecond, isMeasured } = impact.duration;
    const rate = `${isMeasured ? "the measured" : "an assumed"} ${formatBytes(bytesPerSecond)}/s`;
    lines.push(line("Duration", `about ${formatDuration(seconds * 1_000)}, at ${rate} per OSD`));
  }
  if (unreportedCount > 0) {
    const text = `${formatQuantity(unreportedCount, "PG")} counted as empty: no size reported yet`;
    lines.push(line("Unknown", text, true));
  }
  if (fullest !== undefined) {
    const { osd, dataBytes, utilization, isNearfull } = fullest;
    const text = `osd.${osd} with ${formatBytes(dataBytes)}, disk ${formatPercent(utilization)} full`;
    lines.push(line("Fullest OSD", text, isNearfull));
  }
  if (undersizedCount > 0) {
    const text = `${formatQuantity(undersizedCount, "PG")} would be undersized (too few running OSDs)`;
    lines.push(line("Redundancy", text, true));
  }
  lines.push(line("Availability", describeAvailability(impact), impact.belowMinSizeCount > 0));
  if (mayRebalance) lines.push(line("Balancer", "on; it may move more data afterwards"));
  return lines;
}

/** Describes an erasure-coded pool's usable space, and the failures that it survives. */
export function describeErasure(preview: ErasurePreview): ImpactLine[] {
  const { profile, usableBytes, placedCount, readHosts, writeHosts, alternative } = preview;
  const { failureDomain, fragmentsPerDomain = 1 } = preview;
  const efficiency = ({ k, m }: ErasureProfile) =>
    `${Math.round((100 * k) / (k + m))}% of raw space`;
  const free = usableBytes === undefined ? "" : `, ${formatBytes(usableBytes)} free`;
  const limit = `at most ${formatQuantity(fragmentsPerDomain, "fragment")} per ${failureDomain}`;
  // Reads need k fragments, so this many can fail. Writes need k + 1, and survive one fewer.
  const spareCount = placedCount - profile.k;
  const lines = [
    line("Usable space", efficiency(profile) + free),
    line("Placement", failureDomain === undefined ? "custom rule" : limit),
    line("Reads survive", describeFailures(spareCount, readHosts), readHosts === 0),
    line("Writes survive", describeFailures(spareCount - 1, writeHosts), writeHosts === 0),
  ];
  if (writeHosts === 0) {
    const effect =
      readHosts === 0
        ? "data is unavailable, and lost if the host's disks are"
        : "the pool is read-only";
    const advice = alternative
      ? `${formatProfile(alternative)} would stay writable (${efficiency(alternative)})`
      : "add hosts or disks for a profile that stays writable";
    lines.push(line("One host down", `${effect}; ${advice}`, true));
  }
  if (spareCount > 1) {
    const risk = "stays replicated; with 3 replicas, 2 failures can block S3";
    const remedy = readHosts > 1 ? " (for 4, run kelp pool set gateway.index size 4)" : "";
    lines.push(line("Bucket index", risk + remedy));
  }
  if (!preview.hasSpareOsd)
    lines.push(
      line("Recovery", "a failed disk may have to be replaced before it can be rebuilt", true),
    );
  return lines;
}

function describeFailures(disks: number, hosts: number): string {
  if (disks <= 0) return "no failure";
  const others = hosts === 0 ? ", but not of a host" : ` or ${formatQuantity(hosts, "host")}`;
  return `the failure of ${formatQuantity(disks, "disk")}${others}`;
}

function line(label: string, text: string, isWarning = false): ImpactLine {
  return { label, text, isWarning };
}

function describeMovement({ pgs, objects, bytes }: Impact): string {
  if (pgs === 0) return "none";
  return `${formatBytes(bytes)} (${formatQuantity(objects, "object")} in ${formatQuantity(pgs, "PG")})`;
}

function describeAvailability({ belowMinSizeCount: count, belowMinSize }: Impact): string {
  if (count === 0) return "no PG would fall below min_size";
  const named = belowMinSize.slice(0, MAX_NAMED_PGS).map(formatPgId);
  const more = count > named.length ? ` and ${formatCount(count - named.length)} more` : "";
  const problem = `${formatQuantity(count, "PG")} would fall below min_size, which blocks I/O`;
  return `${problem}: ${named.join(", ")}${more}`;
}
