/** Reads the inputs of a plan from the checkout in the working directory. */
import { readdirSync } from "node:fs";
import { MUTANTS } from "../campaigns/mutants/catalog.ts";
import type { Mutant } from "../campaigns/mutants/mutant.ts";
import { type Durations, readDurations } from "./durations.ts";
import { LONG_FILES, readFileList, SLOW_FILES } from "./file-lists.ts";

export interface Inventory {
  readonly testFiles: readonly string[];
  readonly slowFiles: readonly string[];
  readonly longFiles: readonly string[];
  readonly mutants: readonly Mutant[];
  readonly durations: Durations;
}

export function readInventory(): Inventory {
  const testFiles = readdirSync("test", { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".test.ts"))
    .map((path) => `test/${path}`);
  return {
    testFiles: testFiles.sort(),
    slowFiles: readFileList(SLOW_FILES),
    longFiles: readFileList(LONG_FILES),
    mutants: MUTANTS,
    durations: readDurations(),
  };
}
