import { fileURLToPath } from "node:url";
import { locateInstalledFile } from "../../cluster/runtime/installation.ts";

/** Returns the absolute path of a file in the checkout. A fixture's own URL may be in build/. */
export function sourcePath(path: string): string {
  return fileURLToPath(locateInstalledFile(path));
}

/** Returns the absolute path of a module in build/, for running it in a child process. */
export function compiledPath(path: string): string {
  return sourcePath(`build/${path}`);
}

/** The `kelp` command as it ships. */
export const KELP_SCRIPT = sourcePath("dist/cli/main.js");

/** The same command from single modules, which a preloaded script can observe and patch. */
export const UNBUNDLED_SCRIPT = compiledPath("cli/main.js");
