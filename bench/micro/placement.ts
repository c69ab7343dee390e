/**
 * Mapping speed of the schemes in `kelp bench placement`, and straw2's balance and data movement.
 */

import { createCluster } from "../placement/cluster.ts";
import { measurePlacement } from "../placement/measure.ts";
import type { PlacementResults } from "../placement/report.ts";
import { buildMap, RULE_ID } from "../placement/topology.ts";
import type { Bench, Measurement } from "../support/bench.ts";

const SIZES = {
  full: { racks: 10, hosts: 10, osds: 10, pgCount: 65_536 },
  tiny: { racks: 2, hosts: 2, osds: 2, pgCount: 200 },
} as const;

export const placementBench: Bench = {
  name: "placement",
  about: "mapping rate, balance and movement of CRUSH's bucket algorithms and other schemes",
  async run(scale, progress) {
    const { pgCount, ...size } = SIZES[scale];
    const map = buildMap({ ...size, weights: "equal", domain: "host", seed: 1 });
    const cluster = createCluster(map, { ruleId: RULE_ID, replicas: 3 });
    const environment = {
      nowMs: () => process.cpuUsage().user / 1000,
      progress: ({ label }: { label: string }) => progress(label),
    };
    return measurementsOf(measurePlacement({ cluster, pgCount, seed: 1 }, environment));
  },
};

function measurementsOf({ schemes, changes, chance }: PlacementResults): Measurement[] {
  const rates = schemes.flatMap(({ name, mappingsPerSecond, simdMappingsPerSecond }) => [
    ...optional(`${name}, scalar`, mappingsPerSecond, "mappings/s"),
    ...optional(`${name}, vectorized`, simdMappingsPerSecond, "mappings/s"),
  ]);
  const [straw2] = schemes;
  const stddev = straw2?.balance?.stddev ?? 0;
  const minimum = changes.reduce((sum, change) => sum + change.least, 0);
  const moved = straw2?.changes.reduce((sum, change) => sum + (change.moved ?? 0), 0);
  return [
    ...rates,
    {
      what: "CRUSH: stddev of PGs per OSD / random placement",
      value: stddev / chance.stddev,
      unit: "x",
    },
    { what: "CRUSH: replicas moved / minimum", value: (moved ?? 0) / minimum, unit: "x" },
  ];
}

function optional(what: string, value: number | undefined, unit: string): Measurement[] {
  return value === undefined ? [] : [{ what, value, unit }];
}
