import { describe, expect, test } from "vitest";
import { toOsdMap } from "../../../bench/placement/ceph-scheme.ts";
import { EDITS } from "../../../bench/placement/change.ts";
import { createCluster } from "../../../bench/placement/cluster.ts";
import {
  crushSchemes,
  kelpScheme,
  toPlacementMap,
  withAlgorithm,
} from "../../../bench/placement/crush-scheme.ts";
import { countMoved, countReplicas } from "../../../bench/placement/mapping.ts";
import { measurePlacement, place } from "../../../bench/placement/measure.ts";
import { mapPool, type Scheme } from "../../../bench/placement/scheme.ts";
import { RULE_ID } from "../../../bench/placement/topology.ts";
import { balanceUpmaps } from "../../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { encodeCephOsdMap } from "../../../cluster/map/ceph/ceph-osdmap.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { ALGORITHM, type Algorithm, type CrushMap } from "../../../crush/map/types.ts";
import { findProblem } from "../../../crush/map/validate.ts";
import { doRule } from "../../crush/mapper/reference.ts";
import { generateCluster, generateMap } from "./topology-fixture.ts";

const TOPOLOGY = { racks: 3, hosts: 3, osds: 3, weights: "uneven", seed: 2 } as const;
const MAP = generateMap(TOPOLOGY);
const ALGORITHMS = Object.keys(ALGORITHM) as Algorithm[];

function itemsOf({ buckets }: CrushMap): unknown[] {
  return buckets.map((bucket) => bucket && [bucket.id, bucket.type, bucket.items]);
}

function weightsOf({ buckets }: CrushMap): unknown[] {
  return buckets.map((bucket) => bucket && itemWeightsOf(bucket));
}

describe.each(ALGORITHMS)("a map of %s buckets", (alg) => {
  test("keeps the hierarchy", () => {
    const map = withAlgorithm(MAP, alg);
    expect(findProblem(map)).toBeUndefined();
    expect(itemsOf(map)).toEqual(itemsOf(MAP));
    expect(map.buckets.every((bucket) => bucket === undefined || bucket.alg === alg)).toBe(true);
    if (alg !== "uniform") expect(weightsOf(map)).toEqual(weightsOf(MAP));
  });

  test("maps like the scheme of that name", () => {
    const cluster = createCluster(MAP, { ruleId: RULE_ID, replicas: 3 });
    const scheme = crushSchemes(MAP).find(
      ({ name }) => name === (alg === "straw2" ? "CRUSH" : alg),
    );
    const map = scheme?.convertMap?.(MAP) ?? MAP;
    const placement = scheme?.createPlacement({ ...cluster, map }, POOL);
    const { deviceWeights } = cluster;
    const row = new Int32Array(3);
    for (let x = 0; x < 50; x++) {
      const found = [...row.subarray(0, placement?.mapInto(x, row, 0, 0))];
      expect(found).toEqual(doRule(withAlgorithm(MAP, alg), RULE_ID, x, 3, deviceWeights));
    }
  });
});

test("adds straw2 as a scheme unless the map already uses only that", () => {
  const older = ["straw", "tree", "list", "uniform"];
  const names = (map: CrushMap): string[] => crushSchemes(map).map(({ name }) => name);
  expect(names(MAP)).toEqual(["CRUSH", ...older]);
  expect(names(withAlgorithm(MAP, "list"))).toEqual(["CRUSH", "straw2", ...older]);
  const chooseArgs = new Map([[-1, new Map([[-1, { weightSets: [], ids: [] }]])]]);
  expect(names({ ...MAP, chooseArgs })).toEqual(["CRUSH", "straw2", ...older]);
});

test("a tree bucket cannot hold more than 64 items", () => {
  const wide = generateMap({ ...TOPOLOGY, hosts: 65 });
  const tree = crushSchemes(wide).find(({ name }) => name === "tree");
  expect(() => tree?.convertMap?.(wide)).toThrow(CrushError);
});

const CLUSTER = generateCluster({ hosts: 3 }, 3);
const POOL = { id: 7, pgCount: 400 };

