import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { MUTANTS } from "./catalog.ts";
import { mutateSource } from "./mutant.ts";
import { canFormTitle, hasTestTitle, listFragments } from "./test-titles.ts";

test("every mutant applies to the current source and has a unique name", () => {
  for (const mutant of MUTANTS) {
    expect.soft(() => mutateSource(readFileSync(mutant.file, "utf8"), mutant)).not.toThrow();
  }
  expect(new Set(MUTANTS.map(({ name }) => name)).size).toBe(MUTANTS.length);
});

test("every killer's title is in its test file", () => {
  const orphans = MUTANTS.filter(({ killedBy }) => "test" in killedBy && !hasTestTitle(killedBy));
  expect(orphans.map(({ name, killedBy }) => ({ name, ...killedBy }))).toEqual([]);
});

test.each([
  ["a torn", true],
  ["journal drops a torn record at", true],
  ["at offset 512", true],
  ["drops a record", false],
  ["at offset 513", false],
  ["replays", false],
])("the title %j can be formed: %s", (title, expected) => {
  const source = `// "replays"
    describe("the journal", () => test.each([["a torn record", 512]])("drops %s at offset %d"));`;
  expect(canFormTitle(listFragments(source), title)).toBe(expected);
});
