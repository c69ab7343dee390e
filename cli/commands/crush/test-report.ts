/** Reproduces the output of `crushtool --test` byte for byte. */

import {
  type CrushMap,
  chooseArgsFor,
  isChooseStep,
  NONE,
  type Rule,
} from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { type CompiledMap, compile } from "../../../crush/mapper/compiled.ts";
import { hash2 } from "../../../crush/mapper/hash.ts";

/** An inclusive range. */
export interface Range {
  readonly min: number;
  readonly max: number;
}

export interface TestOptions {
  /** Undefined selects all rules. */
  readonly rules: Range | undefined;
  /** Restricts the test to rules in this ruleset. */
  readonly ruleset: number | undefined;
  readonly x: Range;
  /** Undefined tests every size from the rule's min_size to its max_size. */
  readonly numRep: number | undefined;
  /** If set, each input is hashed with this pool ID, like a placement seed. */
  readonly poolId: number | undefined;
  readonly showMappings: boolean;
  readonly showBadMappings: boolean;
  readonly showStatistics: boolean;
  readonly showUtilization: boolean;
  /** Includes empty devices, unless `showUtilization` is also set. */
  readonly showUtilizationAll: boolean;
}

/** Yields newline-terminated lines. `weights` comes from `deviceWeights`. */
export function* formatTestReport(
  map: CrushMap,
  weights: Uint32Array,
  options: TestOptions,
): Generator<string> {
  const compiled = compile(map, chooseArgsFor(map, 0));
  const { min, max } = options.rules ?? { min: 0, max: map.rules.length };
  for (let id = min; id <= Math.min(max, map.rules.length - 1); id += 1) {
    const rule = map.rules[id];
    if (rule === undefined) {
      if (showsStatistics(options)) yield `rule ${id} dne\n`;
    } else if (options.ruleset === undefined || options.ruleset === rule.ruleset) {
      const title = `rule ${id} (${map.ruleNames.get(id) ?? ""})`;
      yield* formatRuleTest({ map, compiled, weights, options, id, rule, title });
    }
  }
}

/** The line that `--show-utilization-all` prints on stderr. */
export function formatWeights(weights: Uint32Array): string {
  const list = Array.from(weights, (weight) => weight.toString(16)).join(",");
  return `devices weights (hex): [${list}]\n`;
}

function showsStatistics(options: TestOptions): boolean {
  return options.showStatistics || options.showUtilization || options.showUtilizationAll;
}

interface RuleTest {
  readonly map: CrushMap;
  readonly compiled: CompiledMap;
  readonly weights: Uint32Array;
  readonly options: TestOptions;
  readonly id: number;
  readonly rule: Rule;
  readonly title: string;
}

function* formatRuleTest(test: RuleTest): Generator<string> {
  const { weights, options, rule, title } = test;
  const { x, numRep } = options;
  const minSize = numRep ?? rule.minSize;
  const maxSize = numRep ?? rule.maxSize;
  if (showsStatistics(options)) {
    yield `${title}, x = ${x.min}..${x.max}, numrep = ${minSize}..${maxSize}\n`;
  }
  if (weights.every((weight) => weight === 0)) return;
  for (let size = minSize; size <= maxSize; size += 1) yield* formatMappings(test, size);
}

