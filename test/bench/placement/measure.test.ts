import { describe, expect, test } from "vitest";
import { generateChanges } from "../../../bench/placement/change.ts";
import { rendezvousScheme } from "../../../bench/placement/hash-schemes.ts";
import {
  measurePlacement,
  type PreparedChange,
  SchemeBench,
  type Step,
  schemesFor,
} from "../../../bench/placement/measure.ts";
import type { Placement, Scheme } from "../../../bench/placement/scheme.ts";
import { fairShares } from "../../../bench/placement/shares.ts";
import type { Topology } from "../../../bench/placement/topology.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { generateCluster } from "./topology-fixture.ts";

function measure(topology: Partial<Topology> = {}, seed = 1) {
  const cluster = generateCluster(topology);
  let nowMs = 0;
  const steps: Step[] = [];
  const hooks = { nowMs: () => nowMs++, progress: (step: Step) => steps.push(step) };
  const results = measurePlacement({ cluster, pgCount: 900, seed }, hooks);
  return { cluster, results, steps };
}

describe("measurePlacement", () => {
  const { results, steps, cluster } = measure();

  test("measures every scheme", () => {
    expect(results.schemes.map(({ name }) => name)).toEqual(
      schemesFor(cluster).map(({ name }) => name),
    );
    for (const { name, failure, missing, balance, mappingsPerSecond } of results.schemes) {
      expect(failure, name).toBeUndefined();
      expect(missing, name).toBe(0);
      expect(balance?.min, name).toBeGreaterThan(0.5);
      expect(balance?.max, name).toBeLessThan(1.6);
      // The fake clock advances 1 ms per read, and each of the nine slices has 100 PGs.
      expect(mappingsPerSecond, name).toBe(100_000);
    }
  });

  test("computes the optimal movement", () => {
    const least = Object.fromEntries(results.changes.map((each) => [each.name, each.least]));
    // Four hosts of two OSDs, two replicas.
    expect(least["osd added"]).toBeCloseTo(1 / 9, 9);
    expect(least["osd removed"]).toBeCloseTo(1 / 8, 9);
    expect(least["osd marked out"]).toBeCloseTo(1 / 8, 9);
    expect(least["osd reweighted"]).toBeCloseTo(1 / 8 - 0.5 / 7.5, 9);
    expect(least["host added"]).toBeCloseTo(1 / 5, 9);
    expect(least["host removed"]).toBeCloseTo(1 / 4, 9);
    // Cloning a rack adds two hosts. Removing one leaves two hosts, each holding every PG.
    expect(least["rack added"]).toBeCloseTo(1 / 3, 9);
    expect(least["rack removed"]).toBeCloseTo(1 / 2, 9);
  });

  test("finds rendezvous and ring close to optimal", () => {
    for (const scheme of results.schemes.filter(({ name }) =>
      ["rendezvous", "ring"].includes(name),
    )) {
      for (const [index, { name, least }] of results.changes.entries()) {
        // With so few domains, sampling without replacement tracks uneven weights poorly.
        if (name.endsWith("reweighted")) continue;
        const ratio = (scheme.changes[index]?.moved ?? 0) / least;
        expect(ratio, `${scheme.name}, ${name}`).toBeGreaterThan(0.7);
        expect(ratio, `${scheme.name}, ${name}`).toBeLessThan(1.3);
      }
    }
  });

  test("omits changes that a scheme cannot represent", () => {
    for (const { name, changes } of results.schemes) {
      const unsupported = changes
        .filter(({ moved }) => moved === undefined)
        .map((each) => each.name);
      const expected = ["uniform", "jump"].includes(name)
        ? ["osd reweighted", "host reweighted", "rack reweighted"]
        : [];
      expect(unsupported, name).toEqual(expected);
    }
  });

  test("reports progress", () => {
    const { total } = steps[0] ?? { total: 0 };
    expect(total).toBe(9 * (1 + results.changes.length));
    expect(steps.map(({ done }) => done)).toEqual([...Array(total).keys()]);
    expect(steps.slice(0, 3).map(({ label }) => label)).toEqual([
      "CRUSH: mapping",
      "CRUSH: osd added",
      "CRUSH: osd removed",
    ]);
  });

  test("is deterministic for a seed", () => {
    expect(measure().results).toEqual(results);
    expect(measure({}, 2).results.schemes).not.toEqual(results.schemes);
  });

  test("skips a scheme that cannot represent the cluster, with the reason", () => {
    const { results: wide, steps: wideSteps } = measure({ hosts: 65, osds: 1, racks: 1 });
    const tree = wide.schemes.find(({ name }) => name === "tree");
    expect(tree?.failure).toContain("exceed the limit of 64");
    expect(tree?.changes).toEqual([]);
    expect(wide.schemes.filter(({ failure }) => failure !== undefined)).toHaveLength(1);
    expect(wideSteps.at(-1)?.done).toBe((wideSteps[0]?.total ?? 0) - 1);
  });

  test("counts unplaced replicas", () => {
    const { results: narrow } = measure({ racks: 1, hosts: 1, osds: 3 });
    for (const { name, missing } of narrow.schemes) expect(missing, name).toBe(900);
  });
});

