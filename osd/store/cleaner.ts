/**
 * The cleaning policy of the partitions. It is greedy: the unit with the highest share of garbage
 * goes first, because it frees the most space per byte copied.
 *
 * Under client load, garbage may accumulate up to a limit, because units get cheaper to clean as
 * more of their blobs are deleted. "Pressure" is the garbage as a share of that limit:
 *
 *   below 0.7   only units that are almost all garbage are cleaned
 *   from 0.7    cleaning runs as throttled background work
 *   from 0.8    cleaning runs at full speed, and writers are paced by its progress
 *   at 1        writers may write only as many bytes as the cleaner frees
 *
 * While space is plentiful, the limit is higher, and at most two bytes are copied to free one.
 */

import type { PartitionedBlobStore } from "../blob/partitioned-blob-store.ts";
import { garbageShare, type Usage } from "../blob/usage-table.ts";
import { MAX_PARTITION_BYTES } from "./disk-space.ts";
import type { ReclaimOptions } from "./object-store.ts";

const MIB = 1 << 20;
/**
 * The limit is this share of the live data, unless the disk has less room. The higher value keeps
 * the units that are skipped while space is plentiful from causing pressure.
 */
const GARBAGE_PER_LIVE_BYTE = { normal: 0.35, plentiful: 0.75 } as const;
/** Only this share of the room for garbage counts as plentiful. */
const PLENTIFUL_ROOM_SHARE = 0.5;
const MIN_GARBAGE_LIMIT_BYTES = 512 * MIB;
const CLEANING_PRESSURE = 0.7;
const PACING_PRESSURE = 0.8;
/** Bytes to free per byte written. The cap keeps writers moving after a bulk delete. */
const MAX_PRICE = 1.25;
/**
 * Credit that writers may save up or borrow, to bridge the pauses between two units, as a share of
 * the largest partition.
 */
export const BURST_SHARE = 1 / 4;

/** The lowest share of garbage at which a unit is cleaned. */
const MIN_SHARE = { busy: 0.9, plentiful: 1 / 3, normal: 0.12, urgent: 0.02 } as const;
/** The smallest gain that repays the syncs of a cleaning, as a share of the largest partition. */
const MIN_GAIN = { busy: 1 / 4, plentiful: 1 / 64, normal: 1 / 64, urgent: 1 / 256 } as const;
type Mode = keyof typeof MIN_SHARE;

export interface CleanerSpace {
  /** Returns the disk space that a copy may use. */
  spareBytes(): Promise<number>;
  /** May release the ballast file. */
  hasSpaceFor(outputBytes: number, options: ReclaimOptions): Promise<boolean>;
}

export type CleanableStore = Pick<PartitionedBlobStore, "units" | "clean">;
type Candidate = Usage & { readonly unit: string };

export class Cleaner {
  readonly pacer: WritePacer;
  readonly #store: CleanableStore;
  readonly #space: CleanerSpace;
  readonly #maxPartitionBytes: number;
  /** Live bytes of each unit that could not be read. It is tried again when they change. */
  readonly #unreadable = new Map<string, number>();
  #spareBytes = 0;

  constructor(store: CleanableStore, space: CleanerSpace, maxPartitionBytes = MAX_PARTITION_BYTES) {
    this.#store = store;
    this.#space = space;
    this.#maxPartitionBytes = maxPartitionBytes;
    this.pacer = new WritePacer(maxPartitionBytes * BURST_SHARE);
  }

