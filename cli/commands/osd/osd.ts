/** `kelp osd`: runs, inspects and manages OSDs. */

import { randomUUID } from "node:crypto";
import { Argument, type Command } from "@commander-js/extra-typings";
import { controlOsd, locateOsd, storeUsage, unknownOsdError } from "../../../admin/cluster/osds.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import type { OsdAction } from "../../../admin/view/schemas.ts";
import { formatBytes, formatDecimalWeight, formatPercent } from "../../../cluster/base/format.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { OsdDf, OsdDfRow } from "../../../cluster/message/query.ts";
import { shadowIdsOf } from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import type { CrushMap } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { parseNumber, parseOsd, parseOsdList } from "../../args/parsers.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addControllerOptions,
  addForceOptions,
  executeOrPreview,
  perform,
  runControllerCommand,
  withContext,
} from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags, withMap } from "../../connect/coordinator.ts";
import { print, printList } from "../../output/output.ts";
import {
  type Cell,
  type Column,
  formatFields,
  formatTable,
  numberColumn,
  RIGHT,
  type TableOptions,
  tabulate,
} from "../../output/table.ts";
import { deviceClassOf } from "../crush/crush-items.ts";
import { METADATA_DISK_OPTION, runAdd, runRemove } from "./disk.ts";
import { registerOsdDirectory } from "./osd-directory.ts";
import { matchesFilters, OSD_FILTERS, osdIds, osdStatus, STATUS_STYLE } from "./osd-state.ts";
import { buildOsdTree, formatOsdTree } from "./osd-tree.ts";

const OSD = "OSD ID, e.g. 3 or osd.3";
const OSDS = "OSD IDs, e.g. 3 or osd.3";

