/**
 * `kelp crush`: the subcommands that work on map files. Options shared with Ceph's crushtool have
 * the same names and produce the same output.
 */

import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { changeMap } from "../../../admin/cluster/cluster.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { sanitize } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { readNodeLabel } from "../../../cluster/runtime/kubernetes.ts";
import { planHost } from "../../../controller/edit/crush-location.ts";
import { encodeBinary } from "../../../crush/format/binary.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { readMapFile, withFile, writeOutput } from "../../args/map-file.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { addForceOptions, withContext } from "../../connect/controller.ts";
import { printDryRun } from "../../output/impact.ts";
import { print, writeOut } from "../../output/output.ts";
import { registerCrushMap } from "./crush-map.ts";
import {
  deviceWeights,
  formatTestReport,
  formatWeights,
  type Range,
  type TestOptions,
} from "./test-report.ts";

const DEFAULT_X: Range = { min: 0, max: 1023 };
const MAP_FILE = "CRUSH map file, text or binary; - for standard input";

export function registerCrush(program: Command): void {
  const crush = subcommand(program, "crush", "edit and test CRUSH maps").description(
    "Edit the cluster's CRUSH map, which kelp osd tree shows. For other edits, change the text " +
      "from get-map and pass it to set-map. The convert and test commands work offline, on map " +
      "files in crushtool's formats.",
  );
  registerCrushMap(crush);
  registerAddHost(crush);
  registerConvert(crush);
  registerTest(crush);
}

function registerConvert(crush: Command): void {
  subcommand(crush, "convert", "convert a map file to binary or to text")
    .argument("<map>", MAP_FILE)
    .option("-o, --outfn <file>", "output file (default: text on standard output)")
    .option("--text", "write text instead of binary")
    .action(async (file, { outfn, text }) => {
      const map = readMapFile(file);
      if (outfn === undefined) await writeOut(process.stdout, [printText(map)]);
      else writeOutput(outfn, text ? printText(map) : withFile(file, () => encodeBinary(map)));
    });
}

function registerTest(crush: Command): void {
  declareTest(crush).action(async (flags) => {
    const map = readMapFile(flags.infn);
    const weights = deviceWeights(map, toWeightPairs(flags.weight ?? []));
    const options = testOptions(flags);
    if (options.showUtilizationAll) process.stderr.write(formatWeights(weights));
    await writeOut(process.stdout, formatTestReport(map, weights, options));
  });
}

type TestFlags = FlagsOf<typeof declareTest>;

function declareTest(crush: Command) {
  return subcommand(crush, "test", "run the rules of a map file, like crushtool --test")
    .description(
      "Map a range of inputs (x) with the rules of a map file. The output matches " +
        "`crushtool --test`.",
    )
    .requiredOption("-i, --infn <map>", MAP_FILE)
    .addOption(new Option("--test", "ignored; accepted for crushtool compatibility").hideHelp())
    .option("--min-x <x>", "first input; requires --max-x (default: 0)", parseInteger)
    .option("--max-x <x>", "last input; requires --min-x (default: 1023)", parseInteger)
    .option("--x <x>", "test a single input", parseInteger)
    .option("--min-rule <id>", "first rule to test; requires --max-rule", parseInteger)
    .option("--max-rule <id>", "last rule to test; requires --min-rule", parseInteger)
    .option("--rule <id>", "test a single rule", parseInteger)
    .option("--ruleset <id>", "test only the rules in this ruleset", parseInteger)
    .option(
      "--num-rep <n>",
      "number of replicas (default: every size that the rule allows)",
      parseReplicaCount,
    )
    .option("--pool-id <id>", "hash inputs with this pool ID", parseInteger)
    .option(
      "-w, --weight <device weight...>",
      "override the reweight of a device (0 to 1)",
      collectNumbers,
    )
    .option("--show-mappings", "print the devices chosen for each input")
    .option("--show-bad-mappings", "print mappings with too few devices")
    .option("--show-statistics", "count mappings by result size")
    .option("--show-utilization", "print the number of replicas on each device")
    .option("--show-utilization-all", "like --show-utilization, including empty devices");
}

