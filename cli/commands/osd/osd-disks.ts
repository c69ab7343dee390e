/** `kelp osd disks` and `kelp osd replace`. */
import type { Command } from "@commander-js/extra-typings";
import { type OperationContext, waitUntil } from "../../../admin/operations/context.ts";
import { listDisks } from "../../../admin/operations/disks.ts";
import { runOperation } from "../../../admin/operations/operation.ts";
import { waitUntilDrained } from "../../../admin/operations/osds.ts";
import { replaceOsd } from "../../../admin/operations/replace-osd.ts";
import type { DiskView } from "../../../admin/view/schemas.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { describeDisk } from "../../../cluster/message/disk.ts";
import { parseOsd } from "../../args/parsers.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  perform,
  performDryRun,
  withInterrupt,
} from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { printDryRun } from "../../output/impact.ts";
import { print } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";

const REMOVAL_TIMEOUT_MS = 120_000;
const REPLACE_HELP = `
Mount an empty disk in place of a failed one, then run this command. If the old
disk still works, its data is copied first: to --disk, or else to other OSDs.
The command never gives up the last copy of any data. If it is interrupted,
repeat it.`;

export function registerOsdDisks(osd: Command): void {
  addQueryOptions(
    subcommand(osd, "disks", "show each disk's state, device and serial number"),
  ).action(async (flags) => print(flags, await perform(flags, listDisks, {}), formatDisks));
  addConfirmOption(addChangeOptions(subcommand(osd, "replace", "replace an OSD's disk")))
    .argument("<osd>", "OSD ID, e.g. 3 or osd.3", parseOsd)
    .option("--disk <path>", "mount point of the new disk (default: that of the old one)")
    .option("--metadata-disk <path>", "directory for its metadata (default: as before)")
    .option("--force", "accept a new disk that is too small, or not a separate mount point")
    .addHelpText("after", REPLACE_HELP)
    .action(async (id, { disk, metadataDisk, force, ...flags }) => {
      const input = { osd: id, disk, metadataDisk, force, confirm: flags.yes };
      if (flags.dryRun)
        return await printDryRun(flags, await performDryRun(flags, replaceOsd, input));
      const result = await withInterrupt(flags, async (context) => {
        for (;;) {
          const result = await runOperation(context, replaceOsd, input);
          if (result.step === "done" || result.step === "swap") return result;
          context.caller.progress.printLine(result.text);
          if (result.step === "copying") {
            const text = `osd.${result.successor} has replaced osd.${id}.\n${await waitForRemoval(context, id)}`;
            return { ...result, step: "done", text };
          }
          await waitUntilDrained(context, [id], `osd.${id}`);
        }
      });
      await print(flags, result, ({ text }) =>
        text.split("\n").map((line) => `${wrapHanging(line, 80)}\n`),
      );
    });
}

/** Waits for the controller to purge an OSD that has a successor. Returns what to do with its disk. */
async function waitForRemoval(context: OperationContext, osd: OsdId): Promise<string> {
  const old = (await runOperation(context, listDisks, {})).find((disk) => disk.osd === osd);
  const whyNotRemoved = async () =>
    (await context.map()).osds.has(osd) ? `osd.${osd} is not removed yet` : undefined;
  await waitUntilDrained(context, [osd], `osd.${osd}`).catch(async (error: unknown) => {
    if (await whyNotRemoved()) throw error;
  });
  const hint = "The controller keeps trying. Check that the host's agent is running.";
  await waitUntil(whyNotRemoved, { ...context.caller, timeoutMs: REMOVAL_TIMEOUT_MS, hint });
  const name = old?.path ? describeDisk(old) : "the old disk";
  return `You can remove ${name}. It has not been erased.`;
}

function formatDisks(disks: readonly DiskView[], options: TableOptions): string[] {
  const join = (texts: string[]) => texts.filter(Boolean).join(",") || "-";
  const table = tabulate(disks, options, [
    numberColumn("OSD", ({ osd }) => osd),
    { title: "HOST", cell: ({ host }) => host },
    {
      title: "PATH",
      cell: ({ path, role }) => (role === "data" ? path || "-" : `${path} (${role})`),
    },
    {
      title: "STATE",
      cell: ({ state }) => ({ text: state, style: state === "ok" ? "good" : "warning" }),
    },
    { title: "DEVICE", cell: ({ drives }) => join(drives.map(({ device }) => device)) },
    { title: "SERIAL", cell: ({ drives }) => join(drives.map(({ serial }) => serial)) },
    { title: "SMART", cell: ({ smart = "-" }) => smart },
  ]);
  const warnings = disks.flatMap(({ isSystemDisk, role, host, path }) =>
    isSystemDisk && role === "data" ? `Warning: ${path} on ${host} is on the system disk.\n` : [],
  );
  return [...table, ...warnings];
}
