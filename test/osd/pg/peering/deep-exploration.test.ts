import { expect, test } from "vitest";
import { explore } from "./explorer/search.ts";
import type { Bounds } from "./explorer/state.ts";

const { KELP_LONG } = process.env;

const FULL: Bounds[] = [
  { osds: 4, size: 2, minSize: 1, intervals: 2, writes: 2, losses: 1, corruptionUntil: 1 },
  { osds: 3, size: 3, minSize: 2, intervals: 2, writes: 2, losses: 1, corruptionUntil: 1 },
  { osds: 3, size: 2, minSize: 1, intervals: 3, writes: 1, losses: 1, corruptionUntil: 0 },
  { osds: 2, size: 2, minSize: 1, intervals: 3, writes: 2, losses: 3, corruptionUntil: 3 },
];
const SHORT: Bounds[] = [
  { osds: 3, size: 2, minSize: 1, intervals: 2, writes: 1, losses: 1, corruptionUntil: 2 },
];

test.for(KELP_LONG ? [...SHORT, ...FULL] : SHORT)(
  "peering is correct in every schedule of $osds OSDs, $size replicas and $intervals intervals",
  async (bounds, { annotate }) => {
    const { states, runs, outcomes } = await explore(bounds);
    await annotate(`${states} states, ${runs} runs`);
    // A sole survivor cannot activate with a min_size of 2, so clients never see the loss.
    const afterLoss = bounds.minSize === 1 ? "present write is absent" : "peered";
    const expected = ["down", "backfill", "in flight write is absent", afterLoss];
    expect([...outcomes]).toEqual(expect.arrayContaining(expected));
  },
);
