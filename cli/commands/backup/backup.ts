/** `kelp backup`: encrypted off-site backups of the whole cluster. */
import type { Command } from "@commander-js/extra-typings";
import { checkBackupKey, disableBackups, exportBackupKey } from "../../../admin/backup/access.ts";
import { enableBackups } from "../../../admin/backup/enable.ts";
import { listBackups, restoreBackup } from "../../../admin/backup/restore.ts";
import { runBackups } from "../../../admin/backup/run.ts";
import { describeSeries } from "../../../admin/backup/subjects.ts";
import { NoSpaceError } from "../../../admin/cluster/restore-space.ts";
import { previewOperation, runOperation } from "../../../admin/core/operation.ts";
import { listScheduleNotes } from "../../../admin/view/protection.ts";
import { formatBytes, formatDuration, sanitize } from "../../../cluster/base/format.ts";
import { parseCount, parseDuration, parseTime } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, optionGroup, subcommand } from "../../args/subcommand.ts";
import { perform, withInterrupt } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import { formatRestoreCommand } from "../../output/restore-command.ts";
import { formatRestoreReport } from "../../output/state-report.ts";
import { numberColumn, type TableOptions, tabulate } from "../../output/table.ts";
import { registerExtract } from "./extract.ts";
import { COLUMNS, failOnProblems, formatBackups, type NamedBackup, readKey } from "./listing.ts";
import { registerStatus } from "./status.ts";

const SAVE_KEY = `
The backups cannot be restored without their key. Save it now:
  1. Run kelp backup key, and store its output away from these servers,
     together with the remote's URL and credentials.
  2. Run kelp backup key --check FILE with your stored copy.
`;

const DELETED_HEADING = "Deleted or excluded since their last backup; add a name to restore it";

const addSourceOptions = optionGroup((command) =>
  addQueryOptions(command)
    .option("--from <remote/bucket>", "location of the backups (default: this cluster's)")
    .option("--backup-key <file>", "key of another cluster's backups, or - for standard input")
    .option("--at <time>", "ignore what the remote has received since this time", parseTime),
);

export function registerBackup(program: Command): void {
  const backup = subcommand(program, "backup", "back up the cluster to a remote");
  registerStatus(backup);
  declareEnable(backup).action(runEnable);
  addQueryOptions(
    subcommand(backup, "disable", "stop making backups, and keep the stored ones"),
  ).action(async (flags) => {
    await perform(flags, disableBackups, {});
    await printLine(flags, {}, "Backups are disabled. The stored backups and their key remain.");
  });
  addQueryOptions(subcommand(backup, "key", "print the key that a restore needs"))
    .option("--check <file>", "confirm that you have saved the key; - for standard input")
    .action(async (flags) => {
      if (flags.check === undefined) {
        const result = await perform(flags, exportBackupKey, {});
        return await printLine(flags, result, result.key);
      }
      await perform(flags, checkBackupKey, { key: readKey(flags.check) });
      await printLine(flags, {}, "The key is correct. Keep it away from these servers.");
    });
  addConfirmOption(addQueryOptions(subcommand(backup, "run", "make a backup now")))
    .option("--verify", "also read the unchanged data on both sides, and repair the remote's")
    .option("--shorten-retention", "apply the current --keep to the stored backups too")
    .action(async (flags) => {
      const input = { verify: flags.verify, shortensRetention: flags.shortenRetention };
      const report = await withInterrupt(flags, (context) =>
        runOperation(context, runBackups, input),
      );
      await print(flags, report, ({ backups }, options) =>
        tabulate(backups, { ...options, omitHeader: backups.length === 0 }, [
          ...COLUMNS,
          numberColumn("NEW", ({ newBytes }) => formatBytes(newBytes)),
          numberColumn("REPAIRED", ({ repairedObjects }) => repairedObjects),
        ]),
      );
      failOnProblems(report);
    });
  addSourceOptions(subcommand(backup, "ls", "list the backups on the remote"))
    .argument("[name]", "list only those of s3://BUCKET, volume:NAME or fs:NAME")
    .action(async (name, flags) => {
      const report = await perform(flags, listBackups, { ...readSource(flags), name });
      await print(flags, report, ({ backups }, options) => formatBackups(backups, options));
      failOnProblems(report);
    });
  declareRestore(backup).action(runRestore);
  registerExtract(backup);
}

