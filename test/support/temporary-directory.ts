import { mkdtempSync } from "node:fs";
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
