/** The checkout's source files. */
import { mkdirSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

export const ROOT = join(import.meta.dirname, "../..");

/** Returns the files below `folder`. All paths are relative to the root. */
export function listFiles(folder) {
  if (fingerprint(folder) === "") return [];
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) =>
    entry.isDirectory() ? listFiles(`${folder}/${entry.name}`) : [`${folder}/${entry.name}`],
  );
}

/** Returns a string that changes when the file does, or "" if the file is missing. */
export function fingerprint(path) {
  const stats = statSync(join(ROOT, path), { throwIfNoEntry: false });
  return stats === undefined ? "" : `${stats.mtimeMs} ${stats.size}`;
}

export const modifiedMs = (path) => statSync(join(ROOT, path)).mtimeMs;

export function readText(path) {
  return readFileSync(join(ROOT, path), "utf8");
}

/** Reads the record of an earlier build. Without one, everything is built again. */
export function readManifest(path) {
  try {
    return JSON.parse(readText(path));
  } catch {
    return undefined;
  }
}

/** Replaces a file atomically, because a running process may be about to load it. */
export function writeOutput(path, content, mode = 0o644) {
  const target = join(ROOT, path);
  mkdirSync(dirname(target), { recursive: true });
  writeFileSync(`${target}.${process.pid}`, content, { mode });
  renameSync(`${target}.${process.pid}`, target);
}

/** A change of these files invalidates every output. */
export const BUILD_INPUTS = ["package-lock.json", "tsconfig.json", ...listFiles("deploy/build")];
