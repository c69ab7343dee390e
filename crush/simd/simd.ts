/**
 * Bulk mapping of many inputs with one rule. Uses the SIMD kernel if the engine and the rule allow
 * it, and the scalar mapper otherwise. Both give exactly the same results.
 */

import type { ChooseArgs, CrushMap } from "../map/types.ts";
import { type CompiledMap, compile } from "../mapper/compiled.ts";
import { loadKernel, simdProgram } from "./simd-kernel.ts";

export interface BulkRequest {
  readonly map: CrushMap;
  readonly chooseArgs?: ChooseArgs | undefined;
  readonly ruleId: number;
  /** Maximum IDs per mapping. */
  readonly maxResults: number;
  /** The 16.16 reweight of each device, by ID. Devices beyond the end are out. */
  readonly deviceWeights: ArrayLike<number>;
}

/**
 * Results have `maxResults` entries per input: the mapping, padded with VACANT. The holes that an
 * indep rule leaves are NONE, not VACANT.
 */
export interface BulkMapper {
  mapMany(xs: ArrayLike<number>): Int32Array;
  /** Maps the inputs `first` to `first + count - 1`. */
  mapRange(first: number, count: number): Int32Array;
}

export const VACANT = 0x7ffffffe;

/** Largest `maxResults` that the kernel handles, far above any real pool size. */
const MAX_KERNEL_RESULT = 1024;

/** Inputs mapped per kernel call. */
const CHUNK_SIZE = 2048;

export function bulkMapper(request: BulkRequest): BulkMapper {
  const compiled = compile(request.map, request.chooseArgs);
  return simdMapper(request, compiled) ?? scalarMapper(request, compiled);
}

/**
 * `compiled` must be built from the request's map. Returns undefined if the kernel cannot handle
 * the request.
 */
export function simdMapper(request: BulkRequest, compiled: CompiledMap): BulkMapper | undefined {
  const { map, ruleId, maxResults, deviceWeights } = request;
  if (maxResults <= 0 || maxResults > MAX_KERNEL_RESULT) return undefined;
  const typeOf = (item: number) => compiled.hierarchy.typeOf(item);
  const program = simdProgram(map, ruleId, maxResults, typeOf);
  if (program === undefined) return undefined;
  const { maxDevices } = map;
  const task = { compiled, maxDevices, deviceWeights, program, maxResults, maxInputs: CHUNK_SIZE };
  const kernel = loadKernel(task);
  return kernel && createMapper(maxResults, kernel);
}

export function scalarMapper(request: BulkRequest, compiled: CompiledMap): BulkMapper {
  const { ruleId, deviceWeights } = request;
  const maxResults = Math.max(request.maxResults, 0);
  return createMapper(maxResults, (xs, results) => {
    for (let i = 0; i < xs.length; i++) {
      const at = i * maxResults;
      const x = xs[i] as number;
      const count = compiled.mapInto(ruleId, x, maxResults, deviceWeights, results, at);
      results.fill(VACANT, at + count, at + maxResults);
    }
  });
}

function createMapper(
  maxResults: number,
  mapChunk: (xs: Int32Array, results: Int32Array) => void,
): BulkMapper {
  const chunk = new Int32Array(CHUNK_SIZE);
  const mapAll = (count: number, xAt: (index: number) => number) => {
    const results = new Int32Array(count * maxResults);
    for (let from = 0; from < count; from += CHUNK_SIZE) {
      const end = Math.min(from + CHUNK_SIZE, count);
      for (let index = from; index < end; index++) chunk[index - from] = xAt(index);
      mapChunk(
        chunk.subarray(0, end - from),
        results.subarray(from * maxResults, end * maxResults),
      );
    }
    return results;
  };
  return {
    mapMany: (xs) => mapAll(xs.length, (index) => xs[index] as number),
    mapRange: (first, count) => mapAll(count, (index) => first + index),
  };
}
