/**
 * Calls `callback` after the microtask queue has drained and before any other I/O or timer
 * callback. Unlike `Clock.soon`, it does not yield to the event loop.
 */
export function afterMicrotasks(callback: () => void): void {
  // A nextTick callback runs after pending microtasks only if it is scheduled from a microtask.
  queueMicrotask(() => process.nextTick(callback));
}
