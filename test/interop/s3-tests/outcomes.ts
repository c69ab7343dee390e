/** Reads and writes the recorded results of ceph/s3-tests. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { sourcePath } from "../../harness/kelp-script.ts";

export const HERE: string = sourcePath("test/interop/s3-tests");

/** Values by test name, such as `test_s3.py::test_bucket_list_empty`. */
export type TestTable = ReadonlyMap<string, string>;

/** Reads a two-column TSV file. Lines that start with "#" are comments. */
export function readTable(file: string, directory = HERE): TestTable {
  const lines = readFileSync(join(directory, file), "utf8").split("\n");
  const rows = lines.filter((line) => line !== "" && !line.startsWith("#"));
  return new Map(
    rows.map((row) => {
      const [name = "", ...rest] = row.split("\t");
      return [name, rest.join("\t")];
    }),
  );
}

/** Returns why a test is not run. An entry of not-run.tsv names one test or a whole file. */
export function skipReason(notRun: TestTable, test: string): string | undefined {
  return notRun.get(test) ?? notRun.get(test.slice(0, test.indexOf("::")));
}

/** Parses the output of `pytest --collect-only`. */
export function collectedTests(output: string): readonly string[] {
  const lines = output.split("\n").filter((line) => line.includes("::"));
  return lines.map(shortName);
}

/** Parses the report of outcome_report.py. Tests that it does not mention are "not-run". */
export function parseOutcomes(tests: readonly string[], report: string): TestTable {
  const outcomes = new Map(tests.map((name) => [name, "not-run"]));
  for (const row of report.split("\n").slice(1)) {
    const [test = "", , outcome = ""] = row.split("\t");
    if (test !== "") outcomes.set(shortName(test), outcome);
  }
  return outcomes;
}

/** Returns the tests in `outcomes` that are required to pass and did not. */
export function findRegressions(outcomes: TestTable, required: TestTable): string[] {
  return [...outcomes.keys()].filter(
    (name) => required.has(name) && outcomes.get(name) !== "passed",
  );
}

/** Counts passes by case and by function. A parametrised function passes if all its cases do. */
export function summarizeOutcomes(outcomes: TestTable): string {
  const functions = new Map<string, boolean>();
  for (const [test, outcome] of outcomes) {
    const [name = ""] = test.split("[", 1);
    functions.set(name, outcome === "passed" && functions.get(name) !== false);
  }
  const format = (passes: readonly boolean[]) =>
    [passes.filter(Boolean), passes]
      .map(({ length }) => length.toLocaleString("en-US"))
      .join(" of ");
  const cases = Array.from(outcomes.values(), (outcome) => outcome === "passed");
  return `${format([...functions.values()])} test functions (${format(cases)} cases)`;
}

function shortName(test: string): string {
  return test.replace(/^.*\//, "");
}
