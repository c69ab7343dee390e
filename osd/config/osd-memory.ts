/**
 * Divides an OSD's memory target among its heap, caches and buffers.
 *
 * The target is not a hard limit, and in-flight client data comes on top of it. A lower target
 * means more garbage collection and more, smaller LevelDB tables.
 */

const MIB = 1 << 20;
/** Fixed overhead of the process, including code. */
const BASE_BYTES = 80 * MIB;
/** Minimum memory target. Below it, the caches and buffers are too small to be useful. */
export const MIN_OSD_MEMORY = 128 * MIB;

/**
 * The default budget, with which a busy OSD stays below 400 MiB. The rest goes to V8's young
 * generation, LevelDB's other buffers, and client data that awaits garbage collection.
 */
const DEFAULT_BUDGET = {
  heapBytes: 112 * MIB,
  garbageBytes: 40 * MIB,
  /** Metadata cache for objects that are not open. */
  cacheBytes: 24 * MIB,
  /** LevelDB write buffer for object metadata and omap. */
  metaBufferBytes: 32 * MIB,
};
const DEFAULT_TARGET_BYTES = 400 * MIB;

export type MemoryBudget = Readonly<typeof DEFAULT_BUDGET>;

export function memoryBudget(memoryBytes = DEFAULT_TARGET_BYTES): MemoryBudget {
  const factor =
    (Math.max(memoryBytes, MIN_OSD_MEMORY) - BASE_BYTES) / (DEFAULT_TARGET_BYTES - BASE_BYTES);
  const names = Object.keys(DEFAULT_BUDGET) as (keyof MemoryBudget)[];
  return Object.fromEntries(
    names.map((name) => [name, Math.round(DEFAULT_BUDGET[name] * factor)]),
  ) as unknown as MemoryBudget;
}
