/** `kelp volume`: creates, changes and removes volumes and their snapshots. */
import { type Command, Option } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { formatSettings } from "../../../admin/view/history.ts";
import {
  cloneVolume,
  createSnapshot,
  createVolume,
  flattenVolume,
  removeSnapshot,
  removeVolume,
  resizeVolume,
  rollBackVolume,
  setVolumeRateLimit,
} from "../../../admin/volumes/volumes.ts";
import { formatSpec, parseSpec, requireSnapshot } from "../../../block/volume/record.ts";
import { formatBytes, formatRateLimit } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { parseCount, parseSize } from "../../args/parsers.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { type CommandContext, withInterrupt } from "../../connect/controller.ts";
import { printLine } from "../../output/output.ts";
import { addBudgetOption, addHistoryOption, applyHistoryOption } from "../history/history.ts";
import { registerGrants } from "./grants.ts";
import { registerLibvirtXml } from "./libvirt-xml.ts";
import { registerMap } from "./map.ts";
import { registerReports } from "./reports.ts";
import {
  addLayoutOptions,
  changeVolume,
  parseSnapshotSpec,
  parseVolumeName,
  volumeCommand,
} from "./session.ts";
import { registerTransfers } from "./transfers.ts";

const SIZE_HELP = "size, e.g. 512M or 10G; units are binary";
const SET_OPTIONS = "--size, --history, --history-budget, --request-rate or --bandwidth";
const REMOVE_HELP = `
Clones are not affected. The data that they share stays until the last of them
is removed or flattened. To see it, run kelp df --volumes.`;

export function registerVolume(program: Command): void {
  const volume = subcommand(
    program,
    "volume",
    "manage block volumes, snapshots and clones",
  ).description("Manage thin-provisioned block volumes, their snapshots and their clones.");
  registerVolumes(volume);
  registerSnapshots(volume);
  registerGrants(volume);
  registerMap(volume);
  registerReports(volume);
  registerTransfers(volume);
  registerLibvirtXml(volume);
}

function registerVolumes(volume: Command): void {
  addLayoutOptions(volumeCommand(volume, "create", "create an empty volume"))
    .argument("<name>", "volume name: letters, digits, -, _ and .", parseVolumeName)
    .requiredOption("--size <size>", SIZE_HELP, parseSize)
    .action(async (name, { size, pool, objectSize, ...flags }) => {
      const summary = await changeVolume(flags, (context) =>
        runOperation(context, createVolume, { name, size, pool, objectSize }),
      );
      await printLine(flags, summary, `Created volume ${name} (${formatBytes(size)}).`);
    });
  registerSet(volume);
  addConfirmOption(volumeCommand(volume, "rm", "remove a snapshot, or a volume with its snapshots"))
    .argument("<volume>", "NAME or NAME@SNAPSHOT", parseSpec)
    .addHelpText("after", REMOVE_HELP)
    .action(async (spec, flags) => {
      const { name: volume, snapshot } = spec;
      const remove = (context: CommandContext) =>
        snapshot === undefined
          ? runOperation(context, removeVolume, { volume })
          : runOperation(context, removeSnapshot, { volume, snapshot });
      const kind = snapshot === undefined ? "volume" : "snapshot";
      const hint = `The ${kind} is removed. A block server will free its space.`;
      const { historyMs } = await changeVolume(flags, remove, { hint });
      const note =
        historyMs && !snapshot ? ` To restore it, see kelp history volume:${volume}.` : "";
      const text = `Removed ${kind} ${formatSpec(spec)}.${note}`;
      await printLine(flags, { ...spec, removed: true }, text);
    });
}

