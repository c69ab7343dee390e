/** Random inventories, and two references for their capacity that share no code with the plan. */
import { balanceUpmaps } from "../../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { type PoolId, poolId } from "../../../cluster/base/ids.ts";
import { createPrng, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementMapOf, placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import type { Inventory } from "../../../cluster/plan/inventory.ts";
import type { Layout } from "../../../cluster/plan/layout.ts";
import { movePgs, splitPgs } from "../../../controller/edit/pg-split.ts";
import { recommendPgNum } from "../../../controller/stats/pg-num-recommendation.ts";
import type { PgCounts } from "../../../controller/stats/pg-stats.ts";
import { runCommand } from "../../controller/commands/fixture.ts";
import { buildOsdMap, published } from "../map/osd-map-fixture.ts";

const TEBIBYTE = 2 ** 40;
const SLOTS_PER_HOST = 8;
const SIZES_TB = [2, 4, 4, 6, 8, 8, 12, 16, 20];
const AUTOSCALER = { autoscaler: "on", autoscalerPgSizeMin: 8 << 20 } as const;

/** Describes 1 to 12 hosts with 1 to 8 disks of 2 to 20 TB each. */
export function generateHosts(seed: number): string[] {
  const prng = createPrng(seed);
  const repeat = <T>(max: number, create: () => T) =>
    Array.from({ length: 1 + randomInt(prng, max) }, create);
  const maxDisks = 1 + randomInt(prng, SLOTS_PER_HOST);
  return repeat(12, () => repeat(maxDisks, () => `${randomPick(prng, SIZES_TB)}TB`).join());
}

const bytesOf = (inventory: Inventory, osd: number): number =>
  inventory[Math.floor(osd / SLOTS_PER_HOST)]?.disks[osd % SLOTS_PER_HOST]?.bytes ?? 0;

/**
 * Creates the usual pools with the controller's commands, and lets the autoscaler and the balancer
 * work while one of them grows. Returns that pool's PGs, and the bytes with which they fill a disk.
 */
export function growPool(inventory: Inventory, { k, m }: Layout) {
  const weightOf = (osd: number) => bytesOf(inventory, osd) / TEBIBYTE;
  let map = buildOsdMap({ racks: 1, hosts: inventory.length, osds: SLOTS_PER_HOST, weightOf });
  const create = (name: string, erasure?: CommandOf<"poolCreate">["erasure"]) => {
    const command = {
      type: "poolCreate",
      name,
      erasure,
      application: "s3",
      confirm: true,
    } as const;
    const settings = { poolDeleteAllowed: false, pgsPerOsdMax: 10_000 };
    map = published(map, runCommand(map, command, { settings }).map);
  };
  for (const name of ["gateway.index", "catalog", "files"]) create(name);
  create("bulk", k === 1 ? undefined : { k, m });
  const pool = poolId(map.poolIdMax);
  for (let bytes = 1 << 20; bytes < TEBIBYTE; bytes *= 2) map = scale(map, pool, bytes);
  map = withUpmapChanges(map, balanceUpmaps(placementMapOf(map)).changes);

  const pgs = Array.from({ length: map.pools.get(pool)?.pgNum ?? 0 }, (_, seed) =>
    membersOf(placementOf(map).pgToUpmap({ pool, seed })),
  );
  const capacities = Array.from(
    Map.groupBy(pgs.flat(), (osd) => osd),
    ([osd, { length }]) => (bytesOf(inventory, osd) / length) * pgs.length * k,
  );
  const hosts = pgs.map((osds) => osds.map((osd) => Math.floor(osd / SLOTS_PER_HOST)));
  return {
    hosts,
    settings: assertDefined(map.poolSettings.get(pool), "the pool"),
    capacity: Math.min(...capacities),
  };
}

function scale(map: OsdMap, pool: PoolId, bytes: number): OsdMap {
  const pools = new Map([[pool, { sums: { bytes, objects: 1 } } as PgCounts]]);
  const advice = recommendPgNum(map, { pools }, AUTOSCALER).get(pool);
  if (!advice?.exceedsThreshold || advice.target <= advice.pgNum) return map;
  return movePgs(splitPgs(map, pool, advice.target), pool, advice.target);
}

/**
 * Returns the most that any placement could store, by bisection on the maximum flow of pieces from
 * the objects through the hosts to the disks. The network is a tree, so its flow is a sum of minimums.
 */
export function computeOptimum(inventory: Inventory, { k, m, perHost }: Layout): number {
  const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);
  const flowOf = (pieceBytes: number) =>
    sum(
      inventory.map(({ disks }) =>
        Math.min(perHost * pieceBytes, sum(disks.map(({ bytes }) => Math.min(bytes, pieceBytes)))),
      ),
    );
  let [low, high] = [0, 2 ** 53];
  while (high - low > 1) {
    const middle = Math.floor(low / 2 + high / 2);
    if (flowOf(middle) >= (k + m) * middle) low = middle;
    else high = middle;
  }
  return k * low;
}
