import { expect, test } from "vitest";
import { computeSamples, computeWaits, longestWaits } from "./availability.ts";
import { OperationLog, type OperationRecord } from "./history.ts";

const DONE = { type: "written" } as const;

/** Each tuple is [client, invoked at, completed at, succeeded]. */
function buildHistory(
  ...rows: readonly (readonly [string, number, number, boolean])[]
): readonly OperationRecord[] {
  let nowMs = 0;
  const log = new OperationLog(() => nowMs);
  for (const [client, calledMs, returnedMs, hasResponse] of rows) {
    nowMs = calledMs;
    const call = log.invoke();
    nowMs = returnedMs;
    const operation = { type: "write", value: "x" } as const;
    const outcome = hasResponse ? DONE : undefined;
    log.complete(call, {
      store: "s3",
      wasSent: true,
      client,
      key: "k",
      method: "put",
      operation,
      outcome,
    });
  }
  return log.records;
}

test("a client waits from its first attempt until one succeeds", () => {
  const records = buildHistory(
    ["a", 0, 10, true],
    ["b", 5, 15, true],
    ["a", 20, 520, false],
    ["a", 600, 700, true],
  );
  expect(computeWaits(records, "s3")).toEqual([
    { startMs: 0, endMs: 10 },
    { startMs: 5, endMs: 15 },
    { startMs: 20, endMs: 700 },
  ]);
  expect(computeWaits(records, "znodes")).toEqual([]);
});

test("a failed read starts a wait, and a failed conditional write does not end it", () => {
  const differences: readonly Partial<OperationRecord>[] = [
    { operation: { type: "read" } },
    { outcome: { type: "compared", swapped: false } },
  ];
  const writes = buildHistory(["a", 0, 500, false], ["a", 500, 510, true], ["a", 510, 900, true]);
  const records = writes.map((record, index) => ({ ...record, ...differences[index] }));
  expect(computeWaits(records, "s3")).toEqual([{ startMs: 0, endMs: 900 }]);
});

test("a client that never succeeds again waits until the end of the run", () => {
  const records = buildHistory(["a", 0, 100, false], ["b", 800, 900, true]);
  expect(computeWaits(records, "s3")).toContainEqual({ startMs: 0, endMs: 900 });
});

test("audit reads do not count as waits", () => {
  const records = buildHistory(["a", 0, 100, false], ["a", 200, 900, true]);
  const audit = records.map((record): OperationRecord => ({ ...record, method: "audit" }));
  expect(computeWaits(audit, "s3")).toEqual([]);
});

test("waits are attributed to the interval between two faults", () => {
  const spans = [
    { startMs: 90, endMs: 400 },
    { startMs: 210, endMs: 250 },
  ];
  expect(longestWaits(spans, [100, 200, 500])).toEqual([100, 200, 0]);
});

test("samples report throughput and latency per interval", () => {
  const records = buildHistory(["a", 0, 10, true], ["b", 0, 30, true], ["a", 900, 2_100, false]);
  expect(computeSamples(records, "s3", 1_000)).toEqual([
    { atMs: 0, answered: 2, failed: 0, medianMs: 30, slowestMs: 30 },
    { atMs: 1_000, answered: 0, failed: 0, medianMs: 0, slowestMs: 0 },
    { atMs: 2_000, answered: 0, failed: 1, medianMs: 0, slowestMs: 0 },
  ]);
});
