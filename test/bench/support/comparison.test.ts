import { describe, expect, test } from "vitest";
import { compareTurns, timesOf } from "../../../bench/support/comparison.ts";

describe("turns of two sides", () => {
  const turns = [
    [10, 5],
    [40, 10],
    [30, 10],
  ] as const;

  test.each([
    ["/s", 3, [2, 4]],
    ["ms", 1 / 3, [1 / 4, 1 / 2]],
  ] as const)("in %s: Kelp is %d times as good", (unit, median, spread) => {
    const compared = compareTurns({ what: "work", unit, turns });
    expect(compared).toEqual({
      what: "work",
      unit,
      kelp: { median: 30, spread: [10, 40] },
      peer: { median: 10, spread: [5, 10] },
      times: { median, spread },
    });
  });

  test("are measured by their ratio", () => {
    const compared = compareTurns({ what: "work", unit: "/s", turns, atLeast: 2 });
    expect(timesOf(compared, "Ceph")).toEqual({
      what: "vs Ceph: work",
      value: 3,
      unit: "x as good",
      spread: [2, 4],
      atLeast: 2,
    });
  });
});
