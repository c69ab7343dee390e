/**
 * `kelp bench placement`: compares placement algorithms on a generated or user-supplied CRUSH map.
 */

import { appendFileSync } from "node:fs";
import { type Command, Option } from "@commander-js/extra-typings";
import { createCephScheme } from "../../../bench/placement/ceph-scheme.ts";
import { requireCephTool } from "../../../bench/placement/ceph-tool.ts";
import {
  analyzeRule,
  type Cluster,
  createCluster,
  requireDevices,
} from "../../../bench/placement/cluster.ts";
import { compareWithCrushtool } from "../../../bench/placement/crushtool.ts";
import { measurePlacement, type Step, schemesFor } from "../../../bench/placement/measure.ts";
import type { PlacementReport, PlacementResults } from "../../../bench/placement/report.ts";
import { catchCrushError, type Scheme } from "../../../bench/placement/scheme.ts";
import {
  buildMap,
  DEFAULT_SIZE,
  DOMAINS,
  RULE_ID,
  WEIGHTS,
} from "../../../bench/placement/topology.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { findIdByName } from "../../../crush/map/map-draft.ts";
import type { CrushMap } from "../../../crush/map/types.ts";
import { readMapFile, withFile, writeOutput } from "../../args/map-file.ts";
import { collect, integerParser, parseErasure } from "../../args/parsers.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { subcommand } from "../../args/subcommand.ts";
import { Progress } from "../../output/progress.ts";
import { loadScheme } from "./custom-scheme.ts";
import { formatHtmlReport } from "./html-report.ts";
import { registerS3Bench } from "./s3.ts";
import { formatReport } from "./text-report.ts";

/** Maximum cluster size. Rendezvous hashing visits every device for every PG and gets too slow. */
const MAX_DEVICES = 100_000;
const MAX_PGS = 2 ** 20;
const MAX_REPLICAS = 16;
const MAX_TRIALS = 100;
const MAX_SEED = 2 ** 31 - 1;

const PEER_RUN = { mappingCount: 200_000, roundCount: 5 } as const;

export function registerBench(program: Command): void {
  const bench = subcommand(program, "bench", "benchmark an S3 server or data placement");
  registerS3Bench(bench);
  declarePlacement(bench).action(benchPlacement);
}

type PlacementFlags = FlagsOf<typeof declarePlacement>;

function declarePlacement(bench: Command) {
  return subcommand(bench, "placement", "compare CRUSH with other placement algorithms")
    .description(
      "Place the PGs of one pool with CRUSH, with Kelp's planner, and with rendezvous, ring " +
        "and jump hashing. Compares costs, balance, data movement and the risk of data loss.",
    )
    .option("--racks <n>", "number of racks", integerParser(MAX_DEVICES), DEFAULT_SIZE.racks)
    .option("--hosts <n>", "hosts per rack", integerParser(MAX_DEVICES), DEFAULT_SIZE.hosts)
    .option("--osds <n>", "OSDs per host", integerParser(MAX_DEVICES), DEFAULT_SIZE.osds)
    .addOption(new Option("--weights <kind>", "OSD weights").choices(WEIGHTS).default("equal"))
    .addOption(new Option("--domain <type>", "failure domain").choices(DOMAINS).default("host"))
    .addOption(
      new Option(
        "--map <file>",
        "use this CRUSH map (text or binary) instead of generating one",
      ).conflicts(["racks", "hosts", "osds", "weights", "domain"]),
    )
    .option("--rule <rule>", "name or ID of a rule in --map (default: the first supported rule)")
    .option("--replicas <n>", "replicas per PG", integerParser(MAX_REPLICAS), 3)
    .option("--pgs <n>", "number of PGs", integerParser(MAX_PGS), DEFAULT_SIZE.pgs)
    .option("--erasure <k+m>", "erasure code (default: 4+2 if it fits, or 2+1)", parseErasure)
    .option("--trials <n>", "items to average each change over", integerParser(MAX_TRIALS), 3)
    .option("--scheme <file>", "also run the scheme in this ES module (repeatable)", collect)
    .option("--all", "measure every CRUSH bucket algorithm and every kind of change")
    .option(
      "--seed <n>",
      "random seed for topology changes and uneven weights",
      integerParser(MAX_SEED),
      1,
    )
    .option("--json", "print the results as JSON")
    .option("--html <file>", "also write an HTML report with charts")
    .addOption(
      new Option("--peer [program]", "add Ceph's balancer, or time crushtool on the same map")
        .choices(["osdmaptool", "crushtool"])
        .preset("osdmaptool"),
    );
}

async function benchPlacement(flags: PlacementFlags): Promise<void> {
  const { cluster, name } = loadCluster(flags);
  // Fail before the measurements, which can take a minute.
  if (flags.peer === "crushtool") requireCephTool(flags.peer);
  const schemes = await loadSchemes(cluster, flags);
  if (flags.html !== undefined) requireWritable(flags.html);

  const header = { cluster: name, domain: domainName(cluster), seed: flags.seed };
  const report = { ...header, ...runMeasurements(cluster, schemes, flags) };
  if (flags.html !== undefined) writeOutput(flags.html, formatHtmlReport(report));
  const lines = flags.json
    ? [JSON.stringify(report, undefined, 2), "\n"]
    : formatReport(report, flags);
  process.stdout.write(lines.join(""));
}

