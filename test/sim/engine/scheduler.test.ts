import { describe, expect, test } from "vitest";
import { Scheduler } from "./scheduler.ts";

const never = () => false;

describe("the scheduler", () => {
  test("runs events in time order, and FIFO at equal times", async () => {
    const scheduler = new Scheduler();
    const events: string[] = [];
    const logEvent = (text: string) => () => {
      events.push(`${scheduler.nowMs} ${text}`);
    };
    scheduler.at(20, logEvent("later"));
    scheduler.at(10, logEvent("first"));
    scheduler.at(10, () => {
      logEvent("second")();
      scheduler.at(5, logEvent("already past"));
      scheduler.after(-1, logEvent("not before now"));
    });
    scheduler.at(10, logEvent("third"));
    expect(await scheduler.run(never, 100)).toBe("idle");
    expect(events).toEqual([
      "10 first",
      "10 second",
      "10 third",
      "10 already past",
      "10 not before now",
      "20 later",
    ]);
    expect(scheduler.eventCount).toBe(6);
  });

  test("rounds times up to an exactly representable step", async () => {
    const scheduler = new Scheduler();
    const stepMs = 2 ** -20;
    const events: number[] = [];
    const logEvent = () => {
      events.push(scheduler.nowMs);
    };
    scheduler.at(0.1, () => {
      logEvent();
      scheduler.after(0.1, logEvent);
    });
    scheduler.at(7 + stepMs, logEvent);
    scheduler.at(1e9 + stepMs / 2, logEvent);
    await scheduler.run(never, Number.POSITIVE_INFINITY);
    const tenthMs = Math.ceil(0.1 / stepMs) * stepMs;
    expect(events).toEqual([tenthMs, 2 * tenthMs, 7 + stepMs, 1e9 + stepMs]);
  });

  test("drains microtasks between events", async () => {
    const scheduler = new Scheduler();
    const events: string[] = [];
    const chain = async (name: string): Promise<void> => {
      for (let hop = 0; hop < 50; hop++) await undefined;
      events.push(name);
    };
    for (const name of ["first", "second", "third"]) {
      scheduler.at(1, () => {
        events.push(`${name} begins`);
        void chain(name);
      });
    }
    await scheduler.run(never, 100);
    const inOrder = ["first begins", "first", "second begins", "second", "third begins", "third"];
    expect(events).toEqual(inOrder);
  });

  test("does not run or count cancelled events", async () => {
    const scheduler = new Scheduler();
    const events: number[] = [];
    const timer = scheduler.at(2, () => events.push(2));
    scheduler.at(1, () => timer.cancel());
    scheduler.at(3, () => events.push(3));
    await scheduler.run(never, 100);
    expect(events).toEqual([3]);
    expect(scheduler.eventCount).toBe(2);
  });

  test("advances time to the limit and can continue from there", async () => {
    const scheduler = new Scheduler();
    const events: number[] = [];
    for (const timeMs of [10, 20, 30]) scheduler.at(timeMs, () => events.push(timeMs));
    expect(await scheduler.run(never, 20)).toBe("limit");
    expect(scheduler.nowMs).toBe(20);
    expect(events).toEqual([10, 20]);
    expect(await scheduler.run(never, 50)).toBe("idle");
    expect(scheduler.nowMs).toBe(50);
    expect(events).toEqual([10, 20, 30]);
  });

  test("stops as soon as the condition holds", async () => {
    const scheduler = new Scheduler();
    let count = 0;
    for (let timeMs = 0; timeMs < 1_000; timeMs++) {
      scheduler.at(timeMs, () => {
        count += 1;
      });
    }
    expect(await scheduler.run(() => count === 500, 1_000)).toBe("done");
    expect(count).toBe(500);
    expect(scheduler.nowMs).toBe(499);
  });

  test("rejects with an event's exception and can be run again", async () => {
    const scheduler = new Scheduler();
    let count = 0;
    scheduler.at(1, () => {
      throw new Error("broken");
    });
    scheduler.at(2, () => {
      count += 1;
    });
    await expect(scheduler.run(never, 100)).rejects.toThrow("broken");
    expect(count).toBe(0);
    await scheduler.run(never, 100);
    expect(count).toBe(1);
  });
});
