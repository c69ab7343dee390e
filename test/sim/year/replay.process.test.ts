import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";

const COMMAND = "build/test/sim/main.js --scenario year-ransomware --seed 1".split(" ");

async function readDigest(): Promise<string | undefined> {
  const { stdout } = await promisify(execFile)(process.execPath, COMMAND);
  return /all passed, digest (\w+)/.exec(stdout)?.[1];
}

test("two runs of one seed that compete for the CPU have the same digest", async () => {
  const [first, second] = await Promise.all([readDigest(), readDigest()]);
  expect(first).toBeDefined();
  expect(second).toBe(first);
}, 300_000);
