/**
 * One seed of each scenario that stores data, with a short fault phase. Services run on the in-memory
 * cluster. The slow test files and .ci/run try whole seeds, and services on a full cluster.
 */
import { test } from "vitest";
import { capacity } from "./capacity/capacity.ts";
import { cluster } from "./cluster/cluster.ts";
import { runSeeds } from "./engine/seeds.ts";
import { erasureInMemory } from "./erasure/erasure.ts";
import { fileSystemsInMemory } from "./fs/file-systems.ts";
import { fileSystemSnapshots } from "./fs/snapshots.ts";
import { fileWrites } from "./fs/writes.ts";
import { gatewayInMemory } from "./gateway/gateway.ts";
import { history } from "./gateway/history/history.ts";
import { listings } from "./listings/listings.ts";
import { monitors } from "./monitor/monitors.ts";
import { plainSites, sites } from "./sites/sites.ts";
import { volumeHistory, volumesInMemory } from "./volumes/volumes.ts";

test.each([
  { scenario: monitors(), seed: 1, faultMs: 5_000 },
  { scenario: cluster(), seed: 3, faultMs: 3_000 },
  { scenario: cluster({ hasSplits: true }), seed: 3, faultMs: 3_000 },
  { scenario: erasureInMemory(), seed: 1, faultMs: 12_000 },
  { scenario: listings(), seed: 1, faultMs: 5_000 },
  { scenario: capacity(), seed: 5, faultMs: 0 },
  { scenario: gatewayInMemory(), seed: 1, faultMs: 4_000 },
  { scenario: history(), seed: 1, faultMs: 30_000 },
  { scenario: sites(), seed: 1, faultMs: 20_000 },
  { scenario: plainSites(), seed: 1, faultMs: 20_000 },
  { scenario: volumesInMemory(), seed: 1, faultMs: 15_000 },
  { scenario: volumeHistory(), seed: 1, faultMs: 60_000 },
  { scenario: fileSystemsInMemory(), seed: 1, faultMs: 15_000 },
  { scenario: fileSystemSnapshots(), seed: 1, faultMs: 15_000 },
  { scenario: fileWrites(), seed: 1, faultMs: 10_000 },
])(
  "the scenario $scenario.name passes seed $seed",
  async ({ scenario, seed, faultMs }) => {
    await runSeeds(() => ({ ...scenario, faultPhaseMs: { min: faultMs, max: faultMs } }), [seed]);
  },
  120_000,
);
