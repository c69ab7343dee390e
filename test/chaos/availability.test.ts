import { expect, test } from "vitest";
import { type Act, ActLog } from "./act-log.ts";
import { longestWaits, momentsOf, waits } from "./availability.ts";

const DONE = { type: "written" } as const;

/** Each is [client, called, returned, answered]. */
function actsOf(...rows: readonly (readonly [string, number, number, boolean])[]): readonly Act[] {
  let nowMs = 0;
  const log = new ActLog(() => nowMs);
  for (const [client, calledMs, returnedMs, isAnswered] of rows) {
    nowMs = calledMs;
    const call = log.called();
    nowMs = returnedMs;
    const operation = { type: "write", value: "x" } as const;
    const outcome = isAnswered ? DONE : undefined;
    log.returned(call, {
      store: "s3",
      hasLeft: true,
      client,
      key: "k",
      manner: "put",
      operation,
      outcome,
    });
  }
  return log.acts;
}

test("a client waits from its first attempt until one succeeds", () => {
  const acts = actsOf(
    ["a", 0, 10, true],
    ["b", 5, 15, true],
    ["a", 20, 520, false],
    ["a", 600, 700, true],
  );
  expect(waits(acts, "s3")).toEqual([
    { startMs: 0, endMs: 10 },
    { startMs: 5, endMs: 15 },
    { startMs: 20, endMs: 700 },
  ]);
  expect(waits(acts, "znodes")).toEqual([]);
});

test("a wait begins with a read that hangs, too, and a refused condition does not end it", () => {
  const differences: readonly Partial<Act>[] = [
    { operation: { type: "read" } },
    { outcome: { type: "compared", swapped: false } },
  ];
  const writes = actsOf(["a", 0, 500, false], ["a", 500, 510, true], ["a", 510, 900, true]);
  const acts = writes.map((act, index) => ({ ...act, ...differences[index] }));
  expect(waits(acts, "s3")).toEqual([{ startMs: 0, endMs: 900 }]);
});

test("a client that never hears anything again waits until the end", () => {
  const acts = actsOf(["a", 0, 100, false], ["b", 800, 900, true]);
  expect(waits(acts, "s3")).toContainEqual({ startMs: 0, endMs: 900 });
});

test("nobody waits for a write while everything is read once more", () => {
  const acts = actsOf(["a", 0, 100, false], ["a", 200, 900, true]);
  const audit = acts.map((act): Act => ({ ...act, manner: "audit" }));
  expect(waits(audit, "s3")).toEqual([]);
});

test("a wait counts from one fault to the next", () => {
  const spans = [
    { startMs: 90, endMs: 400 },
    { startMs: 210, endMs: 250 },
  ];
  expect(longestWaits(spans, [100, 200, 500])).toEqual([100, 200, 0]);
});

test("each moment has its rate and its times", () => {
  const acts = actsOf(["a", 0, 10, true], ["b", 0, 30, true], ["a", 900, 2_100, false]);
  expect(momentsOf(acts, "s3", 1_000)).toEqual([
    { atMs: 0, answered: 2, failed: 0, medianMs: 30, slowestMs: 30 },
    { atMs: 1_000, answered: 0, failed: 0, medianMs: 0, slowestMs: 0 },
    { atMs: 2_000, answered: 0, failed: 1, medianMs: 0, slowestMs: 0 },
  ]);
});
