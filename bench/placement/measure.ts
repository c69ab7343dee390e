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
import { fairShares, optimalMovement, placeableReplicas, type Shares } from "./shares.ts";
import { mean, median } from "./statistics.ts";

export interface Scenario {
  readonly cluster: Cluster;
  readonly pgCount: number;
  /** Selects the items to change, and serves as the pool ID. */
  readonly seed: number;
  /** Defaults to 4+2, or to 2+1 with fewer than six failure domains. */
  readonly erasure?: ErasureProfile | undefined;
  /** Measures only the main schemes and changes. */
  readonly isBrief?: boolean;
  /** The number of items that each change is averaged over. Defaults to 1. */
  readonly trialCount?: number;
}

/** A change of one item, applied to the original cluster and shared by all schemes. */
interface Trial {
  readonly change: Change;
  readonly cluster: Cluster;
  readonly shares: Shares;
}

/** The trials of the changes with one name. */
export interface PreparedChange extends Pick<Change, "name" | "kind" | "type"> {
  readonly trials: Trial[];
}

interface SchemeHooks {
  nowMs(): number;
  progress(label: string): void;
}

interface Baseline {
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
  readonly #baselines = new Map<string, Baseline>();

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
    this.#baselines.set(name, baseline);
    const { placement, mapping } = baseline;
    const changes = this.#changes.map((change) => this.#measureChange(scheme, baseline, change));
    const deviceMs = changes.flatMap(({ ms }, index) =>
      this.#changes[index]?.type === 0 && ms !== undefined ? [ms] : [],
    );
    return {
      name,
      about,
      ...(scheme.isPeer && { isPeer: true }),
      upmapCount: placement.upmapCount,
      mapBytes: placement.mapBytes?.(),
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

  #measureChange(scheme: Scheme, baseline: Baseline, change: PreparedChange): ChangeResult {
    const { name, kind, trials } = change;
    this.#hooks.progress(`${scheme.name}: ${name}`);
    if (scheme.ignoresWeights && kind === "reweighted") return { name };
    const results = catchCrushError(() =>
      trials.map((trial) => this.#runTrial(scheme, baseline, trial)),
    );
    if (results instanceof CrushError) return { name };
    const sizes = results.flatMap(({ mapBytes }) => mapBytes ?? []);
    return {
      name,
      ms: mean(results.map(({ ms }) => ms)),
      moved: mean(results.map(({ moved }) => moved)),
      netMoved: mean(results.map(({ netMoved }) => netMoved)),
      maxLoad: mean(results.map(({ maxLoad }) => maxLoad)),
      ...(sizes.length > 0 && { mapBytes: mean(sizes) }),
    };
  }

  #runTrial(scheme: Scheme, { placement, mapping }: Baseline, { change, cluster, shares }: Trial) {
    const converted = convertCluster(scheme, cluster);
    const startMs = this.#hooks.nowMs();
    const changed = placement.withCluster(converted, change);
    const ms = changed.planningMs ?? this.#hooks.nowMs() - startMs;
    // In Kelp's pools, an OSD that stays in a PG keeps its shard.
    const isPositional = this.#isPositional && scheme !== kelpScheme;
    const movement = (from: Mapping, to: Mapping) =>
      countMoved(from, to, { isPositional }) / this.#placeableCount;
    const final = mapPool(changed, this.#pool, cluster.replicas);
    const interim = changed.interim
      ? mapPool(changed.interim, this.#pool, cluster.replicas)
      : final;
    return {
      ms,
      moved: movement(mapping, interim) + movement(interim, final),
      netMoved: movement(mapping, final),
      maxLoad: measureBalance(countReplicas(final), { ...this.#target, shares }).max,
      mapBytes: changed.mapBytes?.(),
    };
  }

  /** Adds the rates of the scalar and SIMD mappers, and asserts that their results match. */
  time(result: SchemeResult): SchemeResult {
    const { placement, mapping } = this.#baselines.get(result.name) ?? {};
    if (!placement || !mapping || result.isPeer) return result;
    const { nowMs } = this.#hooks;
    const inputs = this.#inputs;
    const mappingsPerSecond = peakRate(inputs.length, nowMs, (start, end) =>
      mapRange(placement, inputs, mapping, start, end),
    );
    const mapper = placement.createSimdMapper?.();
    if (mapper === undefined) return { ...result, mappingsPerSecond };
    const { devices, replicas } = mapping;
    const found = new Int32Array(devices.length);
    const rate = peakRate(inputs.length, nowMs, (start, end) =>
      found.set(mapper.mapMany(inputs.subarray(start, end)), start * replicas),
    );
    const isSame = found.every((id, at) => devices[at] === (id === VACANT ? NONE : id));
    assert(isSame, "the SIMD mapper must match the scalar mapper");
    return { ...result, mappingsPerSecond, simdMappingsPerSecond: rate };
  }
}

function hasEnoughDomains({ devices, replicas }: Cluster): boolean {
  return Math.round(placeableReplicas(fairShares(devices, replicas))) === replicas;
}

/** Throws CrushError if the scheme cannot represent the cluster. */
export function place(scheme: Scheme, cluster: Cluster, pool: Pool): Baseline {
  const placement = scheme.createPlacement(convertCluster(scheme, cluster), pool);
  return { placement, mapping: mapPool(placement, pool, cluster.replicas) };
}

export function convertCluster({ convertMap }: Scheme, cluster: Cluster): Cluster {
  return convertMap === undefined ? cluster : { ...cluster, map: convertMap(cluster.map) };
}

/** Uses the fastest slices, because the clock also counts the threads of the JIT and the GC. */
function peakRate(count: number, nowMs: () => number, map: (start: number, end: number) => void) {
  const rates: number[] = [];
  const slice = Math.ceil(count / SLICE_COUNT);
  for (let sample = 0; sample < PASS_COUNT * SLICE_COUNT; sample++) {
    const start = (sample % Math.ceil(count / slice)) * slice;
    const end = Math.min(start + slice, count);
    const startMs = nowMs();
    map(start, end);
    // The clock may not advance during a small slice.
    rates.push(((end - start) * 1000) / Math.max(nowMs() - startMs, CLOCK_STEP_MS));
  }
  return median(rates.sort((left, right) => right - left).slice(0, FASTEST_SAMPLE_COUNT));
}

const SLICE_COUNT = 9;
const PASS_COUNT = 4;
const FASTEST_SAMPLE_COUNT = 4;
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
  const changes = prepareChanges(scenario);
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
  const measured = schemes.map((scheme, index) => {
    // A scheme that cannot represent the cluster skips all steps after its first.
    done = index * stepsPerScheme;
    return bench.measure(scheme);
  });
  const results = {
    deviceCount: shares.size,
    pgCount,
    replicas: cluster.replicas,
    erasure: formatProfile(bench.erasure),
    chance,
    changes: changes.map(({ name, trials }) => ({
      name,
      least: mean(trials.map((trial) => optimalMovement(shares, trial.shares))),
      trialCount: trials.length,
    })),
    // Lookups are timed last, when the JIT has compiled the code of every scheme.
    schemes: measured.map((result) => bench.time(result)),
  };
  return { ...results, conclusions: conclude(results, pgCount * placeableReplicas(shares)) };
}

function conclude(results: Omit<PlacementResults, "conclusions">, replicaCount: number): string[] {
  const { schemes, pgCount, chance } = results;
  // The noise depends on the number of replicas in all trials together.
  const totalOf = (fraction: number, change: number) =>
    fraction * replicaCount * (results.changes[change]?.trialCount ?? 0);
  const candidates = schemes.flatMap(
    ({ name, balance, missing: missingCount = 0, changes, safety }) => {
      if (balance === undefined) return [];
      const movedCounts = changes.map(({ moved }, change) => moved && totalOf(moved, change));
      return { name, missingCount, maxLoad: balance.max, movedCounts, ...safety };
    },
  );
  const leastCounts = results.changes.map(({ least }, change) => totalOf(least, change));
  return drawConclusions(candidates, { pgCount, random: chance, leastCounts });
}

/** Normally: OSD added, removed and failed; host added and removed. */
const BRIEF_CHANGE_COUNT = 5;

/** Skips changes that the map cannot hold, such as reweighting one item of a uniform bucket. */
function prepareChanges({ cluster, seed, isBrief, trialCount }: Scenario): PreparedChange[] {
  const byName = new Map<string, PreparedChange>();
  for (const change of generateChanges(cluster, seed, trialCount)) {
    const { name, kind, type } = change;
    if (isBrief && (kind === "marked out" || kind === "reweighted")) continue;
    const changed = catchCrushError(() => change.apply(cluster));
    if (changed instanceof CrushError) continue;
    const shares = fairShares(changed.devices, changed.replicas);
    if (!byName.has(name)) byName.set(name, { name, kind, type, trials: [] });
    byName.get(name)?.trials.push({ change, cluster: changed, shares });
  }
  return [...byName.values()].slice(0, isBrief ? BRIEF_CHANGE_COUNT : undefined);
}
