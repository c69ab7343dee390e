import { expect, test } from "vitest";
import { runInProcess, unwrap } from "../../kelp-command.ts";

test.each(["--repair", "--refill", "--accept-loss", "--pg=1.0", "--from=vault"])(
  "%s is refused after a file system's name, instead of acting on all data",
  async (option) => {
    const { exitCode } = await runInProcess(["check", "fs:shared", option, "--yes"]);
    expect(exitCode).toBe(2);
  },
);

test("the advice for a misplaced --accept-loss keeps the file system's name", async () => {
  const { err } = await runInProcess(["check", "fs:shared", "--accept-loss"]);
  expect(unwrap(err)).toContain("kelp check --accept-loss fs:shared");
});
