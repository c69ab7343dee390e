/**
 * Runs the placement benchmark: measures speed, balance, movement and safety of each scheme on the
 * same cluster, PGs and changes. All results except timings are determined by the scenario.
 */

import { assert } from "../../cluster/base/assert.ts";
import { type ErasureProfile, formatProfile } from "../../cluster/erasure/profile.ts";
import { CrushError } from "../../crush/map/error.ts";
import { NONE } from "../../crush/map/types.ts";
import { VACANT } from "../../crush/simd/simd.ts";
import {
  type BalanceTarget,
  chooseHistogramSpan,
  computeRandomBaseline,
  measureBalance,
} from "./balance.ts";
import { type Change, generateChanges } from "./change.ts";
import { analyzeRule, type Cluster } from "./cluster.ts";
import { drawConclusions } from "./conclusions.ts";
import { crushSchemes, kelpScheme } from "./crush-scheme.ts";
import { count, percent } from "./figure.ts";
import { jumpScheme, rendezvousScheme, ringScheme } from "./hash-schemes.ts";
import {
  countMissing,
  countMoved,
  countReplicas,
  type Mapping,
  mapRange,
  pgInputs,
} from "./mapping.ts";
import type { ChangeResult, PlacementResults, SchemeResult } from "./report.ts";
import { measureSafety, type Safety } from "./safety.ts";
import { catchCrushError, mapPool, type Placement, type Pool, type Scheme } from "./scheme.ts";
import { fairShares, optimalMovement, placeableReplicas } from "./shares.ts";
import { median } from "./statistics.ts";

export interface Scenario {
  readonly cluster: Cluster;
  readonly pgCount: number;
  /** Selects the items to change, and serves as the pool ID. */
  readonly seed: number;
  /** Defaults to 4+2, or to 2+1 with fewer than six failure domains. */
  readonly erasure?: ErasureProfile | undefined;
  /** Measures only the main schemes and changes. */
  readonly isBrief?: boolean;
}

/** A change applied once and shared by all schemes. */
export interface PreparedChange {
  readonly change: Change;
  readonly cluster: Cluster;
  readonly editMs: number;
  /** As a fraction of all replicas. */
  readonly optimalMovement: number;
}

interface SchemeHooks {
  nowMs(): number;
  progress(label: string): void;
}

interface Baseline {
  readonly converted: Cluster;
  readonly placement: Placement;
  readonly mapping: Mapping;
}

export class SchemeBench {
  readonly erasure: ErasureProfile;
  readonly #cluster: Cluster;
  readonly #pool: Pool;
  readonly #inputs: Uint32Array;
  readonly #isPositional: boolean;
  readonly #target: BalanceTarget;
  /** Total number of replicas that can be placed. */
  readonly #placeableCount: number;
  readonly #changes: readonly PreparedChange[];
  readonly #hooks: SchemeHooks;

  constructor(
    { cluster, pgCount, seed, erasure }: Scenario,
    balanceTarget: BalanceTarget,
    changes: readonly PreparedChange[],
    hooks: SchemeHooks,
  ) {
    const isWide = hasEnoughDomains({ ...cluster, replicas: 6 });
    this.erasure = erasure ?? (isWide ? { k: 4, m: 2 } : { k: 2, m: 1 });
    this.#cluster = cluster;
    this.#pool = { pgCount, id: seed };
    this.#inputs = pgInputs(pgCount, seed);
    this.#isPositional = analyzeRule(cluster.map, cluster.ruleId).isPositional;
    this.#target = balanceTarget;
    this.#placeableCount = pgCount * placeableReplicas(balanceTarget.shares);
    this.#changes = changes;
    this.#hooks = hooks;
  }

