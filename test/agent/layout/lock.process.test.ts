import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chmod, chown, readdir, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { layoutPath } from "../../../agent/layout/layout.ts";
import { isDirectoryLocked, lockDirectory } from "../../../agent/layout/lock.ts";
import { findRunningAgent, prepareDirectory } from "../../../agent/local/prepare-directory.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const NOBODY = 65_534;
const directory = useTemporaryDirectory(beforeEach);
let holder: ChildProcess | undefined;
afterEach(() => {
  holder?.kill("SIGKILL");
});

/** Starts another process that asks for the lock, and keeps it until it receives a message. */
async function hold(uid?: number, isGranted = true): Promise<ChildProcess> {
  const module = compiledPath("agent/layout/lock.js");
  const source = `
    const { lockDirectory } = await import(${JSON.stringify(module)});
    ${uid === undefined ? "" : `process.setuid(${uid});`}
    process.send(await lockDirectory(${JSON.stringify(directory)}));
    process.on("message", () => process.exit());`;
  const args = ["--input-type=module", "--eval", source];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "ignore", "ipc"] });
  holder = child;
  expect(await once(child, "message")).toEqual([isGranted, undefined]);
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
  const stale = await readdir(directory);
  await hold();
  expect(await readdir(directory)).toEqual([expect.not.stringMatching(`${stale}`)]);
});

test("a suspended holder keeps the lock after its backlog has filled", async () => {
  (await hold()).kill("SIGSTOP");
  for (let count = 0; count < 1_100; count++) expect(await isDirectoryLocked(directory)).toBe(true);
});

test("a holder that exits leaves no file", async () => {
  const child = await hold();
  child.send("exit");
  await once(child, "exit");
  expect(await readdir(directory)).toEqual([]);
});

describe.runIf(process.getuid?.() === 0)("as root", () => {
  test.each([
    ["full", "nr_inodes=1"],
    ["read-only", "ro"],
  ])("a %s directory can be locked, by one process", async (_, option) => {
    execFileSync("mount", ["-t", "tmpfs", "-o", option, "tmpfs", directory]);
    try {
      await hold();
      expect(await readdir(directory)).toEqual([]);
      expect(await isDirectoryLocked(directory)).toBe(true);
      expect(await lockDirectory(directory)).toBe(false);
    } finally {
      execFileSync("umount", ["--lazy", directory]);
    }
  });

  test("another user cannot take the lock, even with the directory open", async () => {
    await chmod(directory, 0o755);
    await hold(NOBODY);
    expect(await isDirectoryLocked(directory)).toBe(false);
    const lock = new AbortController();
    expect(await lockDirectory(directory, lock.signal)).toBe(true);
    lock.abort();
  });

  test("the directory's owner respects a lock of root", async () => {
    await writeFile(layoutPath(directory), "");
    for (const path of [directory, layoutPath(directory)]) await chown(path, NOBODY, NOBODY);
    const lock = new AbortController();
    expect(await lockDirectory(directory, lock.signal)).toBe(true);
    await hold(NOBODY, false).finally(() => lock.abort());
  });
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
