import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { MUTANTS } from "./catalog.ts";
import { mutateSource } from "./mutant.ts";

test("every mutant applies to the current source and has a unique name", () => {
  for (const mutant of MUTANTS) {
    expect.soft(() => mutateSource(readFileSync(mutant.file, "utf8"), mutant)).not.toThrow();
  }
  expect(new Set(MUTANTS.map(({ name }) => name)).size).toBe(MUTANTS.length);
});
