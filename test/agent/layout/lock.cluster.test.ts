import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { symlink } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { isDirectoryLocked, lockDirectory } from "../../../agent/layout/lock.ts";
import { findRunningAgent, prepareDirectory } from "../../../agent/local/prepare-directory.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);
let holder: ChildProcess | undefined;
afterEach(() => {
  holder?.kill("SIGKILL");
});

/** Starts another process that holds the lock. */
async function hold(): Promise<ChildProcess> {
  const module = compiledPath("agent/layout/lock.js");
  const source = `
    const { lockDirectory } = await import(${JSON.stringify(module)});
    process.send(await lockDirectory(${JSON.stringify(directory)}));
    process.on("message", () => {});`;
  const args = ["--input-type=module", "--eval", source];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "ignore", "ipc"] });
  holder = child;
  expect(await once(child, "message")).toEqual([true, undefined]);
  return child;
}

test("the lock is exclusive across symlinks and while its holder is suspended", async () => {
  expect(await isDirectoryLocked(directory)).toBe(false);
  const child = await hold();
  child.kill("SIGSTOP");
  const other = join(directory, "other");
  await symlink(directory, other);
  expect([await isDirectoryLocked(other), await lockDirectory(other)]).toEqual([true, false]);
});

test("the lock is released when its holder is killed", async () => {
  const child = await hold();
  child.kill("SIGKILL");
  await once(child, "exit");
  expect(await isDirectoryLocked(directory)).toBe(false);
  await hold();
});

test("a locked directory with an unresponsive agent is reported as busy", async () => {
  await prepareDirectory(directory, { port: 0 }, () => {});
  expect(await findRunningAgent(directory)).toBeUndefined();
  await hold();
  await expect(findRunningAgent(directory)).rejects.toMatchObject({
    code: "TIMEOUT",
    message: expect.stringMatching(/is not responding\n.*try again/),
  });
});
