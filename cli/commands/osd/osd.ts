/** `kelp osd`: runs, inspects and manages OSDs. */

import { Argument, type Command } from "@commander-js/extra-typings";
import { controlOsd, locateOsd, unknownOsdError } from "../../../admin/cluster/osds.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import type { OsdAction } from "../../../admin/view/schemas.ts";
import { formatDecimalWeight } from "../../../cluster/base/format.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Command as ControllerCommand } from "../../../cluster/message/command.ts";
import { shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import type { CrushMap } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { parseNumber, parseOsd, parseOsdList } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addControllerOptions,
  addForceOptions,
  executeOrPreview,
  perform,
  runControllerCommand,
  runControllerCommands,
  withContext,
} from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags, withMap } from "../../connect/coordinator.ts";
import { print, printList } from "../../output/output.ts";
import { type Cell, formatFields, type TableOptions } from "../../output/table.ts";
import { deviceClassOf } from "../crush/crush-items.ts";
import { registerOsdDirectory } from "./osd-directory.ts";
import { matchesFilters, OSD_FILTERS, osdIds, osdStatus, STATUS_STYLE } from "./osd-state.ts";
import { buildOsdTree, formatOsdTree } from "./osd-tree.ts";

const OSD = "OSD ID, e.g. 3 or osd.3";
const OSDS = "OSD IDs, e.g. 3 or osd.3";

export function registerOsd(program: Command): void {
  const osd = subcommand(program, "osd", "run, inspect and tune OSDs").description(
    "Run, inspect and tune object storage daemons (OSDs). To add, replace or remove one, use kelp disk. For their usage, see kelp df --osds.",
  );
  registerOsdDirectory(osd);
  registerOsdAgent(osd);
  registerListings(osd);
  registerStateCommands(osd);
  registerSet(osd);
  registerLifecycle(osd);
  registerRatios(osd);
}

function filterArgument() {
  return new Argument("[states...]", "show only OSDs in all of these states").choices(OSD_FILTERS);
}

function registerListings(osd: Command): void {
  addQueryOptions(subcommand(osd, "tree", "show the CRUSH hierarchy with OSD status"))
    .addArgument(filterArgument())
    .action((states, flags) =>
      withMap(flags, (map) => print(flags, buildOsdTree(map, states), formatOsdTree)),
    );
  addQueryOptions(subcommand(osd, "ls", "list OSD IDs"))
    .addArgument(filterArgument())
    .action((states, flags) =>
      withMap(flags, async (map) => {
        const ids = osdIds(map).filter((id) => matchesFilters(map, id, states));
        await printList(flags, ids);
      }),
    );
  addQueryOptions(subcommand(osd, "info", "show an OSD's entry in the cluster map"))
    .argument("<osd>", OSD, parseOsd)
    .action((id, flags) =>
      withMap(flags, async (map) => {
        const report = buildOsdReport(map, id);
        if (report === undefined) throw unknownOsdError(id);
        await print(flags, report, formatOsdReport);
      }),
    );
}

/** Subcommands whose only argument is a list of OSDs: name, controller command and summary. */
const OSD_LIST_COMMANDS = [
  ["in", "osdIn", "mark OSDs in, so that they receive data"],
  ["out", "osdOut", "mark OSDs out, migrating their data away"],
  ["down", "osdDown", "mark OSDs down; a running OSD rejoins automatically"],
] as const;

/** Like OSD_LIST_COMMANDS, but these change nothing. */
const OSD_CHECK_COMMANDS = [
  ["ok-to-stop", "osdOkToStop", "check that stopping OSDs keeps all PGs available"],
  ["safe-to-destroy", "osdSafeToDestroy", "check that destroying OSDs does not reduce durability"],
] as const;

function registerStateCommands(osd: Command): void {
  for (const [name, type, summary] of OSD_LIST_COMMANDS) {
    (type === "osdDown" ? addChangeOptions : addForceOptions)(subcommand(osd, name, summary))
      .argument("<osds...>", OSDS, parseOsdList)
      .action((osds, flags) => runControllerCommand(flags, { type, osds }));
  }
  for (const [name, type, summary] of OSD_CHECK_COMMANDS) {
    addControllerOptions(subcommand(osd, name, summary))
      .argument("<osds...>", OSDS, parseOsdList)
      .action((osds, flags) => runControllerCommand(flags, { type, osds }));
  }
}

function declareSet(osd: Command) {
  return addForceOptions(subcommand(osd, "set", "change the weights or the device class of OSDs"))
    .argument("<osds...>", OSDS, parseOsdList)
    .option("--weight <n>", "CRUSH weight, usually the size in TiB", parseNumber)
    .option("--reweight <n>", "share of its data that the OSD keeps, from 0 to 1", parseNumber)
    .option("--primary-affinity <n>", "chance of being a primary, from 0 to 1", parseNumber)
    .option("--class <name>", 'device class, e.g. ssd; "" removes it')
    .addHelpText("after", "\nPrints one line per change, also with --json.");
}

