/** Ceph's PG states. The index is the bit number on the wire, and all 32 bits are in use. */
export const PG_STATES = [
  "creating",
  "peering",
  "activating",
  "active",
  "peered",
  "clean",
  "degraded",
  "undersized",
  "remapped",
  "misplaced",
  "recovery_wait",
  "recovering",
  "backfill_wait",
  "backfilling",
  "backfill_toofull",
  "recovery_unfound",
  "backfill_unfound",
  "down",
  /** Together with `down`: the PG waits only for running OSDs that have lost its latest writes. */
  "incomplete",
  "stale",
  "scrubbing",
  "deep",
  "repair",
  "inconsistent",
  "failed_repair",
  "laggy",
  "wait",
  "deleting",
  "recovery_toofull",
  /** Not in Ceph: a replica has shown signs of damage and awaits a deep scrub. */
  "unverified",
  /** Not in Ceph: the last deep scrub was over two intervals ago. */
  "scrub_overdue",
  /** Not in Ceph: an erasure-coded PG is active below min_size, and refuses writes. */
  "read_only",
] as const;
export type PgStateName = (typeof PG_STATES)[number];

/** A bit set indexed by PG_STATES. 0 means unknown. */
export type PgState = number;

export function pgState(...names: readonly PgStateName[]): PgState {
  return names.reduce((state, name) => state | (1 << PG_STATES.indexOf(name)), 0) >>> 0;
}

export function isInState(state: PgState, name: PgStateName): boolean {
  return (state & (1 << PG_STATES.indexOf(name))) !== 0;
}

/** Formats a state as Ceph does: `active+clean`. */
export function formatPgState(state: PgState): string {
  const names = PG_STATES.filter((name) => isInState(state, name));
  return names.length === 0 ? "unknown" : names.join("+");
}

/** Categories of PG states for display. Each PG is in the most severe one that applies. */
export const PG_KINDS = [
  "clean",
  /** Fully replicated, but some replicas are not yet on their target OSDs. */
  "misplaced",
  /** The acting set is smaller than the pool size, but no object is degraded. */
  "undersized",
  /** Some objects have too few replicas or fragments. */
  "degraded",
  /** Erasure-coded, with only enough OSDs for reads. */
  "read_only",
  /** Not yet active; I/O blocks briefly. */
  "peering",
  /** I/O blocks until an OSD returns. */
  "down",
  "unknown",
] as const;
export type PgKind = (typeof PG_KINDS)[number];
export type PgKinds = Readonly<Record<PgKind, number>>;

export function classifyPgState(state: PgState): PgKind {
  const isIn = (...names: readonly PgStateName[]): boolean =>
    names.some((name) => isInState(state, name));
  if (state === 0) return "unknown";
  if (isIn("down", "incomplete", "stale", "peered")) return "down";
  if (!isIn("active")) return "peering";
  if (isIn("read_only")) return "read_only";
  if (isIn("degraded")) return "degraded";
  if (isIn("undersized")) return "undersized";
  return isIn("clean") && !isIn("remapped") ? "clean" : "misplaced";
}

/** Whether the PG has all its copies and moves none, although some are not where the map says. */
export function isCleanButRemapped(state: PgState): boolean {
  return isInState(state, "clean") && isInState(state, "remapped");
}

export function countPgKinds(states: readonly { state: PgState; count: number }[]): PgKinds {
  const kinds = Object.fromEntries(PG_KINDS.map((kind) => [kind, 0])) as Record<PgKind, number>;
  for (const { state, count } of states) kinds[classifyPgState(state)] += count;
  return kinds;
}
