import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Cluster, Device } from "../../../bench/placement/cluster.ts";
import {
  jump,
  jumpScheme,
  mix,
  mixPair,
  rendezvousScheme,
  ringScheme,
  unitInterval,
  updateSlots,
} from "../../../bench/placement/hash-schemes.ts";
import type { Placement, Scheme } from "../../../bench/placement/scheme.ts";
import { RULE_ID } from "../../../bench/placement/topology.ts";

const POOL = { id: 1, pgCount: 1 };

import { generateMap } from "./topology-fixture.ts";

/** Builds a cluster for schemes that use only the device list. Its CRUSH map is a placeholder. */
function flatCluster(devices: readonly Device[], replicas: number): Cluster {
  const map = generateMap({ racks: 1, hosts: 1, osds: 1, domain: "osd" });
  const sorted = [...devices].sort((left, right) => left.id - right.id);
  return { map, ruleId: RULE_ID, replicas, deviceWeights: new Uint32Array(), devices: sorted };
}

// Property tests shared by the non-CRUSH schemes.

const X_COUNT = 60;

/** Up to 16 devices in up to 8 failure domains, some with zero weight. */
const devicesArbitrary: fc.Arbitrary<Device[]> = fc
  .uniqueArray(fc.nat(99), { minLength: 1, maxLength: 16 })
  .chain((ids) =>
    fc.tuple(
      ...ids.map((id) =>
        fc.record({
          id: fc.constant(id),
          weight: fc.constantFrom(0, 0x8000, 0x10000, 0x10000, 0x40000),
          domain: fc.integer({ min: -8, max: -1 }),
        }),
      ),
    ),
  );

const weightedArbitrary = devicesArbitrary.filter((list) => list.some(({ weight }) => weight > 0));
const replicasArbitrary = fc.integer({ min: 1, max: 4 });

/** Checks a property for random device lists and replica counts. */
async function forAllClusters(check: (devices: Device[], replicas: number) => void): Promise<void> {
  await fc.assert(fc.property(weightedArbitrary, replicasArbitrary, check));
}

function mapInputs(placement: Placement, replicas: number, count = X_COUNT): number[][] {
  const row = new Int32Array(replicas);
  return Array.from({ length: count }, (_, x) => [
    ...row.subarray(0, placement.mapInto(x * 7919, row, 0, 0)),
  ]);
}

function schemeSuite(scheme: Scheme): void {
  test("places replicas on weighted devices in distinct failure domains", async () => {
    await forAllClusters((devices, replicas) => {
      const byId = new Map(devices.map((device) => [device.id, device]));
      const placement = scheme.createPlacement(flatCluster(devices, replicas), POOL);
      for (const row of mapInputs(placement, replicas)) {
        expect(row.every((id) => (byId.get(id)?.weight ?? 0) > 0)).toBe(true);
        expect(new Set(row.map((id) => byId.get(id)?.domain)).size).toBe(row.length);
      }
    });
  });

  test("is deterministic", async () => {
    await forAllClusters((devices, replicas) => {
      const cluster = flatCluster(devices, replicas);
      const placement = scheme.createPlacement(cluster, POOL);
      expect(mapInputs(placement, replicas)).toEqual(mapInputs(placement, replicas));
      expect(mapInputs(placement.withCluster(cluster), replicas)).toEqual(
        mapInputs(placement, replicas),
      );
    });
  });
}

function minimalMovementSuite(scheme: Scheme): void {
  test("places as many replicas as the failure domains allow", async () => {
    await forAllClusters((devices, replicas) => {
      const weighted = devices.filter(({ weight }) => weight > 0);
      const domainCount = new Set(weighted.map(({ domain }) => domain)).size;
      const placement = scheme.createPlacement(flatCluster(devices, replicas), POOL);
      for (const row of mapInputs(placement, replicas)) {
        expect(row.length).toBe(Math.min(domainCount, replicas));
      }
    });
  });

  test("adding or removing devices moves no data between the other devices", async () => {
    await fc.assert(
      fc.property(weightedArbitrary, fc.nat(), replicasArbitrary, (all, pick, replicas) => {
        const staying = all.filter((_, index) => ((pick >> index) & 1) === 0);
        fc.pre(staying.some(({ weight }) => weight > 0));
        const stays = new Set(staying.map(({ id }) => id));
        const few = scheme.createPlacement(flatCluster(staying, replicas), POOL);
        const many = few.withCluster(flatCluster(all, replicas));
        const rowsOfMany = mapInputs(many, replicas);
        for (const [index, row] of mapInputs(few, replicas).entries()) {
          const kept = rowsOfMany[index]?.filter((id) => stays.has(id)) ?? [];
          expect(row).toEqual(expect.arrayContaining(kept));
        }
        const again = many.withCluster(flatCluster(staying, replicas));
        expect(mapInputs(again, replicas)).toEqual(mapInputs(few, replicas));
      }),
    );
  });

  test("a device that gains weight only gains data", async () => {
    await forAllClusters((devices, replicas) => {
      const [first, ...rest] = devices as [Device, ...Device[]];
      const light = scheme.createPlacement(flatCluster(devices, replicas), POOL);
      const heavier = { ...first, weight: first.weight + 0x20000 };
      const heavy = mapInputs(
        light.withCluster(flatCluster([heavier, ...rest], replicas)),
        replicas,
      );
      for (const [index, row] of mapInputs(light, replicas).entries()) {
        const others = heavy[index]?.filter((id) => id !== first.id) ?? [];
        expect(row).toEqual(expect.arrayContaining(others));
        if (row.includes(first.id)) expect(heavy[index]).toContain(first.id);
      }
    });
  });
}

