/** Computes availability, throughput and latency from a history. */
import { hasWritten, type OperationRecord, type StoreName } from "./history.ts";

export interface Span {
  readonly startMs: number;
  readonly endMs: number;
}

/**
 * Returns the periods for which clients waited. A wait normally spans one request. After a failed
 * request, it lasts until the client's next successful write, or until the end of the run. Reads
 * count too, because a client that is blocked on a read cannot write.
 */
export function computeWaits(records: readonly OperationRecord[], store: StoreName): Span[] {
  const since = new Map<string, number>();
  const spans: Span[] = [];
  let endMs = 0;
  for (const record of records) {
    // Clients have stopped writing once the audit begins.
    if (record.method === "audit") break;
    endMs = Math.max(endMs, record.returnedMs);
    if (record.store !== store) continue;
    const startMs = since.get(record.client) ?? record.calledMs;
    if (record.outcome === undefined) {
      since.set(record.client, startMs);
    } else if (hasWritten(record) || !since.has(record.client)) {
      since.delete(record.client);
      spans.push({ startMs, endMs: record.returnedMs });
    }
  }
  for (const startMs of since.values()) spans.push({ startMs, endMs });
  return spans;
}

/** Returns the longest wait between each start time and the next. */
export function longestWaits(spans: readonly Span[], startsMs: readonly number[]): number[] {
  return startsMs.map((fromMs, index) => {
    const toMs = startsMs[index + 1] ?? Number.POSITIVE_INFINITY;
    const waited = spans.map(
      ({ startMs, endMs }) => Math.min(endMs, toMs) - Math.max(startMs, fromMs),
    );
    return waited.reduce((longest, each) => Math.max(longest, each), 0);
  });
}

/** Throughput and latency over one interval of a chart. */
export interface Sample {
  readonly atMs: number;
  readonly answered: number;
  readonly failed: number;
  readonly medianMs: number;
  readonly slowestMs: number;
}

/** Each operation counts in the interval in which it completed. */
export function computeSamples(
  records: readonly OperationRecord[],
  store: StoreName,
  widthMs: number,
): Sample[] {
  const slots: OperationRecord[][] = [];
  let last = -1;
  for (const record of records) {
    // A listing has one record per key, but counts as one operation.
    if (record.calledAt === last) continue;
    last = record.calledAt;
    const slot = Math.floor(record.returnedMs / widthMs);
    while (slots.length <= slot) slots.push([]);
    if (record.store === store) slots[slot]?.push(record);
  }
  return slots.map((slot, index) => {
    const completed = slot.filter(({ outcome }) => outcome !== undefined);
    const times = completed
      .map(({ calledMs, returnedMs }) => returnedMs - calledMs)
      .toSorted((one, other) => one - other);
    return {
      atMs: index * widthMs,
      answered: completed.length,
      failed: slot.length - completed.length,
      medianMs: times[times.length >> 1] ?? 0,
      slowestMs: times.at(-1) ?? 0,
    };
  });
}