function declareEnable(backup: Command) {
  const enable = subcommand(backup, "enable", "schedule backups, or change their settings");
  return addConfirmOption(addQueryOptions(enable))
    .argument("[remote/bucket]", "where to store them, optionally followed by /PREFIX")
    .option("--every <duration>", "time between backups (default: 1d)", parseDuration)
    .option("--keep <duration>", "how long to keep each backup (default: 30d)", parseDuration)
    .option("--verify-every <duration>", "time to reread all data (default: 90d)", parseDuration)
    .option("--exclude <name...>", "leave out s3://BUCKET, volume:NAME or fs:NAME")
    .option("--no-exclude", "clear that list")
    .option("--include <name...>", "also back up these replicas or backup repositories")
    .option("--no-include", "clear that list")
    .option("--lock", "make backups undeletable, if the remote can (default)")
    .option("--no-lock", "do not lock new backups")
    .option("--new-key", "replace the key, and start a new set of backups")
    .addHelpText("after", "\nSettings that you omit keep their values.");
}

async function runEnable(target: string | undefined, flags: FlagsOf<typeof declareEnable>) {
  const excluded = flags.exclude === false ? [] : flags.exclude;
  const input = {
    target,
    intervalMs: flags.every,
    keepMs: flags.keep,
    verifyMs: flags.verifyEvery,
    excluded,
    included: flags.include === false ? [] : flags.include,
    isLocked: flags.lock,
    isNewKey: flags.newKey,
  };
  await print(flags, await perform(flags, enableBackups, input), (schedule) => [
    `Backing up ${schedule.bytes ? `about ${formatBytes(schedule.bytes)} ` : ""}to ${schedule.target} every ${formatDuration(schedule.intervalMs)}.\n`,
    `New backups are kept for ${formatDuration(schedule.keepMs)}. To follow them, run kelp backup status.\n`,
    schedule.verifyMs > 0
      ? `They are downloaded and verified in the course of ${formatDuration(schedule.verifyMs)}.\n`
      : "",
    ...listScheduleNotes({ schedule }).map((note) => `${sanitize(note)}\n`),
    schedule.isKeySaved ? "" : SAVE_KEY,
  ]);
}

function declareRestore(backup: Command) {
  const command = subcommand(backup, "restore", "rebuild a cluster from its backups");
  return addConfirmOption(addSourceOptions(command))
    .argument("[name]", "restore only s3://BUCKET, volume:NAME or fs:NAME")
    .option("--state", "restore only the cluster state")
    .option("--volume <name>", "restore only this volume")
    .option("--as <name>", "name of the restored volume")
    .option("--pool <pool>", "existing pool for the data of volumes")
    .option("--id <id>", "ignore the backups after this one; see kelp backup ls", parseCount)
    .option("--allow-damage", "list the damaged parts of a volume, and fill them with zeros")
    .option("--dry-run", "show what would be restored, without changing anything")
    .addHelpText("after", "\nA restore only adds what is missing. Repeat it to resume.");
}

async function runRestore(name: string | undefined, flags: FlagsOf<typeof declareRestore>) {
  const { state, volume, as, pool, id, allowDamage, dryRun } = flags;
  const input = { ...readSource(flags), state, name: name ?? volume, as, pool, id, allowDamage };
  const report = await withInterrupt(flags, (context) =>
    dryRun
      ? previewOperation(context, restoreBackup, input)
      : runOperation(context, restoreBackup, input),
  ).catch((error: unknown) => {
    if (!(error instanceof NoSpaceError && error.part)) throw error;
    const source = { from: flags.from, "backup-key": flags.backupKey, id };
    const options = { ...source, pool, state: true, "allow-damage": allowDamage };
    const command = formatRestoreCommand(["backup", "restore", error.part.target], options, flags);
    process.stderr.write(`To restore a part that fits, run:\n${command}`);
    throw error;
  });
  await print(flags, report, ({ restored, existing, deleted, notes }, options) => [
    ...(report.state ? formatRestoreReport(report.state) : []),
    ...existing.map((name) => `Skipped ${sanitize(describeSeries(name))}, which already exists.\n`),
    ...formatSection(dryRun ? "Would restore" : "Restored", restored, options),
    ...formatSection(DELETED_HEADING, deleted, options),
    ...notes.map((note) => `${sanitize(note)}\n`),
  ]);
  failOnProblems(report);
}

function formatSection(heading: string, backups: readonly NamedBackup[], options: TableOptions) {
  return backups.length === 0 ? [] : [`${heading}:\n`, ...formatBackups(backups, options)];
}

function readSource({ from, at, backupKey }: FlagsOf<typeof addSourceOptions>) {
  return { from, atMs: at, key: backupKey === undefined ? undefined : readKey(backupKey) };
}
