import { expect, test } from "vitest";
import { SyncReadGate } from "../../../cluster/kv/sync-read-gate.ts";

test.each([
  ["cached reads", 0.01, 0, 10_000],
  ["cached reads while other threads use the disk", 0.01, 1, 10_000],
  ["cached reads in a preempted process", 10, 0, 10_000],
  ["cold reads", 10, 1, 6],
])("of 10,000 %s, allows the expected number", (_, readMs, diskReadsEach, expected) => {
  let [nowMs, diskReads, allowed] = [0, 0, 0];
  const gate = new SyncReadGate({ nowMs: () => nowMs, diskReads: () => diskReads });
  for (let read = 0; read < 10_000; read++, nowMs++) {
    if (!gate.isOpen) continue;
    gate.measure(() => {
      nowMs += readMs;
      diskReads += diskReadsEach;
      allowed += 1;
    });
  }
  expect(allowed).toBe(expected);
});
