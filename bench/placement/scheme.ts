/** The interface of a placement scheme: a function from an input x to devices. */

import { CrushError } from "../../crush/map/error.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import type { BulkMapper } from "../../crush/simd/simd.ts";
import type { Cluster } from "./cluster.ts";
import { emptyMapping, type Mapper, type Mapping, mapRange, pgInputs } from "./mapping.ts";

export interface Pool {
  readonly id: number;
  readonly pgCount: number;
}

export interface Placement extends Mapper {
  /** Returns a SIMD bulk mapper, if the runtime and the scheme support one. */
  createSimdMapper?(): BulkMapper | undefined;
  /** Set if upmaps override the results of `mapInto` for some of the pool's PGs. */
  readonly upmapped?: { readonly mapping: Mapping; readonly entryCount: number };
  /** Returns the placement for a changed cluster, whose map has passed through `convertMap`. */
  withCluster(cluster: Cluster): Placement;
}

export interface Scheme {
  readonly name: string;
  /** A description of the scheme and its limitations, for the report. */
  readonly description: string;
  /** True if all devices are treated equally, so reweighting does not apply. */
  readonly ignoresWeights: boolean;
  /**
   * Converts the map to the form that the scheme uses. If defined, editing the map counts toward
   * the cost of a change. Throws CrushError if the scheme cannot represent the map.
   */
  convertMap?(map: CrushMap): CrushMap;
  /** Builds the initial placement. The cluster's map must have passed through `convertMap`. */
  createPlacement(cluster: Cluster, pool: Pool): Placement;
}

export function mapPool(placement: Placement, { id, pgCount }: Pool, replicas: number): Mapping {
  if (placement.upmapped !== undefined) return placement.upmapped.mapping;
  const mapping = emptyMapping(pgCount, replicas);
  mapRange(placement, pgInputs(pgCount, id), mapping);
  return mapping;
}

/** Returns a CrushError instead of throwing it: an unsupported map is a result, not a failure. */
export function catchCrushError<T>(body: () => T): T | CrushError {
  try {
    return body();
  } catch (error) {
    if (error instanceof CrushError) return error;
    throw error;
  }
}
