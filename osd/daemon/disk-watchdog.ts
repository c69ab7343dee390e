/**
 * Terminates the OSD if its disk hangs.
 *
 * An OSD with a hung disk still responds to heartbeats, so its PGs would stall forever. The
 * watchdog commits an empty transaction periodically and fails the OSD if that makes no progress.
 * Shutdown may then hang on the disk too, but the OSD stops responding and is marked down.
 */
import { ClusterError } from "../../cluster/base/error.ts";
import type { ObjectStore } from "../store/object-store.ts";

/**
 * Time without progress after which the disk counts as hung. A disk that is merely busy responds
 * within seconds.
 */
export const HANG_TIMEOUT_MS = 60_000;
const PROBE_PERIOD_MS = 10_000;

export class DiskWatchdog {
  readonly #store: Pick<ObjectStore, "commit">;
  readonly #fail: (error: unknown) => void;
  #isProbing = false;
  /** Time since the last probe started or finished, or since another write committed. */
  #idleMs = 0;
  #commitCount = 0;

  constructor(store: Pick<ObjectStore, "commit">, fail: (error: unknown) => void) {
    this.#store = store;
    this.#fail = fail;
  }

  /**
   * `elapsedMs` is the time since the previous tick, excluding any time for which the process was
   * stalled. A change in `commitCount` counts as progress, because on a slow disk the probe can
   * queue behind other writes for minutes.
   */
  tick(elapsedMs: number, commitCount: number): void {
    this.#idleMs = commitCount === this.#commitCount ? this.#idleMs + elapsedMs : 0;
    this.#commitCount = commitCount;
    if (this.#isProbing && this.#idleMs >= HANG_TIMEOUT_MS) {
      const message = `the disk has not responded for ${HANG_TIMEOUT_MS / 1_000} s`;
      this.#fail(new ClusterError("STORE_FAILED", message));
    }
    if (this.#isProbing || this.#idleMs < PROBE_PERIOD_MS) return;
    this.#isProbing = true;
    this.#idleMs = 0;
    // An empty transaction completes only after all earlier ones are durable.
    this.#store.commit({ sequencer: "disk watchdog" }).then(() => {
      this.#isProbing = false;
      this.#idleMs = 0;
    }, this.#fail);
  }
}
