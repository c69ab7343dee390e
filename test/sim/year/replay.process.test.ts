import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";

const COMMAND = "build/test/sim/main.js --scenario year-short --seed 1".split(" ");
/** Each of these variables changes what a daemon does in production. */
const OTHER_HOST = {
  TZ: "Asia/Kathmandu",
  LC_ALL: "sv_SE.UTF-8",
  JOURNAL_STREAM: "1",
  KELP_LEASE_TIME: "17s",
  KELP_GC_GRACE_PERIOD: "7m",
};

async function readDigest(env: NodeJS.ProcessEnv): Promise<string | undefined> {
  const { stdout } = await promisify(execFile)(process.execPath, COMMAND, { env });
  return /all passed, digest (\w+)/.exec(stdout)?.[1];
}

test("a month has the same digest in two runs at once, in different environments", async () => {
  const [first, second] = await Promise.all([readDigest({}), readDigest(OTHER_HOST)]);
  expect(first).toBeDefined();
  expect(second).toBe(first);
}, 900_000);
