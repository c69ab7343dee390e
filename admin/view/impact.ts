/** The wording of a previewed map change, shared by `--dry-run` and the dashboard. */
import {
  formatBytes,
  formatCount,
  formatPercent,
  formatQuantity,
} from "../../cluster/base/format.ts";
import { formatPgId } from "../../cluster/map/pg-id.ts";
import type { Impact } from "../../cluster/message/command.ts";

const MAX_NAMED_PGS = 8;

export interface ImpactLine {
  readonly label: string;
  readonly text: string;
  readonly isWarning: boolean;
}

/** Describes the consequences of the change. The change itself is in `impact.text`. */
export function describeImpact(impact: Impact): ImpactLine[] {
  const { fullest, undersizedCount, unreportedCount, mayRebalance } = impact;
  const lines = [line("Data to move", describeMovement(impact))];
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
