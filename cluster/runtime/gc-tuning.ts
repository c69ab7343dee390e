/**
 * V8 garbage collection tuning. By default, V8 collects when the heap, including buffers, has grown
 * by a percentage of its live size. A daemon with a small heap and high throughput then spends most
 * of its CPU time in GC, while one with a large heap accumulates too much garbage. This module
 * adjusts the percentage to aim for a fixed heap size.
 */
import { constants, type PerformanceEntry, PerformanceObserver } from "node:perf_hooks";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

const MAX_GROWING_PERCENT = 400;
/** Factor by which the heap limit may exceed its target before a collection is forced. */
const MAX_OVERSHOOT = 1.25;
/** The most that live buffers may add to the heap limit, as a multiple of the heap target. */
const MAX_BUFFER_GROWTH = 1.5;

export interface HeapTarget {
  /** Heap size at which to collect. */
  readonly heapBytes: number;
  /** Minimum growth allowed between collections, even if the live heap exceeds `heapBytes`. */
  readonly garbageBytes: number;
}

/** Suits a daemon with a small live heap and high throughput. */
export const DEFAULT_HEAP_TARGET: HeapTarget = { heapBytes: 160 << 20, garbageBytes: 64 << 20 };

/** Node's type declarations omit `detail`. */
interface GcEntry extends PerformanceEntry {
  readonly detail: { readonly kind: number };
}

let isTuned = false;

/** Call at startup in daemons on the data path. Only the first call in a process has an effect. */
export function tuneGarbageCollector(target = DEFAULT_HEAP_TARGET): void {
  if (isTuned) return;
  isTuned = true;
  // Buffers that are freed synchronously are reused by the allocator. With concurrent sweeping, new
  // buffers fault in fresh pages instead.
  setFlagsFromString("--no-concurrent-array-buffer-sweeping");
  const tuner = new GcTuner(target);
  const observer = new PerformanceObserver((list) => {
    const kinds = list.getEntries().map((entry) => (entry as GcEntry).detail.kind);
    if (kinds.includes(constants.NODE_PERFORMANCE_GC_MAJOR)) tuner.adapt();
  });
  observer.observe({ entryTypes: ["gc"] });
  // V8 applies the percentage only after the first major collection.
  collect();
}

/** For a command that must use little memory. It saves about 40 MiB. */
export function minimizeGarbage(): void {
  // The young generation would otherwise grow to 64 MiB.
  setFlagsFromString("--semi-space-growth-factor=1");
  setFlagsFromString("--no-concurrent-array-buffer-sweeping");
}

class GcTuner {
  readonly #target: HeapTarget;
  #percent = MAX_GROWING_PERCENT;

  constructor(target: HeapTarget) {
    this.#target = target;
    this.#setPercent(MAX_GROWING_PERCENT);
  }

  /**
   * Updates the percentage after a major collection. V8 has already computed the next heap limit
   * from the old percentage. If that limit is far too high, force a collection to recompute it.
   */
  adapt(): void {
    const { used_heap_size: usedBytes, external_memory: bufferBytes } = getHeapStatistics();
    setFlagsFromString(chooseBufferFlag((bufferBytes * this.#percent) / 100, this.#target));
    const percent = growingPercent(usedBytes, this.#target);
    const isExcessive = overshootsTarget(this.#percent, percent);
    this.#setPercent(percent);
    if (isExcessive) collect();
  }

  #setPercent(percent: number): void {
    this.#percent = percent;
    setFlagsFromString(`--heap-growing-percent=${percent}`);
  }
}

/**
 * V8 starts a full collection whenever buffers have grown by 64 MiB, which takes a third of an OSD's
 * CPU time during large writes. It can count them towards the heap limit instead. The percentage
 * then also applies to live buffers, so a daemon that holds many of them returns to V8's rule.
 */
export function chooseBufferFlag(growthBytes: number, target: HeapTarget): string {
  const prefix = growthBytes <= MAX_BUFFER_GROWTH * target.heapBytes ? "" : "no-";
  return `--${prefix}external-memory-accounted-in-global-limit`;
}

/** Returns the value for V8's --heap-growing-percent, given the live heap size. */
export function growingPercent(usedBytes: number, target: HeapTarget): number {
  const growthBytes = Math.max(target.heapBytes - usedBytes, target.garbageBytes);
  return Math.min(Math.ceil((100 * growthBytes) / usedBytes), MAX_GROWING_PERCENT);
}

/** Whether `percent` lets the heap grow much larger than `targetPercent` would. */
export function overshootsTarget(percent: number, targetPercent: number): boolean {
  return 100 + percent > (100 + targetPercent) * MAX_OVERSHOOT;
}

function collect(): void {
  setFlagsFromString("--expose-gc");
  const gc: () => void = runInNewContext("gc");
  setFlagsFromString("--no-expose-gc");
  gc();
}
