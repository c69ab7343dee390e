/**
 * Lets a snapshot wait for the writes that change data objects in place (invariant F18). Further
 * writes do not wait for the snapshot: they copy their objects, which takes effect only at a commit.
 */
import { Waiters } from "../../cluster/base/waiters.ts";
import type { WriteFence } from "../store/write-fence.ts";

export class OverwriteGate {
  readonly #fence: WriteFence;
  readonly #drained = new Waiters();
  #runningCount = 0;
  #suspensionCount = 0;

  constructor(fence: WriteFence) {
    this.#fence = fence;
  }

  /** `write` must include the lookup of its extents, and its commit. */
  async run<T>(write: (mayOverwrite: boolean) => Promise<T>): Promise<T> {
    if (this.#suspensionCount > 0) return await write(false);
    this.#runningCount += 1;
    try {
      return await write(true);
    } finally {
      this.#runningCount -= 1;
      if (this.#suspensionCount > 0) this.#drained.wakeAll();
    }
  }

  /** Runs `body` while no write, not even one that has timed out, can change an extent's data. */
  async suspend<T>(body: () => Promise<T>): Promise<T> {
    this.#suspensionCount += 1;
    try {
      while (this.#runningCount > 0) await this.#drained.wait();
      await this.#fence.settleData();
      return await body();
    } finally {
      this.#suspensionCount -= 1;
    }
  }
}
