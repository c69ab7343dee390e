/**
 * Selects the backups that a series keeps beyond their retention, because they precede a loss of
 * data in the cluster (invariant P26).
 *
 * Backups that are made after a loss lack the lost data, and would in time displace all that have
 * it. The first backup that sees a loss therefore "pins" its last complete predecessor. Each pin
 * has a "cause", a string that is stored in the manifest:
 *
 *   "epoch N"     a PG was declared lost in map epoch N
 *   "loss TIME"   the coordinator has a loss record with this `recordedMs`
 *   "flawed"      the backup left out items that are damaged in the cluster
 */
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

/** The cause for a backup with flawed items. A restore reports those items, so needs no warning. */
const FLAWED = "flawed";

/**
 * Returns the current causes for a series. A lost PG is a cause for every series.
 *
 * Read the map before the losses. A check records a loss and then clears the lost PGs, so the
 * opposite order could miss both.
 */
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

/**
 * Records a pin's loss in the coordinator again if the record has vanished without being ended, for
 * example in a recovery of the monitors.
 */
export async function reopenForgottenLosses(client: ZooKeeperClient, newest: Manifest) {
  const { losses, ended } = await readLossList(client);
  // An open loss already keeps the incident open, and the backups pinned.
  if (findLatestLoss(newest, losses)) return;
  const target = newest.name === STATE ? "cluster state" : seriesToTarget(newest.name);
  // The lost keys are no longer known, so a bucket's loss covers all of them.
  const range = target.startsWith("s3:") ? { from: "" } : undefined;
  const message = "its backups show a loss that was neither restored nor accepted";
  for (const { cause } of newest.pins ?? []) {
    const recordedMs = parseLossCause(cause);
    if (recordedMs !== undefined && !ended.includes(recordedMs))
      await addLoss(client, { target, message, range, recordedMs });
  }
}

/**
 * Returns the pins for a new manifest. Each new cause pins the last complete backup in `history`.
 * Up to MAX_PINS pins stay until a backup finishes without any cause.
 */
export function updatePins(
  base: Manifest | undefined,
  history: readonly BackupSummary[],
  causes: readonly string[],
  { kind, createdMs: supersededMs }: BackupSummary,
): Manifest["pins"] {
  if (causes.length === 0 && kind === "partial") return base?.pins;
  // The backup has finished and no cause is left, so all pins are released.
  if (causes.length === 0) return undefined;
  const pins = [...(base?.pins ?? [])];
  const id = history.findLast((each) => each.kind === "complete")?.id;
  for (const cause of causes)
    if (!pins.some((pin) => pin.cause === cause)) pins.push({ cause, id, supersededMs });
  // If there are too many pins, drop the oldest after the first. The first precedes all losses.
  return pins.toSpliced(1, Math.max(0, pins.length - MAX_PINS));
}

export function listPinnedIds(pins: readonly Pin[] = []): number[] {
  return [...new Set(pins.flatMap(({ id }) => id ?? []))];
}

/**
 * Returns a pin if the backup was made after a loss, and so may lack data without showing it.
 * Otherwise returns undefined.
 */
export function findLossPin({ pins }: Manifest): Pin | undefined {
  return pins?.find(({ cause }) => cause !== FLAWED);
}
