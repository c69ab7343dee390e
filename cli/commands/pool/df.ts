/** `kelp df`: the parts of the disk usage, and the buckets, volumes and folders that use the space. */
import { type Command, Option } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { getSpace, type SpaceAccount } from "../../../admin/space/account.ts";
import { scanSpace } from "../../../admin/space/scan.ts";
import {
  type Breakdown,
  describeSilentOsds,
  formatSize,
  layOutBreakdown,
  needsScan,
  SIZE_LABELS,
  SPACE_PARTS,
  type SpaceEntry,
} from "../../../admin/view/space.ts";
import { formatBytes, formatPercent } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addControllerOptions,
  type ControllerFlags,
  perform,
  withContext,
  withInterrupt,
} from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import {
  formatTable,
  numberColumn,
  RIGHT,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { formatOsdDf } from "../osd/osd-df.ts";
import { parseVolumeName } from "../volume/session.ts";
import { showVolumeUsage } from "../volume/usage.ts";
import { formatPoolDf } from "./pool-list.ts";

const VOLUME_PREFIX = "volume:";

const HELP = `
For volumes, LIVE DATA is what a volume or snapshot refers to, in whole objects.
EXCLUSIVE is what nothing else refers to; for a large volume, it is estimated
from a sample. TOTAL includes the snapshots and the history. All are before
replication, and exclude the data that a clone reads from its parent.

"for clones" marks old data that only clones still need, and "removed" marks a
removed volume. Both are freed when their last clone is removed or flattened.`;

export function registerDf(program: Command): void {
  addControllerOptions(subcommand(program, "df", "show what uses the disk space"))
    .argument(
      "[target]",
      "s3://BUCKET[/PREFIX] or fs:NAME[/PATH] by folder, or volume:NAME by snapshot",
    )
    .option("--scan", "measure every bucket, volume and file system, however long that takes")
    .addOption(
      new Option("--pools", "show only the usage and available space of each pool").conflicts(
        "scan",
      ),
    )
    .addOption(new Option("--osds", "show only the usage of each OSD").conflicts(["scan", "pools"]))
    .addOption(
      new Option("--volumes", "show only the usage of each volume and snapshot").conflicts([
        "scan",
        "pools",
        "osds",
      ]),
    )
    .addHelpText("after", HELP)
    .action(async (target, flags) => {
      if (target !== undefined && (flags.pools || flags.osds || flags.volumes))
        throw usageError("--pools, --osds and --volumes cannot be combined with a target");
      if (flags.pools) await showPools(flags);
      else if (flags.osds) await showOsds(flags);
      else if (flags.volumes || target?.startsWith(VOLUME_PREFIX)) await showVolumes(target, flags);
      else if (flags.scan || target !== undefined) await showScan(target, flags);
      else await print(flags, await perform(flags, getSpace, {}), formatAccount);
    });
}

function showVolumes(target: string | undefined, flags: ControllerFlags): Promise<void> {
  return showVolumeUsage(target && parseVolumeName(target.slice(VOLUME_PREFIX.length)), flags);
}

async function showPools(flags: ControllerFlags): Promise<void> {
  const { rows } = await withContext(flags, (context) =>
    context.request({ type: "queryPoolDf" }, "poolDf"),
  );
  await print(flags, rows, formatPoolDf);
}

async function showOsds(flags: ControllerFlags): Promise<void> {
  const { df } = await withContext(flags, (context) =>
    context.request({ type: "queryOsdDf" }, "osdDf"),
  );
  await print(flags, df, formatOsdDf);
}

async function showScan(target: string | undefined, flags: ControllerFlags): Promise<void> {
  const found = await withInterrupt(flags, (context) =>
    runOperation(context, scanSpace, { target }),
  );
  await print(flags, found, (_, options) =>
    found.entries.length === 0 ? ["No data.\n"] : formatBreakdown(found, options),
  );
}

export function formatAccount(account: SpaceAccount, options: TableOptions = {}): string[] {
  const { totalBytes, usedBytes, diskBytes, silentOsds, parts, subjects, pools } = account;
  const used = formatPercent(totalBytes === 0 ? 0 : usedBytes / totalBytes);
  const available = formatBytes(Math.max(0, totalBytes - usedBytes));
  const storedBytes = pools.reduce((sum, pool) => sum + pool.storedBytes, 0);
  const rows = [
    ["Capacity", formatBytes(totalBytes), `${used} used by all programs, ${available} available`],
    ["Data stored", formatBytes(storedBytes), "in all pools, without redundancy"],
    ["Disk usage", formatSize(diskBytes, true), describeSilentOsds(silentOsds) ?? "by all OSDs"],
    ...parts.flatMap(({ name, bytes, isEstimate }) => {
      const [label, explanation] = SPACE_PARTS[name];
      return bytes === 0 ? [] : [[`  ${label}`, formatSize(bytes, isEstimate), explanation]];
    }),
  ];
  const columns = [{ title: "" }, { title: "", ...RIGHT }, { title: "" }];
  const lines = formatTable(columns, rows, { ...options, omitHeader: true });
  if (subjects.entries.length > 0) lines.push("\n", ...formatBreakdown(subjects, options));
  if (needsScan(subjects)) lines.push("Not everything was measured. Run kelp df --scan.\n");
  return pools.length === 0 ? lines : [...lines, "\n", ...formatPoolDf(pools, options)];
}

function formatBreakdown(breakdown: Breakdown, options: TableOptions): string[] {
  const { columns, rows } = layOutBreakdown(breakdown);
  const sizeColumns = columns.map((name) =>
    numberColumn<SpaceEntry>(SIZE_LABELS[name].toUpperCase(), (row) =>
      formatSize(row[name], row.isEstimate),
    ),
  );
  return tabulate(rows, options, [
    ...sizeColumns,
    textColumn("NAME", ({ target, isRemoved }) => (isRemoved ? `${target} (removed)` : target)),
  ]);
}