  measure(scheme: Scheme): SchemeResult {
    const { name, description: about } = scheme;
    this.#hooks.progress(`${name}: mapping`);
    const baseline = catchCrushError(() => place(scheme, this.#cluster, this.#pool));
    if (baseline instanceof CrushError)
      return { name, about, failure: baseline.message, changes: [] };
    const { placement, mapping } = baseline;
    const changes = this.#changes.map((change) => this.#measureChange(scheme, baseline, change));
    const deviceMs = changes.flatMap(({ ms }, index) =>
      this.#changes[index]?.change.type === 0 && ms !== undefined ? [ms] : [],
    );
    return {
      name,
      about,
      // Timing comes after the changes, which warm up the JIT.
      ...(placement.upmapped
        ? { upmapCount: placement.upmapped.entryCount }
        : this.#time(baseline)),
      ...(deviceMs.length > 0 && { changeMs: median(deviceMs) }),
      balance: measureBalance(countReplicas(mapping), this.#target),
      missing: countMissing(mapping),
      safety: measureSafety(this.#cluster, mapping, 1),
      erasureSafety: this.#measureErasureSafety(scheme),
      changes,
    };
  }

  /** Places a second pool, with as many shards per OSD as the first has replicas. */
  #measureErasureSafety(scheme: Scheme): Safety | undefined {
    const { k, m } = this.erasure;
    const cluster = { ...this.#cluster, replicas: k + m };
    if (!hasEnoughDomains(cluster)) return undefined;
    const pgCount = Math.ceil((this.#pool.pgCount * this.#cluster.replicas) / (k + m));
    return measureSafety(cluster, place(scheme, cluster, { ...this.#pool, pgCount }).mapping, k);
  }

  #measureChange(
    scheme: Scheme,
    { converted, placement, mapping }: Baseline,
    prepared: PreparedChange,
  ): ChangeResult {
    const { name, kind } = prepared.change;
    this.#hooks.progress(`${scheme.name}: ${name}`);
    if (scheme.ignoresWeights && kind === "reweighted") return { name };
    const edited = catchCrushError(() => this.#applyChange(scheme, converted, prepared));
    if (edited instanceof CrushError) return { name };
    const { cluster, editMs } = edited;
    const startMs = this.#hooks.nowMs();
    const changed = placement.withCluster(cluster);
    const ms = this.#hooks.nowMs() - startMs + editMs;
    // In Kelp's pools, an OSD that stays in a PG keeps its shard.
    const isPositional = this.#isPositional && scheme !== kelpScheme;
    const moved = countMoved(mapping, mapPool(changed, this.#pool, cluster.replicas), {
      isPositional,
    });
    return { name, ms, moved: moved / this.#placeableCount };
  }

  /**
   * Edits the scheme's own form of the map, because the cost of an edit depends on the bucket
   * algorithm.
   */
  #applyChange(
    scheme: Scheme,
    converted: Cluster,
    { change, cluster, editMs }: PreparedChange,
  ): { cluster: Cluster; editMs: number } {
    if (scheme.convertMap === undefined) return { cluster, editMs: 0 };
    const { nowMs } = this.#hooks;
    const startMs = nowMs();
    const edited = catchCrushError(() => change.apply(converted));
    if (!(edited instanceof CrushError)) return { cluster: edited, editMs: nowMs() - startMs };
    // A uniform bucket cannot hold unequal weights, so convert the edited original map instead.
    return { cluster: convertCluster(scheme, cluster), editMs };
  }

  /** Times the scalar and SIMD mappers, and asserts that their results match. */
  #time({ placement, mapping }: Baseline) {
    const { nowMs } = this.#hooks;
    const inputs = this.#inputs;
    const mappingsPerSecond = medianRate(inputs.length, nowMs, (start, end) =>
      mapRange(placement, inputs, mapping, start, end),
    );
    const mapper = placement.createSimdMapper?.();
    if (mapper === undefined) return { mappingsPerSecond };
    const { devices, replicas } = mapping;
    const found = new Int32Array(devices.length);
    const rate = medianRate(inputs.length, nowMs, (start, end) =>
      found.set(mapper.mapMany(inputs.subarray(start, end)), start * replicas),
    );
    const isSame = found.every((id, at) => devices[at] === (id === VACANT ? NONE : id));
    assert(isSame, "the SIMD mapper must match the scalar mapper");
    return { mappingsPerSecond, simdMappingsPerSecond: rate };
  }
}

function hasEnoughDomains({ devices, replicas }: Cluster): boolean {
  return Math.round(placeableReplicas(fairShares(devices, replicas))) === replicas;
}

/** Throws CrushError if the scheme cannot represent the cluster. */
export function place(scheme: Scheme, cluster: Cluster, pool: Pool): Baseline {
  const converted = convertCluster(scheme, cluster);
  const placement = scheme.createPlacement(converted, pool);
  return { converted, placement, mapping: mapPool(placement, pool, cluster.replicas) };
}

export function convertCluster({ convertMap }: Scheme, cluster: Cluster): Cluster {
  return convertMap === undefined ? cluster : { ...cluster, map: convertMap(cluster.map) };
}

/** Returns the median rate over several slices of the input, which filters out brief slowdowns. */
function medianRate(
  count: number,
  nowMs: () => number,
  mapSlice: (start: number, end: number) => void,
): number {
  const rates: number[] = [];
  const slice = Math.ceil(count / SLICE_COUNT);
  for (let start = 0; start < count; start += slice) {
    const end = Math.min(start + slice, count);
    const startMs = nowMs();
    mapSlice(start, end);
    // The clock may not advance during a small slice.
    rates.push(((end - start) * 1000) / Math.max(nowMs() - startMs, CLOCK_STEP_MS));
  }
  return median(rates);
}

const SLICE_COUNT = 9;
const CLOCK_STEP_MS = 0.001;

export interface BenchHooks {
  /** Monotonic clock, preferably CPU time, which background load does not inflate. */
  nowMs(): number;
  progress(step: Step): void;
}

export interface Step {
  readonly done: number;
  readonly total: number;
  /** The measurement that is about to start. */
  readonly label: string;
}

/** The first scheme is CRUSH on the unmodified map. */
export function schemesFor({ map }: Cluster, isBrief = false): Scheme[] {
  const crush = crushSchemes(map);
  const main = [...crush.slice(0, 1), kelpScheme, rendezvousScheme, ringScheme, jumpScheme];
  return isBrief ? main : [...main, ...crush.slice(1)];
}

export function measurePlacement(
  scenario: Scenario,
  hooks: BenchHooks,
  schemes: readonly Scheme[] = schemesFor(scenario.cluster, scenario.isBrief),
): PlacementResults {
  const { cluster, pgCount } = scenario;
  const changes = prepareChanges(scenario, hooks);
  const shares = fairShares(cluster.devices, cluster.replicas);
  const stepsPerScheme = 1 + changes.length;
  const total = schemes.length * stepsPerScheme;
  let done = 0;
  const chance = computeRandomBaseline(shares, pgCount);
  const balanceTarget = { shares, pgCount, span: chooseHistogramSpan(chance) };
  const bench = new SchemeBench(scenario, balanceTarget, changes, {
    ...hooks,
    progress: (label) => hooks.progress({ done: done++, total, label }),
  });
  const results = {
    deviceCount: shares.size,
    pgCount,
    replicas: cluster.replicas,
    erasure: formatProfile(bench.erasure),
    chance,
    changes: changes.map(({ change, optimalMovement }) => ({
      name: change.name,
      least: optimalMovement,
    })),
    schemes: schemes.map((scheme, index) => {
      // A scheme that cannot represent the cluster skips all steps after its first.
      done = index * stepsPerScheme;
      return bench.measure(scheme);
    }),
  };
  return { ...results, conclusions: conclude(results, pgCount * placeableReplicas(shares)) };
}

function conclude(results: Omit<PlacementResults, "conclusions">, replicaCount: number): string[] {
  const { schemes, pgCount, chance, erasure } = results;
  const candidates = schemes.flatMap(
    ({ name, balance, missing: missingCount = 0, changes, safety }) => {
      if (balance === undefined) return [];
      const movedCounts = changes.map(({ moved }) => moved && moved * replicaCount);
      return { name, missingCount, maxLoad: balance.max, movedCounts, ...safety };
    },
  );
  const leastCounts = results.changes.map(({ least }) => least * replicaCount);
  const lines = drawConclusions(candidates, { pgCount, random: chance, leastCounts });
  const kelp = schemes.find(({ name }) => name === kelpScheme.name);
  if (kelp?.safety && kelp.erasureSafety) {
    const [from, to] = [kelp.safety, kelp.erasureSafety].map((each) => percent(each.lossWithThree));
    lines.push(`With kelp, that risk is ${from} for replicas and ${to} for a ${erasure} code.`);
  }
  if (kelp?.upmapCount !== undefined) {
    lines.push(
      `The kelp scheme is CRUSH plus exceptions (upmaps) for ${count(kelp.upmapCount)} of ${count(pgCount)} PGs.`,
    );
  }
  return lines;
}

/** Adding and removing an item at the two lowest levels, normally an OSD and a host. */
const BRIEF_CHANGE_COUNT = 4;

/**
 * Skips changes that the map cannot represent, such as reweighting one item of a uniform bucket.
 */
function prepareChanges(
  { cluster, seed, isBrief }: Scenario,
  { nowMs }: Pick<BenchHooks, "nowMs">,
): PreparedChange[] {
  const before = fairShares(cluster.devices, cluster.replicas);
  const all = generateChanges(cluster, seed);
  const resizes = all.filter(({ kind }) => kind === "added" || kind === "removed");
  return (isBrief ? resizes.slice(0, BRIEF_CHANGE_COUNT) : all).flatMap((change) => {
    // Warm up the JIT before timing the edit.
    if (change.type === 0) catchCrushError(() => change.apply(cluster));
    const startMs = nowMs();
    const changed = catchCrushError(() => change.apply(cluster));
    const editMs = nowMs() - startMs;
    if (changed instanceof CrushError) return [];
    const after = fairShares(changed.devices, changed.replicas);
    return [{ change, cluster: changed, editMs, optimalMovement: optimalMovement(before, after) }];
  });
}
