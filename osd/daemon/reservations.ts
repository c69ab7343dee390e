/**
 * Reservations limit concurrent backfills and scrubs per OSD (Ceph's AsyncReserver). Requests are
 * granted by descending priority, and then in FIFO order. A backfill target's reservations also
 * hold disk space, which is therefore released with them (invariant O16).
 */
import type { Clock } from "../../cluster/base/clock.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { type Interval, IntervalEnded } from "../pg/backend/interval.ts";
import type { PgHost, ReservationRequest } from "../pg/backend/pg-host.ts";

/**
 * A request is denied after this long, so that a PG does not hold one reservation while it waits
 * indefinitely for another.
 */
const MAX_WAIT_MS = 500;

/** The disk space that a reservation holds. */
export interface SpaceRequest {
  readonly bytes: number;
  /** The request waits while it and the granted ones would hold more than this. */
  readonly maxBytes: () => number;
}

const NO_SPACE_NEEDED: SpaceRequest = { bytes: 0, maxBytes: () => Infinity };

interface Waiter extends SpaceRequest {
  readonly holder: string;
  readonly isNeeded: () => boolean;
  readonly priority: number;
  readonly respond: (isGranted: boolean) => void;
}

export class Reservations {
  readonly #max: () => number;
  readonly #clock: Clock;
  /** Granted requests, by holder. Those that are no longer needed are evicted. */
  readonly #holders = new Map<string, Waiter>();
  /** Pending requests, in arrival order. */
  readonly #waiting = new Set<Waiter>();
  /**
   * Holders that had to release a reservation without using it, with their priorities. They queue
   * last until a request of a lower priority has been granted.
   */
  readonly #backingOff = new Map<string, number>();

  /** The limit is a function because it can change at runtime. */
  constructor(max: () => number, clock: Clock) {
    this.#max = max;
    this.#clock = clock;
  }

  /**
   * Resolves to whether the reservation was granted within MAX_WAIT_MS. Idempotent for a current
   * holder.
   */
  acquire(
    holder: string,
    isNeeded: () => boolean,
    priority = 0,
    space = NO_SPACE_NEEDED,
  ): Promise<boolean> {
    return new Promise((resolve) => {
      const respond = (isGranted: boolean): void => {
        this.#waiting.delete(waiter);
        timer.cancel();
        resolve(isGranted);
      };
      const waiter = { holder, isNeeded, priority, respond, ...space };
      const timer = this.#clock.after(MAX_WAIT_MS, () => {
        this.#grant();
        respond(false);
      });
      this.#waiting.add(waiter);
      this.#grant();
    });
  }

  /** `wasUsed` is false if the holder is backing off because another OSD denied its request. */
  release(holder: string, wasUsed = true): void {
    const priority = this.#holders.get(holder)?.priority ?? 0;
    if (wasUsed || priority === 0) this.#backingOff.delete(holder);
    else this.#backingOff.set(holder, priority);
    if (this.#holders.delete(holder)) this.#grant();
  }

  /**
   * Hands free slots directly to waiters. Otherwise a holder that keeps backing off and retrying
   * could reacquire the slot every time and starve them.
   */
  #grant(): void {
    for (const [holder, { isNeeded }] of this.#holders) {
      if (!isNeeded()) this.#holders.delete(holder);
    }
    const rankOf = ({ holder, priority }: Waiter) => (this.#backingOff.has(holder) ? -1 : priority);
    const ordered = [...this.#waiting].toSorted((left, right) => rankOf(right) - rankOf(left));
    for (const waiter of ordered) {
      const { holder, isNeeded, priority, respond } = waiter;
      if (!isNeeded()) respond(false);
      else if (this.#holders.has(holder) || this.#hasRoomFor(waiter)) {
        this.#holders.set(holder, waiter);
        for (const [other, itsPriority] of this.#backingOff) {
          if (itsPriority > priority) this.#backingOff.delete(other);
        }
        respond(true);
      }
    }
  }

  #hasRoomFor({ bytes, maxBytes }: Waiter): boolean {
    const heldBytes = [...this.#holders.values()].reduce((sum, holder) => sum + holder.bytes, 0);
    return this.#holders.size < this.#max() && heldBytes + bytes <= maxBytes();
  }
}

export interface ReservationContext {
  /** The local reservations for this kind of work. */
  readonly local: Reservations;
  readonly peers: Pick<PgHost, "call" | "sender">;
  readonly fail: (error: unknown) => void;
}

/**
 * Acquires the local reservation and all remote ones. If one is denied, releases the others and
 * starts over. Returns a function that releases them, or undefined if `shouldRetry` gave up.
 * Throws IntervalEnded.
 */
export async function acquireReservations(
  { local, peers, fail }: ReservationContext,
  interval: Interval,
  { pg, kind, osds, priority, shouldRetry }: ReservationRequest & { readonly pg: PgId },
): Promise<(() => void) | undefined> {
  const holder = `${pg.pool}.${pg.seed}`;
  const header = { pg, since: interval.since, kind };
  // Acquire in OSD order, so that competing primaries cannot livelock.
  const sorted = osds.toSorted((left, right) => left - right);
  const release = (granted: readonly OsdId[], wasUsed = true): void => {
    local.release(holder, wasUsed);
    for (const osd of granted) {
      const message = { type: "release", sender: peers.sender, ...header } as const;
      // Retry until acknowledged. Otherwise the reservation lasts until the interval ends.
      peers.call(interval, osd, message, "done").catch((error: unknown) => {
        if (!(error instanceof IntervalEnded)) fail(error);
      });
    }
  };
  for (;;) {
    while (!(await local.acquire(holder, () => !interval.hasEnded, priority())))
      interval.throwIfEnded();
    const granted: OsdId[] = [];
    try {
      for (const osd of sorted) {
        const message = {
          type: "reserve",
          sender: peers.sender,
          ...header,
          priority: priority(),
        } as const;
        const response = await peers.call(interval, osd, message, "reserved");
        if (response?.message.isGranted !== true) break;
        granted.push(osd);
      }
    } catch (error) {
      release(granted);
      throw error;
    }
    if (granted.length === osds.length) return () => release(granted);
    release(granted, false);
    if (shouldRetry && !(await shouldRetry())) return undefined;
  }
}
