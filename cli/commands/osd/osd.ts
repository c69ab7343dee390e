/** `kelp osd`: runs, inspects and manages OSDs. */
import { randomUUID } from "node:crypto";
import { Argument, type Command } from "commander";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { Command as ControllerCommand } from "../../../cluster/message/command.ts";
import { parseNumber, parseOsd, parseOsdList } from "../../args/parsers.ts";
import { addConfirmOption, type ConfirmFlags, subcommand } from "../../args/subcommand.ts";
import {
  addControllerOptions,
  addForceOptions,
  type ControllerFlags,
  runControllerCommand,
  withController,
} from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags, withMap } from "../../connect/latest-map.ts";
import { print, terminalOptions } from "../../output/output.ts";
import { formatFields, formatTable } from "../../output/table.ts";
import { registerOsdAgent } from "./osd-agent.ts";
import { formatOsdDf } from "./osd-df.ts";
import { registerOsdDirectory } from "./osd-directory.ts";
import { buildOsdReport, formatOsdReport } from "./osd-info.ts";
import { registerOsdRemove } from "./osd-remove.ts";
import { registerOsdRun } from "./osd-run.ts";
import {
  matchesFilters,
  OSD_FILTERS,
  type OsdFilter,
  osdIds,
  unknownOsdError,
} from "./osd-state.ts";
import { buildOsdTree, TREE_COLUMNS, treeRows } from "./osd-tree.ts";

const OSD = "OSD ID, e.g. 3 or osd.3";
const OSDS = "OSD IDs, e.g. 3 or osd.3";

export function registerOsd(program: Command): void {
  const osd = program
    .command("osd")
    .summary("run, inspect, add and remove OSDs")
    .description("Run, inspect, add and remove object storage daemons (OSDs).");
  registerOsdRun(osd, () => program.version() ?? "");
  registerOsdDirectory(osd);
  registerOsdAgent(osd);
  registerOsdRemove(osd);
  registerListings(osd);
  registerStateAndWeightCommands(osd);
  registerLifecycle(osd);
  registerRatios(osd);
}

function filterArgument(): Argument {
  return new Argument("[states...]", "show only OSDs in all of these states").choices(OSD_FILTERS);
}

function registerListings(osd: Command): void {
  addQueryOptions(subcommand(osd, "tree", "show the CRUSH hierarchy with OSD status"))
    .addArgument(filterArgument())
    .action((states: readonly OsdFilter[], flags: MapFlags) =>
      withMap(flags, async (map) => {
        const tree = buildOsdTree(map, states);
        const lines = (): string[] => formatTable(TREE_COLUMNS, treeRows(tree), terminalOptions());
        await print(flags, { value: () => tree, lines });
      }),
    );
  addQueryOptions(subcommand(osd, "ls", "list OSD IDs"))
    .addArgument(filterArgument())
    .action((states: readonly OsdFilter[], flags: MapFlags) =>
      withMap(flags, async (map) => {
        const ids = osdIds(map).filter((id) => matchesFilters(map, id, states));
        await print(flags, { value: () => ids, lines: () => ids.map((id) => `${id}\n`) });
      }),
    );
  addQueryOptions(subcommand(osd, "info", "show an OSD's entry in the cluster map"))
    .argument("<osd>", OSD, parseOsd)
    .action((id: OsdId, flags: MapFlags) =>
      withMap(flags, async (map) => {
        const report = buildOsdReport(map, id);
        if (report === undefined) throw unknownOsdError(id);
        await print(flags, {
          value: () => report,
          lines: () => formatOsdReport(report, terminalOptions()),
        });
      }),
    );
  addControllerOptions(subcommand(osd, "df", "show disk usage per OSD")).action(
    (flags: ControllerFlags) =>
      withController(flags, async (controller) => {
        const { df } = await controller.request({ type: "queryOsdDf" }, "osdDf");
        await print(flags, { value: () => df, lines: () => formatOsdDf(df, terminalOptions()) });
      }),
  );
}

