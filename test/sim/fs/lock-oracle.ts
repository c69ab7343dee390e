/**
 * Checks invariants F10 and F11 from what clients observe, without reading the server's state.
 *
 * A client that is cut off may believe in a lock that it has lost, so beliefs prove nothing. Instead,
 * a lock counts as held from its grant until the last call that succeeded under it, including a
 * reclaim. It must be possible to order any two conflicting locks so that these periods are disjoint.
 */
import type { World } from "./world.ts";

/** A lock on the cells `from` to `until`, which is exclusive. */
export interface Claim {
  readonly client: string;
  readonly resource: string;
  readonly from: number;
  readonly until: number;
  readonly isExclusive: boolean;
}

/** The times are logical. */
export interface Hold extends Claim {
  /** The lock was granted no later than this. */
  readonly grantedAt: number;
  /** The lock ended no earlier than this. */
  confirmedAt: number;
}

export class LockOracle {
  readonly #world: World;
  readonly #holds = new Map<string, Hold[]>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Call this when the reply arrives. */
  grant(claim: Claim, requestedAt: number): Hold {
    const hold = { grantedAt: this.#world.tick(), confirmedAt: 0, ...claim };
    const holds = this.#holds.get(claim.resource) ?? [];
    this.#holds.set(claim.resource, holds);
    holds.push(hold);
    this.confirm(hold, requestedAt, "was granted");
    return hold;
  }

  confirm(hold: Hold, at: number, action: string): void {
    hold.confirmedAt = Math.max(hold.confirmedAt, at);
    const other = this.#findConflicts(hold).find(
      ({ confirmedAt, grantedAt }) => confirmedAt > hold.grantedAt && hold.confirmedAt > grantedAt,
    );
    if (other !== undefined)
      this.#world.simulation.reportViolation(
        `${hold.client} ${action} ${JSON.stringify(hold)}, which conflicts with ${JSON.stringify(other)}`,
      );
  }

  /** Whether a conflicting lock was requested and granted after this one was granted. */
  isSuperseded(hold: Hold): boolean {
    return this.#findConflicts(hold).some(({ confirmedAt }) => confirmedAt > hold.grantedAt);
  }

  #findConflicts(hold: Hold): Hold[] {
    return (this.#holds.get(hold.resource) ?? []).filter(
      (other) =>
        other !== hold &&
        (other.isExclusive || hold.isExclusive) &&
        other.from < hold.until &&
        hold.from < other.until,
    );
  }
}
