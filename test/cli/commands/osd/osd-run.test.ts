import { afterEach, expect, test, vi } from "vitest";
import { type Outcome, runInProcess } from "../../kelp-command.ts";

afterEach(() => {
  vi.unstubAllEnvs();
});

async function run(...args: string[]): Promise<Outcome> {
  vi.stubEnv("KELP_COORDINATOR", undefined);
  vi.stubEnv("KELP_KEY_FILE", undefined);
  vi.stubEnv("KELP_DIR", "/nowhere");
  return await runInProcess(["osd", "run", ...args]);
}

const CLUSTER_ARGS = [
  "--coordinator",
  "127.0.0.1:1",
  "--key-file",
  "/nowhere/key",
  "--dir",
  "/nowhere",
];

test.each([
  ["no coordinator", ["--dir", "/nowhere"], /no coordinator specified[\s\S]*no cluster key/],
  ["an out-of-range setting", [...CLUSTER_ARGS, "--background-share", "2"], /--background-share/],
  ["an invalid duration", [...CLUSTER_ARGS, "--session-timeout", "4"], /"4" is not a duration/],
])("fails with a usage error for %s", async (_, args, problem) => {
  const { err, exitCode } = await run(...args);
  expect(err).toMatch(problem);
  expect(exitCode).toBe(2);
});

test("validates settings from the environment", async () => {
  vi.stubEnv("KELP_SLOW_OPERATION", "soon");
  const { err, exitCode } = await run(...CLUSTER_ARGS);
  expect(err).toMatch(/KELP_SLOW_OPERATION/);
  expect(exitCode).toBe(2);
});

test("fails if the key file is missing", async () => {
  const { err } = await run(...CLUSTER_ARGS);
  expect(err).toMatch(/cannot read the cluster key/);
});
