/** Decides when the OSD's store reclaims disk space, and throttles that as background work. */
import type { Log } from "../../cluster/base/log.ts";
import type { Scheduler } from "../scheduler/scheduler.ts";
import type { ObjectStore } from "../store/object-store.ts";

/**
 * The OSD is idle after a pause in writes of this length. Optional cleaning waits for that, so that
 * it does not rewrite data that a bulk delete is about to remove.
 */
const QUIET_MS = 3_000;
const ROUND_INTERVAL_MS = 1_000;
/**
 * Bytes per admission request. Larger work is split, because the scheduler caps the cost that it
 * charges per request.
 */
const ADMISSION_BYTES = 4 << 20;

export interface SpaceReclaimerOptions {
  readonly store: Pick<ObjectStore, "reclaim">;
  readonly scheduler: Pick<Scheduler, "admit">;
  readonly log: Log;
  readonly fail: (error: unknown) => void;
}

export class SpaceReclaimer {
  /** Space left below the nearfull ratio. */
  roomBytes = Number.POSITIVE_INFINITY;
  readonly #options: SpaceReclaimerOptions;
  #isRunning = false;
  #isUrgent = false;
  #commits = 0;
  #idleMs = 0;
  #msSinceLastRound = 0;

  constructor(options: SpaceReclaimerOptions) {
    this.#options = options;
  }

  /** `commits` counts client writes so far. `isUrgent` means that the disk is nearly full. */
  tick(elapsedMs: number, { commits, isUrgent }: { commits: number; isUrgent: boolean }): void {
    this.#idleMs = commits === this.#commits ? this.#idleMs + elapsedMs : 0;
    this.#commits = commits;
    this.#isUrgent = isUrgent;
    if (this.#isRunning) return;
    this.#msSinceLastRound += elapsedMs;
    const isIdle = () => this.#idleMs >= QUIET_MS;
    if (this.#msSinceLastRound < ROUND_INTERVAL_MS) return;
    this.#isRunning = true;
    this.#msSinceLastRound = 0;
    const { store, log, fail } = this.#options;
    const throttle = (bytes: number) => this.#throttle(bytes);
    const roomBytes = () => this.roomBytes;
    store.reclaim({ isUrgent: () => this.#isUrgent, roomBytes, isIdle, log, throttle }).then(() => {
      this.#isRunning = false;
    }, fail);
  }

  async #throttle(bytes: number): Promise<void> {
    for (let remainingBytes = bytes; remainingBytes > 0; remainingBytes -= ADMISSION_BYTES) {
      await this.#options.scheduler.admit("trim", Math.min(remainingBytes, ADMISSION_BYTES));
    }
  }
}
