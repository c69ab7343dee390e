/** `kelp volume ls` and `info`. */
import { type Command, Option } from "@commander-js/extra-typings";
import { formatPeriod } from "../../../admin/view/history.ts";
import {
  describeVolume,
  summarizeVolume,
  type VolumeDetails,
  type VolumeSummary,
} from "../../../admin/view/volumes.ts";
import { listVisibleSnapshots } from "../../../block/volume/record.ts";
import {
  formatBytes,
  formatCount,
  formatRateLimit,
  formatTime,
} from "../../../cluster/base/format.ts";
import { print } from "../../output/output.ts";
import {
  formatFields,
  listField,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { parseVolumeName, volumeCommand, withVolumes } from "./session.ts";

const TASKS = { flatten: "flattening", collect: "freeing space" };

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