function registerSet(osd: Command): void {
  declareSet(osd).action((ids, flags) => {
    const osds = [...new Set(ids)];
    const weights = osds.flatMap((id) => planWeights(id, flags));
    if (weights.length === 0 && flags.class === undefined)
      throw usageError("nothing to change; pass an option such as --reweight or --class");
    return withContext(flags, async (context) => {
      const { crush } = await context.map();
      const classes = flags.class === undefined ? [] : planClass(crush, osds, flags.class);
      await runControllerCommands(context, flags, [...classes, ...weights]);
    });
  });
}

function planWeights(osd: OsdId, flags: FlagsOf<typeof declareSet>): ControllerCommand[] {
  const { weight, reweight, primaryAffinity: affinity } = flags;
  const commands: ControllerCommand[] = [];
  if (weight !== undefined) commands.push({ type: "crushReweight", item: `osd.${osd}`, weight });
  if (reweight !== undefined) commands.push({ type: "osdReweight", osd, weight: reweight });
  if (affinity !== undefined) commands.push({ type: "osdPrimaryAffinity", osd, affinity });
  return commands;
}

/** The controller never overwrites a class. Removing it first checks the rules that depend on it. */
function planClass(crush: CrushMap, osds: OsdId[], deviceClass: string): ControllerCommand[] {
  if (deviceClass === "") return [{ type: "crushRemoveDeviceClass", osds }];
  const set = { type: "crushSetDeviceClass", osds, deviceClass } as const;
  const others = osds.filter((osd) => (deviceClassOf(crush, osd) ?? deviceClass) !== deviceClass);
  return others.length === 0 ? [set] : [{ type: "crushRemoveDeviceClass", osds: others }, set];
}

function registerLifecycle(osd: Command): void {
  const addCommand = (name: string, summary: string) =>
    addConfirmOption(addChangeOptions(subcommand(osd, name, summary))).argument(
      "<osd>",
      OSD,
      parseOsd,
    );
  addCommand("destroy", "give up a down OSD without waiting for its data to be rebuilt")
    .option("--purge", "also free its ID and CRUSH location, which otherwise stay for a new store")
    .action((id, flags) => {
      const type = flags.purge ? "osdPurge" : "osdDestroy";
      return runControllerCommand(flags, { type, osd: id, confirm: flags.yes === true });
    });
  addCommand("lost", "declare a down OSD's data permanently lost").action((id, flags) =>
    runControllerCommand(flags, { type: "osdLost", osd: id, confirm: flags.yes === true }),
  );
}

function registerRatios(osd: Command): void {
  addChangeOptions(
    subcommand(osd, "set-ratios", "show or set the nearfull, backfillfull and full ratios"),
  )
    .option("--nearfull <ratio>", "disk usage at which a health warning is raised", parseNumber)
    .option("--backfillfull <ratio>", "disk usage at which backfill to an OSD stops", parseNumber)
    .option("--full <ratio>", "disk usage at which writes are rejected", parseNumber)
    .addHelpText("after", "\nWith no ratio option, prints the current ratios.")
    .action(async (flags) => {
      const { nearfull, backfillfull, full } = flags;
      if ([nearfull, backfillfull, full].some((ratio) => ratio !== undefined)) {
        await runControllerCommand(flags, { type: "ratiosSet", nearfull, backfillfull, full });
        return;
      }
      await withMap(flags, async ({ ratios }) => {
        const fields = Object.entries(ratios).map(
          ([name, ratio]) => [name, String(ratio)] as const,
        );
        await print(flags, ratios, () => formatFields(fields));
      });
    });
}

const PROCESS_HELP = `
Works on OSDs that an agent runs. A stopped or killed OSD stays down until
kelp osd start. Prints one line per OSD, also with --json.`;

const CORRUPT_HELP = `
Works on OSDs started by kelp up. Stops the OSD, changes one stored byte of one
object and restarts the OSD. A deep scrub then marks the PG inconsistent, and a
second one repairs it. Requires a clean cluster, and three replicas or two
parity fragments.`;