describe("the kelp scheme", () => {
  test("differs from CRUSH in as many PGs as it has upmap entries", () => {
    const crush = place(crushSchemes(CLUSTER.map)[0] as Scheme, CLUSTER, POOL).mapping.devices;
    const { placement, mapping } = place(kelpScheme, CLUSTER, POOL);
    const slots = [...crush.keys()].filter((at) => crush[at] !== mapping.devices[at]);
    expect(slots.length).toBeGreaterThan(0);
    expect(placement.upmapCount).toBe(new Set(slots.map((at) => Math.floor(at / 3))).size);
  });

  test.each([
    ["added", 1200 / 13],
    ["removed", 1200 / 12],
  ] as const)("moves about the minimum and stays balanced when an OSD is %s", (kind, least) => {
    const { placement, mapping } = place(kelpScheme, CLUSTER, POOL);
    const after = mapPool(placement.withCluster(EDITS[kind](CLUSTER, 0, 1)), POOL, 3);
    expect(countMoved(mapping, after, { isPositional: false })).toBeLessThan(1.15 * least);
    const counts = [...countReplicas(after).values()];
    expect(counts).toHaveLength(kind === "added" ? 13 : 11);
    expect(Math.max(...counts) - Math.min(...counts)).toBe(1);
  });

  test("has a larger map than CRUSH by the encoded size of its upmaps", () => {
    const map = toPlacementMap(CLUSTER, POOL);
    const encodedBytes = (each: typeof map) =>
      encodeCephOsdMap(toOsdMap(each), { fsid: crypto.randomUUID() }).length;
    const mapBytes = (scheme: Scheme) => scheme.createPlacement(CLUSTER, POOL).mapBytes?.() ?? 0;
    expect(mapBytes(kelpScheme) - mapBytes(crushSchemes(CLUSTER.map)[0] as Scheme)).toBe(
      encodedBytes(withUpmapChanges(map, balanceUpmaps(map).changes)) - encodedBytes(map),
    );
  });

  test("moves at most 1.15 times the minimum and ends balanced when one of 120 OSDs fails", () => {
    const cluster = generateCluster({ racks: 4, hosts: 5, osds: 6 }, 3);
    const scenario = { cluster, pgCount: 4096, seed: 1, isBrief: true };
    const hooks = { nowMs: () => 0, progress: () => undefined };
    const [kelp] = measurePlacement(scenario, hooks, [kelpScheme]).schemes;
    const failed = kelp?.changes.find(({ name }) => name === "osd failed");
    expect(failed?.moved).toBeGreaterThan(0.99 / 120);
    expect(failed?.moved).toBeLessThanOrEqual(1.15 / 120);
    expect(failed?.maxLoad).toBeLessThan(1.01);
  }, 60_000);

  test.each([3, 7])("maps a whole pool of %d replicas as single lookups do", (replicas) => {
    const { placement, mapping } = place(kelpScheme, { ...CLUSTER, replicas }, POOL);
    expect(mapping).toEqual(mapPool({ mapInto: placement.mapInto }, POOL, replicas));
  });

  test("evens out the distribution and respects the failure domain", () => {
    const { devices } = place(kelpScheme, CLUSTER, POOL).mapping;
    const counts = [...countReplicas({ devices, replicas: 3 }).values()];
    expect(counts).toEqual(Array(12).fill(100));
    const hostOf = new Map(CLUSTER.devices.map(({ id, domain }) => [id, domain]));
    for (let pg = 0; pg < POOL.pgCount; pg++) {
      const hosts = [...devices.subarray(3 * pg, 3 * pg + 3)].map((id) => hostOf.get(id));
      expect(new Set(hosts).size).toBe(3);
    }
  });

  test("places a code that is wider than the rule's size limit", () => {
    const { mapping } = place(kelpScheme, generateCluster({ hosts: 8 }, 11), {
      id: 1,
      pgCount: 32,
    });
    expect([...countReplicas(mapping).values()]).toEqual(Array(32).fill(11));
  });
});
