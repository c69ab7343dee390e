import { availableParallelism } from "node:os";
import { defineConfig } from "vitest/config";
import { LongFilesFirst } from "./test/support/long-files-first.ts";
import { OverdueTests } from "./test/support/overdue-tests.ts";

// CI reads the JSON result to print its closing line (.ci/run); a person reads the default one.
export default defineConfig({
  test: {
    include: ["test/**/*.test.ts"],
    setupFiles: ["test/support/bound-properties.ts"],
    testTimeout: 30_000,
    // Files of one worker share what they import: with modules of its own for each, a third of the time went to imports. So a
    // test may leave no state in a module.
    isolate: false,
    // One more than there are cores, as tests that start processes wait for them most of the time.
    maxWorkers: availableParallelism() + 1,
    sequence: { sequencer: LongFilesFirst },
    reporters: ["default", new OverdueTests(), ...(process.env.CI ? ["json"] : [])],
    // Not an option of the reporter, which would take precedence over --outputFile.
    outputFile: { json: ".ci/out/vitest.json" },
  },
});