// Tests SchemeBench with a fake scheme whose mappings and timings are known.

const CLUSTER = generateCluster({ racks: 1, hosts: 4, osds: 1, domain: "osd" }, 1);
const IDLE = { nowMs: () => 0, progress: () => undefined };

interface FakeSchemeOptions {
  readonly ignoresWeights?: boolean;
  /** Result of the fake SIMD mapper for x. */
  readonly vector?: (x: number) => number;
  /** Offset that the placement adds to each mapping after a change. */
  readonly shift?: number;
  /** Like `shift`, for the first of two steps. */
  readonly interimShift?: number;
}

function bench(options: FakeSchemeOptions) {
  let nowMs = 0;
  const shift = options.shift ?? 0;
  const at = (by: number): Placement => ({
    mapInto(x, result, index) {
      result[index] = (x + by) % 4;
      return 1;
    },
    createSimdMapper() {
      const { vector } = options;
      const mapMany = (xs: ArrayLike<number>) => Int32Array.from(xs, vector ?? ((x) => x));
      return vector && { mapMany, mapRange: () => new Int32Array() };
    },
    withCluster() {
      nowMs += 10;
      return { ...at(shift), interim: at(options.interimShift ?? shift) };
    },
  });
  const scheme: Scheme = {
    name: "known",
    description: "",
    ignoresWeights: options.ignoresWeights ?? false,
    createPlacement: () => at(0),
  };
  const shares = fairShares(CLUSTER.devices, 1);
  const changes: PreparedChange[] = generateChanges(CLUSTER, 1).map((change) => ({
    ...change,
    trials: [{ change, cluster: CLUSTER, shares }],
  }));
  const steps: string[] = [];
  const hooks = { nowMs: () => nowMs, progress: (what: string) => steps.push(what) };
  const scenario = { cluster: CLUSTER, pgCount: 400, seed: 1 };
  const fair = { shares, pgCount: 400, span: 1 };
  const schemeBench = new SchemeBench(scenario, fair, changes, hooks);
  const measure = (measured = scheme) => schemeBench.time(schemeBench.measure(measured));
  return { scheme, steps, measure };
}

describe("SchemeBench", () => {
  test("reports no movement or full movement", () => {
    const movedBy = (shift: number) =>
      bench({ shift })
        .measure()
        .changes.map(({ moved }) => moved);
    expect(new Set(movedBy(0))).toEqual(new Set([0]));
    expect(new Set(movedBy(1))).toEqual(new Set([1]));
  });

  test("measures movement relative to the replicas that can be placed", () => {
    const undersized = { ...CLUSTER, replicas: 5 };
    const shares = fairShares(undersized.devices, undersized.replicas);
    const { schemes, changes } = measurePlacement(
      { cluster: undersized, pgCount: 400, seed: 1 },
      IDLE,
      [rendezvousScheme],
    );
    expect([...shares.values()]).toEqual([1, 1, 1, 1]);
    const added = changes.findIndex(({ name }) => name === "osd added");
    // Each PG had four of its five replicas, and the new device receives the fifth.
    expect(schemes[0]?.changes[added]?.moved).toBe(1 / 4);
    expect(changes[added]?.least).toBe(1 / 4);
  });

  test("reports the planning time", () => {
    expect(bench({}).measure().changeMs).toBe(10);
  });

  test("counts a move that the balancer reverts twice, but not as net movement", () => {
    expect(bench({ interimShift: 1 }).measure().changes[0]).toMatchObject({
      moved: 2,
      netMoved: 0,
    });
  });

  test("skips reweighting for schemes that ignore weights", () => {
    const { changes } = bench({ ignoresWeights: true }).measure();
    for (const { name, moved } of changes) {
      expect(moved === undefined, name).toBe(name.endsWith("reweighted"));
    }
  });

  test("reports a SIMD rate only if a SIMD mapper exists and is correct", () => {
    expect(bench({}).measure().simdMappingsPerSecond).toBeUndefined();
    expect(bench({ vector: (x) => x % 4 }).measure().simdMappingsPerSecond).toBeGreaterThan(0);
    expect(() => bench({ vector: (x) => (x + 1) % 4 }).measure()).toThrow(
      "must match the scalar mapper",
    );
  });

  test("reports only the failure if the scheme cannot represent the cluster", () => {
    const { scheme, measure, steps } = bench({});
    const convertMap = () => {
      throw new CrushError("LIMIT", "too large");
    };
    const results = measure({ ...scheme, convertMap });
    expect(results).toEqual({ name: "known", about: "", failure: "too large", changes: [] });
    expect(steps).toEqual(["known: mapping"]);
  });
});
