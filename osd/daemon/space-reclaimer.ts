/** Decides when the OSD's store reclaims disk space, and throttles that as background work. */
import type { Log } from "../../cluster/base/log.ts";
import type { Scheduler, Turn } from "../scheduler/scheduler.ts";
import type { ObjectStore, StoreSpace } from "../store/object-store.ts";

/**
 * The OSD is idle after a pause in writes of this length. Optional cleaning waits for that, so that
 * it does not rewrite data that a bulk delete is about to remove.
 */
const QUIET_MS = 3_000;
const ROUND_INTERVAL_MS = 1_000;
const MAX_ROUND_INTERVAL_MS = 10_000;
/** Between two steps of the cleaner, clients may write this share of the free space, or this much. */
const WRITE_SHARE = 1 / 16;
const MIN_WRITE_BYTES = 4 << 20;
/** On a disk that is too small for MIN_WRITE_BYTES, this share of its capacity applies instead. */
const MIN_WRITE_SHARE = 1 / 64;

export interface SpaceReclaimerOptions {
  readonly store: Pick<ObjectStore, "reclaim" | "sweep">;
  readonly scheduler: Pick<Scheduler, "admit">;
  readonly log: Log;
  readonly fail: (error: unknown) => void;
}

export interface OsdLoad {
  /** Client writes so far. */
  readonly commits: number;
  /** Whether the disk is nearly full. */
  readonly isUrgent: boolean;
  /** Whether a PG is moving to another OSD. Its removal is a bulk delete. */
  readonly hasLeavingPg: boolean;
}

export class SpaceReclaimer {
  readonly #options: SpaceReclaimerOptions;
  #maxGarbageBytes = Number.POSITIVE_INFINITY;
  /** Client writes of this size end a pause of the cleaner. */
  #stepBytes = Number.POSITIVE_INFINITY;
  #writtenBytes = 0;
  #admission: AbortController | undefined;
  #turn: Turn | undefined;
  #isSweeping = false;
  #isRunning = false;
  #isUrgent = false;
  #commits = 0;
  #idleMs = 0;
  #msSinceLastRound = 0;

  constructor(options: SpaceReclaimerOptions) {
    this.#options = options;
  }

  tick(elapsedMs: number, { commits, isUrgent, hasLeavingPg }: OsdLoad): void {
    this.#idleMs = commits === this.#commits && !hasLeavingPg ? this.#idleMs + elapsedMs : 0;
    this.#commits = commits;
    this.#isUrgent = isUrgent;
    if (this.#isRunning) return;
    this.#msSinceLastRound += elapsedMs;
    const backoffMs = isUrgent ? 0 : Math.min(this.#idleMs / 4, MAX_ROUND_INTERVAL_MS);
    if (this.#msSinceLastRound >= Math.max(ROUND_INTERVAL_MS, backoffMs)) this.#startRound();
  }

  recordSpace({ totalBytes, usedBytes, garbageBytes = 0 }: StoreSpace, nearfull: number): void {
    const minStepBytes = Math.min(MIN_WRITE_BYTES, totalBytes * MIN_WRITE_SHARE);
    this.#stepBytes = Math.max((totalBytes - usedBytes) * WRITE_SHARE, minStepBytes);
    this.#maxGarbageBytes = totalBytes * nearfull - (usedBytes - garbageBytes);
  }

  /** Clients can fill a small disk within one pause of the cleaner, so their writes end its pauses. */
  recordWrite(bytes: number): void {
    this.#writtenBytes += bytes;
    if (this.#writtenBytes < this.#stepBytes) return;
    this.#writtenBytes = 0;
    this.#admission?.abort();
    if (!this.#isSweeping) this.#startSweep();
  }

  #startRound(): void {
    this.#isRunning = true;
    this.#msSinceLastRound = 0;
    const { store, log, fail } = this.#options;
    const round = store.reclaim({
      isUrgent: () => this.#isUrgent,
      isIdle: () => this.#idleMs >= QUIET_MS,
      maxGarbageBytes: () => this.#maxGarbageBytes,
      throttle: () => this.#throttle(),
      log,
    });
    round.then(() => {
      this.#turn?.end();
      this.#isRunning = false;
    }, fail);
  }

  /** The cleaner cannot await a sweep itself, because a sweep waits for the writes that it paces. */
  #startSweep(): void {
    this.#isSweeping = true;
    this.#options.store.sweep().then(() => {
      this.#isSweeping = false;
      if (!this.#isRunning) this.#startRound();
    }, this.#options.fail);
  }

  async #throttle(): Promise<void> {
    this.#turn?.end();
    this.#admission = new AbortController();
    const { signal } = this.#admission;
    try {
      this.#turn = await this.#options.scheduler.admit("trim", signal);
    } catch (error) {
      if (error !== signal.reason) throw error;
    }
  }
}
