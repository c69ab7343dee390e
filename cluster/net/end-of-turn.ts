/**
 * Calls back when all that follows from what happens now has happened, however many promises settle one after the other, and
 * before anything else does. `Clock.soon` lets others go first; this does not.
 */
export function atEndOfTurn(callback: () => void): void {
  // Ticks come when no promise is left to go on, but before promises if they are planned outside of one.
  queueMicrotask(() => process.nextTick(callback));
}
