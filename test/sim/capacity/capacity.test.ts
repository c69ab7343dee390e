import { expect, test } from "vitest";
import { runSeeds, sumCounter } from "../engine/seeds.ts";
import { capacity } from "./capacity.ts";
import { DANGERS } from "./owner.ts";

const MAX_SEED = 40;

test("the capacity scenario reaches each dangerous state", async () => {
  let unreached = [...DANGERS, "released copies", "refused", "unknown"];
  for (let seed = 1; seed <= MAX_SEED && unreached.length > 0; seed++) {
    const summaries = await runSeeds(capacity, [seed]);
    unreached = unreached.filter((name) => sumCounter(summaries, name) === 0);
  }
  expect(unreached).toEqual([]);
}, 600_000);
