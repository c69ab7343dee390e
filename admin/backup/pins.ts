/** Selects the backups that a series keeps because they precede a loss (invariant B26). */
import { concerns, type Loss } from "../../cluster/coordination/loss-list.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import { seriesToTarget } from "../view/protection.ts";
import { type BackupSummary, MAX_PINS, type Manifest, type Pin, STATE } from "./series.ts";

/** The cause of a pin if the new backup has flawed items, which a restore reports by itself. */
const FLAWED = "flawed";

/** Identifies the latest losses that concern a series. Read the map before the losses. */
export function listPinCauses(
  { name, backup, tree }: Manifest,
  { lostPgs }: Pick<OsdMap, "lostPgs">,
  losses: readonly Loss[],
): string[] {
  // The loss of a catalog concerns the state, and any subject that seems to have been removed.
  const dependsOnCatalogs = name === STATE || backup.kind === "absent";
  const loss = losses.findLast(
    (each) =>
      concerns(each, seriesToTarget(name)) || (dependsOnCatalogs && !each.target.includes(":")),
  );
  const epoch = [...pgEntries(lostPgs)].reduce((max, [, pg]) => Math.max(max, pg.epoch), 0);
  const causes = backup.kind === "complete" && tree?.missingCount ? [FLAWED] : [];
  if (epoch > 0) causes.push(`epoch ${epoch}`);
  if (loss) causes.push(`loss ${loss.recordedMs}`);
  return causes;
}

/** Each new cause pins the last complete backup. All pins stay until no cause is left. */
export function updatePins(
  base: Manifest | undefined,
  history: readonly BackupSummary[],
  causes: readonly string[],
  { kind, createdMs: supersededMs }: BackupSummary,
): Manifest["pins"] {
  if (causes.length === 0) return kind === "partial" ? base?.pins : undefined;
  const pins = [...(base?.pins ?? [])];
  const id = history.findLast((each) => each.kind === "complete")?.id;
  for (const cause of causes)
    if (!pins.some((pin) => pin.cause === cause)) pins.push({ cause, id, supersededMs });
  // The oldest pin precedes all losses, so an overflow drops the next ones.
  return pins.toSpliced(1, Math.max(0, pins.length - MAX_PINS));
}

export function listPinnedIds(pins: readonly Pin[] = []): number[] {
  return [...new Set(pins.flatMap(({ id }) => id ?? []))];
}

/** Returns undefined unless the backup was made after a loss, and so may lack data without a trace. */
export function findLossPin({ pins }: Manifest): Pin | undefined {
  return pins?.find(({ cause }) => cause !== FLAWED);
}
