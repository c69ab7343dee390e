/** `kelp df` for volumes: the space that they and their snapshots use. */
import { openVolumes } from "../../../admin/volumes/volumes.ts";
import {
  formatSpec,
  isRemoved,
  type VolumeRecord,
  visibleNameOf,
} from "../../../block/volume/record.ts";
import type { Usage } from "../../../block/volume/usage.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import {
  type CommandContext,
  type ControllerFlags,
  withContext,
} from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import { formatTable, RIGHT, type TableOptions } from "../../output/table.ts";

interface VolumeUsage extends Usage {
  readonly name: string;
  readonly size: number;
  readonly isRemoved: boolean;
}

export async function showVolumeUsage(
  name: string | undefined,
  flags: ControllerFlags,
): Promise<void> {
  await print(flags, await withContext(flags, (context) => measure(context, name)), formatUsage);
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
