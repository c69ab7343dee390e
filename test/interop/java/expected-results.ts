/** Declares one test per class of a list of expected results. */
import { readFileSync } from "node:fs";
import { beforeAll, test } from "vitest";
import { sourcePath } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { CLASS_TIMEOUT_MS, compileAdapters, runClass } from "./upstream-suite.ts";

const COMPILE_TIMEOUT_MS = 300_000;

interface ExpectedClass {
  readonly className: string;
  /** "METHOD: OUTCOME" for each case. */
  readonly results: string[];
  readonly omittedMethods: string[];
}

export function testExpectedResults(listName: string): void {
  const directory = useTemporaryDirectory(beforeAll);
  beforeAll(() => compileAdapters(directory), COMPILE_TIMEOUT_MS);

  const classes = parseList(readFileSync(sourcePath(`test/interop/java/${listName}`), "utf8"));
  for (const [index, { className, results, omittedMethods }] of classes.entries()) {
    // The tests mostly wait.
    test.concurrent(className, { timeout: 2 * CLASS_TIMEOUT_MS }, async ({ expect }) => {
      const cases = await runClass({ directory, className, omittedMethods, index });
      const actual = cases.map(({ method, outcome }) => `${method}: ${outcome}`);
      const errors = cases.flatMap(({ method, error }) => (error ? [`${method}: ${error}`] : []));
      expect(actual.toSorted(), errors.join("\n")).toEqual(results.toSorted());
    });
  }
}

/** A line is a class, or an indented method with its outcome, its number of cases and a reason. */
function parseList(text: string): ExpectedClass[] {
  const classes: ExpectedClass[] = [];
  for (const line of text.split("\n")) {
    if (line === "" || line.startsWith("#")) continue;
    const [className = "", method = "", outcome, count] = line.split("\t");
    if (className !== "") classes.push({ className, results: [], omittedMethods: [] });
    else if (outcome === "omitted") classes.at(-1)?.omittedMethods.push(method);
    else classes.at(-1)?.results.push(...Array(Number(count)).fill(`${method}: ${outcome}`));
  }
  return classes;
}
