import { expect, test } from "vitest";
import { ExtentWindow, GROUP_NUMBERS } from "../../../osd/store/extent-window.ts";

const referenceOf = (hash: number) => ({ checksum: 1n, pool: 1, hash });

function drain(window: ExtentWindow): number[] {
  const numbers: number[] = [];
  while (window.advance())
    for (const [number, reference] of window.current)
      if (reference?.hash === number) numbers.push(number);
  return numbers.sort((left, right) => left - right);
}

test.each([1, 5_000])("consecutive windows of %i bytes hold each extent once", (maxBytes) => {
  const end = 20 * GROUP_NUMBERS + 7;
  const numbers = Array.from({ length: 1_000 }, (_, index) => (index * 48_271) % end);
  const windows: number[][] = [];
  for (let first = 0; first < end;) {
    const window = new ExtentWindow({ first, end }, maxBytes);
    for (const number of [...numbers, end]) window.set(number, referenceOf(number));
    windows.push(drain(window));
    first = window.rest.end;
  }
  expect(windows.flat()).toEqual(numbers.sort((left, right) => left - right));
  expect(Math.max(...windows.map(({ length }) => length))).toBeLessThan(250);
});

test("a delete removes an extent, whether it comes before or after the reference", () => {
  const window = new ExtentWindow({ first: 0, end: 9 });
  window.set(1, undefined);
  for (const number of [1, 2, 3]) window.set(number, referenceOf(number));
  window.set(2, undefined);
  expect(drain(window)).toEqual([3]);
});
