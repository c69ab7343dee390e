import { expect, test } from "vitest";
import { ACTIVITY_NAMES } from "../../osd/store/sim-platform.ts";
import { runSeeds, sumCounter } from "../engine/seeds.ts";
import { cluster } from "./cluster.ts";

const MAX_SEED = 20;

test("even seeds of the cluster scenario write, seal, clean and recover partitions", async () => {
  let unreached = [...ACTIVITY_NAMES, "interrupted starts"];
  for (let seed = 2; seed <= MAX_SEED && unreached.length > 0; seed += 2) {
    const summaries = await runSeeds(cluster, [seed]);
    unreached = unreached.filter((name) => sumCounter(summaries, name) === 0);
  }
  expect(unreached).toEqual([]);
}, 300_000);
