/** How long clients had to wait, and what the load was like meanwhile. */
import { type Act, hasWritten, type StoreName } from "./act-log.ts";

export interface Span {
  readonly startMs: number;
  readonly endMs: number;
}

/**
 * From a client's first request that had no answer until it was told that something was written; else from a request to its answer.
 * Reads count, as whoever hangs in one does not get to write. Whoever never wrote anything any more waited until the end.
 */
export function waits(acts: readonly Act[], store: StoreName): Span[] {
  const since = new Map<string, number>();
  const spans: Span[] = [];
  let endMs = 0;
  for (const act of acts) {
    // From then on nobody wants to write.
    if (act.manner === "audit") break;
    endMs = Math.max(endMs, act.returnedMs);
    if (act.store !== store) continue;
    const startMs = since.get(act.client) ?? act.calledMs;
    if (act.outcome === undefined) {
      since.set(act.client, startMs);
    } else if (hasWritten(act) || !since.has(act.client)) {
      since.delete(act.client);
      spans.push({ startMs, endMs: act.returnedMs });
    }
  }
  for (const startMs of since.values()) spans.push({ startMs, endMs });
  return spans;
}

/** The longest wait from each of these moments to the next. */
export function longestWaits(spans: readonly Span[], momentsMs: readonly number[]): number[] {
  return momentsMs.map((fromMs, index) => {
    const toMs = momentsMs[index + 1] ?? Number.POSITIVE_INFINITY;
    const waited = spans.map(
      ({ startMs, endMs }) => Math.min(endMs, toMs) - Math.max(startMs, fromMs),
    );
    return waited.reduce((longest, each) => Math.max(longest, each), 0);
  });
}

/** What a chart shows of one second. */
export interface Moment {
  readonly atMs: number;
  readonly answered: number;
  readonly failed: number;
  readonly medianMs: number;
  readonly slowestMs: number;
}

/** Operations count where they ended. */
export function momentsOf(acts: readonly Act[], store: StoreName, widthMs: number): Moment[] {
  const slots: Act[][] = [];
  let last = -1;
  for (const act of acts) {
    // A listing is one operation and says something of many keys.
    if (act.calledAt === last) continue;
    last = act.calledAt;
    const slot = Math.floor(act.returnedMs / widthMs);
    while (slots.length <= slot) slots.push([]);
    if (act.store === store) slots[slot]?.push(act);
  }
  return slots.map((slot, index) => {
    const answered = slot.filter(({ outcome }) => outcome !== undefined);
    const times = answered
      .map(({ calledMs, returnedMs }) => returnedMs - calledMs)
      .toSorted((one, other) => one - other);
    return {
      atMs: index * widthMs,
      answered: answered.length,
      failed: slot.length - answered.length,
      medianMs: times[times.length >> 1] ?? 0,
      slowestMs: times.at(-1) ?? 0,
    };
  });
}
