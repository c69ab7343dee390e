/**
 * Compares the upmap balancer with osdmaptool's on the same maps: OSDs within one PG of their
 * target, upmap items used, and run time. osdmaptool's time includes about 20 ms to read the map.
 */
import { spawnSync } from "node:child_process";
import { balanceUpmaps } from "../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../cluster/balancer/upmap-changes.ts";
import { poolId } from "../../cluster/base/ids.ts";
import { pgEntries } from "../../cluster/map/pg-table.ts";
import type { PlacementMap } from "../../cluster/map/placement.ts";
import {
  buildPlacementMap,
  countsOf,
  NARROW_RULES,
  pool,
  RULES,
  type Tree,
} from "../../test/cluster/map/placement-fixture.ts";
import { Osdmaptool, parseUpmapCommands } from "../../test/harness/osdmaptool.ts";
import { median } from "../placement/statistics.ts";
import { type Bench, type Measurement, type Scale, summarize, timed } from "../support/bench.ts";

interface Topology {
  readonly name: string;
  readonly tree: Tree;
  /** Defaults to one replica per host. */
  readonly steps?: readonly string[];
  readonly size?: number;
  /** PG count of each pool. Defaults to one pool of 3,200 PGs. */
  readonly pgNums?: readonly number[];
}

const HUNDRED_OSDS = { racks: 1, hosts: 10, osds: 10 };

const TOPOLOGIES: readonly Topology[] = [
  { name: "100 equal OSDs", tree: HUNDRED_OSDS },
  { name: "5 racks for 3 replicas", tree: { racks: 5, hosts: 4, osds: 5 }, steps: RULES.rack },
  { name: "weights 1 to 3", tree: { ...HUNDRED_OSDS, weightOf: (osd) => 1 + (osd % 3) } },
  {
    name: "hosts of different weights",
    tree: { ...HUNDRED_OSDS, weightOf: (osd) => 1 + (Math.floor(osd / 10) % 4) / 2 },
  },
  {
    name: "one of two device classes",
    tree: { racks: 4, hosts: 5, osds: 10, classOf: (osd) => (osd % 2 === 0 ? "hdd" : "ssd") },
    steps: NARROW_RULES.ssd,
  },
  {
    name: "two hosts in each of two racks",
    tree: { racks: 4, hosts: 5, osds: 5 },
    steps: RULES.twoByTwo,
    size: 4,
    pgNums: [1600],
  },
  { name: "five pools", tree: HUNDRED_OSDS, pgNums: [1024, 1024, 512, 512, 128] },
];

const TINY: readonly Topology[] = [
  { name: "8 OSDs", tree: { racks: 1, hosts: 4, osds: 2 }, pgNums: [32] },
];

const ROUNDS = { full: 5, tiny: 1 } as const;

export const upmapBench: Bench = {
  name: "upmap",
  about: "the upmap balancer: balance, items and time; compared with osdmaptool",
  async run(scale, progress) {
    const hasOsdmaptool =
      scale === "full" && spawnSync("osdmaptool", ["--help"]).error === undefined;
    const tool = hasOsdmaptool ? new Osdmaptool() : undefined;
    try {
      return (scale === "full" ? TOPOLOGIES : TINY).flatMap((topology) => {
        progress(topology.name);
        return measure(topology, scale, tool);
      });
    } finally {
      tool?.close();
    }
  },
};

/** Result of one balancer run. */
interface Round {
  readonly ms: number;
  readonly items: number;
  readonly inRange: number;
}

function measure(topology: Topology, scale: Scale, tool: Osdmaptool | undefined): Measurement[] {
  const { name, tree, steps = RULES.host, size = 3, pgNums = [3200] } = topology;
  const pools = pgNums.map((pgNum, index) => pool({ id: poolId(1 + index), pgNum, size }));
  const map = buildPlacementMap(tree, { steps, pools });
  tool?.setPlacementMap(map);
  const kelpRounds: Round[] = [];
  const toolRounds: Round[] = [];
  for (let round = 0; round < ROUNDS[scale]; round += 1) {
    const kelp = timed(() => balanceUpmaps(map));
    kelpRounds.push(toRound(topology, kelp.ms, withUpmapChanges(map, kelp.result.changes)));
    if (tool === undefined) continue;
    const peer = timed(() => tool.balance());
    const pgUpmapItems = parseUpmapCommands(peer.result.commands);
    toolRounds.push(toRound(topology, peer.ms, { ...map, pgUpmapItems }));
  }
  const results = [
    ...toMeasurements(`${name}, kelp`, kelpRounds),
    ...toMeasurements(`${name}, osdmaptool`, toolRounds),
  ];
  if (toolRounds.length === 0) return results;
  // The item count is only comparable if osdmaptool balanced at least as well.
  const isEquallyBalanced = medianOf(toolRounds, "inRange") >= medianOf(kelpRounds, "inRange");
  const ratio = (what: string, figure: keyof Round): Measurement => ({
    what: `${name}, ${what}, osdmaptool / Kelp`,
    value: medianOf(toolRounds, figure) / medianOf(kelpRounds, figure),
    unit: "x",
    ...((isEquallyBalanced || figure === "ms") && { atLeast: 1 }),
  });
  return [...results, ratio("items", "items"), ratio("time", "ms")];
}

function medianOf(rounds: readonly Round[], figure: keyof Round): number {
  return median(rounds.map((round) => round[figure]));
}

function toRound(topology: Topology, ms: number, after: PlacementMap): Round {
  const items = [...pgEntries(after.pgUpmapItems)].reduce(
    (sum, [, pairs]) => sum + pairs.length,
    0,
  );
  return { ms, items, inRange: percentInRange(topology, after) };
}

/** Returns the percentage of OSDs that are less than one PG away from their target. */
function percentInRange({ tree, steps }: Topology, map: PlacementMap): number {
  const { weightOf = () => 1, classOf = () => "ssd" } = tree;
  const isChosen = (osd: number): boolean => steps !== NARROW_RULES.ssd || classOf(osd) === "ssd";
  const weights = map.osds.map((_, osd) => (isChosen(osd) ? weightOf(osd) : 0));
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  const deviations = new Float64Array(weights.length);
  for (const { id, pgNum, size } of map.pools.values()) {
    for (const [osd, count] of countsOf(map, id).entries()) {
      const share = ((weights[osd] ?? 0) * pgNum * size) / total;
      deviations[osd] = (deviations[osd] ?? 0) + count - share;
    }
  }
  const near = deviations.filter((deviation) => Math.abs(deviation) < 1);
  return (100 * near.length) / deviations.length;
}

function toMeasurements(what: string, rounds: readonly Round[]): Measurement[] {
  if (rounds.length === 0) return [];
  const row = (name: string, unit: string, field: keyof Round): Measurement => ({
    what: `${what}, ${name}`,
    ...summarize(rounds.map((round) => round[field])),
    unit,
  });
  return [
    row("OSDs within 1 PG of target", "%", "inRange"),
    row("upmap items", "items", "items"),
    row("time", "ms", "ms"),
  ];
}
