/** Reads the inputs of a plan from the checkout in the working directory. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { MUTANTS } from "../campaigns/mutants/catalog.ts";
import type { History } from "./changes.ts";
import { readDurations } from "./durations.ts";
import type { Inventory } from "./suites.ts";

/** The largest push that is expected. */
const MAX_COMMITS = 100;

export interface Revision {
  readonly id: string;
  readonly description: string;
  readonly history: History;
}

export function readInventory(): Inventory {
  const testFiles = readdirSync("test", { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".test.ts"))
    .map((path) => `test/${path}`);
  return { testFiles: testFiles.sort(), mutants: MUTANTS, durations: readDurations() };
}

function git(...args: string[]): string {
  return execFileSync("git", ["-c", "safe.directory=*", ...args], {
    encoding: "utf8",
    maxBuffer: Infinity,
  });
}

const splitLines = (text: string): string[] => text.split("\n").filter(Boolean);

/** Uncommitted changes count as the newest commit. An archive has no history, only a rotation. */
export function readRevision({ testFiles, mutants }: Inventory, since?: string): Revision {
  if (!existsSync(".git") && since === undefined) {
    const digest = createHash("sha1");
    for (const path of new Set([...testFiles, ...mutants.map(({ file }) => file)])) {
      if (existsSync(path)) digest.update(readFileSync(path));
    }
    const id = digest.digest("hex");
    return { id, description: `sources ${id}, without a Git history`, history: [] };
  }
  const id = git("rev-parse", "HEAD").trim();
  const status = git("status", "--porcelain", "--no-renames", "--untracked-files=all");
  const uncommitted = splitLines(status).map((line) => line.slice("XY ".length));
  const range = since === undefined ? `--max-count=${MAX_COMMITS}` : `${since}..HEAD`;
  // The oldest commit of a shallow clone has no parent, and would appear to add every file.
  const log = git("log", "--min-parents=1", "--no-renames", "--name-only", "--format=%x00", range);
  return {
    id,
    description: `commit ${id}${uncommitted.length > 0 ? " with uncommitted changes" : ""}`,
    history: [uncommitted, ...log.split("\0").map(splitLines)].filter((paths) => paths.length > 0),
  };
}
