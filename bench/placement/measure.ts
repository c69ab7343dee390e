/**
 * Runs the placement benchmark: measures speed, balance and data movement of each scheme on the
 * same cluster, PGs and changes. All results except timings are determined by the scenario.
 */

import { assert } from "../../cluster/base/assert.ts";
import { CrushError } from "../../crush/map/error.ts";
import { NONE } from "../../crush/map/types.ts";
import { VACANT } from "../../crush/simd/simd.ts";
import {
  type Balance,
  type BalanceTarget,
  chooseHistogramSpan,
  computeRandomBaseline,
  measureBalance,
} from "./balance.ts";
import { type Change, generateChanges } from "./change.ts";
import { analyzeRule, type Cluster } from "./cluster.ts";
import { crushSchemes } from "./crush-scheme.ts";
import { jumpScheme, rendezvousScheme, ringScheme } from "./hash-schemes.ts";
import {
  countMissing,
  countMoved,
  countReplicas,
  emptyMapping,
  type Mapping,
  mapRange,
  pgInputs,
} from "./mapping.ts";
import type { ChangeResult, PlacementResults, SchemeResult, UpmapResult } from "./report.ts";
import { catchCrushError, type Placement, type Pool, type Scheme } from "./scheme.ts";
import { fairShares, optimalMovement, placeableReplicas } from "./shares.ts";
import { median } from "./statistics.ts";

export interface Scenario {
  readonly cluster: Cluster;
  readonly pgCount: number;
  /** Selects the items to change, and serves as the pool ID. */
  readonly seed: number;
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

interface SchemeRun {
  readonly scheme: Scheme;
  /** Undefined if the scheme cannot represent the cluster. */
  readonly baseline?: Baseline;
  result: SchemeResult;
}

export class SchemeBench {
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
    { cluster, pgCount, seed }: Scenario,
    balanceTarget: BalanceTarget,
    changes: readonly PreparedChange[],
    hooks: SchemeHooks,
  ) {
    this.#cluster = cluster;
    this.#pool = { pgCount, id: seed };
    this.#inputs = pgInputs(pgCount, seed);
    this.#isPositional = analyzeRule(cluster.map, cluster.ruleId).isPositional;
    this.#target = balanceTarget;
    this.#placeableCount = pgCount * placeableReplicas(balanceTarget.shares);
    this.#changes = changes;
    this.#hooks = hooks;
  }

  static stepCount({ convertMap }: Scheme, changes: readonly unknown[]): number {
    return 1 + Number(convertMap !== undefined) + changes.length;
  }

