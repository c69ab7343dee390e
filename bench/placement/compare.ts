/** Measures every scheme on one what-if scenario, for the dashboard. */

import { CrushError } from "../../crush/map/error.ts";
import { ALGORITHM, RULE_TYPE } from "../../crush/map/types.ts";
import { measureBalance } from "./balance.ts";
import { hasSimpleRule } from "./cluster.ts";
import { countMissing, countMoved, countReplicas, type Mapping, pgInputs } from "./mapping.ts";
import { convertCluster, place, schemesFor } from "./measure.ts";
import { measureSafety, type Safety } from "./safety.ts";
import { catchCrushError, mapPool, type Placement, type Scheme } from "./scheme.ts";
import { median } from "./statistics.ts";
import { idealShares, type WhatIf } from "./what-if.ts";

export interface OsdLoad {
  readonly osd: number;
  readonly pgCount: number;
  /** The PG count relative to the OSD's fair share. */
  readonly load: number;
}

/** A scheme's placement after the changes. */
export interface Outcome {
  /** The OSDs that have a fair share, fullest first. */
  readonly loads: readonly OsdLoad[];
  /** RMS deviation from the fair shares, in PGs. */
  readonly stddev: number;
  readonly missingCount: number;
  /** The number of replicas that the changes move. */
  readonly movedCount: number;
  /** Undefined for an erasure-coded pool. */
  readonly safety: Safety | undefined;
}

/** In mappings per second. */
export interface Speed {
  readonly scalar: number;
  readonly simd: number | undefined;
}

export interface SchemeRow {
  readonly name: string;
  readonly description: string;
  /** The reason that the scheme cannot model the scenario. */
  readonly unsupported?: string;
  readonly outcome?: Outcome;
  readonly planningMs?: number;
  readonly mapBytes?: number | undefined;
  readonly speed?: Speed | undefined;
}

export interface ComparisonUpdate {
  /** The first update lists all schemes, and later ones add results to rows of the same name. */
  readonly rows: readonly SchemeRow[];
  /** From 0 to 1. */
  readonly progress: number;
}

type Measurement = () => Omit<SchemeRow, "name" | "description">;

/** Measures the placements first and the speeds last, because the changes hardly affect speed. */
export function* compareSchemes(whatIf: WhatIf, nowMs: () => number): Generator<ComparisonUpdate> {
  const schemes = schemesFor(whatIf.before).map((scheme) => prepareScheme(scheme, whatIf, nowMs));
  const steps = [
    ...schemes.map(({ row, map }) => ({ row, measure: map })),
    ...schemes.map(({ row, time }) => ({ row, measure: time })),
  ];
  yield { rows: schemes.map(({ row }) => row), progress: 0 };
  for (const [index, { row, measure }] of steps.entries()) {
    yield { rows: [{ ...row, ...measure() }], progress: (index + 1) / steps.length };
  }
}

function prepareScheme(scheme: Scheme, whatIf: WhatIf, nowMs: () => number) {
  const { before, after, pool } = whatIf;
  let changed: Placement | undefined;
  const map: Measurement = () => {
    const unsupported = findUnsupportedFeature(scheme, whatIf);
    if (unsupported !== undefined) return { unsupported };
    const prepared = catchCrushError(
      () => [place(scheme, before, pool), convertCluster(scheme, after)] as const,
    );
    if (prepared instanceof CrushError) return { unsupported: prepared.message };
    const [{ placement, mapping }, converted] = prepared;
    const startMs = nowMs();
    changed = after === before ? placement : placement.withCluster(converted);
    const costs = { planningMs: nowMs() - startMs, mapBytes: changed.mapBytes?.() };
    const current = after === before ? mapping : mapPool(changed, pool, after.replicas);
    return { outcome: measureOutcome(whatIf, mapping, current), ...costs };
  };
  const time: Measurement = () => (changed ? { speed: measureSpeed(changed, whatIf, nowMs) } : {});
  const name = scheme.name in ALGORITHM ? `CRUSH ${scheme.name}` : scheme.name;
  return { row: { name, description: scheme.description }, map, time };
}

function findUnsupportedFeature(scheme: Scheme, { before, after }: WhatIf): string | undefined {
  if (scheme.convertMap === undefined && !hasSimpleRule(before)) {
    return "the rule does more than put each replica into a different failure domain";
  }
  const weights = [before, after].flatMap(({ devices, deviceWeights }) =>
    devices.filter(({ id }) => deviceWeights[id] !== 0).map(({ weight }) => weight),
  );
  const isUneven = new Set(weights).size > 1;
  return scheme.ignoresWeights && isUneven ? "the OSDs have different weights" : undefined;
}

function measureOutcome({ after, pool }: WhatIf, old: Mapping, mapping: Mapping): Outcome {
  const shares = idealShares(after);
  const isErasure = after.map.rules[after.ruleId]?.type === RULE_TYPE.erasure;
  const counts = countReplicas(mapping);
  const loads = [...shares].flatMap(([osd, share]) => {
    const pgCount = counts.get(osd) ?? 0;
    return share === 0 ? [] : [{ osd, pgCount, load: pgCount / (share * pool.pgCount) }];
  });
  return {
    loads: loads.sort((left, right) => right.load - left.load),
    stddev: measureBalance(counts, { shares, pgCount: pool.pgCount, span: 1 }).stddev,
    missingCount: countMissing(mapping),
    safety: isErasure ? undefined : measureSafety(after, mapping, 1),
    // In Kelp's pools, a replica that only changes its position is not copied.
    movedCount: countMoved(old, mapping, { isPositional: false }),
  };
}

const BATCH_SIZE = 512;
const SAMPLE_COUNT = 5;
const SAMPLE_MS = 10;

/** Samples for a fixed time: a pool may have too few PGs for a browser's coarse clock. */
function measureSpeed(placement: Placement, { after, pool }: WhatIf, nowMs: () => number): Speed {
  const inputs = pgInputs(BATCH_SIZE, 0);
  const measureRate = (mapBatch: () => void): number => {
    const sample = (): number => {
      const startMs = nowMs();
      for (let count = BATCH_SIZE; ; count += BATCH_SIZE) {
        // New inputs for each batch keep the CPU from learning the branches.
        for (let index = 0; index < BATCH_SIZE; index++) inputs[index] = (inputs[index] ?? 0) + 1;
        mapBatch();
        const elapsedMs = nowMs() - startMs;
        if (elapsedMs >= SAMPLE_MS) return (count * 1000) / elapsedMs;
      }
    };
    return median(Array.from({ length: SAMPLE_COUNT }, sample));
  };
  const result = new Int32Array(after.replicas);
  const mapEach = (): void => {
    for (const x of inputs) placement.mapInto(x, result, 0, x % pool.pgCount);
  };
  const simd = placement.createSimdMapper?.();
  return {
    scalar: measureRate(mapEach),
    simd: simd && measureRate(() => simd.mapMany(inputs)),
  };
}