function testOptions(flags: TestFlags): TestOptions {
  const show = {
    showMappings: flags.showMappings ?? false,
    showBadMappings: flags.showBadMappings ?? false,
    showStatistics: flags.showStatistics ?? false,
    showUtilization: flags.showUtilization ?? false,
    showUtilizationAll: flags.showUtilizationAll ?? false,
  };
  if (!Object.values(show).includes(true)) {
    throw usageError("nothing to print: pass at least one --show-* option");
  }
  return {
    ...show,
    x: toRange(flags.x, flags.minX, flags.maxX) ?? DEFAULT_X,
    rules: toRange(flags.rule, flags.minRule, flags.maxRule),
    ruleset: flags.ruleset,
    numRep: flags.numRep === undefined || flags.numRep < 0 ? undefined : flags.numRep,
    poolId: flags.poolId,
  };
}

/** Like crushtool, ignores a range with a missing or negative bound. */
function toRange(only = -1, min = -1, max = -1): Range | undefined {
  if (only >= 0) return { min: only, max: only };
  return min >= 0 && max >= 0 ? { min, max } : undefined;
}

function parseInteger(text: string): number {
  if (/^-?\d+$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw new InvalidArgumentError("Expected an integer.");
}

/** Maximum --num-rep, which bounds the result buffer allocated for each mapping. */
const MAX_REPLICAS = 4096;

function parseReplicaCount(text: string): number {
  const count = parseInteger(text);
  if (count <= MAX_REPLICAS) return count;
  throw new InvalidArgumentError(`Expected at most ${MAX_REPLICAS}.`);
}

/** Parser for a variadic option. Commander calls it once per value. */
function collectNumbers(text: string, previous: readonly number[] = []): number[] {
  if (text.trim() !== "" && Number.isFinite(Number(text))) return [...previous, Number(text)];
  throw new InvalidArgumentError("Expected a number.");
}

function toWeightPairs(list: readonly number[]): [device: number, weight: number][] {
  if (list.length % 2 !== 0) {
    throw usageError("--weight requires a device and a weight, e.g. --weight 3 0.5");
  }
  const result: [number, number][] = [];
  for (let index = 0; index < list.length; index += 2) {
    result.push([list[index] ?? 0, list[index + 1] ?? 0]);
  }
  return result;
}

function registerAddHost(crush: Command): void {
  const labelHelp = "in a Kubernetes pod: take the zone from this label of the host's Node, if set";
  addForceOptions(subcommand(crush, "add-host", "place a host in a rack or zone"))
    .description(
      "Add a host bucket and its rack or zone to the CRUSH map, unless they exist. A host " +
        "directly in the default root or in another bucket of that type moves. A host in any " +
        "other bucket stays there. Can safely run before every start of an OSD.",
    )
    .argument("<host>", "host name, as in kelp osd run --host")
    .option("--zone <name>", "zone of the host")
    .addOption(new Option("--zone-label <label>", labelHelp).conflicts("zone"))
    .addOption(new Option("--rack <name>", "rack of the host").conflicts(["zone", "zoneLabel"]))
    .action(async (host, flags) => {
      const { zoneLabel, rack, force } = flags;
      const zone = zoneLabel === undefined ? flags.zone : await readNodeLabel(host, zoneLabel);
      await withContext(flags, async (context) => {
        const { crush } = await context.map();
        const commands = planHost(crush, host, rack === undefined ? "zone" : "rack", rack ?? zone);
        if (flags.dryRun === true) {
          await printDryRun(flags, await context.preview({ commands, force }));
          return;
        }
        const results: { readonly epoch: number; readonly text: string }[] = [];
        for (const command of commands) {
          const { epoch, text } = await runOperation(context, changeMap, { command, force });
          results.push({ epoch, text });
        }
        const lines = results.map(({ epoch, text }) => `epoch ${epoch}: ${sanitize(text)}\n`);
        await print(flags, results, () => lines);
      });
    });
}
