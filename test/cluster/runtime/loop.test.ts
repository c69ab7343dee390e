import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import {
  persist,
  put,
  type ScriptedLoop,
  say,
  script,
  scriptedLoop,
  startedLoop,
} from "../../harness/scripted-loop.ts";

/** Advances time, then runs the timers that are due and the round that they schedule. */
function elapse(clock: ScriptedLoop["clock"], durationMs: number): void {
  clock.advance(durationMs);
  clock.fireTimers();
  clock.turn();
}

describe("effects and batches", () => {
  test("immediate effects run in the same round, concurrently with the write", async () => {
    const { run, store, takeTrace } = startedLoop();
    const trace = run(script("a", persist("k", say("later")), say("now")));
    expect(trace).toEqual(["a @0", "batch k", "now"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "later"]);
  });

  test("effects of one round keep the order of their events", () => {
    const { run } = startedLoop();
    const trace = run(script("a", say("1"), say("2")), script("b", say("3")));
    expect(trace).toEqual(["a @0", "b @0", "1", "2", "3"]);
  });

  test("rounds continue during a sync, and their writes form the next batch", async () => {
    const { run, store, takeTrace } = startedLoop();
    run(script("a", persist("k1", say("1"))));
    expect(run(script("b", persist("k2", say("2")), say("now")))).toEqual(["b @0", "now"]);
    expect(run(script("c", persist("k3 k4", say("3"))))).toEqual(["c @0"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "batch k2 k3 k4", "1"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "2", "3"]);
    expect(store.isBusy).toBe(false);
  });

  test("the writes of a round are one batch, in the order of their events", () => {
    const { run } = startedLoop();
    const events = [script("a", persist("k2"), persist("k1")), script("b", persist("k1"))];
    expect(run(...events)).toEqual(["a @0", "b @0", "batch k2 k1 k1"]);
  });

  test("a tick's effects are handled like any others", async () => {
    const { clock, store, takeTrace } = startedLoop({
      tickEffects: [say("now"), persist("k", say("later"))],
    });
    elapse(clock, 50);
    expect(takeTrace()).toEqual(["tick 0 @50", "batch k", "now"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "later"]);
  });
});

describe("a persist effect without writes", () => {
  test("runs in the same round if no write is outstanding", () => {
    const { run, store } = startedLoop();
    expect(run(script("a", persist("", say("1"))))).toEqual(["a @0", "1"]);
    expect(store.isBusy).toBe(false);
  });

  test("waits for the in-flight batch", async () => {
    const { run, store, takeTrace } = startedLoop();
    run(script("a", persist("k1")));
    expect(run(script("b", persist("", say("1"))))).toEqual(["b @0"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "1"]);
  });

  test("waits for pending writes too", async () => {
    const { run, store, takeTrace } = startedLoop();
    run(script("a", persist("k1")));
    run(script("b", persist("k2")));
    run(script("c", persist("", say("1"))));
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "batch k2"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "1"]);
  });

  test("waits for writes of the same step", async () => {
    const { run, store, takeTrace } = startedLoop();
    expect(run(script("a", persist("k1"), persist("", say("1"))))).toEqual(["a @0", "batch k1"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "1"]);
  });

  test("keeps its order among other persists", async () => {
    const { run, store, takeTrace } = startedLoop();
    const effects = [
      persist("k1", say("1")),
      persist("", say("2"), say("3")),
      persist("k2", say("4")),
    ];
    run(script("a", ...effects));
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "1", "2", "3", "4"]);
  });
});

describe("a persist effect nested in another's `then`", () => {
  test("starts when its parent is durable, together with its sibling effects", async () => {
    const { run, store, takeTrace } = startedLoop();
    run(script("a", persist("k1", persist("k2", say("inner")), say("outer"))));
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "batch k2", "outer"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "inner"]);
  });

  test("is appended to the pending batch", async () => {
    const { run, store, takeTrace } = startedLoop();
    run(script("a", persist("k1", persist("k2", say("2")))));
    run(script("b", persist("k3", say("1"))));
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "batch k3 k2"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "1", "2"]);
  });

  test("without writes, waits only for the pending batch", async () => {
    const { run, store, takeTrace } = startedLoop();
    const nested = persist("", persist("", say("1")));
    expect(run(script("a", nested))).toEqual(["a @0", "1"]);
    run(script("b", persist("k1", nested)));
    run(script("c", persist("k2", say("0"))));
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "batch k2"]);
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "0", "1"]);
  });
});

