/** `kelp epochs`: shows the history of the cluster map. */
import type { Command } from "@commander-js/extra-typings";
import { buildEpochReport, toEpochJson } from "../../../admin/view/epochs.ts";
import { formatTime } from "../../../cluster/base/format.ts";
import { type Epoch, epoch } from "../../../cluster/base/ids.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { readEpochNode, readHistory, readUndo } from "../../../cluster/coordination/map-reader.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import type { EpochRecord } from "../../../cluster/map/epoch-record.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import { parseCount, parsePositive } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { withCluster } from "../../connect/coordinator.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print, terminalOptions } from "../../output/output.ts";
import { type Column, formatTable, type TableOptions } from "../../output/table.ts";
import { formatEpochReport } from "./epoch-report.ts";

const COLUMNS: readonly Column[] = [
  { title: "EPOCH", align: "right" },
  { title: "TIME (UTC)" },
  { title: "AUTHOR" },
  { title: "CHANGE" },
];

/** Formats one row per cause. An epoch without a recorded cause is attributed to the controller. */
export function formatEpochs(
  records: readonly EpochRecord[],
  options: TableOptions = {},
): string[] {
  const rows = records.flatMap(({ epoch, wallMs, controller, causes }) => {
    const shown = causes.length > 0 ? causes : [{ author: controller, what: "-" }];
    return shown.map(({ author, what }, at) =>
      at === 0 ? [String(epoch), formatTime(wallMs), author, what] : ["", "", author, what],
    );
  });
  return formatTable(COLUMNS, rows, options);
}

const EPOCHS_SHOWN = 20;
const MARKERS_HELP = `
Each entry is marked + (added), - (removed), ~ (changed) or = (current value;
the previous value is not retained).`;

interface ListFlags extends MapFlags {
  readonly lines?: number;
  readonly from?: number;
}

export function registerEpochs(program: Command): void {
  const epochs = addQueryOptions(subcommand(program, "epochs", "list changes to the cluster map"))
    .enablePositionalOptions()
    .option("-n, --lines <n>", `number of epochs to list (default: ${EPOCHS_SHOWN})`, parsePositive)
    .option("--from <epoch>", "start at this epoch instead of listing the latest", parseCount)
    .action(list);
  addQueryOptions(subcommand(epochs, "info", "show the map entries that an epoch changed"))
    .argument("<epoch>", "epoch number", parseCount)
    .option("--all", "do not abbreviate long lists of entries")
    .addHelpText("after", MARKERS_HELP)
    .action(show);
}

async function list(flags: ListFlags): Promise<void> {
  const { lines: count = EPOCHS_SHOWN, from } = flags;
  await withCluster(flags, async ({ client }) => {
    const newest = await newestEpoch(client);
    const first = Math.max(1, from ?? newest - count + 1);
    const records: EpochRecord[] = [];
    // The oldest retained epoch may be later than `first`, so count records instead of epochs.
    for await (const record of readHistory(client, { from: epoch(first), to: newest })) {
      records.push(record);
      if (records.length >= count) break;
    }
    await print(flags, records.map(toEpochJson), () => formatEpochs(records, terminalOptions()));
  });
}

async function show(epochNumber: number, flags: MapFlags & { readonly all?: true }): Promise<void> {
  await withCluster(flags, async ({ client }) => {
    const target = epoch(epochNumber);
    const newest = await newestEpoch(client);
    const record = await readEpoch(client, target);
    if (record === undefined) throw unknownEpochError(epochNumber, newest);
    const report = buildEpochReport(record, await readUndo(client, target));
    const options = { ...terminalOptions(), all: flags.all === true };
    await print(flags, report, () => formatEpochReport(report, options));
  });
}

export async function newestEpoch(client: ZooKeeperClient): Promise<Epoch> {
  return await withRetries(client, async () => {
    await client.sync(PATHS.mapEpoch);
    return (await readEpochNode(client)).epoch;
  });
}

export async function readEpoch(
  client: ZooKeeperClient,
  target: Epoch,
): Promise<EpochRecord | undefined> {
  for await (const record of readHistory(client, { from: target, to: target })) return record;
  return undefined;
}

function unknownEpochError(epochNumber: number, newest: Epoch): OperationError {
  const why =
    epochNumber > newest
      ? `the latest is ${newest}`
      : "it was trimmed; kelp epochs --from 1 lists the oldest retained epochs";
  return new OperationError("REJECTED", `cannot show epoch ${epochNumber}: ${why}`);
}