describe("the mix hash", () => {
  test("has no collisions", () => {
    const hashes = Array.from({ length: 50_000 }, (_, word) => mix(word));
    expect(new Set(hashes).size).toBe(hashes.length);
    expect(hashes.every((word) => Number.isInteger(word) && word >= 0 && word < 2 ** 32)).toBe(
      true,
    );
  });

  test("flips about half of the output bits for each input bit", () => {
    for (let bit = 0; bit < 32; bit++) {
      let changed = 0;
      for (let word = 0; word < 256; word++) {
        changed += bitCount(mix(word * 0x10001) ^ mix((word * 0x10001) ^ (1 << bit)));
      }
      expect(Math.abs(changed / 256 - 16)).toBeLessThan(1.5);
    }
  });

  test("of a pair depends on argument order", () => {
    expect(mixPair(1, 2)).not.toBe(mixPair(2, 1));
  });

  test.each([
    [0, 2 ** -32],
    [2 ** 31 - 1, 0.5],
    [2 ** 32 - 1, 1],
  ])("maps %d to %d in the unit interval", (word, number) => {
    expect(unitInterval(word)).toBe(number);
  });
});

function bitCount(word: number): number {
  let count = 0;
  for (let rest = word >>> 0; rest !== 0; rest >>>= 1) count += rest & 1;
  return count;
}

describe("jump", () => {
  test("returns a valid slot, and adding a slot moves keys only to the new slot", async () => {
    await fc.assert(
      fc.property(fc.nat(0xffffffff), fc.integer({ min: 1, max: 1000 }), (key, slotCount) => {
        const before = jump(key, slotCount);
        expect(before).toBeGreaterThanOrEqual(0);
        expect(before).toBeLessThan(slotCount);
        expect([before, slotCount]).toContain(jump(key, slotCount + 1));
      }),
    );
  });

  test("gives every slot the same share", () => {
    const counts = new Array<number>(8).fill(0);
    for (let key = 0; key < 16_000; key++) {
      const slot = jump(key, 8);
      counts[slot] = (counts[slot] ?? 0) + 1;
    }
    // Four standard deviations of a binomial count are less than 170.
    for (const count of counts) expect(Math.abs(count - 2000)).toBeLessThan(170);
  });
});

describe("the slot list", () => {
  test.each<[change: string, devices: number[], slots: number[]]>([
    ["is unchanged for the same devices", [0, 1, 2, 3], [0, 1, 2, 3]],
    ["grows at the end", [0, 1, 2, 3, 9, 5], [0, 1, 2, 3, 9, 5]],
    ["fills a gap from the end", [0, 2, 3], [0, 3, 2]],
    ["shrinks at the end", [0, 1, 2], [0, 1, 2]],
    ["fills several gaps, the last one first", [2, 3], [2, 3]],
    ["is replaced", [7], [7]],
    ["becomes empty", [], []],
  ])("%s", (_, devices, slots) => {
    expect(updateSlots([0, 1, 2, 3], devices)).toEqual(slots);
  });
});