describe("a batch that fails", () => {
  test("stops the loop and is reported once", async () => {
    const { run, store, takeTrace, loop, clock, failures } = startedLoop();
    const error = new Error("EIO");
    run(script("a", persist("k1", say("1"))));
    run(script("b", persist("k2", say("2")), persist("", say("3"))));
    loop.submit(script("c", say("4")));
    await store.fail(error);
    expect(clock.timerCount).toBe(0);
    elapse(clock, 1000);
    expect(failures).toEqual([error]);
    expect(takeTrace()).toEqual([]);
    expect(loop.submit(script("d", say("5")))).toBe(false);
    expect(store.isBusy).toBe(false);
  });

  test("is not reported after stop", async () => {
    const { run, store, loop, failures } = startedLoop();
    run(script("a", persist("k1")));
    loop.stop();
    await store.fail(new Error("EIO"));
    expect(failures).toEqual([]);
  });
});

describe("start and stop", () => {
  const stopAtFatal = (name: string, { loop }: ScriptedLoop) => {
    if (name === "fatal") loop.stop();
  };

  test("events submitted before start are queued", () => {
    const { clock, loop, takeTrace } = scriptedLoop();
    loop.submit(script("a", say("1")));
    clock.turn();
    expect(takeTrace()).toEqual([]);
    loop.start();
    clock.turn();
    expect(takeTrace()).toEqual(["a @0", "1"]);
  });

  test("a loop cannot be started twice", () => {
    const { loop } = startedLoop();
    expect(() => loop.start()).toThrow(AssertionError);
    loop.stop();
    expect(() => loop.start()).toThrow(AssertionError);
  });

  test("after stop, nothing is stepped, performed or written", async () => {
    const { run, store, takeTrace, loop, clock } = startedLoop();
    run(script("a", persist("k1", say("1"), persist("k3"))));
    run(script("b", persist("k2", say("2"))));
    loop.submit(script("c", say("3")));
    loop.stop();
    expect(clock.timerCount).toBe(0);
    elapse(clock, 1000);
    await store.finish();
    expect(takeTrace()).toEqual(["durable"]);
    expect(store.isBusy).toBe(false);
    expect(loop.submit(script("d"))).toBe(false);
  });

  test("an effect that stops the loop is the last effect run in its round", () => {
    const { run } = startedLoop({ onPerform: stopAtFatal });
    const trace = run(script("a", say("1"), say("fatal"), say("2")), script("b", say("3")));
    expect(trace).toEqual(["a @0", "b @0", "1", "fatal"]);
  });

  test("an effect that stops the loop is the last effect run for its write batch", async () => {
    const { run, store, takeTrace } = startedLoop({ onPerform: stopAtFatal });
    run(script("a", persist("k", say("fatal"), say("1"))));
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "fatal"]);
  });
});

describe("the queue", () => {
  test("rejects events when full, and accepts them again after a round", () => {
    const { loop, clock, takeTrace } = startedLoop({ queueCapacity: 2 });
    expect(["a", "b", "c"].map((name) => loop.submit(script(name)))).toEqual([true, true, false]);
    clock.turn();
    expect(loop.submit(script("d"))).toBe(true);
    clock.turn();
    expect(takeTrace()).toEqual(["a @0", "b @0", "d @0"]);
  });

  test("waitForCapacity resolves immediately, or after a round if the queue is full", async () => {
    const { loop, clock, trace } = startedLoop({ queueCapacity: 1 });
    await loop.waitForCapacity();
    loop.submit(script("a", say("1")));
    const waiters = ["first", "second"].map((name) =>
      loop.waitForCapacity().then(() => trace.push(`${name} has capacity`)),
    );
    await Promise.resolve();
    clock.turn();
    await Promise.all(waiters);
    expect(trace).toEqual(["a @0", "1", "first has capacity", "second has capacity"]);
  });

  test("waitForCapacity rejects when the loop stops", async () => {
    const { loop } = startedLoop({ queueCapacity: 1 });
    loop.submit(script("a"));
    const capacity = loop.waitForCapacity();
    loop.stop();
    await expect(capacity).rejects.toMatchObject({ code: "INTERRUPTED" });
    await expect(loop.waitForCapacity()).rejects.toMatchObject({ code: "INTERRUPTED" });
  });

  test("waitForCapacity keeps waiting if a round refills the queue", async () => {
    const { loop, clock, trace } = startedLoop({
      queueCapacity: 1,
      onPerform: (name, { loop }) => {
        if (name === "again") loop.submit(script("b"));
      },
    });
    loop.submit(script("a", say("again")));
    const capacity = loop.waitForCapacity().then(() => trace.push("capacity"));
    clock.turn();
    await Promise.resolve();
    expect(trace).toEqual(["a @0", "again"]);
    clock.turn();
    await capacity;
    expect(trace).toEqual(["a @0", "again", "b @0", "capacity"]);
  });
});

