/** `kelp volume ls`, `info` and `du`. */
import { type Command, Option } from "@commander-js/extra-typings";
import { formatPeriod } from "../../../admin/view/history.ts";
import {
  describeVolume,
  summarizeVolume,
  type VolumeDetails,
  type VolumeSummary,
} from "../../../admin/view/volumes.ts";
import { openVolumes } from "../../../admin/volumes/volumes.ts";
import {
  formatSpec,
  isRemoved,
  listVisibleSnapshots,
  type VolumeRecord,
  visibleNameOf,
} from "../../../block/volume/record.ts";
import type { Usage } from "../../../block/volume/usage.ts";
import {
  formatBytes,
  formatCount,
  formatRateLimit,
  formatTime,
} from "../../../cluster/base/format.ts";
import { type CommandContext, withContext } from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import {
  formatFields,
  formatTable,
  listField,
  numberColumn,
  RIGHT,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { parseVolumeName, volumeCommand, withVolumes } from "./session.ts";

const TASKS = { flatten: "flattening", collect: "freeing space" };

const DU_HELP = `
LIVE DATA is what a volume or snapshot refers to, in whole objects. EXCLUSIVE is
what nothing else refers to; for a large volume, it is estimated from a sample.
TOTAL includes the snapshots and the history. All are before replication, and
exclude the data that a clone reads from its parent.

"for clones" marks old data that only clones still need, and "removed" marks a
removed volume. Both are freed when their last clone is removed or flattened.`;

interface VolumeUsage extends Usage {
  readonly name: string;
  readonly size: number;
  readonly isRemoved: boolean;
}

export function registerReports(volume: Command): void {
  volumeCommand(volume, "ls", "list volumes")
    .addOption(new Option("--names", "print only names, including snapshots").conflicts("json"))
    .action(async (flags) => {
      const summaries: VolumeSummary[] = [];
      const names: string[] = [];
      await withVolumes(flags, async ({ volumes, client }) => {
        const map = await client.ready();
        for await (const volume of volumes.catalog.listVisible()) {
          const { name } = volume;
          const snapshots = listVisibleSnapshots(volume);
          if (flags.names)
            names.push(`${name}\n`, ...snapshots.map((each) => `${name}@${each.name}\n`));
          else summaries.push(summarizeVolume(volume, map));
        }
      });
      await print(flags, summaries, flags.names ? () => names : formatSummaries);
    });
  volumeCommand(volume, "info", "show a volume's snapshots, clones, attachments and grants")
    .argument("<volume>", "volume name", parseVolumeName)
    .action(async (name, flags) => {
      const details = await withVolumes(flags, async ({ volumes: { catalog }, client }) =>
        describeVolume(catalog, await catalog.require({ name }), await client.ready()),
      );
      await print(flags, details, formatDetails);
    });
  volumeCommand(volume, "du", "show the space that volumes and snapshots use")
    .argument("[volume]", "volume name (default: all)", parseVolumeName)
    .addHelpText("after", DU_HELP)
    .action(async (name, flags) => {
      const usages = await withContext(flags, (context) => measure(context, name));
      await print(flags, usages, formatUsage);
    });
}

async function measure(context: CommandContext, name: string | undefined) {
  const { volumes } = await openVolumes(context);
  const { progress } = context.caller;
  const records: VolumeRecord[] = [];
  if (name !== undefined) records.push(await volumes.catalog.require({ name }));
  else for await (const volume of volumes.catalog.list()) records.push(volume);
  const usages: VolumeUsage[] = [];
  for (const volume of records) {
    const usage = await volumes.measure(volume, (fraction) =>
      progress.showFraction("Measuring", (usages.length + fraction) / records.length, volume.name),
    );
    const size = isRemoved(volume) ? 0 : volume.size;
    usages.push({ name: visibleNameOf(volume), size, isRemoved: isRemoved(volume), ...usage });
  }
  return usages;
}

function formatSummaries(summaries: readonly VolumeSummary[], options: TableOptions): string[] {
  if (summaries.length === 0) return ["No volumes. To add one, run kelp volume create.\n"];
  return tabulate(summaries, options, [
    textColumn("NAME", (volume) => volume.name),
    numberColumn("SIZE", (volume) => formatBytes(volume.size)),
    textColumn("POOL", (volume) => volume.pool),
    numberColumn("SNAPSHOTS", (volume) => volume.snapshotCount),
    textColumn("STATE", (volume) => volume.state),
    textColumn("PARENT", (volume) => volume.parent ?? ""),
  ]);
}

function formatDetails(volume: VolumeDetails, options: TableOptions): string[] {
  const { size, attachments, grants, pendingWork: work, snapshots } = volume;
  const attachedBy = attachments.map(({ label, snapshot }) =>
    snapshot === undefined ? label : `${label}, snapshot ${snapshot}`,
  );
  const access = [
    ...grants.map((grant) => `${grant.client} (${grant.access})`),
    ...volume.initiators.map((grant) => `${grant.initiator} (${grant.access})`),
  ];
  const fields = formatFields(
    [
      ["Name", volume.name],
      ["ID", volume.id],
      ["State", volume.state],
      ["Size", `${formatBytes(size)} (${formatCount(size)} bytes)`],
      ["Pool", volume.pool],
      ["Provisioner", volume.owner ?? "-"],
      ["History", formatPeriod(volume.historyMs)],
      ["Rate limit", formatRateLimit(volume.rateLimit)],
      ["Object size", formatBytes(volume.objectSize)],
      ["Created", `${formatTime(volume.createdMs)} UTC`],
      ...listField("Parent", [
        volume.isParentRemoved ? `${volume.parent} (removed)` : volume.parent,
      ]),
      ...listField("Attached by", attachedBy),
      ...listField("Lock holder", [volume.lockHolder?.label]),
      ...listField("Active portal", [volume.activePortal]),
      ...listField("Grants", access),
      ...listField("Pending work", [
        work && `${TASKS[work.task]}, ${Math.floor(100 * work.fraction)} % done`,
      ]),
    ],
    options,
  );
  if (snapshots.length === 0) return fields;
  const table = tabulate(snapshots, options, [
    textColumn("SNAPSHOT", (snapshot) => snapshot.name),
    numberColumn("SIZE", (snapshot) => formatBytes(snapshot.size)),
    textColumn("CREATED (UTC)", (snapshot) => formatTime(snapshot.createdMs)),
    textColumn("CLONES", (snapshot) => snapshot.clones.join(", ")),
  ]);
  return [...fields, "\n", ...table];
}

function formatUsage(usages: readonly VolumeUsage[], options: TableOptions): string[] {
  const columns = [
    { title: "NAME" },
    ...["SIZE", "LIVE DATA", "EXCLUSIVE", "TOTAL"].map((title) => ({ title, ...RIGHT })),
  ];
  const rows = usages.flatMap(({ name, size, views, isRemoved, historyBytes, ...usage }) => {
    const visible = views.map(({ snapshot, referencedBytes, exclusiveBytes }) => [
      formatSpec({ name, snapshot }),
      snapshot === undefined ? formatBytes(size) : "",
      formatBytes(referencedBytes),
      formatBytes(exclusiveBytes),
      snapshot === undefined ? formatBytes(usage.totalBytes) : "",
    ]);
    if (historyBytes > 0) visible.push([`${name} (history)`, "", "", formatBytes(historyBytes)]);
    const note = isRemoved ? "removed" : "for clones";
    const bytes = isRemoved ? usage.totalBytes - historyBytes : usage.retainedBytes;
    return bytes === 0 ? visible : [...visible, [`${name} (${note})`, "", "", formatBytes(bytes)]];
  });
  const sum = (key: "size" | "totalBytes") =>
    formatBytes(usages.reduce((total, usage) => total + usage[key], 0));
  rows.push(["(all)", sum("size"), "", "", sum("totalBytes")]);
  return formatTable(columns, rows, options);
}
