/**
 * Reserves stripe IDs in batches, so that a single-stripe object needs no intent (invariant G26).
 *
 * A reservation is one omap entry in the index pool, and is durable before any of its IDs is used.
 * The gateway removes it once every stripe that it wrote has committed. After a failed write or a
 * crash the entry remains, and reservation-sweep.ts finds the uncommitted stripes through it.
 *
 * No request waits for a reservation: a write that finds no reserved ID records an intent instead.
 */

import { indexClass, MAX_RESERVED_IDS } from "../../client/class/bucket-index/index-class.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import type { Clock, Timer } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { poolIdCodec } from "../../cluster/map/pool-info.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { encode, list, optional, record, u16, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { callIndex, type IndexPool, operateOrThrow } from "./operation.ts";
import { stripesIdInPool } from "./stripes.ts";

/** Name of the object that has one omap entry for each reservation, keyed by its ID. */
export const RESERVATIONS_OBJECT = "reservations";
/** How long a batch hands out IDs. Much shorter than RESERVATION_EXPIRY_MS. */
const BATCH_LIFETIME_MS = 60_000;

export const reservationRecord = versioned(
  1,
  record({
    /** Undefined for the default data pool. */
    pool: optional(poolIdCodec),
    /** By the OSDs' clocks. */
    reservedAtMs: u53,
    /** The numbers of the IDs whose stripes may exist without having committed. */
    numbers: list(u16, { max: MAX_RESERVED_IDS }),
  }),
);

export function reservedStripeId(reservation: string, number: number, pool?: PoolId): string {
  return stripesIdInPool(`${reservation}-${number}`, pool);
}

export interface ReservationsOptions extends IndexPool {
  readonly clock: Clock;
  readonly log: Log;
  /** Returns an ID that is unique across all gateways. */
  readonly newId: () => string;
  /** IDs per reservation; MAX_RESERVED_IDS by default. */
  readonly batchSize?: number | undefined;
}

export interface ReservedId {
  readonly id: string;
  readonly reservedAtMs: number;
  /** Must be called once. An unknown outcome counts as not committed. */
  settle(isCommitted: boolean): void;
}

interface Batch {
  readonly id: string;
  readonly pool: PoolId | undefined;
  readonly timer: Timer;
  /** Undefined until the reservation is durable. */
  reservedAtMs: number | undefined;
  used: number;
  inFlight: number;
  readonly uncommitted: number[];
  /** Buckets with a failed write. They use intents, whose rejected stripes are deleted at once. */
  readonly suspended: Set<string>;
}

export class Reservations {
  readonly #options: ReservationsOptions;
  readonly #batchSize: number;
  /** The batch that hands out IDs, by data pool. */
  readonly #active = new Map<PoolId | undefined, Batch>();

  constructor(options: ReservationsOptions) {
    this.#options = options;
    this.#batchSize = options.batchSize ?? MAX_RESERVED_IDS;
  }

  /** Returns undefined if no ID is available now. `bucket` is a bucket ID. */
  take(bucket: string, pool: PoolId | undefined): ReservedId | undefined {
    const batch = this.#active.get(pool) ?? this.#open(pool);
    const { reservedAtMs } = batch;
    if (reservedAtMs === undefined || batch.suspended.has(bucket)) return undefined;
    const number = batch.used++;
    batch.inFlight += 1;
    if (batch.used === this.#batchSize) {
      void this.#retire(batch);
      this.#open(pool);
    }
    const settle = (isCommitted: boolean): void => {
      if (!isCommitted) {
        batch.uncommitted.push(number);
        this.#active.get(pool)?.suspended.add(bucket);
      }
      batch.inFlight -= 1;
      void this.#closeIfSettled(batch);
    };
    return { id: reservedStripeId(batch.id, number, pool), reservedAtMs, settle };
  }

  /** Does not wait for the OSDs: the sweep removes any reservation that remains. */
  stop(): void {
    for (const batch of this.#active.values()) void this.#retire(batch);
  }

  /** A batch whose reservation fails stays active but empty, which delays the next attempt. */
  #open(pool: PoolId | undefined): Batch {
    const { clock, log, newId } = this.#options;
    const batch: Batch = {
      id: newId(),
      pool,
      timer: clock.after(BATCH_LIFETIME_MS, () => void this.#retire(batch)),
      reservedAtMs: undefined,
      used: 0,
      inFlight: 0,
      uncommitted: [],
      suspended: new Set(),
    };
    this.#active.set(pool, batch);
    this.#reserve(batch).catch((error) => log.warn("failed to reserve stripe IDs", { error }));
    return batch;
  }

  async #reserve(batch: Batch): Promise<void> {
    const { client, pool } = this.#options;
    const address = { pool, object: RESERVATIONS_OBJECT };
    const { wallMs } = await callIndex(client, address, indexClass.clusterTime, {});
    const numbers = Array.from({ length: this.#batchSize }, (_, number) => number);
    await this.#record(batch, wallMs, numbers);
    batch.reservedAtMs = wallMs;
  }

  #retire(batch: Batch): Promise<void> {
    batch.timer.cancel();
    this.#active.delete(batch.pool);
    return this.#closeIfSettled(batch);
  }

  async #closeIfSettled(batch: Batch): Promise<void> {
    const { pool, reservedAtMs, inFlight, uncommitted } = batch;
    if (inFlight > 0 || this.#active.get(pool) === batch || reservedAtMs === undefined) return;
    await this.#record(batch, reservedAtMs, uncommitted).catch((error) =>
      this.#options.log.debug("leaving a reservation to the sweep", { error }),
    );
  }

  /** Removes the reservation if `numbers` is empty. */
  async #record(batch: Batch, reservedAtMs: number, numbers: readonly number[]): Promise<void> {
    const { client, pool } = this.#options;
    const key = utf8(batch.id);
    const value = encode(reservationRecord, { pool: batch.pool, reservedAtMs, numbers });
    const step: ObjectStep =
      numbers.length === 0
        ? { type: "removeOmapKeys", keys: [key] }
        : { type: "setOmapValues", entries: [{ key, value }] };
    const create = { type: "create", isExclusive: false } as const;
    await operateOrThrow(client, { pool, object: RESERVATIONS_OBJECT }, [create, step]);
  }
}
