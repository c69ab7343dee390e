/**
 * Loads the WebAssembly SIMD kernel and copies the map, rule and device weights into its memory.
 * The kernel calls back into the scalar mapper for near ties and for buckets other than straw2.
 */

import { applySetting, effectiveLeafTries, initialSettings } from "../map/tunables.ts";
import {
  type CrushMap,
  isChooseleafStep,
  isChooseStep,
  isFirstnStep,
  OPCODE,
} from "../map/types.ts";
import { NO_ITEM } from "../mapper/choose.ts";
import { type Columns, PLAN } from "../mapper/columns.ts";
import type { CompiledMap } from "../mapper/compiled.ts";
import { LN } from "../mapper/ln-table.ts";
import { SIMD_BINARY } from "./simd-binary.ts";

/** The subset of the WebAssembly API used here. TypeScript declares it only in the DOM library. */
declare const WebAssembly: {
  validate(bytes: Uint8Array): boolean;
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (module: object, imports: object) => { readonly exports: unknown };
};

interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number };
  /** Start of free memory. */
  readonly free: { readonly value: number };
  /** Maps the first `count` inputs in `xs`. */
  map(count: number): void;
}

/** Values for the kernel's globals, by name. An array is copied in and passed by address. */
type Variables = Record<string, Int32Array | Float32Array | number>;

export interface KernelTask {
  readonly compiled: CompiledMap;
  readonly maxDevices: number;
  readonly deviceWeights: ArrayLike<number>;
  /** The output of `simdProgram`. */
  readonly program: Int32Array;
  readonly maxResults: number;
  /** Maximum inputs per call. */
  readonly maxInputs: number;
}

/** Writes the mappings of `xs` to `results`, with `maxResults` entries for each. */
export type Kernel = (xs: Int32Array, results: Int32Array) => void;

const LANE_COUNT = 8;
const LISTS_PER_LANE = 3;
const PAGE_BYTES = 65536;
const VECTOR_BYTES = 16;
/** Maximum rows for PLAN.equal in the kernel, whose row counter is a signed 16-bit integer. */
const MAX_KERNEL_EQUAL_ROWS = 0x7fff;

/** Undefined if the engine lacks SIMD support. */
const MODULE = compileModule();

/** Negated logarithms: scores are positive, and the smallest wins. */
const COSTS = Float32Array.from(LN, (ln) => -ln);

function compileModule(): object | undefined {
  const bytes = Uint8Array.from(atob(SIMD_BINARY), (character) => character.charCodeAt(0));
  return WebAssembly.validate(bytes) ? new WebAssembly.Module(bytes) : undefined;
}

/** Returns undefined if the engine lacks SIMD support. */
export function loadKernel(task: KernelTask): Kernel | undefined {
  if (MODULE === undefined) return undefined;
  const { compiled, deviceWeights, maxDevices, program, maxResults, maxInputs } = task;
  const { columns, hierarchy } = compiled;
  const host = { choose: hierarchy.choose.bind(hierarchy) };
  const exports = new WebAssembly.Instance(MODULE, { host }).exports as Exports;
  const memory = setGlobals(exports, {
    ...toKernelColumns(columns),
    maxDevices,
    deviceWeight: Int32Array.from(deviceWeights),
    deviceCount: deviceWeights.length,
    program,
    maxResults,
    lists: new Int32Array(LANE_COUNT * LISTS_PER_LANE * maxResults),
    xs: new Int32Array(maxInputs),
    results: new Int32Array(maxInputs * maxResults),
  });
  return (xs, results) => {
    memory.xs.set(xs);
    exports.map(xs.length);
    results.set(memory.results.subarray(0, results.length));
  };
}

