import { expect, test } from "vitest";
import {
  LISTED_MAX,
  OperationLog,
  SLOWEST_MAX,
  STEPS_MAX,
} from "../../../osd/daemon/op-tracker.ts";

const WALL_MS = 1_000_000;

function started(slowMs = 1_000) {
  let nowMs = 0;
  const clock = {
    nowMs: () => nowMs,
    wallMs: () => WALL_MS + nowMs,
    after: () => ({ cancel: () => {} }),
    soon: () => {},
  };
  const log = new OperationLog({ clock, slowMs });
  return {
    log,
    pass: (durationMs: number) => {
      nowMs += durationMs;
    },
    take(what: string, durationMs: number) {
      const operation = log.begin(() => what);
      nowMs += durationMs;
      operation.end();
    },
  };
}

test("what is slow in flight is listed with its steps, the oldest first", () => {
  const { log, pass } = started();
  const first = log.begin(() => "write of a");
  first.step("waits for peering");
  pass(500);
  first.step("waits for osd.3");
  log.begin(() => "read of b");
  pass(600);
  expect(log.slow).toEqual({ slowOps: 1, oldestSlowMs: 1_100 });
  expect(log.lists()).toEqual({
    inFlight: [
      {
        what: "write of a",
        startedMs: WALL_MS,
        durationMs: 1_100,
        steps: [
          { afterMs: 0, what: "waits for peering" },
          { afterMs: 500, what: "waits for osd.3" },
        ],
      },
    ],
    slowest: [],
  });
  pass(500);
  expect(log.slow).toEqual({ slowOps: 2, oldestSlowMs: 1_600 });
});

test("what was fast leaves nothing, and is never put into words", () => {
  const { log, pass } = started();
  const operation = log.begin(() => {
    throw new Error("nobody asked");
  });
  pass(1_000);
  operation.end();
  expect(log.inFlightCount).toBe(0);
  expect(log.slow).toEqual({ slowOps: 0, oldestSlowMs: 0 });
  expect(log.lists()).toEqual({ inFlight: [], slowest: [] });
});

test("the slowest are remembered, for an hour", () => {
  const { log, pass, take } = started();
  for (let count = 0; count < 2 * SLOWEST_MAX; count++) {
    take(`${count}`, 1_001 + ((count * 7) % (2 * SLOWEST_MAX)));
  }
  const durations = log.lists().slowest.map(({ durationMs }) => durationMs);
  const slowest = Array.from(
    { length: SLOWEST_MAX },
    (_, index) => 1_000 + 2 * SLOWEST_MAX - index,
  );
  expect(durations).toEqual(slowest);
  pass(3_600_000);
  take("now", 1_001);
  expect(log.lists().slowest.map(({ what }) => what)).toEqual(["now"]);
});

test("one that ends twice is counted once", () => {
  const { log, pass } = started();
  const operation = log.begin(() => "a");
  pass(2_000);
  operation.end();
  operation.end();
  expect(log.lists().slowest).toHaveLength(1);
});

test("what counts as slow can change", () => {
  const { log, pass } = started();
  log.begin(() => "a");
  pass(500);
  log.setSlowMs(100);
  expect(log.slow.slowOps).toBe(1);
});

test("neither steps nor operations make a list without end", () => {
  const { log, pass } = started();
  const operation = log.begin(() => "a");
  for (let count = 0; count < 2 * STEPS_MAX; count++) operation.step(`try ${count}`);
  for (let count = 0; count < LISTED_MAX; count++) log.begin(() => "b");
  pass(2_000);
  const { inFlight } = log.lists();
  expect(inFlight).toHaveLength(LISTED_MAX);
  expect(inFlight[0]?.steps).toHaveLength(STEPS_MAX);
  expect(inFlight[0]?.steps.at(-1)?.what).toBe(`try ${2 * STEPS_MAX - 1}`);
  expect(log.slow.slowOps).toBe(LISTED_MAX + 1);
});
