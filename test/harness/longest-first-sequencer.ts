/**
 * Starts the longest test files first, so that all workers finish together. In a new checkout,
 * Vitest orders files by size, but the longest ones are short loops over seeds or archives.
 */
import { relative } from "node:path";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { readDurations } from "../ci/durations.ts";

/** The files of `npm test` have no recorded durations. This one is much longer than the rest. */
const LONGEST_UNIT_FILE = "test/sim/scenarios.test.ts";

export class LongestFirstSequencer extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const durations = readDurations();
    const weigh = ({ moduleId }: TestSpecification): number => {
      const path = relative(this.ctx.config.root, moduleId);
      return durations[path] ?? Number(path === LONGEST_UNIT_FILE);
    };
    const sorted = await super.sort(files);
    // A worker is reused only for consecutive files of one project.
    return [...new Set(sorted.map(({ project }) => project))].flatMap((project) =>
      sorted.filter((file) => file.project === project).sort((a, b) => weigh(b) - weigh(a)),
    );
  }
}
