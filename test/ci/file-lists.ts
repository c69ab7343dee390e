/** The two lists of test files that a run omits. See "Tests" in CONTRIBUTING.md. */
import { readFileSync } from "node:fs";

/** `npm test` omits these, although they need only Node. */
export const SLOW_FILES = "test/slow-files.txt";
/** The CI run omits these, because each takes more than about a minute. */
export const LONG_FILES = ".ci/long-files.txt";

export function readFileList(path: string): string[] {
  const lines = readFileSync(path, "utf8").split("\n");
  return lines.filter((line) => line !== "" && !line.startsWith("#"));
}
