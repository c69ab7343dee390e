/**
 * The failsafe full limit, which an OSD enforces without the monitors (invariant D10). It lies
 * halfway between the map's full ratio and the OSD's capacity, so the map's flag normally comes first.
 *
 * A replica cannot refuse a write that its primary has logged. An OSD at its limit therefore keeps
 * notifying its peers, and they refuse writes and pause recovery on its behalf. Recovery that was
 * already in flight, or that a client needs, continues only up to the OSD's capacity.
 */
import type { Clock } from "../../cluster/base/clock.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { ObjectStore, StoreSpace } from "../store/object-store.ts";

/** A peer counts as full for this long after its last notice. */
const NOTICE_VALID_MS = 3_000;
/** The disk is measured again after writes of this share of the headroom, however fast they are. */
const MEASURE_SHARE = 1 / 8;
const MAX_IDLE_MEASURE_MS = 4_000;
/** The rate at which another program is assumed to be able to fill the disk. */
const MAX_FILL_BYTES_PER_MS = 1 << 20;

export interface FailsafeOptions {
  readonly self: OsdId;
  readonly clock: Pick<Clock, "nowMs">;
  readonly store: Pick<ObjectStore, "space">;
  readonly fullRatio: () => number;
  /** Tells the OSDs that share a PG with this one that it is full. */
  readonly notifyPeers: () => void;
  /** False while a primary of an older release may take a refused push for a corrupt object. */
  readonly mayRefuseRecovery: () => boolean;
  readonly fail: (error: unknown) => void;
}

export class Failsafe {
  /** The last measurement. */
  space: StoreSpace;
  readonly #options: FailsafeOptions;
  readonly #peersFullUntilMs = new Map<OsdId, number>();
  /** Bytes left below the limit at the last measurement. */
  #headroomBytes: number;
  /** Bytes of recovery chunks that have been admitted and are not yet stored. */
  #inFlightBytes = 0;
  /** Bytes written since the start of the last completed measurement. */
  #unmeasuredBytes = 0;
  #measuring: Promise<StoreSpace> | undefined;
  #measuredAtMs = -Infinity;
  #isFull = false;

  constructor(options: FailsafeOptions, space: StoreSpace) {
    this.#options = options;
    this.space = space;
    this.#headroomBytes = this.#headroomOf(space);
    this.#isFull = this.#headroomBytes < 0;
  }

  get unmeasuredBytes(): number {
    return this.#unmeasuredBytes;
  }

  isFull(osd: OsdId): boolean {
    if (osd === this.#options.self) return this.#isFull;
    const untilMs = this.#peersFullUntilMs.get(osd);
    return untilMs !== undefined && this.#options.clock.nowMs() < untilMs;
  }

  recordNotice(peer: OsdId): void {
    this.#peersFullUntilMs.set(peer, this.#options.clock.nowMs() + NOTICE_VALID_MS);
  }

  recordWrite(bytes: number): void {
    this.#unmeasuredBytes += bytes;
    const isDue = !this.#isFull && this.#unmeasuredBytes > this.#headroomBytes * MEASURE_SHARE;
    if (isDue && this.#measuring === undefined) this.measure().catch(this.#options.fail);
    this.#update();
  }

  /** Runs `store` for a recovery chunk, or returns undefined if the OSD has reached its capacity. */
  async admitRecovery<T>(bytes: number, store: () => Promise<T>): Promise<T | undefined> {
    const isAtCapacity = this.#pendingBytes > roomBelow(this.space, 1);
    // A chunk without data may remove an object.
    if (isAtCapacity && bytes > 0 && this.#options.mayRefuseRecovery()) return undefined;
    this.#inFlightBytes += bytes;
    this.#update();
    try {
      return await store();
    } finally {
      this.#inFlightBytes -= bytes;
      this.recordWrite(bytes);
    }
  }

  tick(): void {
    if (this.#isFull) this.#options.notifyPeers();
  }

  /** Call this periodically, to notice freed space and the writes of other programs. */
  async measureIfStale(): Promise<StoreSpace> {
    const maxAgeMs = Math.min(this.#headroomBytes / MAX_FILL_BYTES_PER_MS, MAX_IDLE_MEASURE_MS);
    const ageMs = this.#options.clock.nowMs() - this.#measuredAtMs;
    return this.#unmeasuredBytes === 0 && ageMs < maxAgeMs ? this.space : this.measure();
  }

  measure(): Promise<StoreSpace> {
    const measuredBytes = this.#unmeasuredBytes;
    this.#measuring ??= this.#options.store.space().then((space) => {
      this.#measuring = undefined;
      this.space = space;
      this.#measuredAtMs = this.#options.clock.nowMs();
      this.#headroomBytes = this.#headroomOf(space);
      this.#unmeasuredBytes -= measuredBytes;
      this.#update();
      return space;
    });
    return this.#measuring;
  }

  /** Bytes that the last measurement does not include. */
  get #pendingBytes(): number {
    return this.#unmeasuredBytes + this.#inFlightBytes;
  }

  #update(): void {
    const wasFull = this.#isFull;
    this.#isFull = this.#pendingBytes > this.#headroomBytes;
    if (this.#isFull && !wasFull) this.#options.notifyPeers();
  }

  #headroomOf(space: StoreSpace): number {
    return roomBelow(space, (1 + this.#options.fullRatio()) / 2);
  }
}

/** Returns the bytes left below the ratio on the data or metadata device, whichever has fewer. */
function roomBelow({ totalBytes, usedBytes, metadata }: StoreSpace, ratio: number): number {
  const bytes = totalBytes * ratio - usedBytes;
  return metadata === undefined ? bytes : Math.min(bytes, roomBelow(metadata, ratio));
}
