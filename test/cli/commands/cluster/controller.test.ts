import { afterEach, expect, test, vi } from "vitest";
import { type Outcome, runInProcess } from "../../kelp-command.ts";

afterEach(() => {
  vi.unstubAllEnvs();
});

async function kelp(...args: string[]): Promise<Outcome> {
  vi.stubEnv("KELP_COORDINATOR", undefined);
  vi.stubEnv("KELP_KEY_FILE", undefined);
  return await runInProcess(["controller", ...args]);
}

const CLUSTER_ARGS = ["--coordinator", "127.0.0.1:1", "--key-file", "/nowhere/key"];

test.each([
  ["no coordinator", [], /no coordinator specified[\s\S]*no cluster key/],
  ["an invalid name", [...CLUSTER_ARGS, "--name", "A b"], /invalid controller name "A b"/],
  ["an invalid duration", [...CLUSTER_ARGS, "--session-timeout", "4"], /"4" is not a duration/],
])("fails with a usage error for %s", async (_, args, problem) => {
  // Ignore a cluster that `npm start` created in the checkout.
  vi.stubEnv("KELP_DIR", "/nowhere");
  const { err, exitCode } = await kelp(...args);
  expect(err).toMatch(problem);
  expect(exitCode).toBe(2);
});

test("fails if the key file is missing", async () => {
  const { err, exitCode } = await kelp(...CLUSTER_ARGS, "--name", "a");
  expect(err).toMatch(/cannot read the cluster key/);
  expect(exitCode).not.toBe(0);
});
