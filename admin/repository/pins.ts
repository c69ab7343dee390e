/** Selects the backups that a series keeps because they precede a loss (invariant P26). */
import {
  addLoss,
  concerns,
  type Loss,
  readLossList,
} from "../../cluster/coordination/loss-list.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { seriesToTarget } from "../view/protection.ts";
import { type BackupSummary, MAX_PINS, type Manifest, type Pin, STATE } from "./series.ts";

/** The cause of a pin if the new backup has flawed items, which a restore reports by itself. */
const FLAWED = "flawed";

/** Identifies the latest losses that concern a series. Read the map before the losses. */
export function listPinCauses(
  manifest: Manifest,
  { lostPgs }: Pick<OsdMap, "lostPgs">,
  losses: readonly Loss[],
): string[] {
  const { backup, tree } = manifest;
  const loss = findLatestLoss(manifest, losses);
  const epoch = [...pgEntries(lostPgs)].reduce((max, [, pg]) => Math.max(max, pg.epoch), 0);
  const causes: string[] = [];
  if (backup.kind === "complete" && tree?.missingCount) causes.push(FLAWED);
  if (epoch > 0) causes.push(`epoch ${epoch}`);
  if (loss) causes.push(formatLossCause(loss));
  return causes;
}

function formatLossCause({ recordedMs }: Loss): string {
  return `loss ${recordedMs}`;
}

/** Returns the loss's `recordedMs`, or undefined for another kind of cause. */
function parseLossCause(cause: string): number | undefined {
  const digits = /^loss (\d+)$/.exec(cause)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

function findLatestLoss({ name, backup }: Manifest, losses: readonly Loss[]) {
  // The loss of a catalog concerns the state, and any subject that seems to have been removed.
  const dependsOnCatalogs = name === STATE || backup.kind === "absent";
  return losses.findLast((loss) => {
    if (concerns(loss, seriesToTarget(name))) return true;
    // The targets of buckets, volumes and file systems have a scheme.
    const isCatalog = !loss.target.includes(":");
    return dependsOnCatalogs && isCatalog;
  });
}

/** Records a pin's loss again if it has vanished without ending, as in a recovery of the monitors. */
export async function reopenForgottenLosses(client: ZooKeeperClient, newest: Manifest) {
  const { losses, ended } = await readLossList(client);
  if (findLatestLoss(newest, losses)) return;
  const target = newest.name === STATE ? "cluster state" : seriesToTarget(newest.name);
  const range = target.startsWith("s3:") ? { from: "" } : undefined;
  const message = "its backups show a loss that was neither restored nor accepted";
  for (const { cause } of newest.pins ?? []) {
    const recordedMs = parseLossCause(cause);
    if (recordedMs !== undefined && !ended.includes(recordedMs))
      await addLoss(client, { target, message, range, recordedMs });
  }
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
