import { afterEach, expect, test, vi } from "vitest";
import { failureOf } from "../../../../cli/args/failure.ts";
import { createProgram } from "../../../../cli/program.ts";

afterEach(() => {
  vi.unstubAllEnvs();
});

async function run(...words: string[]): Promise<{ text: string; exitCode: number }> {
  vi.stubEnv("KELP_COORDINATOR", undefined);
  vi.stubEnv("KELP_KEY_FILE", undefined);
  vi.stubEnv("KELP_DIR", "/nowhere");
  return await createProgram("1.2.3", { writeErr: () => {} })
    .parseAsync(["osd", "run", ...words], { from: "user" })
    .then(() => ({ text: "", exitCode: 0 }), failureOf);
}

const PLACE = ["--coordinator", "127.0.0.1:1", "--key-file", "/nowhere/key", "--dir", "/nowhere"];

test.each([
  ["without a place", ["--dir", "/nowhere"], /where the coordinator is[\s\S]*which key/],
  ["with a setting out of its range", [...PLACE, "--background-share", "2"], /--background-share/],
  ["with a duration that is none", [...PLACE, "--session-timeout", "4"], /"4" is not a duration/],
])("%s it does not start, and says why", async (_, words, problem) => {
  const { text, exitCode } = await run(...words);
  expect(text).toMatch(problem);
  expect(exitCode).toBe(2);
});

test("a setting in the environment is checked, too", async () => {
  vi.stubEnv("KELP_SLOW_OPERATION", "soon");
  const { text, exitCode } = await run(...PLACE);
  expect(text).toMatch(/KELP_SLOW_OPERATION/);
  expect(exitCode).toBe(2);
});

test("without the key file it does not start", async () => {
  const { text } = await run(...PLACE);
  expect(text).toMatch(/cannot read the cluster key/);
});
