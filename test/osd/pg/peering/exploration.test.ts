import { expect, test } from "vitest";
import { osdId } from "../../../../cluster/base/ids.ts";
import { explore } from "./explorer/search.ts";
import { createInitialState, fingerprint } from "./explorer/state.ts";

const BOUNDS = {
  osds: 3,
  size: 2,
  minSize: 1,
  intervals: 1,
  writes: 0,
  losses: 1,
  corruptionUntil: 1,
};

test("peering is correct in every interval that can follow a clean one", async () => {
  const { outcomes } = await explore(BOUNDS);
  expect(outcomes).toContain("failure during a query");
  expect(outcomes).toContain("lost log accepted");
});

test("peering is correct after every partly replicated write to two OSDs", async () => {
  const { outcomes } = await explore({
    ...BOUNDS,
    osds: 2,
    intervals: 2,
    writes: 1,
    corruptionUntil: 0,
  });
  expect(outcomes).toContain("in flight write is present");
  expect(outcomes).toContain("in flight write is absent");
});

test("the explorer merges states only if their OSDs are interchangeable", () => {
  const initial = createInitialState({ ...BOUNDS, osds: 4 });
  const withLost = (id: number) => fingerprint({ ...initial, lost: [osdId(id)] });
  expect(withLost(2)).toBe(withLost(3));
  expect(new Set([0, 1, 2].map(withLost)).size).toBe(3);
});
