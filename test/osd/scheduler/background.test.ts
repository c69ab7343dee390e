import fc from "fast-check";
import { expect, test } from "vitest";
import {
  admitNext,
  BACKGROUND_KINDS,
  type BackgroundKind,
  type BackgroundState,
  cancelItem,
  chargeCost,
  createBackground,
  enqueueItem,
  OPERATION_COST_BYTES,
  recordClientOperation,
  setLimits,
} from "../../../osd/scheduler/background.ts";

const MIB = 2 ** 20;
const LIMITS = { minShare: 0.2, minBytesPerSecond: 4 * MIB, maxScrubBytesPerSecond: 0 };
/** Makes the cost of one item exactly 1 MiB. */
const ITEM_BYTES = MIB - OPERATION_COST_BYTES;

type State = BackgroundState<string>;

function enqueue(state: State, kind: BackgroundKind, item: string): void {
  enqueueItem(state, { kind, bytes: ITEM_BYTES, item });
}

/** Dequeues all items that can be admitted at `nowMs`. */
function admitAll(state: State, nowMs: number): string[] {
  const items: string[] = [];
  for (let next = admitNext(state, nowMs); next?.type === "admit"; next = admitNext(state, nowMs)) {
    items.push(next.item);
  }
  return items;
}

/** Simulates one second with `inFlight` client operations in flight. */
function keepBusy(state: State, inFlight: number, fromMs: number): void {
  for (let atMs = fromMs; atMs < fromMs + 1_000; atMs += 10) {
    recordClientOperation(state, { bytes: 0, latencyMs: 10 * inFlight }, atMs);
  }
}

test("admits everything immediately while clients are idle", () => {
  const state = createBackground<string>(LIMITS, 0);
  for (let count = 0; count < 100; count++) enqueue(state, "recovery", `${count}`);
  expect(admitAll(state, 0)).toHaveLength(100);
  expect(admitNext(state, 0)).toBeUndefined();
});

test("shares bandwidth between kinds of work by weight without starving any", () => {
  const state = createBackground<string>(LIMITS, 0);
  for (const kind of BACKGROUND_KINDS) {
    for (let count = 0; count < 100; count++) enqueue(state, kind, kind);
  }
  const first = admitAll(state, 0).slice(0, 28);
  const counts = BACKGROUND_KINDS.map((kind) => first.filter((item) => item === kind).length);
  expect(counts).toEqual([16, 8, 2, 2]);
});

test("a kind of work accumulates no credit while it is idle", () => {
  const state = createBackground<string>(LIMITS, 0);
  for (let count = 0; count < 100; count++) enqueue(state, "backfill", "backfill");
  admitAll(state, 0);
  for (let count = 0; count < 9; count++) {
    enqueue(state, "recovery", "recovery");
    enqueue(state, "backfill", "backfill");
  }
  expect(admitAll(state, 0).slice(0, 6)).toContain("backfill");
});

test("guarantees the minimum bandwidth while clients are busy", () => {
  const state = createBackground<string>(LIMITS, 0);
  keepBusy(state, 4, 0);
  state.credit = 0;
  for (let count = 0; count < 100; count++) enqueue(state, "recovery", "recovery");
  let count = admitAll(state, 1_000).length;
  for (let nowMs = 1_001; nowMs < 3_000; nowMs++) {
    // Clients are busy but complete nothing, so no credit is earned.
    Object.assign(state, { load: 1, loadUpdatedAtMs: nowMs });
    count += admitAll(state, nowMs).length;
  }
  // 4 MiB/s for two seconds, plus one item that was already due.
  expect(count).toBe(9);
});

test.each([
  // Mean operations in flight, and the expected background share.
  [16, 0.2],
  [1, 0.2],
  [0.5, 0.5],
  [0.25, 0.75],
])("with %d client operations in flight, background work gets a share of %d", (inFlight, share) => {
  const state = createBackground<string>({ ...LIMITS, minBytesPerSecond: 1 }, 0);
  keepBusy(state, inFlight, 0);
  keepBusy(state, inFlight, 1_000);
  for (let count = 0; count < 1_000; count++) enqueue(state, "recovery", "recovery");
  admitAll(state, 2_000);
  let [clients, background] = [0, 0];
  for (let nowMs = 2_000; nowMs < 12_000; nowMs += 10) {
    recordClientOperation(state, { bytes: ITEM_BYTES / 4, latencyMs: 10 * inFlight }, nowMs);
    clients += ITEM_BYTES / 4 + OPERATION_COST_BYTES;
    const items = admitAll(state, nowMs);
    background += items.length * MIB;
    for (const item of items) enqueue(state, "recovery", item);
  }
  expect(background / (background + clients)).toBeCloseTo(share, 1);
});

