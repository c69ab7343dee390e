/** Vitest's default reporter, without a line for each of the hundreds of files that pass `npm test`. */
import { DefaultReporter, type TestModule, type TestSpecification } from "vitest/node";

/** A run of at most this many files lists them all. */
const MAX_LISTED_FILES = 10;

export class BriefReporter extends DefaultReporter {
  #fileCount = 0;

  override onTestRunStart(specifications: readonly TestSpecification[]): void {
    this.#fileCount = specifications.length;
    super.onTestRunStart(specifications);
  }

  protected override printTestModule(module: TestModule): void {
    const isBrief = module.project.name === "unit" && this.#fileCount > MAX_LISTED_FILES;
    if (!isBrief || module.state() === "failed") super.printTestModule(module);
  }
}
