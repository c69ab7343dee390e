/** The directory lock within one process (invariant N35). See lock.process.test.ts for several. */
import { once } from "node:events";
import { closeSync, mkdirSync, openSync, readdirSync, statSync } from "node:fs";
import { createServer, Server } from "node:net";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { createDataDirectory } from "../../../agent/layout/data-directory.ts";
import { isDirectoryLocked, lockDirectory } from "../../../agent/layout/lock.ts";
import { O_PATH } from "../../../cluster/kv/path-owner.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);

function lock(path = directory): Promise<boolean> {
  const release = new AbortController();
  onTestFinished(() => release.abort());
  return lockDirectory(path, release.signal);
}

/** Any user can do this, because it needs no access to the directory. */
async function bindAbstractName(): Promise<void> {
  const { dev, ino } = statSync(directory, { bigint: true });
  const server = createServer((socket) => socket.destroy());
  await once(server.listen(`\0kelp-up.${dev}.${ino}`), "listening");
  onTestFinished(() => void server.close());
}

test("a process that has only bound the abstract name does not block the lock", async () => {
  await bindAbstractName();
  expect(await isDirectoryLocked(directory)).toBe(false);
  expect(await lock()).toBe(true);
  expect([await isDirectoryLocked(directory), await lock()]).toEqual([true, false]);
});

test("a descriptor that needs no access to the directory does not prove a holder", async () => {
  await bindAbstractName();
  const handle = openSync(directory, O_PATH);
  onTestFinished(() => closeSync(handle));
  expect([await isDirectoryLocked(directory), await lock()]).toEqual([false, true]);
});

test("the lock excludes a holder of release 0.3", async () => {
  await bindAbstractName();
  const handle = openSync(directory, "r");
  onTestFinished(() => closeSync(handle));
  expect([await isDirectoryLocked(directory), await lock()]).toEqual([true, false]);
});

test("release 0.3 cannot take a lock that is held", async () => {
  expect(await lock()).toBe(true);
  await expect(bindAbstractName()).rejects.toMatchObject({ code: "EADDRINUSE" });
});

test("one of several callers that start together gets the lock", async () => {
  const granted = await Promise.all(Array.from({ length: 8 }, () => lock()));
  expect(granted.filter(Boolean)).toHaveLength(1);
});

test("a caller withdraws if another process creates its socket at the same moment", async () => {
  const rival = createServer((socket) => socket.destroy());
  const { listen } = Server.prototype;
  const spy = vi.spyOn(Server.prototype, "listen");
  spy.mockImplementation(function (this: Server, ...args) {
    if (JSON.stringify(args[0]).includes("/lock.")) {
      spy.mockRestore();
      rival.listen(join(directory, "lock.0123456789abcdef"));
    }
    return listen.apply(this, args);
  });
  onTestFinished(() => {
    spy.mockRestore();
    rival.close();
  });
  expect(await lock()).toBe(false);
  expect(readdirSync(directory)).toEqual(["lock.0123456789abcdef"]);
});

test("a directory with a long path has its socket until the lock is released", async () => {
  const path = join(directory, "x".repeat(200));
  mkdirSync(path);
  const release = new AbortController();
  expect(await lockDirectory(path, release.signal)).toBe(true);
  expect(readdirSync(path)).toHaveLength(1);
  await createDataDirectory(path);
  release.abort();
  expect(readdirSync(path)).toEqual([]);
  expect(await lock(path)).toBe(true);
});
