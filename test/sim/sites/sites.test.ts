import { expect, test } from "vitest";
import { IS_LONG_RUN, runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { runSimulation } from "../engine/simulation.ts";
import { plainSites, sites } from "./sites.ts";

test("the sites scenario passes its first seeds, which exercise every kind of event", async () => {
  const summaries = await runSeeds(sites, seedsUpTo(IS_LONG_RUN ? 100 : 12));
  for (const name of ["completions", "late copies", "lost responses", "expirations", "shards"])
    expect(sumCounter(summaries, name), name).toBeGreaterThan(summaries.length);
  for (const name of ["failOver", "failBack", "destroy", "restores", "restored images"])
    expect(sumCounter(summaries, name), name).toBeGreaterThan(0);
});

test("the sites-plain scenario passes its first seeds", async () => {
  const summaries = await runSeeds(plainSites, seedsUpTo(IS_LONG_RUN ? 100 : 4));
  for (const name of ["selected", "filtered", "loseVersions"])
    expect(sumCounter(summaries, name), name).toBeGreaterThan(0);
});

test("a seed of the sites scenario replays exactly", async () => {
  expect(await runSimulation(2, sites())).toEqual(await runSimulation(2, sites()));
});
