import { describe, expect, test } from "vitest";
import { epoch } from "../../../../cluster/base/ids.ts";
import { Interval, IntervalOver } from "../../../../osd/pg/backend/interval.ts";
import { Scheduler } from "../../../sim/scheduler.ts";
import { virtualClock } from "../../../support/virtual-clock.ts";

const NOWHERE = { osds: [], primary: undefined };
const SITUATION = { up: NOWHERE, acting: NOWHERE, size: 3, minSize: 2, pgNum: 1, upFrom: [] };

function started(): { readonly interval: Interval; readonly scheduler: Scheduler } {
  const scheduler = new Scheduler();
  return { interval: new Interval(epoch(5), SITUATION, virtualClock(scheduler)), scheduler };
}

describe("the end of an interval", () => {
  test("ends what waits in it, and whatever begins to wait later", async () => {
    const { interval } = started();
    const never = new Promise<void>(() => {});
    const waiting = [interval.until(never), interval.pause(1_000)];
    interval.end();
    for (const each of [...waiting, interval.until(never), interval.pause(1)]) {
      await expect(each).rejects.toBeInstanceOf(IntervalOver);
    }
    expect(() => interval.check()).toThrow(IntervalOver);
    expect(interval.signal.reason).toBeInstanceOf(IntervalOver);
  });

  test("is told once, and not to who does not want to know any more", () => {
    const { interval } = started();
    const told: string[] = [];
    interval.whenOver(() => told.push("first"));
    interval.whenOver(() => told.push("second"))();
    interval.end();
    interval.end();
    interval.whenOver(() => told.push("late"));
    expect(told).toEqual(["first", "late"]);
  });

  test("changes nothing about what came of something before", async () => {
    const { interval, scheduler } = started();
    const results = Promise.all([interval.until(Promise.resolve(7)), interval.pause(10)]);
    await scheduler.run(() => false, 10);
    expect(await results).toEqual([7, undefined]);
    interval.end();
    await expect(interval.until(Promise.reject(new Error("why")))).rejects.toThrow(IntervalOver);
  });
});
