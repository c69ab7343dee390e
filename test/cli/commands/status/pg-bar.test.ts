import { describe, expect, test } from "vitest";
import { countIn, pgBarLines, pgKinds } from "../../../../cli/commands/status/pg-bar.ts";
import { type PgStateName, pgState } from "../../../../cluster/map/pg-state.ts";

test.each<[readonly PgStateName[], string]>([
  [["active", "clean"], "clean"],
  [["active", "clean", "scrubbing", "deep"], "clean"],
  [["active", "remapped", "misplaced", "backfilling"], "misplaced"],
  [["active", "undersized"], "undersized"],
  [["active", "undersized", "degraded", "recovering"], "degraded"],
  [["peering"], "peering"],
  [["creating"], "peering"],
  [["active", "clean", "stale"], "down"],
  [["peering", "down"], "down"],
  [["peered", "undersized", "degraded"], "down"],
  [["incomplete"], "down"],
  [[], "unknown"],
])("a PG that is %o counts as %s", (names, kind) => {
  const kinds = pgKinds([{ state: pgState(...names), count: 3 }]);
  expect(Object.entries(kinds).filter(([, count]) => count > 0)).toEqual([[kind, 3]]);
});

test("PGs are counted that are in one of several states", () => {
  const states = [
    { state: pgState("active", "recovering"), count: 2 },
    { state: pgState("active", "backfilling", "recovering"), count: 3 },
    { state: pgState("active", "clean"), count: 4 },
  ];
  expect(countIn(states, ["recovering", "backfilling"])).toBe(5);
});

describe("the bar", () => {
  const none = pgKinds([]);

  test("is as wide as it is meant to be, and has a place for whatever there is", () => {
    const kinds = { ...none, clean: 10_000, degraded: 3_000, down: 1 };
    expect(pgBarLines(kinds, 22)).toEqual([
      "[###############ddddX]",
      "# 10,000 clean  d 3,000 degraded  X 1 down",
    ]);
  });

  test("of no PGs is a word", () => expect(pgBarLines(none, 22)).toEqual(["none"]));
});
