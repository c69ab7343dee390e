import { fileURLToPath } from "node:url";
import { locateInstalledFile } from "../../cluster/runtime/installation.ts";

/** Returns the absolute path of a module in build/, for running it in a child process. */
export function compiledPath(path: string): string {
  return fileURLToPath(locateInstalledFile(`build/${path}`));
}

/** The `kelp` command as it ships. */
export const KELP_SCRIPT = fileURLToPath(locateInstalledFile("dist/cli/main.js"));

/** The same command from single modules, which a preloaded script can observe and patch. */
export const UNBUNDLED_SCRIPT = compiledPath("cli/main.js");
