import { expect, test } from "vitest";
import { ByteWindow } from "../../../osd/store/byte-throttle.ts";

/** Enters, and notes when it is in. */
function enter(window: ByteWindow, bytes: number, entered: number[]): void {
  const waiting = window.enter(bytes);
  if (waiting === undefined) entered.push(bytes);
  else void waiting.then(() => entered.push(bytes));
}

test("bytes enter in order, as many as fit", async () => {
  const window = new ByteWindow(10);
  const entered: number[] = [];
  for (const bytes of [4, 6, 5, 1, 5]) enter(window, bytes, entered);
  expect(entered).toEqual([4, 6]);
  window.leave(4);
  await Promise.resolve();
  // The one byte would fit, but it came later.
  expect(entered).toEqual([4, 6]);
  window.leave(6);
  await Promise.resolve();
  expect(entered).toEqual([4, 6, 5, 1]);
});

test("what is larger than the window enters alone", async () => {
  const window = new ByteWindow(10);
  const entered: number[] = [];
  for (const bytes of [3, 20, 1]) enter(window, bytes, entered);
  expect(entered).toEqual([3]);
  window.leave(3);
  await Promise.resolve();
  expect(entered).toEqual([3, 20]);
  window.leave(20);
  await Promise.resolve();
  expect(entered).toEqual([3, 20, 1]);
});