function registerSet(volume: Command): void {
  const set = volumeCommand(volume, "set", "change a volume's size, history or rate limits");
  // Shrinking and shortening history each ask for confirmation. One answer must not cover both.
  const sizeOption = new Option("--size <size>", `new ${SIZE_HELP}`)
    .argParser(parseSize)
    .conflicts(["history", "historyBudget"]);
  addBudgetOption(addHistoryOption(set))
    .argument("<volume>", "volume name", parseVolumeName)
    .addOption(sizeOption)
    .option("--request-rate <n>", "requests per second; 0 for no limit", parseCount)
    .option("--bandwidth <size>", "bytes per second; 0 for no limit", parseSize)
    .action(async (name, flags) => {
      const { size, history: periodMs, historyBudget: budgetBytes } = flags;
      const lines: string[] = [];
      // Shrinking asks for confirmation, which must precede every other change.
      if (size !== undefined) {
        await changeVolume(flags, (context) =>
          runOperation(context, resizeVolume, { volume: name, size }),
        );
        lines.push(`Resized volume ${name} to ${formatBytes(size)}.`);
      }
      const { requestRate: requestsPerSecond, bandwidth: bytesPerSecond } = flags;
      const rates = { volume: name, requestsPerSecond, bytesPerSecond };
      const setLimit = (context: CommandContext) =>
        runOperation(context, setVolumeRateLimit, rates);
      const hasRates = (requestsPerSecond ?? bytesPerSecond) !== undefined;
      const rateLimit = hasRates ? (await withInterrupt(flags, setLimit)).rateLimit : undefined;
      if (hasRates)
        lines.push(`Set the rate limit of volume ${name} to ${formatRateLimit(rateLimit)}.`);
      if (await applyHistoryOption(`volume:${name}`, flags))
        lines.push(
          `Set the history of volume ${name} to ${formatSettings({ periodMs, budgetBytes })}.`,
        );
      if (lines.length === 0) throw usageError(`nothing to change; pass ${SET_OPTIONS}`);
      const result = { name, size, historyMs: periodMs, budgetBytes, rateLimit };
      await printLine(flags, result, lines.join("\n"));
    });
}

function registerSnapshots(volume: Command): void {
  volumeCommand(volume, "snapshot", "take a snapshot, even of an attached volume")
    .argument("<volume>", "NAME@SNAPSHOT", parseSnapshotSpec)
    .action(async ({ name, snapshot }, flags) => {
      const record = await withInterrupt(flags, (context) =>
        runOperation(context, createSnapshot, { volume: name, name: snapshot }),
      );
      const { size, createdMs } = requireSnapshot(record, snapshot);
      await printLine(
        flags,
        { name, snapshot, size, createdMs },
        `Created snapshot ${name}@${snapshot}.`,
      );
    });
  addConfirmOption(volumeCommand(volume, "rollback", "return a volume to one of its snapshots"))
    .argument("<volume>", "NAME@SNAPSHOT", parseSnapshotSpec)
    .action(async ({ name, snapshot }, flags) => {
      const summary = await changeVolume(
        flags,
        (context) => runOperation(context, rollBackVolume, { volume: name, snapshot }),
        { hint: "The rollback is complete. Space is freed when the volume is next used." },
      );
      await printLine(flags, summary, `Rolled volume ${name} back to snapshot ${snapshot}.`);
    });
  volumeCommand(volume, "clone", "clone a volume or snapshot, without copying data")
    .argument("<volume>", "NAME or NAME@SNAPSHOT", parseSpec)
    .argument("<name>", "name of the new volume", parseVolumeName)
    .option("--size <size>", "a larger size than the source's", parseSize)
    .option("--pool <name>", "existing pool for the data (default: the source's)")
    .action(async (source, name, { pool, size, ...flags }) => {
      const { name: volume, snapshot } = source;
      const summary = await changeVolume(
        flags,
        (context) => runOperation(context, cloneVolume, { volume, snapshot, name, pool, size }),
        { waitsForFlatten: true, hint: "The clone is ready. A block server will flatten it." },
      );
      await printLine(flags, summary, `Created volume ${name} from ${formatSpec(source)}.`);
    });
  volumeCommand(volume, "flatten", "copy a clone's shared data, so that it needs no parent")
    .argument("<volume>", "name of a clone", parseVolumeName)
    .action(async (name, flags) => {
      const summary = await changeVolume(
        flags,
        (context) => runOperation(context, flattenVolume, { volume: name }),
        { waitsForFlatten: true },
      );
      await printLine(flags, summary, `Flattened volume ${name}.`);
    });
}
