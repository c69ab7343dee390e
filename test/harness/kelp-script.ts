import { fileURLToPath } from "node:url";

/** Tests load this module from source; benchmarks and runners load it from dist/. */
const DIST = new URL(import.meta.url.endsWith(".ts") ? "../../dist/" : "../../", import.meta.url);

/** Returns the absolute path of a file in dist/, for running it in a child process. */
export function compiledPath(path: string): string {
  return fileURLToPath(new URL(path, DIST));
}

export const KELP_SCRIPT = compiledPath("cli/main.js");
