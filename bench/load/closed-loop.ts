/** Closed-loop loads, which keep a fixed number of operations in flight. */
import { Latencies, type LatencySummary } from "../s3-load/latencies.ts";

export interface Rate extends LatencySummary {
  readonly perSecond: number;
}

/** Keeps `inFlight` operations running for `durationMs`, or until `shouldStop` returns true. */
export async function runLoad(
  operation: () => Promise<unknown>,
  inFlight: number,
  durationMs: number,
  shouldStop: () => boolean = () => false,
): Promise<Rate> {
  const latencies = new Latencies();
  const startMs = performance.now();
  const work = async (): Promise<void> => {
    do {
      const operationStartMs = performance.now();
      await operation();
      latencies.add(performance.now() - operationStartMs);
    } while (performance.now() < startMs + durationMs && !shouldStop());
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  const seconds = (performance.now() - startMs) / 1_000;
  return { ...latencies.summary(), perSecond: latencies.count / seconds };
}

/** Runs `task` for the indexes below `count`, `depth` at a time, and returns `count`. */
export async function repeat(
  count: number,
  task: (index: number) => Promise<unknown>,
  depth = 16,
): Promise<number> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await task(next++);
  };
  await Promise.all(Array.from({ length: depth }, work));
  return count;
}
