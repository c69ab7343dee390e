/**
 * Chooses how suggested commands start Kelp. On npm, `kelp` is an unrelated package, which npx
 * downloads and runs unless it finds the command in the project that contains the working directory.
 */
import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { shellQuote } from "../../cluster/base/format.ts";
import { locateInstalledFile } from "../../cluster/runtime/installation.ts";

export interface Invocation {
  /** The clone or installed package that is running. */
  readonly root: string;
  /** The path with which Node was started, which may be a link. */
  readonly script: string;
  /** The working directory of the user's shell. */
  readonly directory: string;
  readonly isRunByNpm: boolean;
}

export function readInvocation(): Invocation {
  const isRunByNpm = "npm_command" in process.env;
  // npm runs a script in the root of its package.
  const { INIT_CWD } = process.env;
  return {
    root: fileURLToPath(locateInstalledFile(".")),
    script: process.argv[1] ?? "",
    directory: (isRunByNpm && INIT_CWD) || process.cwd(),
    isRunByNpm,
  };
}

/** Returns the words that start the same program again, in the same directory. */
export function formatInvocation({ root, script, directory, isRunByNpm }: Invocation): string {
  const isClone = existsSync(join(root, "tsconfig.json"));
  const isInstalled = !isClone || basename(script) === "kelp";
  if (isInstalled && !isRunByNpm) return "kelp";
  return isFoundByNpx(root, directory) ? "npx kelp" : `node ${shellQuote(script)}`;
}

/** Whether the nearest project is Kelp itself, or has installed this copy of it. */
function isFoundByNpx(root: string, directory: string): boolean {
  const project = findProject(directory);
  if (project === undefined) return false;
  const command = join(project, "node_modules/.bin/kelp");
  return isSameFile(project, root) || isSameFile(command, join(root, "dist/cli/main.js"));
}

/** Searches upwards, as npm does. */
function findProject(directory: string): string | undefined {
  const markers = ["package.json", "node_modules"];
  if (markers.some((name) => existsSync(join(directory, name)))) return directory;
  const parent = dirname(directory);
  return parent === directory ? undefined : findProject(parent);
}

function isSameFile(left: string, right: string): boolean {
  return existsSync(left) && existsSync(right) && realpathSync(left) === realpathSync(right);
}
