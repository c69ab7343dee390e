/** Builds the previous release from this repository's history, and caches it in build/. */
import { execFileSync, spawnSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
} from "node:fs";
import { join } from "node:path";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { compiledPath } from "../../harness/kelp-script.ts";

/** Release 0.3.0. Its clusters must upgrade to this build, and roll back, one daemon at a time. */
export const PREVIOUS_COMMIT = "f9a3c0260cad13997cb6a5a02b0052f253d4dfea";

/** Git refuses another user's checkout by default, as in a container. */
const GIT_OPTIONS = ["-c", `safe.directory=${process.cwd()}`];
const UNNEEDED = ["test", "docs", "dashboard"];

/** False in a shallow clone or a source archive. */
export function hasPreviousCommit(): boolean {
  return spawnSync("git", [...GIT_OPTIONS, "cat-file", "-e", PREVIOUS_COMMIT]).status === 0;
}

/** Returns the path of the build's `kelp` script. */
export function buildPreviousRelease(): string {
  const root = compiledPath(`releases/${PREVIOUS_COMMIT}`);
  buildOnce(root, UNNEEDED, compile);
  // Without a node_modules of its own, the build resolves packages in the checkout's.
  if (!sharesDependencies(root) && !existsSync(join(root, "node_modules/.package-lock.json")))
    execFileSync("npm", ["ci", "--omit=dev", "--ignore-scripts"], { cwd: root });
  return join(root, "dist/cli/main.js");
}

/** Returns the path of the .deb that the previous release's own `npm run package` builds. */
export function buildPreviousDeb(): string {
  const root = compiledPath(`releases/${PREVIOUS_COMMIT}-packages`);
  buildOnce(root, [], (cwd, output) => {
    execFileSync("npm", ["ci", "--include=dev", "--ignore-scripts"], { cwd });
    execFileSync("npm", ["run", "package", "--", "--out", output], { cwd, stdio: "inherit" });
  });
  const deb = readdirSync(root).find((name) => name.endsWith(".deb"));
  return join(root, assertDefined(deb, `a .deb in ${root}`));
}

/** Unless `root` exists, extracts the sources, and renames the output of `build` to `root`. */
function buildOnce(
  root: string,
  excludedFolders: readonly string[],
  build: (source: string, output: string) => void,
): void {
  if (existsSync(root)) return;
  mkdirSync(compiledPath("releases"), { recursive: true });
  const source = mkdtempSync(`${root}-`);
  const [archive, output] = [join(source, "source.tar"), join(source, "output")];
  try {
    const paths = excludedFolders.map((folder) => `:!${folder}`);
    execFileSync("git", [...GIT_OPTIONS, "archive", "-o", archive, PREVIOUS_COMMIT, ...paths]);
    execFileSync("tar", ["-xf", archive, "-C", source]);
    mkdirSync(output);
    build(source, output);
    renameSync(output, root);
  } finally {
    rmSync(source, { recursive: true });
  }
}

function compile(source: string, output: string): void {
  execFileSync(process.execPath, ["deploy/build/main.mjs", "bundles"], { cwd: source });
  for (const name of ["dist", "package.json", "package-lock.json"])
    renameSync(join(source, name), join(output, name));
}

function sharesDependencies(root: string): boolean {
  const readPackages = (directory: string): Record<string, { version: string; dev?: true }> =>
    JSON.parse(readFileSync(join(directory, "package-lock.json"), "utf8")).packages;
  const installed = readPackages(".");
  return Object.entries(readPackages(root)).every(
    ([path, { version, dev }]) => path === "" || dev || installed[path]?.version === version,
  );
}