function toKernelColumns({ buffer: _, endRow, weight, plan, ...columns }: Columns) {
  const { firstRow, hashId, item } = columns;
  // Drop padding rows: a padding row ties with the item it repeats, which would look like a near
  // tie.
  const isPadding = (row: number) =>
    item[row] === item[row - 1] &&
    hashId[row] === hashId[row - 1] &&
    weight[row] === weight[row - 1];
  const rowCount = firstRow.map((first, view) => {
    const end = endRow[view] as number;
    return end - first > 2 && isPadding(end - 1) ? end - first - 1 : end - first;
  });
  return {
    ...columns,
    slotCount: columns.type.length,
    plan: plan.map((viewPlan, view) =>
      viewPlan === PLAN.equal && (rowCount[view] as number) > MAX_KERNEL_EQUAL_ROWS
        ? PLAN.weighted
        : viewPlan,
    ),
    rowCount,
    reciprocal: Float32Array.from(weight, (each) => 1 / each),
    cost: COSTS,
  };
}

/**
 * Sets the kernel's globals. Returns `variables` with each array replaced by its in-kernel copy.
 */
function setGlobals<V extends Variables>(exports: Exports, variables: V): V {
  const { memory, free } = exports;
  const named = exports as unknown as Record<string, { value: number }>;
  const start = aligned(free.value);
  const sizes = Object.values(variables).map((value) =>
    typeof value === "number" ? 0 : aligned(value.byteLength),
  );
  const end = sizes.reduce((sum, size) => sum + size, start);
  memory.grow(Math.max(0, Math.ceil((end - memory.buffer.byteLength) / PAGE_BYTES)));
  let address = start;
  const placed = Object.entries(variables).map(([name, value]) => {
    const variable = named[name] as { value: number };
    if (typeof value === "number") {
      variable.value = value;
      return [name, value];
    }
    const Words = value instanceof Float32Array ? Float32Array : Int32Array;
    const copy = new Words(memory.buffer, address, value.length);
    copy.set(value);
    variable.value = address;
    address += aligned(value.byteLength);
    return [name, copy];
  });
  return Object.fromEntries(placed) as V;
}

function aligned(bytes: number): number {
  return Math.ceil(bytes / VECTOR_BYTES) * VECTOR_BYTES;
}

/** First word of a compiled step. See `Step` in assembly/lane.ts for the words that follow. */
const KIND = { take: 0, emit: 1, firstn: 2, indep: 3, end: 4 } as const;

/**
 * Compiles a rule for the kernel. Each step carries its effective settings, so the kernel does not
 * handle tunables or `set_` steps. Returns undefined if the rule uses local retries, which the
 * kernel does not support.
 */
export function simdProgram(
  map: CrushMap,
  ruleId: number,
  maxResults: number,
  typeOf: (item: number) => number,
): Int32Array | undefined {
  const { tunables, rules } = map;
  const settings = initialSettings(tunables);
  const words: number[] = [];
  for (const step of rules[ruleId]?.steps ?? []) {
    const { op, arg1, arg2 } = step;
    if (op === OPCODE.take) {
      if (typeOf(arg1) !== NO_ITEM) words.push(KIND.take, arg1, 0, 0, 0, 0, 0);
    } else if (op === OPCODE.emit) {
      words.push(KIND.emit, 0, 0, 0, 0, 0, 0);
    } else if (isChooseStep(op)) {
      if (settings.localTries > 0 || settings.fallbackTries > 0) return undefined;
      const isFirstn = isFirstnStep(op);
      const replicas = arg1 > 0 ? arg1 : arg1 + maxResults;
      const leafTries = isChooseleafStep(op) ? effectiveLeafTries(settings, tunables, isFirstn) : 0;
      const { tries, varyR, stable } = settings;
      words.push(
        isFirstn ? KIND.firstn : KIND.indep,
        arg2,
        replicas,
        tries,
        leafTries,
        varyR,
        stable,
      );
    } else {
      applySetting(settings, step);
    }
  }
  words.push(KIND.end, 0, 0, 0, 0, 0, 0);
  return Int32Array.from(words);
}
