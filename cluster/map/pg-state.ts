/** Ceph's PG states. The index is the bit number on the wire, so only append. */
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
] as const;
export type PgStateName = (typeof PG_STATES)[number];

/** A bit set indexed by PG_STATES. 0 means unknown. */
export type PgState = number;

export function pgState(...names: readonly PgStateName[]): PgState {
  return names.reduce((state, name) => state | (1 << PG_STATES.indexOf(name)), 0);
}

export function isInState(state: PgState, name: PgStateName): boolean {
  return (state & (1 << PG_STATES.indexOf(name))) !== 0;
}

/** Formats a state as Ceph does: `active+clean`. */
export function formatPgState(state: PgState): string {
  const names = PG_STATES.filter((name) => isInState(state, name));
  return names.length === 0 ? "unknown" : names.join("+");
}
