import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import {
  collectedTests,
  findRegressions,
  HERE,
  parseOutcomes,
  readTable,
  skipReason,
  summarizeOutcomes,
} from "./outcomes.ts";

/** Raise this when tests are added to passing.tsv. */
const MIN_PASSING = 1408;

const passing = readTable("passing.tsv");
const excluded = readTable("excluded.tsv");
const notRun = readTable("not-run.tsv");
const recorded = readTable("outcomes.tsv");

test("every recorded test is on exactly one list, with a reason unless it passes", () => {
  const skipped = [...recorded.keys()].filter((name) => skipReason(notRun, name) !== undefined);
  const listed = [...passing.keys(), ...excluded.keys(), ...skipped];
  expect(listed.sort()).toEqual([...recorded.keys()].sort());
  for (const [name, reason] of [...excluded, ...notRun]) expect([name, reason]).not.toContain("");
});

test("the list of required tests does not shrink", () => {
  expect(passing.size).toBeGreaterThanOrEqual(MIN_PASSING);
});

test("every required test passed in the recorded run", () => {
  expect(findRegressions(recorded, passing)).toEqual([]);
});

test("a required test that fails or does not run is a regression", () => {
  const tests = collectedTests("x/a.py::good\nx/a.py::bad\nx/a.py::absent\n\n3 tests\n");
  const report = "nodeid\tmarkers\toutcome\nx/a.py::good\t\tpassed\nx/a.py::bad\t\tfailed\n";
  const required = new Map(tests.map((name) => [name, ""]));
  const regressions = findRegressions(parseOutcomes(tests, report), required);
  expect(regressions).toEqual(["a.py::bad", "a.py::absent"]);
});

test("a function passes only if all its cases do", () => {
  const outcomes = new Map(Object.entries({ "a[1]": "failed", "a[2]": "passed", b: "passed" }));
  expect(summarizeOutcomes(outcomes)).toBe("1 of 2 test functions (2 of 3 cases)");
});

test("the compatibility page quotes the recorded run", () => {
  const page = readFileSync(`${HERE}/../../../docs/reference/s3-compatibility.md`, "utf8");
  expect(page).toContain(summarizeOutcomes(recorded));
});
