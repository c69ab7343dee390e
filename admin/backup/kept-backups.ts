/**
 * Lists the backups that the remote keeps of one bucket, volume or file system, each with the
 * command that restores a copy of it. API admins may call this, so it must reveal nothing of the
 * backups' contents.
 */
import { shellQuote } from "../../cluster/base/format.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { type RandomSource, randomHex } from "../../cluster/runtime/machine.ts";
import { attempt } from "../cluster/probes.ts";
import { defineOperation } from "../core/operation.ts";
import { remoteIoOf } from "../core/remote-io.ts";
import { findLoss, type History, readHistories } from "../repository/listing.ts";
import { openBackupKey } from "../repository/plan.ts";
import { Repository } from "../repository/repository.ts";
import { type S3Store, tooManyObjects } from "../repository/s3-store.ts";
import { numberOf } from "../repository/series.ts";
import { keptBackupsView } from "../view/backup-schemas.ts";
import { formatBucketName, parseBucketName } from "../view/buckets.ts";
import { formatInstant, formatTarget } from "../view/history.ts";
import { json } from "../view/json-schema.ts";
import { checkLockedUrl, requirePlan, withStore } from "./access.ts";
import { parseSeriesName } from "./subjects.ts";

const TIMEOUT_MS = 15_000;
/**
 * Far more than the backups that a series keeps: each slice of a long backup has a manifest too,
 * and locked manifests outlast their retention.
 */
export const MAX_LISTED_MANIFESTS = 20_000;
const NO_INVENTORY = "the remote has no inventory; if a run has finished, see kelp backup ls";

type Scanner = Pick<S3Store, "scan">;

export const listKeptBackups = defineOperation({
  name: "backup.kept.list",
  summary: "List the backups that the remote has of one bucket, volume or file system",
  allow: ["apiAdmin"],
  input: { target: json.string({ description: "s3://BUCKET, volume:NAME or fs:NAME" }) },
  output: keptBackupsView,
  async run(context, { target }) {
    const { series } = parseSeriesName(target);
    const plan = await requirePlan(context);
    const key = openBackupKey(context.session.keyring, plan);
    const { value, error } = await withStore(context, plan.target, (store) => {
      checkLockedUrl(plan, store);
      const repository = new Repository(store, key, remoteIoOf(context.session));
      return attempt(context.clock, readKeptBackups(store, repository, series), TIMEOUT_MS);
    });
    if (value !== undefined) return value;
    throw new OperationError("IO", `cannot list the backups on ${plan.target}: ${error}`);
  },
  audit: "read-only",
});

/**
 * Returns the complete backups of the series `name`, newest first. A backup has no `command` if no
 * value of --at selects it.
 */
export async function readKeptBackups(store: Scanner, repository: Repository, name: string) {
  const { histories, hasInventory } = await readHistories(repository, [name]);
  const history = histories[0] as History;
  const { series, backups: kept, damaged } = history;
  const newest = kept.at(-1);
  const manifest = newest && (await series.readManifest(newest.id));
  const pins = manifest?.pins ?? [];
  const times = await listSelectingTimes(store, series.pathOf("manifest"));
  const backups = kept
    .filter(({ kind }) => kind === "complete")
    .map(({ id, createdMs, size, doubt }) => {
      // A pin names the last complete backup before a loss, or has no ID if there was none.
      const isPinned = pins.some((pin) => pin.id === id);
      const followsLoss = pins.some((pin) => id > (pin.id ?? 0));
      const atMs = times.get(id);
      const command =
        atMs === undefined ? undefined : composeCommand(name, atMs, repository.random);
      return { id, createdMs, size, isPinned, followsLoss, doubt, command };
    });
  const problems: string[] = [];
  if (damaged.length > 0) problems.push(`backup ${damaged[0]} is damaged`);
  const loss = findLoss(history);
  if (loss !== undefined) problems.push(loss);
  if (!hasInventory && newest === undefined) problems.push(NO_INVENTORY);
  return { backups: backups.reverse(), problems };
}

/**
 * Returns, by backup ID, a value of --at that selects the backup.
 *
 * A restore uses the highest ID whose manifest the remote dates before --at (invariant P23). A
 * backup's `createdMs` precedes its manifest, and so would select the previous backup. A backup is
 * left out unless its manifest is dated before those of all higher IDs.
 */
async function listSelectingTimes(store: Scanner, directory: string) {
  const manifests: { id: number; modifiedMs: number }[] = [];
  for await (const { name, modifiedMs } of store.scan(directory, { includesDeleted: false })) {
    if (manifests.length === MAX_LISTED_MANIFESTS) throw tooManyObjects(directory);
    manifests.push({ id: numberOf(name) || 0, modifiedMs });
  }
  const times = new Map<number, number>();
  let successorMs = Infinity;
  for (const { id, modifiedMs } of manifests.sort((left, right) => right.id - left.id)) {
    if (modifiedMs < successorMs) times.set(id, modifiedMs + 1);
    successorMs = Math.min(successorMs, modifiedMs);
  }
  return times;
}

/**
 * Returns the command that restores a backup into a new copy. The copy's name must be
 * unpredictable, or another user could create that bucket first and get the data.
 */
export function composeCommand(series: string, atMs: number, random: RandomSource): string {
  const source = parseSeriesName(series);
  const { tenant, name } = parseBucketName(source.name);
  // A new bucket needs a valid S3 name of up to 63 characters, even if it copies a Swift container.
  const stem = name.toLowerCase().replaceAll(/[^a-z0-9]/g, "-");
  const copy = { tenant, name: `restored-${stem.slice(0, 40)}-${randomHex(random, 4)}` };
  const to = formatTarget({ ...source, name: formatBucketName(copy) });
  const options = `--from-backup --at ${formatInstant(atMs)} --to ${shellQuote(to)}`;
  return `kelp restore ${shellQuote(formatTarget(source))} ${options}`;
}
