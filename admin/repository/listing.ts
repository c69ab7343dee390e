/**
 * Reads which backups a repository has, and selects one to restore. See series.ts for the terms.
 *
 * The inventory is an authenticated record of each series' newest backup. Comparing a series with
 * it shows whether the remote has lost backups.
 */
import { formatTime } from "../../cluster/base/format.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { backupInventory, type Repository } from "./repository.ts";
import { type KeptBackup, listKept, type Manifest, Series, STATE } from "./series.ts";

/** The backups of one series. */
export interface History {
  readonly series: Series;
  readonly name: string;
  /** Oldest first. */
  readonly backups: readonly KeptBackup[];
  /** The IDs of newer backups whose manifests are damaged. */
  readonly damaged: readonly number[];
  /**
   * The time of the series' newest backup according to the inventory. It is 0 if none has been
   * completed, and undefined if the inventory lacks the series or is unreadable.
   */
  readonly expectedMs: number | undefined;
}

interface Selection {
  /** Later backups are ignored. */
  readonly id?: number | undefined;
  /** The backup of an unfinished restore. */
  readonly resumedId?: number | undefined;
  /** Whether the user has asked for this subject by name, and not as part of a full restore. */
  readonly isNamed?: boolean;
}

/**
 * Reads the series in `names`. If `listed` has the series that the remote lists, this also reads
 * those, and every series in the inventory.
 */
export async function readHistories(
  repository: Repository,
  names: readonly string[],
  listed?: readonly Series[],
) {
  // The inventory is only a cross-check, so an unreadable one must not prevent a restore. A server
  // can report a corrupt object with an error that arrives as TIMEOUT.
  const data = await repository.read(repository.inventoryPath).catch((error: unknown) => {
    if (!isOperationError(error, "TIMEOUT")) throw error;
    return undefined;
  });
  const inventory = data && tryDecode(backupInventory, data);
  const found = new Map<string, History>();
  const add = async (series: Series, fallbackName: string): Promise<void> => {
    if (found.has(series.directory)) return;
    const { newest, damaged } = await series.readNewest();
    found.set(series.directory, {
      series,
      name: newest?.name ?? fallbackName,
      backups: listKept(newest),
      damaged,
      expectedMs: inventory?.get(fallbackName),
    });
  };
  const expectedNames = listed && inventory ? inventory.keys() : [];
  for (const name of [...names, ...expectedNames]) await add(Series.named(repository, name), name);
  for (const series of listed ?? []) await add(series, series.directory);
  const histories = [...found.values()].sort((left, right) => left.name.localeCompare(right.name));
  return { histories, hasInventory: inventory !== undefined };
}

/** Returns the newest "complete" or "absent" backup up to `maxId`. */
export function findFinished(
  backups: readonly KeptBackup[],
  maxId = Infinity,
): KeptBackup | undefined {
  return backups.findLast(({ id, kind }) => id <= maxId && kind !== "partial");
}

/** Describes how a series is behind the inventory, if it is (invariant P11). */
export function findLoss({ backups, expectedMs }: History): string | undefined {
  // If the last finished backup is "absent", any complete ones before it belong to an earlier
  // subject with the same name, and do not count.
  const isStarted = expectedMs === 0 || backups.at(-1)?.kind === "partial";
  if (isStarted && findFinished(backups)?.kind !== "complete") return "no backup was completed";
  if (!expectedMs) return undefined;
  const finished = backups.filter(({ kind }) => kind !== "partial");
  if (finished.some(({ createdMs }) => createdMs >= expectedMs)) return undefined;
  return `the remote has lost the backup of ${formatTime(expectedMs)}`;
}

/**
 * Returns the manifest of the newest complete backup up to `id`. Throws if there is none, or if a
 * newer candidate is damaged.
 *
 * If the subject had been removed by then, or had no complete backup yet, this returns undefined
 * instead. That does not apply to the state, or if `isNamed` is set.
 */
export async function selectBackup(
  { series, name, backups, damaged }: History,
  { resumedId, id = resumedId ?? Number.POSITIVE_INFINITY, isNamed }: Selection,
): Promise<Manifest | undefined> {
  const damageError = (damagedId: number) =>
    new OperationError("IO", `backup ${damagedId} is missing or damaged; try an earlier --id`);
  for (const each of damaged) if (each <= id) throw damageError(each);
  const candidates = backups.filter((each) => each.id <= id);
  const last = findFinished(candidates);
  if (id === resumedId && last?.id !== id) {
    const problem = `backup ${id} has expired since its restore began; remove the volume and restore again`;
    throw new OperationError("NOT_FOUND", problem);
  }
  const isRequired = name === STATE || isNamed;
  if (!isRequired && last?.kind !== "complete") return undefined;
  // A partial backup of the state is used only if its ID was given.
  const isChosen = (each: KeptBackup) =>
    each.kind === "complete" || (name === STATE && each.id === id);
  const backup = candidates.findLast(isChosen);
  if (backup === undefined)
    throw new OperationError(
      "NOT_FOUND",
      "no complete backup matches; list the backups, and choose a later --id or --at",
    );
  const manifest = await series.readManifest(backup.id);
  if (manifest === undefined) throw damageError(backup.id);
  return manifest;
}
