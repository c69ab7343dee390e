/**
 * `kelp osd stop`, `kill`, `start`, `add`, `corrupt` and `rm`. They go to the agent of the
 * OSD's host: `kelp agent`, or the process supervisor inside `kelp up`.
 */

import type { Command } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/operations/operation.ts";
import { addOsd, controlOsd, locateOsd, removeOsd } from "../../../admin/operations/osds.ts";
import type { OsdAction } from "../../../admin/view/schemas.ts";
import { parseOsd, parseOsdList } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  executeOrPreview,
  perform,
  performDryRun,
  withController,
  withInterrupt,
} from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { printDryRun } from "../../output/impact.ts";
import { print } from "../../output/output.ts";

const PROCESS_HELP = `
Works on OSDs that an agent runs. A stopped or killed OSD stays down until
kelp osd start. Prints one line per OSD, also with --json.`;

const CORRUPT_HELP = `
Works on OSDs started by kelp up. Stops the OSD, changes one stored byte of one
object and restarts the OSD. A deep scrub then marks the PG inconsistent, and a
second one repairs it. Requires a clean cluster and two other good replicas.`;

export function registerOsdAgent(osd: Command): void {
  const addCommand = (action: OsdAction, summary: string): void => {
    // `start` has no --dry-run: only peering can determine which writes the OSD has missed.
    const addFlags: typeof addChangeOptions =
      action === "start" ? addQueryOptions : addChangeOptions;
    addFlags(subcommand(osd, action, summary))
      .argument("<osds...>", "OSD IDs, e.g. 3 or osd.3", parseOsdList)
      .addHelpText("after", PROCESS_HELP)
      .action((ids, flags) =>
        withController(flags, async (context) => {
          const osds = [...new Set(ids)];
          // Resolve every ID first, so that a mistyped one changes nothing.
          for (const id of osds) await locateOsd(context, id);
          if (flags.dryRun)
            return await executeOrPreview(context, flags, { type: "osdDown", osds });
          for (const id of osds)
            await printResult(flags, await runOperation(context, controlOsd, { osd: id, action }));
        }),
      );
  };
  addCommand("stop", "shut down OSD processes gracefully");
  addCommand("kill", "kill OSD processes, simulating a crash");
  addCommand("start", "restart OSDs that were stopped or killed");
  addChangeOptions(subcommand(osd, "add", "add an OSD to a host, or to the local cluster"))
    .option("--host <name>", "CRUSH host, new or existing (default: the host with the fewest OSDs)")
    .option("--disk <path>", "empty directory on that host; not for kelp up")
    .action(async ({ host, disk, ...flags }) =>
      flags.dryRun
        ? printDryRun(flags, await performDryRun(flags, addOsd, { host, disk }))
        : printResult(flags, await perform(flags, addOsd, { host, disk })),
    );
  addQueryOptions(subcommand(osd, "corrupt", "corrupt one object replica, to demonstrate scrub"))
    .argument("<osd>", "OSD ID, e.g. 3 or osd.3", parseOsd)
    .addHelpText("after", CORRUPT_HELP)
    .action(async (id, flags) =>
      printResult(flags, await perform(flags, controlOsd, { osd: id, action: "corrupt" })),
    );
}

function printResult(flags: MapFlags, result: { readonly text: string }): Promise<void> {
  return print(flags, result, ({ text }) => [`${text}\n`]);
}

export function registerOsdRemove(osd: Command): void {
  addChangeOptions(subcommand(osd, "rm", "permanently remove an OSD that is safe to destroy"))
    .argument("<osd>", "OSD ID, e.g. 3 or osd.3", parseOsd)
    .option("--drain", "first mark the OSD out and wait for its data to migrate")
    .addHelpText(
      "after",
      "\nIf an agent runs the OSD, this also kills the process and deletes its data.",
    )
    .action(async (id, { drain, ...flags }) =>
      flags.dryRun
        ? printDryRun(flags, await performDryRun(flags, removeOsd, { osd: id, drain }))
        : printResult(
            flags,
            await withInterrupt(flags, (context) =>
              runOperation(context, removeOsd, { osd: id, drain }),
            ),
          ),
    );
}
