/** The minimum data movement that a map change requires. */

/** One entry of the output of `kelp pg ls --json`. */
export interface PgReplicas {
  readonly pg: string;
  /** The PG's up set. */
  readonly up: readonly number[];
  readonly bytes: number;
}

/** Returns the total size of the replicas that map to a new OSD. */
export function countRemappedBytes(
  before: readonly PgReplicas[],
  after: readonly PgReplicas[],
): number {
  const upBefore = new Map(before.map(({ pg, up }) => [pg, up]));
  return after.reduce((sum, { pg, up, bytes }) => {
    const known = upBefore.get(pg) ?? [];
    return sum + bytes * up.filter((osd) => !known.includes(osd)).length;
  }, 0);
}
