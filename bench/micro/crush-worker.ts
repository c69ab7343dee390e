/** One task of the pool benchmark in crush.ts. A task is plain data, so a worker thread can run it. */
import { type PlacementPool, placementSeed } from "../../cluster/map/pool.ts";
import { type BulkRequest, bulkMapper } from "../../crush/simd/simd.ts";

export interface PoolMappingTask extends BulkRequest {
  readonly pool: PlacementPool;
  readonly firstSeed: number;
  readonly seedCount: number;
}

export function work({ pool, firstSeed, seedCount, ...request }: PoolMappingTask): Int32Array {
  const xs = Int32Array.from({ length: seedCount }, (_, i) => placementSeed(pool, firstSeed + i));
  return bulkMapper(request).mapMany(xs);
}
