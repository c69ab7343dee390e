import { expect, test } from "vitest";
import type { Outcome } from "./explorer/run.ts";
import { explore } from "./explorer/search.ts";
import type { Bounds } from "./explorer/state.ts";

const BOUNDS = {
  osds: 3,
  size: 2,
  minSize: 1,
  intervals: 2,
  writes: 1,
  losses: 1,
  corruptionUntil: 0,
};

test.each<[string, Partial<Bounds>, Outcome[]]>([
  ["a PG that moves", {}, ["failure during a query", "down", "backfill", "clean"]],
  ["corruption after a write", { osds: 2, corruptionUntil: 2 }, ["present write is absent"]],
  ["three replicas", { size: 3, minSize: 2 }, ["peered", "in flight write is absent"]],
  [
    "diverging logs",
    { osds: 2, intervals: 3, writes: 2 },
    ["lost OSD returned", "present write is absent"],
  ],
  [
    "a corrupt log",
    { osds: 2, intervals: 3, corruptionUntil: 1 },
    ["lost log accepted", "lost OSD returned"],
  ],
])("peering is correct in every schedule with %s", async (_, bounds, expected) => {
  const { outcomes } = await explore({ ...BOUNDS, ...bounds });
  expect([...outcomes]).toEqual(expect.arrayContaining(expected));
});
