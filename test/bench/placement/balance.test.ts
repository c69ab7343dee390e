import { describe, expect, test } from "vitest";
import {
  chooseHistogramSpan,
  computeRandomBaseline,
  measureBalance,
} from "../../../bench/placement/balance.ts";
import { createPrng, randomInt } from "../../../cluster/base/prng.ts";

/** Returns a map keyed by device ID. */
function byDeviceId(...values: number[]): Map<number, number> {
  return new Map(values.entries());
}

describe("balance", () => {
  test("has no deviation if every device holds its fair share", () => {
    const shares = byDeviceId(1 / 2, 1 / 2, 1 / 2, 1 / 2);
    const fair = { shares, pgCount: 100, span: 0.5 };
    const { stddev, min, max } = measureBalance(byDeviceId(50, 50, 50, 50), fair);
    expect({ stddev, min, max }).toEqual({ stddev: 0, min: 1, max: 1 });
  });

  test("is measured against each device's own share", () => {
    const fair = { shares: byDeviceId(1 / 4, 3 / 4), pgCount: 100, span: 0.5 };
    const { stddev, min, max } = measureBalance(byDeviceId(30, 60), fair);
    expect(stddev).toBeCloseTo(Math.sqrt((5 ** 2 + 15 ** 2) / 2), 12);
    expect(min).toBeCloseTo(60 / 75, 12);
    expect(max).toBeCloseTo(30 / 25, 12);
  });

  test("counts an empty device but not one with zero share", () => {
    const fair = { shares: byDeviceId(1 / 2, 1 / 2, 0), pgCount: 10, span: 0.5 };
    const { min, stddev } = measureBalance(new Map([[0, 10]]), fair);
    expect(min).toBe(0);
    expect(stddev).toBe(5);
  });

  test("bins loads around the fair share, with outliers in the outer bins", () => {
    const shares = byDeviceId(1 / 5, 1 / 5, 1 / 5, 1 / 5, 1 / 5);
    const fair = { shares, pgCount: 500, span: 0.5 };
    const { histogram } = measureBalance(byDeviceId(0, 100, 100, 111, 190), fair);
    const filled = [...histogram.counts.entries()].filter(([, count]) => count > 0);
    // 50 bins of 2% each, starting at a load of 50%.
    expect(histogram.counts).toHaveLength(50);
    expect(filled).toEqual([
      [0, 1],
      [25, 2],
      [30, 1],
      [49, 1],
    ]);
  });

  test.each([
    [0, 0.01],
    [0.002, 0.01],
    [0.07, 0.5],
    [0.1, 0.5],
    [0.2, 1],
    [7, 1],
  ])("a load stddev of %d gives a histogram span of %d", (loadStddev, span) => {
    expect(chooseHistogramSpan({ loadStddev })).toBe(span);
  });
});

describe("the random baseline", () => {
  test("has the deviation of a binomial distribution", () => {
    const { mean, stddev, loadStddev } = computeRandomBaseline(
      byDeviceId(1 / 2, 1 / 2, 1 / 2, 1 / 2),
      100,
    );
    expect(mean).toBe(50);
    // 100 fair coin flips have a variance of 25.
    expect(stddev).toBeCloseTo(5, 12);
    expect(loadStddev).toBeCloseTo(5 / 50, 12);
  });

  test("ignores devices with zero share", () => {
    expect(computeRandomBaseline(byDeviceId(0, 1 / 2, 0), 100)).toEqual(
      computeRandomBaseline(byDeviceId(1 / 2), 100),
    );
  });

  test("has no variance if every device holds every PG", () => {
    expect(computeRandomBaseline(byDeviceId(1, 1, 1), 100)).toEqual({
      mean: 100,
      stddev: 0,
      loadStddev: 0,
      min: 1,
      max: 1,
    });
  });

  test("has a median load of 1 for a single device", () => {
    const { min, max } = computeRandomBaseline(byDeviceId(1 / 2), 100);
    expect(min).toBeCloseTo(1, 5);
    expect(max).toBeCloseTo(1, 5);
  });

  test("never gives a negative load", () => {
    const few = new Map(Array.from({ length: 1000 }, (_, id) => [id, 1 / 1000]));
    expect(computeRandomBaseline(few, 1000).min).toBeCloseTo(0, 9);
  });

  // Lighter devices have a larger relative deviation, so they determine the extremes.
  test.each([
    ["equal shares", 20_000, () => 1 / 100],
    ["uneven shares", 20_000, (id: number) => (id % 2 === 0 ? 0.5 / 100 : 1.5 / 100)],
    ["few PGs, whose loads are skewed", 3000, () => 1 / 100],
  ])("matches a Monte Carlo simulation with %s", (_, pgCount, shareOf) => {
    const shares = new Map(Array.from({ length: 100 }, (_each, id) => [id, shareOf(id)]));
    const { stddev, min, max } = computeRandomBaseline(shares, pgCount);
    const simulated = simulate(shares, pgCount);
    expect(Math.abs(stddev / simulated.stddev - 1)).toBeLessThan(0.05);
    expect(Math.abs((1 - min) / (1 - simulated.min) - 1)).toBeLessThan(0.1);
    expect(Math.abs((max - 1) / (simulated.max - 1) - 1)).toBeLessThan(0.1);
  });
});

const TRIAL_COUNT = 60;
const SIDES = 10_000;

/** Returns medians over many trials of placing one replica per PG at random. */
function simulate(shares: ReadonlyMap<number, number>, pgCount: number) {
  const prng = createPrng(1);
  const owners = [...shares].flatMap(([id, share]) =>
    new Array<number>(Math.round(share * SIDES)).fill(id),
  );
  const trials = Array.from({ length: TRIAL_COUNT }, () => {
    const counts = new Map<number, number>();
    for (let pg = 0; pg < pgCount; pg++) {
      const id = owners[randomInt(prng, SIDES)] as number;
      counts.set(id, (counts.get(id) ?? 0) + 1);
    }
    const fair = (id: number): number => (shares.get(id) ?? 0) * pgCount;
    const loads = [...counts].map(([id, count]) => count / fair(id));
    const squares = [...counts].map(([id, count]) => (count - fair(id)) ** 2);
    return {
      stddev: Math.sqrt(squares.reduce((sum, square) => sum + square, 0) / shares.size),
      min: Math.min(...loads),
      max: Math.max(...loads),
    };
  });
  const middle = (key: "stddev" | "min" | "max"): number =>
    trials.map((each) => each[key]).sort((left, right) => left - right)[TRIAL_COUNT / 2] as number;
  return { stddev: middle("stddev"), min: middle("min"), max: middle("max") };
}