function registerStateAndWeightCommands(osd: Command): void {
  const addListCommand = (
    name: string,
    summary: string,
    toCommand: (osds: readonly OsdId[]) => ControllerCommand,
  ): Command =>
    addControllerOptions(subcommand(osd, name, summary))
      .argument("<osds...>", OSDS, parseOsdList)
      .action((osds: readonly OsdId[], flags: ControllerFlags) =>
        runControllerCommand(flags, toCommand(osds)),
      );
  addListCommand("in", "mark OSDs in, so that they receive data", (osds) => ({
    type: "osdIn",
    osds,
  }));
  addListCommand("out", "mark OSDs out, migrating their data away", (osds) => ({
    type: "osdOut",
    osds,
  }));
  addListCommand("down", "mark OSDs down; a running OSD rejoins automatically", (osds) => ({
    type: "osdDown",
    osds,
  }));
  addListCommand("ok-to-stop", "check that stopping OSDs keeps all PGs available", (osds) => ({
    type: "osdOkToStop",
    osds,
  }));
  addListCommand(
    "safe-to-destroy",
    "check that destroying OSDs does not reduce durability",
    (osds) => ({
      type: "osdSafeToDestroy",
      osds,
    }),
  );
  const addWeightCommand = (
    name: string,
    { summary, what }: { readonly summary: string; readonly what: string },
    toCommand: (osd: OsdId, value: number) => ControllerCommand,
    addFlags = addControllerOptions,
  ): Command =>
    addFlags(subcommand(osd, name, summary))
      .argument("<osd>", OSD, parseOsd)
      .argument("<number>", what, parseNumber)
      .action((id: OsdId, value: number, flags: ControllerFlags) =>
        runControllerCommand(flags, toCommand(id, value)),
      );
  addWeightCommand(
    "reweight",
    { summary: "set an OSD's reweight factor", what: "value from 0 to 1" },
    (id, weight) => ({ type: "osdReweight", osd: id, weight }),
  );
  addWeightCommand(
    "primary-affinity",
    { summary: "set how likely an OSD is to be chosen as primary", what: "value from 0 to 1" },
    (id, affinity) => ({ type: "osdPrimaryAffinity", osd: id, affinity }),
  );
  addWeightCommand(
    "crush-reweight",
    { summary: "set an OSD's CRUSH weight", what: "CRUSH weight, usually the size in TiB" },
    (id, weight) => ({ type: "crushReweight", item: `osd.${id}`, weight }),
    addForceOptions,
  );
}

function registerLifecycle(osd: Command): void {
  addControllerOptions(subcommand(osd, "new", "allocate an OSD ID for a store UUID"))
    .argument("[uuid]", "store UUID (default: generated)")
    .option("--id <osd>", "allocate this OSD ID", parseOsd)
    .action((uuid: string | undefined, flags: ControllerFlags & { readonly id?: OsdId }) =>
      runControllerCommand(flags, { type: "osdNew", uuid: uuid ?? randomUUID(), osd: flags.id }),
    );
  const addDestructiveCommand = (
    name: string,
    summary: string,
    toCommand: (osd: OsdId, confirm: boolean) => ControllerCommand,
  ): Command =>
    addConfirmOption(addControllerOptions(subcommand(osd, name, summary)))
      .argument("<osd>", OSD, parseOsd)
      .action((id: OsdId, flags: ControllerFlags & ConfirmFlags) =>
        runControllerCommand(flags, toCommand(id, flags.yesIReallyMeanIt === true)),
      );
  addDestructiveCommand(
    "destroy",
    "destroy an OSD, keeping its ID and CRUSH location",
    (id, confirm) => ({
      type: "osdDestroy",
      osd: id,
      confirm,
    }),
  );
  addDestructiveCommand(
    "purge",
    "remove an OSD from the cluster map and the CRUSH map",
    (id, confirm) => ({
      type: "osdPurge",
      osd: id,
      confirm,
    }),
  );
  addDestructiveCommand("lost", "declare a down OSD's data permanently lost", (id, confirm) => ({
    type: "osdLost",
    osd: id,
    confirm,
  }));
}

interface RatioFlags extends ControllerFlags {
  readonly nearfull?: number;
  readonly backfillfull?: number;
  readonly full?: number;
}

function registerRatios(osd: Command): void {
  addControllerOptions(
    subcommand(osd, "set-ratios", "show or set the nearfull, backfillfull and full ratios"),
  )
    .option("--nearfull <ratio>", "disk usage at which a health warning is raised", parseNumber)
    .option("--backfillfull <ratio>", "disk usage at which backfill to an OSD stops", parseNumber)
    .option("--full <ratio>", "disk usage at which writes are rejected", parseNumber)
    .addHelpText("after", "\nWith no ratio option, prints the current ratios.")
    .action(async (flags: RatioFlags) => {
      const { nearfull, backfillfull, full } = flags;
      if ([nearfull, backfillfull, full].some((ratio) => ratio !== undefined)) {
        await runControllerCommand(flags, { type: "ratiosSet", nearfull, backfillfull, full });
        return;
      }
      await withMap(flags, async ({ ratios }) => {
        const fields = Object.entries(ratios).map(
          ([name, ratio]) => [name, String(ratio)] as const,
        );
        await print(flags, { value: () => ratios, lines: () => formatFields(fields) });
      });
    });
}
