import { expect, test } from "vitest";
import { runInProcess } from "../../kelp-command.ts";

const CLUSTER_ARGS = ["--coordinator", "127.0.0.1:1", "--key-file", "/nowhere/key"];

test.each([
  ["an invalid --lifecycle-day", ["--lifecycle-day", "long"], /"long" is not a duration/, 2],
  ["an invalid --public-url", ["--public-url", "s3.test"], /invalid public URL "s3.test"/, 2],
  ["a non-numeric --workers", ["--workers", "some"], /--workers/, 2],
  ["a missing key file", [], /cannot read the cluster key/, 1],
])("fails to start with %s", async (_, args, problem, expected) => {
  const { err, exitCode } = await runInProcess(["gateway", "run", ...CLUSTER_ARGS, ...args]);
  expect(err).toMatch(problem);
  expect(exitCode).toBe(expected);
});
