/** Locates the files of the running build. Other modules do not know which bundle they are in. */
import { readFileSync } from "node:fs";
import { SourceMap } from "node:module";

/** Like this module, every chunk of a bundle is two folders below the compiled code's root. */
const COMPILED = new URL("../../", import.meta.url);
const ROOT = new URL(import.meta.url.endsWith(".ts") ? "./" : "../", COMPILED);

/** Returns the URL of an entry point that deploy/build/bundles.mjs lists. */
export function locateEntryPoint(path: `${string}.js`): URL {
  return new URL(path, COMPILED);
}

/** Resolves a path against the root of the checkout or installed package. */
export function locateInstalledFile(path: string): URL {
  return new URL(path, ROOT);
}

/** Source maps by file URL, loaded on demand. --enable-source-maps would load all at startup. */
const sourceMaps = new Map<string, SourceMap>();

/** Replaces the positions in a stack trace with source files and lines, where those are known. */
export function mapStackTrace(stack: string): string {
  return stack.replace(/file:\/\/\/[^\s:]+:\d+:\d+/g, (position) => {
    const [, path, line, column] = position.split(":");
    const file = `file:${path}`;
    const entry = loadSourceMap(file)?.findEntry(Number(line) - 1, Number(column) - 1);
    if (entry === undefined || !("originalSource" in entry)) return position;
    const source = new URL(entry.originalSource, file).href.replace(ROOT.href, "");
    return `${source}:${entry.originalLine + 1}`;
  });
}

function loadSourceMap(file: string): SourceMap | undefined {
  // The message in a stack trace can quote a client, so only canonical paths of this build count.
  const path = file.startsWith(COMPILED.href) ? file.slice(COMPILED.href.length) : "";
  if (!/^(?:[\w-]+\/)+[\w-]+\.js$/.test(path)) return undefined;
  try {
    if (!sourceMaps.has(file))
      sourceMaps.set(file, new SourceMap(JSON.parse(readFileSync(new URL(`${file}.map`), "utf8"))));
  } catch {
    // A later build may have removed the map. The position in the bundle is still useful.
  }
  return sourceMaps.get(file);
}
