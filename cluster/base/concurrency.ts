/** Runs tasks concurrently, and leaves none of them running after a failure. */
import type { Semaphore } from "./waiters.ts";

/** Like `Promise.all`, but waits for every promise to settle before it throws the first error. */
export async function waitForAll<const T extends readonly unknown[]>(promises: T) {
  await Promise.allSettled(promises);
  return await Promise.all(promises);
}

/**
 * Runs `task` for each item while holding a slot, and reads one item ahead. After a failure it
 * starts no more tasks, waits for the running ones and throws the first error.
 */
export async function forEachConcurrently<T>(
  items: AsyncIterable<T> | Iterable<T>,
  slots: Semaphore,
  task: (item: T) => Promise<unknown>,
): Promise<void> {
  const running = new Set<Promise<unknown>>();
  const errors: unknown[] = [];
  try {
    for await (const item of items) {
      await slots.acquire();
      if (errors.length > 0) {
        slots.release();
        break;
      }
      const done: Promise<unknown> = task(item)
        .catch((error: unknown) => errors.push(error))
        .finally(() => {
          running.delete(done);
          slots.release();
        });
      running.add(done);
    }
  } finally {
    await Promise.all(running);
  }
  if (errors.length > 0) throw errors[0];
}

/** Runs `work` one call at a time. Callers share the first run that starts after their call. */
export function coalesce<T>(work: () => Promise<T>): () => Promise<T> {
  let idle: Promise<unknown> = Promise.resolve();
  let next: Promise<T> | undefined;
  return () => {
    next ??= idle.then(() => {
      next = undefined;
      return work();
    });
    idle = next.catch(() => {});
    return next;
  };
}