describe("rounds (batches of events)", () => {
  test("run asynchronously, one for all queued events", () => {
    const { loop, clock, takeTrace } = startedLoop();
    loop.submit(script("a"));
    loop.submit(script("b"));
    expect(takeTrace()).toEqual([]);
    clock.turn();
    expect(takeTrace()).toEqual(["a @0", "b @0"]);
    expect(clock.hasPendingCallbacks).toBe(false);
  });

  test("are not reentrant: an event submitted by an effect is stepped in the next one", async () => {
    const onPerform = (name: string, { loop, trace }: ScriptedLoop) => {
      if (name !== "now" && name !== "later") return;
      loop.submit(script("echo", say("echoed")));
      trace.push("submitted");
    };
    const { run, store, clock, takeTrace } = startedLoop({ onPerform });
    expect(run(script("a", say("now"), say("1")))).toEqual(["a @0", "now", "submitted", "1"]);
    expect(run()).toEqual(["echo @0", "echoed"]);
    run(script("b", persist("k", say("later"), say("2"))));
    await store.finish();
    expect(takeTrace()).toEqual(["durable", "later", "submitted", "2"]);
    clock.turn();
    expect(takeTrace()).toEqual(["echo @0", "echoed"]);
  });

  test("end after 1024 events, so that their writes are submitted", () => {
    const { run } = startedLoop();
    const flood = Array.from({ length: 1030 }, (_, index) =>
      script(`e${index}`, ...(index < 1024 ? [] : [say("late")]), persist(`k${index}`)),
    );
    const first = run(...flood);
    expect(first).toHaveLength(1025);
    expect(first[1023]).toBe("e1023 @0");
    expect(first[1024]).toMatch(/^batch k0 .* k1023$/);
    const second = run();
    expect(second).toHaveLength(12);
    expect(second[0]).toBe("e1024 @0");
  });

  test.each([
    ["pause at 16 MiB", (1 << 20) - 18, []],
    ["continue just below 16 MiB", (1 << 20) - 19, ["c @0"]],
  ])("%s of pending writes", async (_, size, whileSyncing) => {
    const { run, store, takeTrace, clock, loop } = startedLoop();
    run(script("a", persist("k1")));
    // A write counts as its key and value plus 16 bytes.
    const writes = Array.from({ length: 16 }, () => put("k2", size));
    run(script("b", { type: "persist", writes, then: [say("1")] }));
    loop.submit(script("c"));
    clock.turn();
    expect(takeTrace()).toEqual(whileSyncing);
    await store.finish();
    clock.turn();
    const batch = `batch ${"k2 ".repeat(16).trim()}`;
    expect(takeTrace()).toEqual(["durable", batch, ...(whileSyncing.length > 0 ? [] : ["c @0"])]);
  });
});

test("a round ends at 16 MiB of writes, even if more events are queued", async () => {
  const { loop, clock, takeTrace, store } = startedLoop();
  const large = (name: string) => {
    const writes = [put(name, 10 << 20)];
    return script(name, { type: "persist" as const, writes, then: [] });
  };
  for (const name of ["a", "b", "c", "d"]) loop.submit(large(name));
  clock.turn();
  expect(takeTrace()).toEqual(["a @0", "b @0", "batch a b"]);
  clock.turn();
  expect(takeTrace()).toEqual(["c @0", "d @0"]);
  await store.finish();
  expect(takeTrace()).toEqual(["durable", "batch c d"]);
});

