import { expect, test } from "vitest";
import {
  MAX_LISTED_OPERATIONS,
  MAX_SLOWEST_OPERATIONS,
  MAX_TRACKED_STEPS,
  OpTracker,
} from "../../../osd/daemon/op-tracker.ts";

const WALL_MS = 1_000_000;

function createTracker(slowMs = 1_000) {
  let nowMs = 0;
  const clock = {
    nowMs: () => nowMs,
    wallMs: () => WALL_MS + nowMs,
    after: () => ({ cancel: () => {} }),
    soon: () => {},
  };
  const log = new OpTracker({ clock, slowMs });
  return {
    log,
    advance: (durationMs: number) => {
      nowMs += durationMs;
    },
    runFor(what: string, durationMs: number) {
      const operation = log.begin(() => what);
      nowMs += durationMs;
      operation.end();
    },
  };
}

test("lists slow in-flight operations with their steps, oldest first", () => {
  const { log, advance } = createTracker();
  const first = log.begin(() => "write of a");
  first.step("waiting for peering");
  advance(500);
  first.step("waiting for osd.3");
  log.begin(() => "read of b");
  advance(600);
  expect(log.slow).toEqual({ slowOps: 1, oldestSlowMs: 1_100 });
  expect(log.lists()).toEqual({
    inFlight: [
      {
        what: "write of a",
        startedMs: WALL_MS,
        durationMs: 1_100,
        steps: [
          { afterMs: 0, what: "waiting for peering" },
          { afterMs: 500, what: "waiting for osd.3" },
        ],
      },
    ],
    slowest: [],
  });
  advance(500);
  expect(log.slow).toEqual({ slowOps: 2, oldestSlowMs: 1_600 });
});

test("does not retain a fast operation or compute its description", () => {
  const { log, advance } = createTracker();
  const operation = log.begin(() => {
    throw new Error("describe must not be called");
  });
  advance(1_000);
  operation.end();
  expect(log.inFlightCount).toBe(0);
  expect(log.slow).toEqual({ slowOps: 0, oldestSlowMs: 0 });
  expect(log.lists()).toEqual({ inFlight: [], slowest: [] });
});

test("keeps the slowest operations for an hour", () => {
  const { log, advance, runFor } = createTracker();
  for (let count = 0; count < 2 * MAX_SLOWEST_OPERATIONS; count++) {
    runFor(`${count}`, 1_001 + ((count * 7) % (2 * MAX_SLOWEST_OPERATIONS)));
  }
  const durations = log.lists().slowest.map(({ durationMs }) => durationMs);
  const slowest = Array.from(
    { length: MAX_SLOWEST_OPERATIONS },
    (_, index) => 1_000 + 2 * MAX_SLOWEST_OPERATIONS - index,
  );
  expect(durations).toEqual(slowest);
  advance(3_600_000);
  runFor("now", 1_001);
  expect(log.lists().slowest.map(({ what }) => what)).toEqual(["now"]);
});

test("counts an operation once if it is ended twice", () => {
  const { log, advance } = createTracker();
  const operation = log.begin(() => "a");
  advance(2_000);
  operation.end();
  operation.end();
  expect(log.lists().slowest).toHaveLength(1);
});

test("applies a new slow threshold to operations in flight", () => {
  const { log, advance } = createTracker();
  log.begin(() => "a");
  advance(500);
  log.setSlowMs(100);
  expect(log.slow.slowOps).toBe(1);
});

test("limits the number of listed operations and steps", () => {
  const { log, advance } = createTracker();
  const operation = log.begin(() => "a");
  for (let count = 0; count < 2 * MAX_TRACKED_STEPS; count++) operation.step(`try ${count}`);
  for (let count = 0; count < MAX_LISTED_OPERATIONS; count++) log.begin(() => "b");
  advance(2_000);
  const { inFlight } = log.lists();
  expect(inFlight).toHaveLength(MAX_LISTED_OPERATIONS);
  expect(inFlight[0]?.steps).toHaveLength(MAX_TRACKED_STEPS);
  expect(inFlight[0]?.steps.at(-1)?.what).toBe(`try ${2 * MAX_TRACKED_STEPS - 1}`);
  expect(log.slow.slowOps).toBe(MAX_LISTED_OPERATIONS + 1);
});
