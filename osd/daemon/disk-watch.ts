/**
 * A disk can hang without an error. Its OSD would go on to answer heartbeats, and every PG with a copy there would wait for
 * ever. So the disk is tried again and again, and an OSD whose disk does not answer ends: others take over then. Its process
 * may not get further than to fall silent, because its end waits for the disk, too; that is enough.
 */
import { ClusterError } from "../../cluster/base/error.ts";
import type { ObjectStore } from "../store/object-store.ts";

/** One that is only busy needs seconds. */
export const HANGS_MS = 60_000;
const PAUSE_MS = 10_000;

export class DiskWatch {
  readonly #store: Pick<ObjectStore, "commit">;
  readonly #fail: (error: unknown) => void;
  #isTrying = false;
  /** Since it was tried, or has answered or written anything. */
  #passedMs = 0;
  #commitCount = 0;

  constructor(store: Pick<ObjectStore, "commit">, fail: (error: unknown) => void) {
    this.#store = store;
    this.#fail = fail;
  }

  /**
   * To be called all the time, with how long it has been since the call before. Who calls leaves out what the process stood still
   * itself: that says nothing of its disk. `commitCount`: how much has been written by now. A try waits behind all that peers and
   * clients have sent, which can take a slow disk minutes.
   */
  tick(passedMs: number, commitCount: number): void {
    this.#passedMs = commitCount === this.#commitCount ? this.#passedMs + passedMs : 0;
    this.#commitCount = commitCount;
    if (this.#isTrying && this.#passedMs >= HANGS_MS) {
      const what = `the disk has not answered for ${HANGS_MS / 1_000} s`;
      this.#fail(new ClusterError("STORE_FAILED", what));
    }
    if (this.#isTrying || this.#passedMs < PAUSE_MS) return;
    this.#isTrying = true;
    this.#passedMs = 0;
    // It is durable only after all that was handed over before it.
    this.#store.commit({ lane: "disk watch" }).then(() => {
      this.#isTrying = false;
      this.#passedMs = 0;
    }, this.#fail);
  }
}
