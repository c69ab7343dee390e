/** Derives the version of a build from package.json and the commit. RELEASING.md has the rules. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { listFiles, modifiedMs, ROOT, readText } from "./sources.mjs";

/** `git archive` replaces the placeholders in this file. */
const STAMP = "deploy/build/commit.txt";

export function deriveVersion(builtMs) {
  const { version } = JSON.parse(readText("package.json"));
  const commit = readArchiveCommit() ?? readGitCommit(version);
  if (commit === undefined) return `${version}-dev.${formatTime(builtMs)}.unknown`;
  const { hash, timeMs, description, isDirty } = commit;
  if (description === `v${version}` && !isDirty) return version;

  // A prerelease sorts before its release, so changes after the tag belong to the next patch.
  const isReleased = description.replace(/-\d+-g\w+$/, "") === `v${version}`;
  const next = isReleased ? version.replace(/\d+$/, (patch) => Number(patch) + 1) : version;
  const time = formatTime(isDirty ? Math.max(builtMs, timeMs) : timeMs);
  return `${next}-dev.${time}.g${hash.slice(0, 7)}${isDirty ? ".dirty" : ""}`;
}

const formatTime = (ms) => new Date(ms).toISOString().replace(/\D/g, "").slice(0, 14);

function parseCommit(text) {
  const [, hash, seconds, description] = /^([0-9a-f]+) (\d+) ?(.*)/.exec(text) ?? [];
  return hash && { hash, timeMs: seconds * 1000, description };
}

function readArchiveCommit() {
  const commit = parseCommit(readText(STAMP));
  // An archive's files have the commit's time, which reveals edits unless a copy has reset it.
  if (commit?.timeMs !== modifiedMs(STAMP)) return commit;
  const files = [...JSON.parse(readText("tsconfig.json")).include, "dashboard"].flatMap(listFiles);
  return { ...commit, isDirty: files.some((path) => modifiedMs(path) !== commit.timeMs) };
}

function readGitCommit(version) {
  // Without this check, Git would describe an enclosing repository.
  if (!existsSync(join(ROOT, ".git"))) return undefined;
  const options = ["-C", ROOT, "-c", `safe.directory=${ROOT}`, "--no-optional-locks"];
  const git = (line) => {
    const { status, stdout } = spawnSync("git", [...options, ...line.split(" ")]);
    return status === 0 ? `${stdout}`.trim() : undefined;
  };
  const head = git("log -1 --no-show-signature --format=%H%x20%ct");
  const description = git(`describe --tags --match=v${version}`) ?? "";
  const commit = head && parseCommit(`${head} ${description}`);
  return commit && { ...commit, isDirty: git("status --porcelain --untracked-files=no") !== "" };
}
