import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished } from "vitest";

/** Creates a directory that is deleted after the current test and its `afterEach` hooks. */
export function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "kelp-test-"));
  onTestFinished(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

/** `beforeEach` or `beforeAll`. It determines the lifetime of a fixture. */
export type BeforeHook = (setUp: () => Promise<() => Promise<void>>, timeoutMs?: number) => void;

/**
 * Returns the path of a directory that `before` creates. It is deleted after the `after` hooks.
 * Fixtures stop in reverse order, so call this before any fixture that writes to the directory.
 */
export function useTemporaryDirectory(before: BeforeHook): string {
  const directory = join(tmpdir(), `kelp-test-${randomBytes(4).toString("hex")}`);
  before(async () => {
    mkdirSync(directory, { mode: 0o700 });
    return () => rm(directory, { recursive: true, force: true });
  });
  return directory;
}
