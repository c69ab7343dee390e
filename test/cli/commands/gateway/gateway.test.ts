import { expect, test } from "vitest";
import { failureOf } from "../../../../cli/args/failure.ts";
import { createProgram } from "../../../../cli/program.ts";

const PLACE = ["--coordinator", "127.0.0.1:1", "--key-file", "/nowhere/key"];

test.each([
  ["a day that is no duration", ["--lifecycle-day", "long"], /"long" is not a duration/, 2],
  ["a public address that is no URL", ["--public-url", "s3.test"], /"s3.test" is no public URL/, 2],
  ["so many workers", ["--workers", "some"], /--workers/, 2],
  ["no key file", [], /cannot read the cluster key/, 1],
])("with %s it does not start, and says why", async (_, words, problem, expected) => {
  let written = "";
  const writeErr = (text: string): void => {
    written += text;
  };
  const { text, exitCode } = await createProgram("1.2.3", { writeErr })
    .parseAsync(["gateway", "run", ...PLACE, ...words], { from: "user" })
    .then(() => ({ text: "", exitCode: 0 }), failureOf);
  expect(written + text).toMatch(problem);
  expect(exitCode).toBe(expected);
});
