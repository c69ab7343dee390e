import { expect, test } from "vitest";
import { IS_LONG_RUN, runSeeds, seedsUpTo, sumCounter } from "../../engine/seeds.ts";
import { history, historyOnCluster } from "./history.ts";
import { WRITES } from "./tasks.ts";

const REQUIRED_COUNTERS = [
  ...[...Object.keys(WRITES), "versioning Enabled", "versioning Suspended"].map(
    (kind) => `${kind} tasks`,
  ),
  ...["restore", "expiry", "revival", "deletion", "split"].map((kind) => `crashes in ${kind}`),
  ...["revive", "closeSplit", "expireVersion", "abandonReserved"].map((name) => `${name} calls`),
  ...["in place", "elsewhere"].flatMap((place) => [
    `restores ${place} with delete`,
    `restores ${place} without delete`,
  ]),
  "restores from a deleted bucket",
  "restores of held history",
  "refused restores",
  "undone restores",
  "revived buckets",
  "merges between restores",
  "batches",
];

test("the history scenario passes its first seeds, which reach every path", async () => {
  const summaries = await runSeeds(history, seedsUpTo(IS_LONG_RUN ? 100 : 30));
  expect(REQUIRED_COUNTERS.filter((name) => sumCounter(summaries, name) === 0)).toEqual([]);
});

test("restores equal the model while OSDs fail over", async () => {
  const summaries = await runSeeds(historyOnCluster, seedsUpTo(IS_LONG_RUN ? 40 : 2));
  for (const name of ["operations across a failover", "restored keys"])
    expect(sumCounter(summaries, name), name).toBeGreaterThan(0);
});