  /** Cleans until no unit is worth cleaning or fits on the disk. Calls must not overlap. */
  async run(options: ReclaimOptions): Promise<void> {
    let maxLiveBytes = Number.POSITIVE_INFINITY;
    try {
      for (;;) {
        this.#spareBytes = await this.#space.spareBytes();
        const candidate = this.#select(this.#chooseMode(options), maxLiveBytes);
        if (candidate === undefined) return;
        const { liveBytes } = candidate;
        if (liveBytes === 0 || (await this.#space.hasSpaceFor(liveBytes, options))) {
          await this.#clean(candidate, options);
        } else maxLiveBytes = Math.min(liveBytes - 1, this.#spareBytes);
      }
    } finally {
      // Writers never wait for a cleaner that is not running.
      this.pacer.update(0, 0);
    }
  }

  /** Returns the most garbage that the disk has room for. */
  #measureRoom({ maxGarbageBytes }: ReclaimOptions): number {
    return Math.min(
      (this.#spareBytes + this.#store.units.garbageBytes) / 2,
      Math.max(0, maxGarbageBytes?.() ?? Number.POSITIVE_INFINITY),
    );
  }

  #measurePressure(options: ReclaimOptions): number {
    const { garbageBytes, liveBytes } = this.#store.units;
    const room = this.#measureRoom(options);
    const limit = Math.max(
      Math.min(Math.max(GARBAGE_PER_LIVE_BYTE.normal * liveBytes, MIN_GARBAGE_LIMIT_BYTES), room),
      Math.min(GARBAGE_PER_LIVE_BYTE.plentiful * liveBytes, PLENTIFUL_ROOM_SHARE * room),
    );
    return garbageBytes && garbageBytes / limit;
  }

  #chooseMode(options: ReclaimOptions): Mode {
    if (options.isUrgent()) return "urgent";
    const isDue = options.isIdle() || this.#measurePressure(options) >= CLEANING_PRESSURE;
    if (!isDue) return "busy";
    const toleratedBytes = CLEANING_PRESSURE * PLENTIFUL_ROOM_SHARE * this.#measureRoom(options);
    return this.#store.units.garbageBytes < toleratedBytes ? "plentiful" : "normal";
  }

  #select(mode: Mode, maxLiveBytes: number): Candidate | undefined {
    const minGainBytes = MIN_GAIN[mode] * this.#maxPartitionBytes;
    for (const [unit, usage] of this.#store.units.byGarbageShare(MIN_SHARE[mode])) {
      const { liveBytes, garbageBytes } = usage;
      if (liveBytes > maxLiveBytes || this.#unreadable.get(unit) === liveBytes) continue;
      if (garbageBytes < minGainBytes && (liveBytes > 0 || mode === "busy")) continue;
      return { unit, ...usage };
    }
    return undefined;
  }

  async #clean(candidate: Candidate, options: ReclaimOptions): Promise<void> {
    const { unit, liveBytes, garbageBytes } = candidate;
    const onProgress = async (freedBytes: number): Promise<void> => {
      const excess = (this.#measurePressure(options) - PACING_PRESSURE) / (1 - PACING_PRESSURE);
      // Pacing writers by a unit with very little garbage would all but stop them. That is still
      // better than a full disk: the failsafe does not refuse the writes of fork removals.
      const isCritical = this.#store.units.garbageBytes > this.#spareBytes;
      const isPaced = excess > 0 && (isCritical || garbageShare(candidate) >= MIN_SHARE.normal);
      this.pacer.update(isPaced ? Math.min(excess, MAX_PRICE) : 0, freedBytes);
      if (!isPaced) await options.throttle();
    };
    const onCopied = (bytes: number) =>
      onProgress((bytes * garbageBytes) / Math.max(liveBytes, bytes));
    const error = await this.#store.clean(unit, { maxBytes: this.#spareBytes, onCopied });
    if (liveBytes === 0) await onProgress(garbageBytes);
    this.#unreadable.delete(unit);
    if (error === undefined) return;
    this.#unreadable.set(unit, liveBytes);
    options.log.warn("cleaning skipped unreadable extents; a deep scrub repairs them", { error });
  }
}

/** A token bucket that the cleaner fills with the bytes that it frees. Writers wait in order. */
export class WritePacer {
  readonly #burstBytes: number;
  #price = 0;
  #creditBytes: number;
  readonly #waiters: { readonly bytes: number; readonly resume: () => void }[] = [];

  constructor(burstBytes: number) {
    this.#burstBytes = burstBytes;
    this.#creditBytes = burstBytes;
  }

  /** Returns undefined, rather than a resolved promise, if the write may start immediately. */
  admit(bytes: number): Promise<void> | undefined {
    if (this.#creditBytes <= 0)
      return new Promise((resume) => this.#waiters.push({ bytes, resume }));
    this.#charge(bytes);
    return undefined;
  }

  /** `price` is the credit that each written byte costs. Zero releases all writers. */
  update(price: number, freedBytes: number): void {
    this.#price = price;
    this.#creditBytes = price === 0 ? this.#burstBytes : this.#creditBytes + freedBytes;
    while (this.#creditBytes > 0) {
      const waiter = this.#waiters.shift();
      if (waiter === undefined) break;
      this.#charge(waiter.bytes);
      waiter.resume();
    }
    this.#creditBytes = Math.min(this.#creditBytes, this.#burstBytes);
  }

  #charge(bytes: number): void {
    this.#creditBytes -= Math.min(bytes * this.#price, this.#burstBytes);
  }
}
