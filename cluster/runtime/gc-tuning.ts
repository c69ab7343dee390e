/**
 * When V8 collects garbage. By default it does when the heap has grown by a share of what is in use, and buffers count. A daemon
 * that keeps little and moves much then collects many times a second, which takes most of its processor time; one that keeps much
 * has as much garbage again. So here the heap grows to the same size in both.
 */
import { constants, type PerformanceEntry, PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

const PERCENT_MAX = 400;
/** So much more than was meant is collected again. */
const EXCESS_MAX = 1.25;

export interface HeapAim {
  /** To which the heap may grow before garbage is collected. */
  readonly heapBytes: number;
  /** For which there is room also where more than that is in use. */
  readonly garbageBytes: number;
}

/** Of a daemon that keeps little and moves much. */
export const USUAL_HEAP: HeapAim = { heapBytes: 160 << 20, garbageBytes: 64 << 20 };

/** As Node gives it; its types do not know. */
interface GcEntry extends PerformanceEntry {
  readonly detail: { readonly kind: number };
}

/** For a process whose work is to move objects. */
export function setGarbageLimit(aim = USUAL_HEAP): void {
  // Buffers that are freed at once make room for the next ones. Left to another thread, that comes from the system anew, page by page.
  setFlagsFromString("--no-concurrent-array-buffer-sweeping");
  const limit = new GarbageLimit(aim);
  const observer = new PerformanceObserver((list) => {
    const kinds = list.getEntries().map((entry) => (entry as GcEntry).detail.kind);
    if (kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR)) limit.adapt();
  });
  observer.observe({ entryTypes: ["gc"] });
  // Before the first one, V8 goes by no percentage.
  collect();
}

class GarbageLimit {
  readonly #aim: HeapAim;
  #percent = PERCENT_MAX;

  constructor(aim: HeapAim) {
    this.#aim = aim;
    this.#tell(PERCENT_MAX);
  }

  /** V8 reads the percentage at the end of a collection, so it went by what was in use at the one before. */
  adapt(): void {
    const percent = growingPercent(getHeapStatistics().used_heap_size, this.#aim);
    const isExcessive = growsTooFar(this.#percent, percent);
    this.#tell(percent);
    if (isExcessive) collect();
  }

  #tell(percent: number): void {
    this.#percent = percent;
    setFlagsFromString(`--heap-growing-percent=${percent}`);
  }
}

/** By how much a heap of which so much is in use may grow. */
export function growingPercent(usedBytes: number, aim: HeapAim): number {
  const growthBytes = Math.max(aim.heapBytes - usedBytes, aim.garbageBytes);
  return Math.min(Math.ceil((100 * growthBytes) / usedBytes), PERCENT_MAX);
}

/** Whether a heap that may grow by one percentage gets much larger than with the other. */
export function growsTooFar(percent: number, wantedPercent: number): boolean {
  return 100 + percent > (100 + wantedPercent) * EXCESS_MAX;
}

function collect(): void {
  setFlagsFromString("--expose-gc");
  const gc: () => void = runInNewContext("gc");
  setFlagsFromString("--no-expose-gc");
  gc();
}