  /**
   * Measures speed and balance of every scheme, then each change across all schemes. This is the
   * order of the text report's table rows. `onResults` is called whenever a table row is complete.
   */
  measure(
    schemes: readonly Scheme[],
    onResults: (results: readonly SchemeResult[]) => void = () => {},
  ): SchemeResult[] {
    const runs: SchemeRun[] = [];
    const results = () => runs.map(({ result }) => result);
    for (const scheme of schemes) {
      const run = this.#start(scheme);
      runs.push(run);
      onResults(results());
      const upmap = run.baseline && this.#measureUpmap(scheme, run.baseline.placement);
      if (upmap === undefined) continue;
      run.result = { ...run.result, upmap };
      onResults(results());
    }
    for (const prepared of this.#changes) {
      for (const run of runs) {
        if (run.baseline === undefined) continue;
        const change = this.#measureChange(run.scheme, run.baseline, prepared);
        run.result = { ...run.result, changes: [...run.result.changes, change] };
      }
      onResults(results());
    }
    return results().map((result) => this.#withChangeMs(result));
  }

  #start(scheme: Scheme): SchemeRun {
    const { name, description } = scheme;
    this.#hooks.progress(`${name}: mapping`);
    const converted = catchCrushError(() => convertCluster(scheme, this.#cluster));
    if (converted instanceof CrushError) {
      return {
        scheme,
        result: { name, about: description, failure: converted.message, changes: [] },
      };
    }
    const placement = scheme.createPlacement(converted);
    const mapping = emptyMapping(this.#pool.pgCount, this.#cluster.replicas);
    const mappingsPerSecond = this.#timeScalar(placement, mapping);
    const simdMappingsPerSecond = this.#timeSimd(placement, mapping);
    const result = {
      name,
      about: description,
      mappingsPerSecond,
      ...(simdMappingsPerSecond !== undefined && { simdMappingsPerSecond }),
      balance: this.#measureBalance(mapping),
      missing: countMissing(mapping),
      changes: [],
    };
    return { scheme, baseline: { converted, placement, mapping }, result };
  }

  #withChangeMs(result: SchemeResult): SchemeResult {
    const deviceMs = result.changes.flatMap(({ ms }, index) =>
      this.#changes[index]?.change.type === 0 && ms !== undefined ? [ms] : [],
    );
    return deviceMs.length === 0 ? result : { ...result, changeMs: median(deviceMs) };
  }

  #measureUpmap({ name, convertMap }: Scheme, placement: Placement): UpmapResult | undefined {
    if (convertMap !== undefined) this.#hooks.progress(`${name}: upmap`);
    const { nowMs } = this.#hooks;
    const startMs = nowMs();
    const balanced = placement.balance?.(this.#pool);
    if (balanced === undefined) return undefined;
    const { mapping, pgCount, movedCount } = balanced;
    const ms = nowMs() - startMs;
    return { balance: this.#measureBalance(mapping), pgCount, movedCount, ms };
  }

  #measureBalance(mapping: Mapping): Balance {
    return measureBalance(countReplicas(mapping), this.#target);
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
    const after = emptyMapping(this.#pool.pgCount, cluster.replicas);
    mapRange(changed, this.#inputs, after);
    const moved = countMoved(mapping, after, { isPositional: this.#isPositional });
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

  #timeScalar(placement: Placement, mapping: Mapping): number {
    const { nowMs } = this.#hooks;
    const inputs = this.#inputs;
    mapRange(placement, inputs, mapping, 0, Math.min(WARM_UP_COUNT, inputs.length));
    return medianRate(inputs.length, nowMs, (start, end) =>
      mapRange(placement, inputs, mapping, start, end),
    );
  }

  /** Times the SIMD mapper and asserts that its results match the scalar mapper's. */
  #timeSimd(placement: Placement, mapping: Mapping): number | undefined {
    const mapper = placement.createSimdMapper?.();
    if (mapper === undefined) return undefined;
    const { nowMs } = this.#hooks;
    const inputs = this.#inputs;
    const { devices, replicas } = mapping;
    const found = new Int32Array(devices.length);
    const rate = medianRate(inputs.length, nowMs, (start, end) =>
      found.set(mapper.mapMany(inputs.subarray(start, end)), start * replicas),
    );
    const isSame = found.every((id, at) => devices[at] === (id === VACANT ? NONE : id));
    assert(isSame, "the SIMD mapper must match the scalar mapper");
    return rate;
  }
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

/** Enough mappings to trigger JIT compilation. */
const WARM_UP_COUNT = 5000;
const SLICE_COUNT = 9;
const CLOCK_STEP_MS = 0.001;

export interface BenchHooks {
  /** Monotonic clock, preferably CPU time, which background load does not inflate. */
  nowMs(): number;
  progress(step: Step): void;
  /** Receives the results so far, each time that another row of the report is complete. */
  onResults?(results: PlacementResults): void;
}

export interface Step {
  readonly done: number;
  readonly total: number;
  /** The measurement that is about to start. */
  readonly label: string;
}

export function schemesFor({ map }: Cluster): Scheme[] {
  return [...crushSchemes(map), rendezvousScheme, ringScheme, jumpScheme];
}

export function measurePlacement(
  scenario: Scenario,
  hooks: BenchHooks,
  schemes: readonly Scheme[] = schemesFor(scenario.cluster),
): PlacementResults {
  const { cluster, pgCount, seed } = scenario;
  const changes = prepareChanges(cluster, seed, hooks);
  const shares = fairShares(cluster.devices, cluster.replicas);
  const stepCounts = schemes.map((scheme) => SchemeBench.stepCount(scheme, changes));
  const total = sum(stepCounts);
  let done = 0;
  let skipped = 0;
  const chance = computeRandomBaseline(shares, pgCount);
  const balanceTarget = { shares, pgCount, span: chooseHistogramSpan(chance) };
  const bench = new SchemeBench(scenario, balanceTarget, changes, {
    ...hooks,
    progress: (label) => hooks.progress({ done: skipped + done++, total, label }),
  });
  const common = {
    deviceCount: shares.size,
    pgCount,
    replicas: cluster.replicas,
    chance,
    changes: changes.map(({ change, optimalMovement }) => ({
      name: change.name,
      least: optimalMovement,
    })),
  };
  const results = bench.measure(schemes, (partial) => {
    // A scheme that cannot represent the cluster skips all steps after its first.
    skipped = sum(
      partial.map(({ failure }, at) => (failure === undefined ? 0 : (stepCounts[at] ?? 1) - 1)),
    );
    hooks.onResults?.({ ...common, schemes: partial });
  });
  return { ...common, schemes: results };
}

/**
 * Skips changes that the map cannot represent, such as reweighting one item of a uniform bucket.
 */
function prepareChanges(
  cluster: Cluster,
  seed: number,
  { nowMs }: Pick<BenchHooks, "nowMs">,
): PreparedChange[] {
  const before = fairShares(cluster.devices, cluster.replicas);
  return generateChanges(cluster, seed).flatMap((change) => {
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

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
