/**
 * Child process of a sandbox that runs tests on request. Starting Vitest and transforming a test's
 * imports takes longer than most tests, so one instance serves all requests. Each request still
 * gets a new worker process, so no module state carries over from one mutant to the next.
 */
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

class ReportCollector extends JsonReporter {
  report = "";

  override writeReport(report: string): Promise<void> {
    this.report = report;
    return Promise.resolve();
  }
}

const collector = new ReportCollector({});
const options = { watch: false, bail: 1, maxWorkers: 1, reporters: [collector] };
const vitest = await createVitest("test", options);
await vitest.standalone();

process.on("message", async ({ path, namePattern, changedFiles }: TestRequest) => {
  for (const file of changedFiles) vitest.invalidateFile(resolve(file));
  // If the worker crashes, the results of an earlier run must not be reported again.
  vitest.state.filesMap.clear();
  vitest.state.idMap.clear();
  vitest.setGlobalTestNamePattern(namePattern);
  await vitest.runTestSpecifications(await vitest.globTestSpecifications([path]));
  process.send?.(JSON.parse(collector.report));
});
process.once("disconnect", () => vitest.exit(true));
