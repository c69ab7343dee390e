/** The device mapping of every PG in a pool, and comparisons between mappings. */

import { NONE } from "../../crush/map/types.ts";
import { hash2 } from "../../crush/mapper/hash.ts";

export interface Mapping {
  readonly replicas: number;
  /** `replicas` device IDs per PG, with NONE for unplaced replicas. */
  readonly devices: Int32Array;
}

export interface Mapper {
  /**
   * Writes up to `replicas` device IDs to `result`, starting at `at`, and returns how many. `x` is
   * the placement seed of PG number `pg`.
   */
  mapInto(x: number, result: Int32Array, at: number, pg: number): number;
}

/** Returns each PG's placement seed, as in a pool with the hashpspool flag. */
export function pgInputs(pgCount: number, poolId: number): Uint32Array {
  return new Uint32Array(pgCount).map((_, seed) => hash2(seed, poolId));
}

export function emptyMapping(pgCount: number, replicas: number): Mapping {
  return { replicas, devices: new Int32Array(pgCount * replicas).fill(NONE) };
}

/** Maps the inputs in [start, end). */
export function mapRange(
  mapper: Mapper,
  inputs: Uint32Array,
  { devices, replicas }: Mapping,
  start = 0,
  end = inputs.length,
): void {
  for (let pg = start; pg < end; pg++) {
    mapper.mapInto(inputs[pg] as number, devices, pg * replicas, pg);
  }
}

/** Counts replicas by device ID. */
export function countReplicas({ devices }: Mapping): Map<number, number> {
  const counts = new Map<number, number>();
  for (const id of devices) if (id !== NONE) counts.set(id, (counts.get(id) ?? 0) + 1);
  return counts;
}

export function countMissing({ devices }: Mapping): number {
  return devices.reduce((count, id) => (id === NONE ? count + 1 : count), 0);
}

/**
 * Counts the replicas that must be copied: those on a device that did not hold the PG before or, if
 * positions matter, did not hold that shard.
 */
export function countMoved(
  before: Mapping,
  after: Mapping,
  { isPositional }: { isPositional: boolean },
): number {
  const { replicas } = before;
  let moved = 0;
  for (let at = 0; at < after.devices.length; at++) {
    const id = after.devices[at] as number;
    if (id === NONE || id === before.devices[at]) continue;
    if (isPositional) {
      moved++;
      continue;
    }
    const pgStart = at - (at % replicas);
    let position = pgStart;
    while (position < pgStart + replicas && before.devices[position] !== id) position++;
    if (position === pgStart + replicas) moved++;
  }
  return moved;
}
