import { afterEach } from "vitest";

/**
 * Returns a function that registers a cleanup for the current test. Unlike those of
 * `onTestFinished`, these run before `useTemporaryDirectory` deletes its directory.
 */
export function useCleanup(timeoutMs = 60_000): (cleanup: () => unknown) => void {
  const cleanups: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  }, timeoutMs);
  return (cleanup) => void cleanups.push(cleanup);
}
