/**
 * Suspends synchronous reads while they miss the page cache.
 *
 * Node cannot ask whether a read would block (it has neither RWF_NOWAIT nor mincore), so a miss
 * is recognized afterwards: the read was slow, and the process has had a major page fault. Reads
 * then use the thread pool for so long that misses take at most 0.5 % of the event loop's time.
 */

/** A cached lookup takes a few microseconds, unless the process is preempted. */
const SLOW_READ_MS = 0.2;
const SUSPENSION_FACTOR = 200;
const MAX_SUSPENSION_MS = 10 * 60_000;

export interface ReadProbe {
  nowMs(): number;
  /** Counts cache misses of all threads in mapped files, such as LevelDB's tables. */
  diskReads(): number;
}

const PROCESS_PROBE: ReadProbe = {
  nowMs: () => performance.now(),
  diskReads: () => process.resourceUsage().majorPageFault,
};

export class SyncReadGate {
  readonly #probe: ReadProbe;
  #diskReads: number;
  #suspendedUntilMs = 0;

  constructor(probe = PROCESS_PROBE) {
    this.#probe = probe;
    this.#diskReads = probe.diskReads();
  }

  get isOpen(): boolean {
    if (this.#suspendedUntilMs > 0 && this.#probe.nowMs() < this.#suspendedUntilMs) return false;
    this.#suspendedUntilMs = 0;
    return true;
  }

  measure<T>(read: () => T): T {
    const startMs = this.#probe.nowMs();
    const result = read();
    const elapsedMs = this.#probe.nowMs() - startMs;
    if (elapsedMs < SLOW_READ_MS) return result;
    const diskReads = this.#probe.diskReads();
    if (diskReads > this.#diskReads) {
      const suspensionMs = Math.min(elapsedMs * SUSPENSION_FACTOR, MAX_SUSPENSION_MS);
      this.#suspendedUntilMs = Math.max(this.#suspendedUntilMs, startMs) + suspensionMs;
    }
    this.#diskReads = diskReads;
    return result;
  }
}