/** Maps every input with `numRep` replicas and yields the selected output. */
function* formatMappings(test: RuleTest, numRep: number): Generator<string> {
  const { map, compiled, weights, options, id, rule, title } = test;
  const { poolId, showMappings, showBadMappings, showUtilization, showUtilizationAll } = options;
  const countsBySize = new Map<number, number>();
  const replicaCounts = new Uint32Array(map.maxDevices);
  for (let x = options.x.min; x <= options.x.max; x += 1) {
    const seed = poolId === undefined ? x : hash2(x, poolId);
    const result = compiled.doRule(id, seed, numRep, weights);
    const list = `[${result.join(",")}]`;
    if (showMappings) yield `CRUSH rule ${id} x ${x} ${list}\n`;
    if (showBadMappings && (result.length !== numRep || result.includes(NONE))) {
      yield `bad mapping rule ${id} x ${x} num_rep ${numRep} result ${list}\n`;
    }
    countsBySize.set(result.length, (countsBySize.get(result.length) ?? 0) + 1);
    for (const device of result) {
      if (device in replicaCounts) replicaCounts[device] = (replicaCounts[device] ?? 0) + 1;
    }
  }

  if (!showsStatistics(options)) return;
  const inputCount = options.x.max - options.x.min + 1;
  for (const [size, count] of [...countsBySize].sort(([left], [right]) => left - right)) {
    yield `${title} num_rep ${numRep} result size == ${size}:\t${count}/${inputCount}\n`;
  }

  if (!showUtilization && !showUtilizationAll) return;
  const replicas = Math.min(numRep, estimateMaxReplicas(map, rule)) * inputCount;
  const totalWeight = Math.fround(weights.reduce((sum, weight) => sum + weight, 0));
  for (const [device, count] of replicaCounts.entries()) {
    // crushtool uses 32-bit floats and prints enough digits for the rounding to show.
    const share = Math.fround((weights[device] ?? 0) / totalWeight);
    const expected = Math.fround(share * Math.fround(replicas));
    // With both flags, crushtool omits empty devices.
    if (showUtilization && (count === 0 || expected === 0)) continue;
    yield `  device ${device}:\t\t stored : ${count}\t expected : ${formatFloat(expected)}\n`;
  }
}

/**
 * crushtool's estimate of how many replicas a rule can place: for each bucket type it chooses, the
 * smaller of the number requested and the number available. Like crushtool, this counts shadow
 * buckets, and counts a type twice if two steps choose it.
 */
function estimateMaxReplicas(map: CrushMap, { steps }: Rule): number {
  const requestedByType = new Map<number, number>();
  const available = new Map<number, number>();
  for (const { op, arg1, arg2: type } of steps) {
    if (!isChooseStep(op) || type === 0) continue;
    const count = map.buckets.filter((bucket) => bucket?.type === type).length;
    requestedByType.set(type, arg1);
    available.set(type, (available.get(type) ?? 0) + count);
  }
  let maxReplicas = Math.max(map.buckets.length, map.maxDevices);
  for (const [type, count] of available) {
    const requested = requestedByType.get(type) ?? 0;
    const found = requested > 0 ? Math.min(requested, count) : count;
    if (found > 0) maxReplicas = Math.min(maxReplicas, found);
  }
  return maxReplicas;
}

/** Formats like C's `%g`: six significant digits, ties to even, no trailing zeros. */
export function formatFloat(value: number): string {
  if (value === 0) return "0";
  const [mantissa = "", exponent = "0"] = sixDigits(value).split("e");
  const power = Number(exponent);
  if (power >= -4 && power < 6) return String(Number(`${mantissa}e${exponent}`));
  const digits = String(Math.abs(power)).padStart(2, "0");
  return `${Number(mantissa)}e${power < 0 ? "-" : "+"}${digits}`;
}

const EXACT_DIGITS = 100;
/** Matches an exact tie whose sixth digit is even, which must round down. */
const EVEN_TIE = /^(\d\.\d{4}[02468])50*(e.*)$/;

/** `toExponential` rounds ties up, so ties to even are handled separately. */
function sixDigits(value: number): string {
  const [, below = "", power = ""] = EVEN_TIE.exec(value.toExponential(EXACT_DIGITS)) ?? [];
  return below === "" ? value.toExponential(5) : `${below}${power}`;
}

/**
 * Returns each device's reweight in 16.16 fixed point: 1 for devices in a bucket and 0 for the
 * rest, unless overridden. Like crushtool, ignores overrides for unknown devices.
 */
export function deviceWeights(
  map: CrushMap,
  overrides: Iterable<readonly [device: number, weight: number]>,
): Uint32Array {
  const weights = new Uint32Array(map.maxDevices);
  for (const bucket of map.buckets) {
    for (const item of bucket?.items ?? []) if (item >= 0) weights[item] = WEIGHT_ONE;
  }
  for (const [device, weight] of overrides) {
    const scaled = Math.trunc(Math.fround(weight) * WEIGHT_ONE);
    if (device in weights) weights[device] = Math.min(Math.max(scaled, 0), WEIGHT_ONE);
  }
  return weights;
}
