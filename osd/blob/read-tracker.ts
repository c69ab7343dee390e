/** Delays the removal of data until the reads that may still use it have ended. */

/** The reads that began between two calls of `ReadTracker.waitForEarlierReads`. */
export interface ReadGroup {
  count: number;
  onDrained: (() => void) | undefined;
}

/** Waits for the reads in flight without blocking new ones, like an RCU grace period. */
export class ReadTracker {
  #group: ReadGroup = { count: 0, onDrained: undefined };

  /** Registers a read. Pass the result to `end`. */
  begin(): ReadGroup {
    this.#group.count += 1;
    return this.#group;
  }

  end(group: ReadGroup): void {
    group.count -= 1;
    if (group.count === 0) group.onDrained?.();
  }

  /** Resolves when all reads begun so far have ended. Calls must not overlap. */
  waitForEarlierReads(): Promise<void> {
    const group = this.#group;
    this.#group = { count: 0, onDrained: undefined };
    if (group.count === 0) return Promise.resolve();
    return new Promise((resolve) => {
      group.onDrained = resolve;
    });
  }
}