function registerOsdAgent(osd: Command): void {
  const addCommand = (action: OsdAction, summary: string): void => {
    // `start` has no --dry-run: only peering can determine which writes the OSD has missed.
    const addFlags: typeof addChangeOptions =
      action === "start" ? addQueryOptions : addChangeOptions;
    addFlags(subcommand(osd, action, summary))
      .argument("<osds...>", OSDS, parseOsdList)
      .addHelpText("after", PROCESS_HELP)
      .action((ids, flags) =>
        withContext(flags, async (context) => {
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
  addQueryOptions(subcommand(osd, "corrupt", "corrupt one object replica, to demonstrate scrub"))
    .argument("<osd>", OSD, parseOsd)
    .addHelpText("after", CORRUPT_HELP)
    .action(async (id, flags) =>
      printResult(flags, await perform(flags, controlOsd, { osd: id, action: "corrupt" })),
    );
}

function printResult(flags: MapFlags, result: { readonly text: string }): Promise<void> {
  return print(flags, result, ({ text }) => [`${text}\n`]);
}

interface OsdReport extends OsdInfo {
  readonly osd: OsdId;
  readonly status: string;
  readonly in: boolean;
  /** Decimal weight, not 16.16 fixed point. */
  readonly reweight: number;
  readonly primaryAffinity: number;
  readonly isSlow: boolean;
  readonly crushWeight: number;
  readonly deviceClass: string;
  /** CRUSH location, from the root down. */
  readonly location: readonly { readonly type: string; readonly name: string }[];
}

/** Returns undefined if the OSD does not exist. */
export function buildOsdReport(map: OsdMap, osd: OsdId): OsdReport | undefined {
  const info = map.osds.get(osd);
  const weights = map.reweights.get(osd);
  if (info === undefined || weights === undefined) return undefined;
  const { crush } = map;
  const { weight = 0, location } = findCrushLocation(crush, osd);
  return {
    osd,
    ...info,
    status: osdStatus(info),
    in: weights.weight > 0,
    reweight: weights.weight / WEIGHT_ONE,
    primaryAffinity: weights.primaryAffinity / WEIGHT_ONE,
    isSlow: map.slowOsds.has(osd),
    crushWeight: weight / WEIGHT_ONE,
    deviceClass: deviceClassOf(crush, osd) ?? "",
    location,
  };
}

export function formatOsdReport(report: OsdReport, options: TableOptions = {}): string[] {
  const { location, cleanFrom, cleanTo, lostAt, fullness } = report;
  const style = STATUS_STYLE[osdStatus(report)];
  const position = location.map(({ type, name }) => `${type}=${name}`).join(" ");
  const override = report.isSlow ? " (0 while its disk is slow)" : "";
  const fields: [string, Cell][] = [
    ["osd", String(report.osd)],
    ["status", { text: `${report.status}, ${report.in ? "in" : "out"}`, style }],
    ["location", position === "" ? "none (an OSD gets one when it starts)" : position],
    ["class", report.deviceClass],
    ["crush weight", formatDecimalWeight(report.crushWeight)],
    ["reweight", formatDecimalWeight(report.reweight)],
    ["primary affinity", formatDecimalWeight(report.primaryAffinity) + override],
    ["fullness", fullness],
    ["host", report.host],
    ["address", report.address],
    ["heartbeats", report.heartbeatAddress],
    ["version", report.version],
    ["uuid", report.uuid],
    ["created", formatEpoch(report.born)],
    ["up from", formatEpoch(report.upFrom)],
    ["up thru", formatEpoch(report.upThru)],
    ["down at", formatEpoch(report.downAt)],
    ...(cleanTo > 0
      ? [["last clean run", `epochs ${cleanFrom} to ${cleanTo}`] satisfies [string, Cell]]
      : []),
    ...(lostAt > 0 ? [["lost at", formatEpoch(lostAt)] satisfies [string, Cell]] : []),
  ];
  return formatFields(
    fields.map(([name, value]) => [name, value === "" ? "-" : value]),
    options,
  );
}

function formatEpoch(epoch: number): string {
  return epoch === 0 ? "never" : `epoch ${epoch}`;
}

/**
 * Finds the OSD's CRUSH location and weight, following the first parent and ignoring shadow trees.
 */
function findCrushLocation(
  crush: CrushMap,
  osd: OsdId,
): { readonly weight: number | undefined; readonly location: OsdReport["location"] } {
  const location: { type: string; name: string }[] = [];
  let weight: number | undefined;
  let item: number = osd;
  const shadows = shadowIdsOf(crush);
  const trees = crush.buckets.filter((bucket) => bucket !== undefined && !shadows.has(bucket.id));
  for (;;) {
    const parent = trees.find((bucket) => bucket?.items.includes(item) === true);
    if (parent === undefined || location.length > crush.buckets.length) break;
    weight ??= itemWeightsOf(parent)[parent.items.indexOf(item)];
    location.unshift({
      type: crush.typeNames.get(parent.type) ?? `type${parent.type}`,
      name: crush.itemNames.get(parent.id) ?? String(parent.id),
    });
    item = parent.id;
  }
  return { weight, location };
}