describe("ticks", () => {
  test("use timer slack, except at a deadline", () => {
    let deadlineMs = 10_000;
    const { run, clock, takeTrace } = startedLoop({
      tickSlackMs: 128,
      deadlineMs: () => deadlineMs,
    });
    expect(clock.latestMs).toBe(50 + 128);
    clock.advance(10);
    run(script("a"));
    expect(clock.latestMs).toBe(50 + 128);
    deadlineMs = 30;
    run(script("b"));
    elapse(clock, 20);
    expect(takeTrace()).toEqual(["tick 0 @30"]);
    // A deadline in the past is ignored.
    expect(clock.latestMs).toBe(80 + 128);
  });

  test("wait while the state is idle, but still precede an event", () => {
    const { run, clock, takeTrace } = startedLoop({ idleUntilMs: () => 1_000 });
    elapse(clock, 500);
    expect(takeTrace()).toEqual([]);
    expect(run(script("a"))).toEqual(["tick 0 @500", "a @500"]);
    elapse(clock, 500);
    expect(takeTrace()).toEqual(["tick 0 @1000"]);
  });

  test("resume when an event ends the idle period, and stop when one starts it", () => {
    let idleUntilMs = Infinity;
    const { run, clock, takeTrace } = startedLoop({
      idleUntilMs: () => idleUntilMs,
      onStep(name) {
        if (name === "busy") idleUntilMs = -Infinity;
        if (name === "idle") idleUntilMs = Infinity;
      },
    });
    expect(clock.timerCount).toBe(0);
    run(script("busy"));
    elapse(clock, 50);
    expect(takeTrace()).toEqual(["tick 0 @50"]);
    run(script("idle"));
    expect(clock.timerCount).toBe(0);
  });

  test("fire at a deadline within an idle period", () => {
    const { clock, takeTrace } = startedLoop({ idleUntilMs: () => 1_000, deadlineMs: () => 400 });
    elapse(clock, 400);
    expect(takeTrace()).toEqual(["tick 0 @400"]);
  });

  test("count a stall from the end of an idle period", () => {
    const { clock, takeTrace } = startedLoop({ idleUntilMs: () => 1_000 });
    elapse(clock, 4_000);
    expect(takeTrace()).toEqual(["tick 3000 @4000"]);
  });

  test("fire every 50 ms on an idle loop", () => {
    const { clock, takeTrace } = startedLoop();
    for (let ms = 0; ms < 200; ms++) elapse(clock, 1);
    expect(takeTrace()).toEqual(["tick 0 @50", "tick 0 @100", "tick 0 @150", "tick 0 @200"]);
  });

  test.each([
    [49, []],
    [50, ["tick 0 @50"]],
    [300, ["tick 0 @300"]],
    [301, ["tick 251 @301"]],
    [6050, ["tick 6000 @6050"]],
  ])("after a pause of %d ms: %j", (pausedMs, expected) => {
    const { clock, takeTrace } = startedLoop();
    elapse(clock, pausedMs);
    expect(takeTrace()).toEqual(expected);
  });

  test("are not reported late within the timer's slack", () => {
    const { clock, takeTrace } = startedLoop({ tickSlackMs: 256 });
    for (const ms of [50 + 256, 50 + 256 + 201]) elapse(clock, ms);
    expect(takeTrace()).toEqual(["tick 0 @306", "tick 457 @813"]);
  });

  test("are not replayed after a stall", () => {
    const { clock, takeTrace } = startedLoop();
    clock.advance(1000);
    for (const ms of [0, 49, 1]) {
      elapse(clock, ms);
      clock.fireTimers();
    }
    expect(takeTrace()).toEqual(["tick 950 @1000", "tick 0 @1050"]);
  });

  test("precede a queued event if they are due when it is dequeued", () => {
    const { clock, loop, takeTrace } = startedLoop();
    loop.submit(script("a"));
    clock.advance(350);
    clock.turn();
    expect(takeTrace()).toEqual(["tick 300 @350", "a @350"]);
  });

  test("run in the middle of a round if they become due then", () => {
    const onStep = (name: string, { clock }: ScriptedLoop) => {
      if (name === "a") clock.advance(50);
    };
    const { run } = startedLoop({ onStep });
    expect(run(script("a"), script("b"))).toEqual(["a @0", "tick 0 @50", "b @50"]);
  });

  test("do not depend on the timer while events arrive", () => {
    const { clock, run } = startedLoop();
    clock.advance(30);
    expect(run(script("a"))).toEqual(["a @30"]);
    clock.advance(30);
    expect(run(script("b"))).toEqual(["tick 0 @60", "b @60"]);
  });

  test("do not busy-loop while pending writes pause the rounds", () => {
    const { run, clock } = startedLoop();
    run(script("a", persist("k1")));
    const writes = Array.from({ length: 16 }, () => put("k2", 1 << 20));
    run(script("b", { type: "persist", writes, then: [] }));
    clock.advance(50);
    let firedCount = 0;
    while (firedCount < 10 && clock.isTimerDue) {
      firedCount += 1;
      clock.fireTimers();
      clock.turn();
    }
    expect(firedCount).toBeLessThanOrEqual(1);
  });

  test("that became due during a pause run when the sync ends", async () => {
    const { run, clock, store, takeTrace } = startedLoop();
    run(script("a", persist("k1")));
    const writes = Array.from({ length: 16 }, () => put("k2", 1 << 20));
    run(script("b", { type: "persist", writes, then: [] }));
    elapse(clock, 60);
    expect(takeTrace()).toEqual([]);
    await store.finish();
    clock.fireTimers();
    clock.turn();
    expect(takeTrace().at(-1)).toBe("tick 0 @60");
  });
});
