/**
 * Child process of a sandbox that runs tests on request. Starting Vitest and transforming a test's
 * imports takes longer than most tests, so one instance serves all requests. Each request still
 * gets a new worker process, so no module state carries over from one mutant to the next.
 */
import { readFileSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { createVitest, JsonReporter } from "vitest/node";

export interface TestRequest {
  /** A test file or a directory. */
  readonly path: string;
  /** Regular expression for the full names of the tests to run. */
  readonly namePattern: string;
  /** Files written since the previous request. */
  readonly changedFiles: readonly string[];
}

/** The server runs in a temporary copy of the checkout. */
const REPORT = resolve(".ci/out/mutant.json");

const reporter = new JsonReporter({ outputFile: REPORT });
const vitest = await createVitest({ watch: false, bail: 1, maxWorkers: 1, reporters: [reporter] });
await vitest.standalone();

process.on("message", async ({ path, namePattern, changedFiles }: TestRequest) => {
  for (const file of changedFiles) vitest.invalidateFile(resolve(file));
  // If the worker crashes, the results of an earlier run must not be reported again.
  rmSync(REPORT, { force: true });
  vitest.state.filesMap.clear();
  vitest.state.idMap.clear();
  vitest.setGlobalTestNamePattern(namePattern);
  await vitest.runTestSpecifications(await vitest.globTestSpecifications([path]));
  process.send?.(JSON.parse(readFileSync(REPORT, "utf8")));
});
process.once("disconnect", () => vitest.exit(true));
