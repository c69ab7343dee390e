import { expect, test } from "vitest";
import { Reservations } from "../../../osd/scheduler/reservations.ts";
import { Scheduler } from "../../sim/scheduler.ts";
import { virtualClock } from "../../support/virtual-clock.ts";

const needed = (): boolean => true;

/** Who asks for a place, and what came of it after some time. */
function start(max: () => number) {
  const scheduler = new Scheduler();
  const places = new Reservations(max, virtualClock(scheduler));
  const events: string[] = [];
  const take = (holder: string, isNeeded = needed, isUrgent = false): void => {
    void places.take(holder, isNeeded, isUrgent).then((isGranted) => {
      events.push(`${holder} ${isGranted ? "has one" : "is refused"}`);
    });
  };
  const after = async (ms: number): Promise<readonly string[]> => {
    await scheduler.run(() => false, scheduler.nowMs + ms);
    return events.splice(0);
  };
  return { places, take, after };
}

test("only so many hold a place, by the setting as it is now", async () => {
  let max = 1;
  const { take, after } = start(() => max);
  take("a");
  take("b");
  // Who holds one may ask again: its answer was lost.
  take("a");
  expect(await after(1)).toEqual(["a has one", "a has one"]);
  max = 2;
  take("c");
  expect(await after(1)).toEqual(["b has one"]);
});

test("who waits gets the place that is given back at once, in turn, and is refused after a while", async () => {
  const { places, take, after } = start(() => 1);
  take("a");
  take("b");
  take("c");
  await after(100);
  places.release("a");
  expect(await after(399)).toEqual(["b has one"]);
  expect(await after(1)).toEqual(["c is refused"]);
});

test("what is urgent comes first", async () => {
  const { places, take, after } = start(() => 1);
  take("a");
  take("b");
  take("c", needed, true);
  await after(100);
  places.release("a");
  expect(await after(1)).toEqual(["c has one"]);
});

test("who gives a place back and asks again at once comes behind those who wait", async () => {
  const { places, take, after } = start(() => 1);
  take("a");
  take("b");
  await after(100);
  places.release("a");
  take("a");
  expect(await after(1)).toEqual(["b has one"]);
  places.release("b");
  expect(await after(1)).toEqual(["a has one"]);
});

test("a place that nobody needs any more is free, though nobody gave it back", async () => {
  const { take, after } = start(() => 1);
  let isNeeded = true;
  take("a", () => isNeeded);
  take("b");
  await after(100);
  isNeeded = false;
  expect(await after(400)).toEqual(["b has one"]);
});
