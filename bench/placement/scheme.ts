/** The interface of a placement scheme: a function from an input x to devices. */

import { CrushError } from "../../crush/map/error.ts";
import { type CrushMap, NONE } from "../../crush/map/types.ts";
import { type BulkMapper, VACANT } from "../../crush/simd/simd.ts";
import type { Change } from "./change.ts";
import type { Cluster } from "./cluster.ts";
import { emptyMapping, type Mapper, type Mapping, pgInputs } from "./mapping.ts";

export interface Pool {
  readonly id: number;
  readonly pgCount: number;
}

export interface Placement extends Mapper {
  /** Returns a SIMD bulk mapper, if the runtime and the scheme support one. */
  createSimdMapper?(): BulkMapper | undefined;
  /** Lets `mapPool` use SIMD for the PGs that are where CRUSH puts them. */
  readonly base?: { readonly crush: Lookup; hasUpmap(pg: number): boolean };
  /** Returns the size of the data that a client needs in order to locate every PG. */
  mapBytes?(): number | undefined;
  /** The number of PGs with an upmap entry. */
  readonly upmapCount?: number;
  /** The placement between the change and the balancer's run, if those are separate steps. */
  readonly interim?: Lookup;
  /** Replaces the duration of `withCluster`, if that includes checks or omits a child process. */
  readonly planningMs?: number;
  /** Returns the placement for a changed cluster, whose map has passed through `convertMap`. */
  withCluster(cluster: Cluster, change?: Change): Placement;
}

export type Lookup = Omit<Placement, "withCluster">;

export interface Scheme {
  readonly name: string;
  /** A description of the scheme and its limitations, for the report. */
  readonly description: string;
  /** True if all devices are treated equally, so reweighting does not apply. */
  readonly ignoresWeights: boolean;
  /** True for another program's scheme, whose lookups cannot be timed in this process. */
  readonly isPeer?: boolean;
  /** Converts the map to the scheme's form. Throws CrushError if there is no such form. */
  convertMap?(map: CrushMap): CrushMap;
  /** Builds the initial placement. The cluster's map must have passed through `convertMap`. */
  createPlacement(cluster: Cluster, pool: Pool): Placement;
}

export function mapPool(lookup: Lookup, { id, pgCount }: Pool, replicas: number): Mapping {
  const mapping = emptyMapping(pgCount, replicas);
  const inputs = pgInputs(pgCount, id);
  const bulk = (lookup.base?.crush ?? lookup).createSimdMapper?.()?.mapMany(inputs);
  const isComplete = bulk !== undefined && !bulk.includes(VACANT) && !bulk.includes(NONE);
  if (isComplete) mapping.devices.set(bulk);
  inputs.forEach((x, pg) => {
    if (!isComplete || lookup.base?.hasUpmap(pg))
      lookup.mapInto(x, mapping.devices, pg * replicas, pg);
  });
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
