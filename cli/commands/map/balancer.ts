/** `kelp pg balancer`: reports the balancer's settings and the PG distribution. */

import type { Command } from "@commander-js/extra-typings";
import { listPools, type PoolEntry } from "../../../admin/view/pools.ts";
import { CONFIG_TABLES, resolveSettings } from "../../../admin/view/settings.ts";
import { addTargets } from "../../../cluster/balancer/targets.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { listCentralConfig } from "../../../cluster/coordination/central-config.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { PoolMappings } from "../../../cluster/map/placement.ts";
import {
  analyzeRule,
  type RuleBlock,
  type RuleConstraints,
} from "../../../cluster/map/rule-constraints.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { print, terminalOptions } from "../../output/output.ts";
import {
  formatFields,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";

export interface Distribution {
  /**
   * Largest excess over an OSD's target PG count. `below` is the largest shortfall, and `deviation`
   * is the standard deviation; all are in PGs.
   */
  readonly above: number;
  readonly below: number;
  readonly deviation: number;
}

export interface PoolDistribution {
  readonly pool: PoolId;
  readonly name: string;
  readonly pgNum: number;
  /** Number of OSDs eligible for the pool's PGs. */
  readonly osdCount: number;
  readonly upmapCount: number;
  /** Distribution before upmaps. Undefined if the balancer does not support the pool's rule. */
  readonly crush?: Distribution;
  readonly upmapped?: Distribution;
}

/** Measures how evenly each pool's PGs are distributed over its OSDs, before and after upmaps. */
export function measureDistributions(map: OsdMap): PoolDistribution[] {
  return listPools(map).map((pool) => measurePool(map, pool));
}

function measurePool(map: OsdMap, { pool: id, name, pgNum, size }: PoolEntry): PoolDistribution {
  const placement = placementOf(map);
  const ruleId = placement.ruleIdOf(id);
  const reweights = placement.map.osds.map(({ exists, up, weight }) => (exists && up ? weight : 0));
  const constraints =
    ruleId === undefined ? undefined : analyzeRule(map.crush, ruleId, { size, reweights });
  const upmapCount = (map.pgUpmap.get(id)?.size ?? 0) + (map.pgUpmapItems.get(id)?.size ?? 0);
  const base = { pool: id, name, pgNum, upmapCount };
  if (constraints === undefined) return { ...base, osdCount: 0 };
  const isEligible = reweights.map((_, osd) => hasWeight(constraints, osd));
  return {
    ...base,
    osdCount: isEligible.filter(Boolean).length,
    crush: measureStage(placement.mapPool(id, "raw"), constraints, isEligible),
    upmapped: measureStage(placement.mapPool(id, "upmap"), constraints, isEligible),
  };
}

function hasWeight({ blocks }: RuleConstraints, osd: number): boolean {
  return blocks.some(({ weights }) => (weights[osd] ?? 0) > 0);
}

/**
 * Computes targets the way the balancer does: from the replicas on eligible OSDs only, so PGs on a
 * down OSD do not raise the other OSDs' targets. `isEligible` is indexed by OSD ID.
 */
function measureStage(
  { osds, size, primaries }: PoolMappings,
  constraints: RuleConstraints,
  isEligible: readonly boolean[],
): Distribution {
  const counts = new Float64Array(isEligible.length);
  const positions = new Map<RuleBlock, number>();
  for (const [slot, osd] of osds.entries()) {
    const block = constraints.blockAt[slot % size];
    if (block === undefined || isEligible[osd] !== true) continue;
    counts[osd] = (counts[osd] ?? 0) + 1;
    positions.set(block, (positions.get(block) ?? 0) + 1);
  }
  const targets = new Float64Array(isEligible.length);
  for (const [block, count] of positions) {
    addTargets(targets, block, {
      pgCount: primaries.length,
      positions: count,
      limitsRounding: true,
    });
  }
  return compareToTargets(targets, counts, isEligible);
}

function compareToTargets(
  targets: Float64Array,
  counts: Float64Array,
  isEligible: readonly boolean[],
): Distribution {
  let [above, below, squares, osds] = [0, 0, 0, 0];
  for (const [osd, eligible] of isEligible.entries()) {
    if (!eligible) continue;
    const excess = (counts[osd] ?? 0) - (targets[osd] ?? 0);
    above = Math.max(above, excess);
    below = Math.max(below, -excess);
    squares += excess * excess;
    osds += 1;
  }
  return { above, below, deviation: osds === 0 ? 0 : Math.sqrt(squares / osds) };
}

export function formatDistributions(
  distributions: readonly PoolDistribution[],
  options: TableOptions = {},
): string[] {
  return tabulate(distributions, options, [
    textColumn("POOL", (pool) => pool.name),
    numberColumn("PGS", (pool) => pool.pgNum),
    numberColumn("OSDS", (pool) => pool.osdCount),
    numberColumn("UPMAPS", (pool) => pool.upmapCount),
    numberColumn("BY CRUSH", (pool) => formatRange(pool.crush)),
    numberColumn("STDDEV", (pool) => pool.crush?.deviation.toFixed(2) ?? "?"),
    numberColumn("WITH UPMAPS", (pool) => formatRange(pool.upmapped)),
    numberColumn("STDDEV", (pool) => pool.upmapped?.deviation.toFixed(2) ?? "?"),
  ]);
}

function formatRange(range: Distribution | undefined): string {
  return range ? `${signed("-", range.below)}..${signed("+", range.above)}` : "?";
}

/** Omits the sign for zero. */
function signed(sign: string, count: number): string {
  const text = count.toFixed(1);
  return text === "0.0" ? text : `${sign}${text}`;
}

const DAEMON_TYPE = "controller";
const SETTING = "balancer";
const PAUSING_FLAGS = ["norebalance", "nobackfill"] as const;
const SHOWN_SETTINGS = [SETTING, "balancer-interval", "max-misplaced-ratio"];

export function registerBalancer(parent: Command): void {
  addQueryOptions(
    subcommand(parent, "balancer", "show the balancer's state and each pool's PG distribution"),
  )
    .description(
      "Show the state of the balancer, which evens out the number of PGs per OSD using upmaps. " +
        "To disable it, run kelp config set controller balancer off.",
    )
    .addHelpText(
      "after",
      "\nBY CRUSH and WITH UPMAPS show how far the emptiest and the fullest OSD are from\n" +
        "their target PG count, before and after upmaps are applied.",
    )
    .action((flags) =>
      withMap(flags, async (map, { client }) => {
        const entries = await listCentralConfig(client);
        const all = resolveSettings(CONFIG_TABLES.controller, entries, DAEMON_TYPE);
        const settings = all.filter(({ name }) => SHOWN_SETTINGS.includes(name));
        const pausingFlags = PAUSING_FLAGS.filter((name) => map.flags.has(name));
        const pools = measureDistributions(map);
        await print(flags, { settings, flags: pausingFlags, pools }, () => [
          ...formatFields([
            ...settings.map(({ name, value, source }) => [name, `${value} (${source})`] as const),
            ...pausingFlags.map((name) => ["flag", `${name} is set: balancing is paused`] as const),
          ]),
          "\n",
          ...formatDistributions(pools, terminalOptions()),
        ]);
      }),
    );
}
