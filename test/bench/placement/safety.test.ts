import { expect, test } from "vitest";
import type { Mapping } from "../../../bench/placement/mapping.ts";
import { measurePlacement, place, schemesFor } from "../../../bench/placement/measure.ts";
import { measureSafety } from "../../../bench/placement/safety.ts";
import {
  createPrng,
  randomBetween,
  randomChance,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import { NONE } from "../../../crush/map/types.ts";
import { generateCluster } from "./topology-fixture.ts";

const IDLE = { nowMs: () => 0, progress: () => undefined };
const CLUSTER = generateCluster({ hosts: 4 }, 3);
const OSDS = CLUSTER.devices.map(({ id }) => id);

function subsets(items: readonly number[], size: number): number[][] {
  if (size === 0) return [[]];
  return items.flatMap((item, at) =>
    subsets(items.slice(at + 1), size - 1).map((rest) => [item, ...rest]),
  );
}

/** Fails every set of OSDs in turn, and counts the surviving shards of every PG. */
function enumerate({ devices, replicas }: Mapping, needed: number) {
  const pgs = Array.from({ length: devices.length / replicas }, (_, pg) => [
    ...devices.subarray(pg * replicas, (pg + 1) * replicas),
  ]);
  const loss = (failureCount: number) => {
    const sets = subsets(OSDS, failureCount);
    const fatal = sets.filter((failed) =>
      pgs.some((pg) => pg.filter((osd) => osd !== NONE && !failed.includes(osd)).length < needed),
    );
    return expect.closeTo(fatal.length / sets.length, 12);
  };
  const sharing = subsets(OSDS, 2).filter((pair) =>
    pgs.some((pg) => pair.every((osd) => pg.includes(osd))),
  );
  return {
    rebuildPeers: (2 * sharing.length) / OSDS.length,
    lossWithTwo: loss(2),
    lossWithThree: loss(3),
  };
}

test.each([
  { replicas: 3, k: 4, m: 2, erasurePgs: 15 },
  { replicas: 2, k: 2, m: 1, erasurePgs: 20 },
])(
  "reports what enumeration finds for $replicas replicas and $k+$m",
  ({ replicas, k, m, erasurePgs }) => {
    const cluster = { ...CLUSTER, replicas };
    const { schemes } = measurePlacement(
      { cluster, pgCount: 30, seed: 1, erasure: { k, m }, isBrief: true },
      IDLE,
    );
    for (const [index, scheme] of schemesFor(cluster, true).entries()) {
      const replicated = place(scheme, cluster, { id: 1, pgCount: 30 });
      const coded = place(scheme, { ...cluster, replicas: k + m }, { id: 1, pgCount: erasurePgs });
      expect(schemes[index]?.safety, scheme.name).toEqual(enumerate(replicated.mapping, 1));
      expect(schemes[index]?.erasureSafety, scheme.name).toEqual(enumerate(coded.mapping, k));
    }
  },
);

test("agrees with enumeration if PGs lack shards, and so tolerate different numbers of failures", () => {
  const prng = createPrng(1);
  for (let round = 0; round < 150; round++) {
    const needed = randomBetween(prng, 1, 4);
    const replicas = needed + randomBetween(prng, 0, 3);
    const pgs = Array.from({ length: randomBetween(prng, 1, 12) }, () =>
      randomShuffle(prng, [...OSDS]).slice(0, replicas),
    );
    const devices = Int32Array.from(pgs.flat(), (osd) => (randomChance(prng, 0.1) ? NONE : osd));
    const mapping = { devices, replicas };
    expect(measureSafety(CLUSTER, mapping, needed), `round ${round}`).toEqual(
      enumerate(mapping, needed),
    );
  }
});

test.each([
  [6, "4+2", 0],
  [3, "2+1", 1],
  [2, "2+1", undefined],
])("with %d hosts, the default code is %s", (hosts, code, lossWithTwo) => {
  const cluster = generateCluster({ racks: 1, hosts, osds: 1 });
  const { erasure, schemes } = measurePlacement(
    { cluster, pgCount: 8, seed: 1, isBrief: true },
    IDLE,
  );
  expect(erasure).toBe(code);
  expect(schemes.find(({ name }) => name === "rendezvous")?.erasureSafety?.lossWithTwo).toBe(
    lossWithTwo,
  );
});
