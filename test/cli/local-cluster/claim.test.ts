import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { runningAgent } from "../../../cli/local-cluster/agent-client.ts";
import { claim, isClaimed } from "../../../cli/local-cluster/claim.ts";
import { settle } from "../../../cli/local-cluster/settle.ts";
import { KELP_SCRIPT } from "../../support/kelp-script.ts";

let directory: string;
let holder: ChildProcess | undefined;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-claim-"));
});
afterEach(async () => {
  holder?.kill("SIGKILL");
  await rm(directory, { recursive: true });
});

/** Another process that has the directory. */
async function hold(): Promise<ChildProcess> {
  const module = KELP_SCRIPT.replace("main.js", "up/claim.js");
  const source = `
    const { claim } = await import(${JSON.stringify(module)});
    process.send(await claim(${JSON.stringify(directory)}));
    process.on("message", () => {});`;
  const words = ["--input-type=module", "--eval", source];
  const child = spawn(process.execPath, words, { stdio: ["ignore", "ignore", "ignore", "ipc"] });
  holder = child;
  expect(await once(child, "message")).toEqual([true, undefined]);
  return child;
}

test("a directory has one process, under whatever name, also while that one stands still", async () => {
  expect(await isClaimed(directory)).toBe(false);
  const child = await hold();
  child.kill("SIGSTOP");
  const other = join(directory, "other");
  await symlink(directory, other);
  expect([await isClaimed(other), await claim(other)]).toEqual([true, false]);
});

test("and is free again when that one is gone, however it ended", async () => {
  const child = await hold();
  child.kill("SIGKILL");
  await once(child, "exit");
  expect(await isClaimed(directory)).toBe(false);
  await hold();
});

test("a cluster whose kelp up does not answer is none that nobody runs", async () => {
  await settle(directory, { port: 0 }, () => {});
  expect(await runningAgent(directory)).toBeUndefined();
  await hold();
  await expect(runningAgent(directory)).rejects.toMatchObject({
    exitCode: 75,
    message: expect.stringMatching(/does not answer\n.*try again/),
  });
});