test("clients count as idle about a second after they stop", () => {
  const state = createBackground<string>({ ...LIMITS, minBytesPerSecond: 1 }, 0);
  keepBusy(state, 16, 0);
  for (let count = 0; count < 100; count++) enqueue(state, "recovery", "recovery");
  admitAll(state, 1_000);
  const next = admitNext(state, 1_000);
  if (next?.type !== "wait") throw new Error("expected a wait");
  expect(next.untilMs).toBeGreaterThan(1_500);
  expect(next.untilMs).toBeLessThan(2_500);
  expect(admitAll(state, next.untilMs + 1).length).toBeGreaterThan(90);
});

test("the scrub bandwidth limit applies on an idle OSD and does not delay other work", () => {
  const state = createBackground<string>({ ...LIMITS, maxScrubBytesPerSecond: 10 * MIB }, 0);
  for (let count = 0; count < 100; count++) enqueue(state, "scrub", "scrub");
  let count = 0;
  for (let nowMs = 0; nowMs <= 1_000; nowMs++) count += admitAll(state, nowMs).length;
  expect(count).toBeGreaterThanOrEqual(10);
  expect(count).toBeLessThan(15);
  enqueue(state, "trim", "trim");
  expect(admitAll(state, 1_000)).toContain("trim");
});

test("new limits take effect immediately", () => {
  const state = createBackground<string>({ ...LIMITS, maxScrubBytesPerSecond: 1 }, 0);
  enqueue(state, "scrub", "first");
  enqueue(state, "scrub", "second");
  expect(admitAll(state, 0)).toEqual(["first"]);
  setLimits(state, LIMITS, 1);
  expect(admitAll(state, 1)).toEqual(["second"]);
});

test("work charged without admission delays later items by at most about a second", () => {
  const state = createBackground<string>(LIMITS, 0);
  keepBusy(state, 4, 0);
  for (let count = 0; count < 100; count++) {
    chargeCost(state, { kind: "recovery", bytes: ITEM_BYTES }, 1_000);
  }
  enqueue(state, "recovery", "next");
  expect(admitNext(state, 1_000)).toEqual({ type: "wait", untilMs: 2_000 });
  expect(admitAll(state, 2_000)).toEqual(["next"]);
});

test("a cancelled item is not admitted", () => {
  const state = createBackground<string>(LIMITS, 0);
  for (const item of ["a", "b", "c"]) enqueue(state, "trim", item);
  cancelItem(state, { kind: "trim", item: "b" });
  cancelItem(state, { kind: "trim", item: "never queued" });
  expect(admitAll(state, 0)).toEqual(["a", "c"]);
});

test("under any client load, every item is admitted once and in order within its kind", () => {
  const event = fc.oneof(
    fc.record({
      type: fc.constant("enqueue" as const),
      kind: fc.constantFrom(...BACKGROUND_KINDS),
    }),
    fc.record({
      type: fc.constant("served" as const),
      bytes: fc.nat(4 * MIB),
      latencyMs: fc.nat(10_000),
    }),
  );
  fc.assert(
    fc.property(fc.array(fc.tuple(event, fc.nat(300)), { maxLength: 100 }), (events) => {
      const state = createBackground<string>({ ...LIMITS, maxScrubBytesPerSecond: MIB }, 0);
      const queued: string[] = [];
      const admitted: string[] = [];
      let nowMs = 0;
      for (const [one, pauseMs] of events) {
        nowMs += pauseMs;
        if (one.type === "served") recordClientOperation(state, one, nowMs);
        else {
          queued.push(`${one.kind} ${queued.length}`);
          enqueue(state, one.kind, queued.at(-1) ?? "");
        }
        admitted.push(...admitAll(state, nowMs));
      }
      // Every wait is finite: an item can be admitted at the returned time.
      for (let next = admitNext(state, nowMs); next !== undefined; next = admitNext(state, nowMs)) {
        if (next.type === "admit") admitted.push(next.item);
        else {
          expect(next.untilMs).toBeGreaterThan(nowMs);
          nowMs = next.untilMs + 1e-6;
        }
      }
      const ofKind = (items: string[], kind: string) =>
        items.filter((each) => each.startsWith(kind));
      for (const kind of BACKGROUND_KINDS)
        expect(ofKind(admitted, kind)).toEqual(ofKind(queued, kind));
    }),
  );
});
