/** The runs of .ci/run, on the suites and durations of this checkout. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { readInventory } from "./inventory.ts";
import { planSteps, sumSeconds } from "./plan.ts";
import { findFileStage, listSuites, type Suite, selectSuites } from "./suites.ts";

/** The files that kill mutants, but that the CI run omits. */
const OMITTED_KILLERS = {
  "test/cli/commands/volume/volume.process.test.ts": "It takes more than two minutes.",
};

const inventory = readInventory();
const suites = listSuites(inventory, false);
const fullSuites = listSuites(inventory, true);
const listStages = (selected: readonly Suite[]) => [
  ...new Set(selected.map(({ stage }) => stage.name)),
];
const estimateMinutes = (...names: string[]) =>
  sumSeconds(planSteps(selectSuites(suites, names))) / 60;

test("a test file's name says what it needs", () => {
  const name = /\/[\w-]+(?:\.(?:process|browser|interop))?\.test\.ts$/;
  expect(inventory.testFiles.filter((path) => !name.test(path))).toEqual([]);
});

test("the lists name files that exist, and that their stages can run", () => {
  const { testFiles, slowFiles, longFiles } = inventory;
  expect([...slowFiles, ...longFiles].filter((path) => !testFiles.includes(path))).toEqual([]);
  expect(slowFiles.filter((path) => /\.\w+\.test\.ts$/.test(path))).toEqual([]);
  const isProcess = (path: string) => path.endsWith(".process.test.ts");
  expect(longFiles.filter((path) => !isProcess(path) && !slowFiles.includes(path))).toEqual([]);
});

test("the suites use every function of stages.sh, and no other", () => {
  const functions = new Set(readFileSync(".ci/stages.sh", "utf8").match(/(?<=^stage_)\w+/gm));
  expect(new Set(["build", ...listStages(suites)])).toEqual(functions);
  expect(new Set(["build", ...listStages(fullSuites)])).toEqual(functions);
});

test("the CI run is planned to take at most 40 minutes, and a release run 8 hours", () => {
  expect(estimateMinutes(), "add a file to .ci/long-files.txt").toBeLessThanOrEqual(40);
  expect(estimateMinutes("release")).toBeLessThanOrEqual(8 * 60);
});

test("the CI run has the killer of every mutant, except the listed ones", () => {
  const names = selectSuites(suites, []).map(({ name }) => name);
  const omitted = inventory.mutants.flatMap(({ killedBy }) => {
    if ("test" in killedBy)
      return findFileStage(killedBy.test, inventory).run === "ci" ? [] : killedBy.test;
    const name = `simulations/${killedBy.scenario}/${killedBy.seed}`;
    return names.includes(name) ? [] : name;
  });
  expect(new Set(omitted)).toEqual(new Set(Object.keys(OMITTED_KILLERS)));
});

test.each([
  "monitor/paxos/acceptor",
  "monitor/paxos/leader",
  "osd/pg/peering/peering",
  "osd/pg/recovery/recovery",
  "gateway/s3/auth/authenticator",
  "gateway/s3/auth/signature-v4",
  "gateway/s3/handlers/multipart",
  "sim/invariants/osd-peering",
  "sim/invariants/paxos",
  "sim/scenarios",
])("npm test runs %s", (name) => {
  const path = `test/${name}.test.ts`;
  expect(inventory.testFiles).toContain(path);
  expect(findFileStage(path, inventory).name).toBe("unit");
});

test("a release run includes the CI run, but not the stages that run only by name", () => {
  const release = selectSuites(suites, ["release"]);
  expect(release).toEqual(expect.arrayContaining(selectSuites(suites, [])));
  expect(listStages(release)).not.toContain("nova");
  expect(listStages(selectSuites(suites, ["cloud"]))).toEqual(["cloud"]);
  expect(selectSuites(suites, ["nova"])).toMatchObject([{ stage: { isLong: true } }]);
});

test("a full run splits seeds into ranges without gaps", () => {
  const seeds = selectSuites(fullSuites, ["simulations/history/"]).flatMap(({ args }) => {
    const [first = 0, length = 0] = args.join().match(/\d+/g)?.map(Number) ?? [];
    return Array.from({ length }, (_, index) => first + index);
  });
  expect(seeds).toEqual(Array.from({ length: 500 }, (_, index) => 101 + index));
});

test("the nightly workflow runs every stage that a release adds to the CI run", () => {
  const { jobs } = parse(readFileSync(".github/workflows/nightly.yml", "utf8"));
  const added = listStages(suites.filter(({ stage }) => stage.run === "release"));
  expect(jobs.release.strategy.matrix.stage).toEqual(added.sort());
});