describe("jump hashing", () => {
  schemeSuite(jumpScheme);

  const devices = Array.from({ length: 20 }, (_, id) => ({ id, weight: 1, domain: -1 - id }));

  test("skips a zero-weight device without moving other replicas", () => {
    const before = jumpScheme.createPlacement(flatCluster(devices, 3), POOL);
    const out = devices.map((device) => (device.id === 7 ? { ...device, weight: 0 } : device));
    const after = mapInputs(before.withCluster(flatCluster(out, 3)), 3, 500);
    for (const [index, row] of mapInputs(before, 3, 500).entries()) {
      if (row.includes(7)) {
        expect(after[index]).toEqual(expect.arrayContaining(row.filter((id) => id !== 7)));
      } else expect(after[index]).toEqual(row);
    }
  });

  test("returns no devices for an empty cluster", () => {
    const empty = jumpScheme
      .createPlacement(flatCluster(devices, 2), POOL)
      .withCluster(flatCluster([], 2));
    expect(mapInputs(empty, 2, 1)).toEqual([[]]);
  });

  test("returns fewer replicas if there are too few failure domains", () => {
    const sameDomain = devices.slice(0, 4).map((device) => ({ ...device, domain: -1 }));
    for (const row of mapInputs(jumpScheme.createPlacement(flatCluster(sameDomain, 2), POOL), 2)) {
      expect(row.length).toBe(1);
    }
  });
});

const RING_DEVICES: readonly Device[] = Array.from({ length: 12 }, (_, id) => ({
  id,
  weight: 0x10000,
  domain: -1 - (id % 5),
}));

/** Reference model: sorts all points by their clockwise distance from x. */
function referenceRing(x: number, devices: readonly Device[], replicas: number): number[] {
  const start = mix(x);
  const points = devices.flatMap(({ id, domain }) =>
    Array.from({ length: 128 }, (_, number) => {
      const position = mixPair(id, number);
      return { id, domain, distance: position - start + (position < start ? 2 ** 32 : 0) };
    }),
  );
  points.sort((left, right) => left.distance - right.distance);
  const first = points.filter(
    ({ domain }, index) => points.findIndex((other) => other.domain === domain) === index,
  );
  return first.slice(0, replicas).map(({ id }) => id);
}

describe("the ring", () => {
  schemeSuite(ringScheme);
  minimalMovementSuite(ringScheme);

  test.each([1, 3, 8])("matches the reference model with %d replicas", (replicas) => {
    const placement = ringScheme.createPlacement(flatCluster(RING_DEVICES, replicas), POOL);
    const row = new Int32Array(replicas);
    for (let x = 0; x < 60; x++) {
      const found = [...row.subarray(0, placement.mapInto(x, row, 0, 0))];
      expect(found).toEqual(referenceRing(x, RING_DEVICES, replicas));
    }
  });

  test("gives twice the data for twice the weight", () => {
    const devices = RING_DEVICES.map((device) => ({ ...device, weight: device.id < 6 ? 1 : 2 }));
    const rows = mapInputs(ringScheme.createPlacement(flatCluster(devices, 1), POOL), 1, 20_000);
    const heavy = rows.filter(([id = 0]) => id >= 6).length / rows.length;
    expect(Math.abs(heavy - 2 / 3)).toBeLessThan(0.05);
  });
});

const DEVICES: readonly Device[] = Array.from({ length: 40 }, (_, id) => ({
  id,
  weight: 0x10000 * (1 + (id % 3)),
  domain: -1 - (id % 9),
}));

/** Reference model: sorts all draws. */
function referenceRendezvous(x: number, devices: readonly Device[], replicas: number): number[] {
  const draws = devices.map(({ id, weight, domain }) => {
    const drawn = unitInterval(mix(mix(x) ^ mix(id + 1)));
    return { id, domain, draw: -Math.log(drawn) / weight };
  });
  draws.sort((left, right) => left.draw - right.draw);
  const best = draws.filter(
    ({ domain }, index) => draws.findIndex((other) => other.domain === domain) === index,
  );
  return best.slice(0, replicas).map(({ id }) => id);
}

describe("rendezvous hashing", () => {
  schemeSuite(rendezvousScheme);
  minimalMovementSuite(rendezvousScheme);

  test.each([1, 2, 3, 9, 12])("matches the reference model with %d replicas", (replicas) => {
    const placement = rendezvousScheme.createPlacement(flatCluster(DEVICES, replicas), POOL);
    const row = new Int32Array(replicas);
    for (let x = 0; x < 500; x++) {
      const found = [...row.subarray(0, placement.mapInto(x, row, 0, 0))];
      expect(found).toEqual(referenceRendezvous(x, DEVICES, replicas));
    }
  });

  test("gives each device data in proportion to its weight", () => {
    const devices = [1, 2, 5].map((weight, id) => ({ id, weight, domain: -1 - id }));
    const counts = [0, 0, 0];
    const placement = rendezvousScheme.createPlacement(flatCluster(devices, 1), POOL);
    for (const [id = 0] of mapInputs(placement, 1, 16_000)) counts[id] = (counts[id] ?? 0) + 1;
    // Four standard deviations of a binomial count are less than 250.
    for (const [id, share] of [2000, 4000, 10_000].entries()) {
      expect(Math.abs((counts[id] ?? 0) - share)).toBeLessThan(250);
    }
  });
});
