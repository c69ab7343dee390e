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
  writeFileSync,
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

/** Returns a script that runs the build's `kelp` with the Node that its packages contain. */
export function buildPreviousRelease(): string {
  const root = compiledPath(`releases/${PREVIOUS_COMMIT}`);
  buildOnce(root, UNNEEDED, compile);
  return join(root, "launcher.mjs");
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

/** Replaces its process, so that signals reach the daemon. */
const LAUNCHER = `const node = import.meta.dirname + "/node/bin/node";
process.execve(node, [node, import.meta.dirname + "/dist/cli/main.js", ...process.argv.slice(2)]);
`;

function compile(cwd: string, output: string): void {
  execFileSync("npm", ["ci", "--include=dev", "--ignore-scripts"], { cwd });
  execFileSync(process.execPath, ["deploy/build/main.mjs", "bundles"], { cwd });
  for (const name of ["dist", "package.json", "node_modules"])
    renameSync(join(cwd, name), join(output, name));
  const version = readFileSync(join(cwd, "deploy/package/node-version"), "utf8").trim();
  const options = ["--yes", "--quiet", "--override-channels", "-c", "conda-forge"];
  const prefix = join(output, "node");
  execFileSync("micromamba", ["create", "--prefix", prefix, ...options, `nodejs=${version}`]);
  writeFileSync(join(output, "launcher.mjs"), LAUNCHER);
}