async function loadSchemes(cluster: Cluster, flags: PlacementFlags): Promise<Scheme[]> {
  const schemes = schemesFor(cluster, !flags.all);
  if (flags.peer === "osdmaptool") schemes.splice(1, 0, createCephScheme());
  for (const file of flags.scheme ?? []) {
    const scheme = await loadScheme(file, cpuTimeMs);
    if (schemes.some(({ name }) => name.toLowerCase() === scheme.name.toLowerCase())) {
      throw usageError(`${file}: the name "${scheme.name}" is taken; export another "name"`);
    }
    // Most mistakes show in the first placement, so report them before measuring anything.
    scheme.createPlacement(cluster, { id: flags.seed, pgCount: flags.pgs });
    schemes.push(scheme);
  }
  return schemes;
}

function runMeasurements(
  cluster: Cluster,
  schemes: readonly Scheme[],
  { pgs: pgCount, trials: trialCount, seed, peer, erasure, all }: PlacementFlags,
): PlacementResults & Pick<PlacementReport, "peer"> {
  const progress = new Progress("placement", process.stderr);
  const roundCount = peer === "crushtool" ? PEER_RUN.roundCount : 0;
  let stepCount = 0;
  const show = ({ done, total, label }: Step): void => {
    stepCount = total;
    progress.show({ done, total: total + roundCount, label });
  };
  const showRound = (round: number): void => {
    const label = `${peer}: round ${round + 1} of ${roundCount}`;
    progress.show({ done: stepCount + round, total: stepCount + roundCount, label });
  };
  try {
    const hooks = { nowMs: cpuTimeMs, progress: show };
    const scenario = { cluster, pgCount, seed, erasure, trialCount, isBrief: !all };
    const figures = measurePlacement(scenario, hooks, schemes);
    if (peer !== "crushtool") return figures;
    return { ...figures, peer: compareWithCrushtool(cluster, PEER_RUN, showRound) };
  } finally {
    progress.clear();
  }
}

/** CPU time of this process. Unlike wall-clock time, it excludes other load on the machine. */
function cpuTimeMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

function loadCluster(flags: PlacementFlags): { cluster: Cluster; name: string } {
  const { map: file, rule, replicas, racks, hosts, osds, weights } = flags;
  if (file === undefined) {
    if (rule !== undefined) throw usageError("--rule requires --map");
    if (racks * hosts * osds > MAX_DEVICES) {
      throw usageError(`too many OSDs: the benchmark supports at most ${MAX_DEVICES}`);
    }
    const sizes = [
      formatQuantity(racks, "rack"),
      formatQuantity(hosts, "host"),
      formatQuantity(osds, "OSD"),
    ];
    const name = `${sizes.join(" x ")}, ${weights} weights`;
    return { name, cluster: createCluster(buildMap(flags), { ruleId: RULE_ID, replicas }) };
  }
  const map = readMapFile(file);
  const ruleIds = rule === undefined ? listRuleIds(map) : [resolveRuleId(map, rule)];
  const clusters = ruleIds.map((ruleId) =>
    catchCrushError(() => requireDevices(createCluster(map, { ruleId, replicas }))),
  );
  const cluster = clusters.find((each) => !(each instanceof CrushError));
  if (cluster === undefined || cluster instanceof CrushError) {
    const cause = clusters.find((each) => each instanceof CrushError);
    const reason = cause?.message ?? "the map has no rules";
    const advice = map.ruleNames.size > 1 ? `; the map's rules are ${ruleNames(map)}` : "";
    throw new OperationError("FAILED", `${file}: ${reason}${advice}`, { cause });
  }
  return { cluster, name: `${file}, rule ${map.ruleNames.get(cluster.ruleId) ?? cluster.ruleId}` };
}

function listRuleIds({ rules }: CrushMap): number[] {
  return [...rules.keys()].filter((id) => rules[id] !== undefined);
}

function resolveRuleId(map: CrushMap, rule: string): number {
  const id = findIdByName(map.ruleNames, rule) ?? Number(rule);
  if (map.rules[id] !== undefined) return id;
  throw usageError(`the map has no rule "${rule}"; rules: ${ruleNames(map) || "none"}`);
}

function ruleNames({ ruleNames: names }: CrushMap): string {
  return [...names.values()].join(", ");
}

function domainName({ map, ruleId }: Cluster): string {
  const { domainType } = analyzeRule(map, ruleId);
  return map.typeNames.get(domainType) ?? `type ${domainType}`;
}

/** Opens the file for appending, so that an earlier report survives until it is replaced. */
function requireWritable(file: string): void {
  withFile(file, () => appendFileSync(file, ""));
}