export function registerOsd(program: Command): void {
  const osd = subcommand(program, "osd", "run, inspect, add and remove OSDs").description(
    "Run, inspect, add and remove object storage daemons (OSDs). To add, replace or remove a server's disks, use kelp disk.",
  );
  registerOsdDirectory(osd);
  registerOsdAgent(osd);
  registerOsdRemove(osd);
  registerListings(osd);
  registerStateAndWeightCommands(osd);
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
  addControllerOptions(subcommand(osd, "df", "show disk usage per OSD")).action((flags) =>
    withContext(flags, async (context) => {
      const { df } = await context.request({ type: "queryOsdDf" }, "osdDf");
      await print(flags, df, formatOsdDf);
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

/** Subcommands that require --yes: name, controller command and summary. */
const DESTRUCTIVE_COMMANDS = [
  ["destroy", "osdDestroy", "destroy an OSD, keeping its ID and CRUSH location"],
  ["purge", "osdPurge", "remove an OSD from the cluster map and the CRUSH map"],
  ["lost", "osdLost", "declare a down OSD's data permanently lost"],
] as const;

function registerStateAndWeightCommands(osd: Command): void {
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
  addForceOptions(subcommand(osd, "reweight", "set an OSD's reweight factor"))
    .argument("<osd>", OSD, parseOsd)
    .argument("<number>", "value from 0 to 1", parseNumber)
    .action((osd, weight, flags) =>
      runControllerCommand(flags, { type: "osdReweight", osd, weight }),
    );
  addChangeOptions(
    subcommand(osd, "primary-affinity", "set how likely an OSD is to be chosen as primary"),
  )
    .argument("<osd>", OSD, parseOsd)
    .argument("<number>", "value from 0 to 1", parseNumber)
    .action((osd, affinity, flags) =>
      runControllerCommand(flags, { type: "osdPrimaryAffinity", osd, affinity }),
    );
  addForceOptions(subcommand(osd, "crush-reweight", "set an OSD's CRUSH weight"))
    .argument("<osd>", OSD, parseOsd)
    .argument("<number>", "CRUSH weight, usually the size in TiB", parseNumber)
    .action((osd, weight, flags) =>
      runControllerCommand(flags, { type: "crushReweight", item: `osd.${osd}`, weight }),
    );
}

function registerLifecycle(osd: Command): void {
  addChangeOptions(subcommand(osd, "new", "allocate an OSD ID for a store UUID"))
    .argument("[uuid]", "store UUID (default: generated)")
    .option("--id <osd>", "allocate this OSD ID", parseOsd)
    .action((uuid, flags) =>
      runControllerCommand(flags, { type: "osdNew", uuid: uuid ?? randomUUID(), osd: flags.id }),
    );
  for (const [name, type, summary] of DESTRUCTIVE_COMMANDS) {
    addConfirmOption(addChangeOptions(subcommand(osd, name, summary)))
      .argument("<osd>", OSD, parseOsd)
      .action((id, flags) =>
        runControllerCommand(flags, { type, osd: id, confirm: flags.yes === true }),
      );
  }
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
  addConfirmOption(
    addChangeOptions(subcommand(osd, "add", "add an OSD to a host, or to the local cluster")),
  )
    .option("--host <name>", "CRUSH host, new or existing (default: has the fewest working OSDs)")
    .option("--disk <path>", "empty directory on that host; not for kelp up")
    .option(...METADATA_DISK_OPTION)
    .action(({ host, disk, metadataDisk, ...flags }) =>
      runAdd(flags, { host, disk, metadataDisk }),
    );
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

function registerOsdRemove(osd: Command): void {
  addChangeOptions(subcommand(osd, "rm", "permanently remove an OSD that is safe to destroy"))
    .argument("<osd>", OSD, parseOsd)
    .option("--drain", "first mark the OSD out and wait for its data to migrate")
    .option("--reduce-redundancy", "with --drain, fit the pools to the remaining OSDs")
    .addHelpText(
      "after",
      "\nIf an agent runs the OSD, this also kills the process and deletes its data.",
    )
    .action((id, { drain, reduceRedundancy, ...flags }) =>
      runRemove(flags, { osd: id, drain, reduceRedundancy }),
    );
}

const COLUMNS: readonly Column[] = [
  { title: "ID", ...RIGHT },
  { title: "CLASS" },
  { title: "WEIGHT", ...RIGHT },
  { title: "REWT", ...RIGHT },
  { title: "SIZE", ...RIGHT },
  { title: "USED", ...RIGHT },
  { title: "DATA", ...RIGHT },
  { title: "%USED", ...RIGHT },
  { title: "VAR", ...RIGHT },
  { title: "PGS", ...RIGHT },
  { title: "STATUS" },
];
const UNKNOWN = "-";

export function formatOsdDf(df: OsdDf, options: TableOptions = {}): string[] {
  const { rows, totalBytes, usedBytes, utilization, minVariance, maxVariance, deviation } = df;
  const sum: Cell[] = [
    "",
    "",
    "",
    "TOTAL",
    formatBytes(totalBytes),
    formatBytes(usedBytes),
    formatBytes(rows.reduce((bytes, row) => bytes + storeUsage(row), 0)),
    formatPercent(utilization),
  ];
  const spread = [
    `MIN/MAX VAR: ${minVariance.toFixed(2)}/${maxVariance.toFixed(2)}`,
    `STDDEV: ${(deviation * 100).toFixed(2)}`,
  ];
  return [
    ...formatTable(COLUMNS, [...rows.map(formatRow), sum], options),
    `${spread.join("  ")}\n`,
    ...formatMetadataDevices(rows, options),
  ];
}

function formatMetadataDevices(rows: readonly OsdDfRow[], options: TableOptions): string[] {
  const devices = rows.flatMap(({ osd, metadata }) => (metadata ? { osd, ...metadata } : []));
  const table = tabulate(devices, options, [
    numberColumn("ID", ({ osd }) => osd),
    numberColumn("SIZE", ({ totalBytes }) => formatBytes(totalBytes)),
    numberColumn("USED", ({ usedBytes }) => formatBytes(usedBytes)),
    numberColumn("%USED", ({ usedBytes, totalBytes }) => formatPercent(usedBytes / totalBytes)),
  ]);
  return devices.length === 0 ? [] : ["\n", "Metadata devices:\n", ...table];
}

function formatRow(row: OsdDfRow): Cell[] {
  // `isHeard` is true once the OSD has reported its statistics to the controller.
  const { totalBytes, usedBytes, isHeard, isUp } = row;
  const ifReported = (text: string): string => (isHeard ? text : UNKNOWN);
  return [
    String(row.osd),
    row.deviceClass,
    row.crushWeight.toFixed(3),
    row.reweight.toFixed(3),
    ifReported(formatBytes(totalBytes)),
    ifReported(formatBytes(usedBytes)),
    ifReported(formatBytes(storeUsage(row))),
    ifReported(formatPercent(row.utilization)),
    ifReported(row.variance.toFixed(2)),
    String(row.pgCount),
    isUp ? { text: "up", style: "good" } : { text: "down", style: "bad" },
  ];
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
    ["location", position === "" ? "none (set one with kelp crush add)" : position],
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
