/**
 * Makes a "next build" for upgrade tests by patching a copy of dist/. It has another release, the
 * next wire version, this build's wire version as its minimum, and one more cluster feature.
 */
import { cp, readFile, symlink, writeFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { RELEASE } from "../../cluster/map/build.ts";
import { SUPPORTED_PROTOCOL } from "../../cluster/wire/handshake.ts";
import { compiledPath } from "./kelp-script.ts";

export const NEXT_RELEASE = "99.0.0";
export const NEXT_FEATURE = "next-feature";

const { minVersion, maxVersion } = SUPPORTED_PROTOCOL;

const PATCHES: readonly (readonly [file: string, find: string, replacement: string])[] = [
  ["package.json", `"version": "${RELEASE}"`, `"version": "${NEXT_RELEASE}"`],
  ["dist/cluster/map/build.js", `RELEASE = "${RELEASE}"`, `RELEASE = "${NEXT_RELEASE}"`],
  ["dist/cluster/map/features.js", "FEATURES = [", `FEATURES = ["${NEXT_FEATURE}", `],
  [
    "dist/cluster/wire/handshake.js",
    `const MIN_WIRE_VERSION = ${minVersion};`,
    `const MIN_WIRE_VERSION = ${maxVersion};`,
  ],
  [
    "dist/cluster/wire/handshake.js",
    `const WIRE_VERSION = ${maxVersion};`,
    `const WIRE_VERSION = ${maxVersion + 1};`,
  ],
];

/** Copies this build into the empty directory `root`, and returns the path of its `kelp` script. */
export async function copyBuild(root: string): Promise<string> {
  const dist = compiledPath(".");
  const filter = (path: string) => !/^(?:test|bench)$|\.(?:map|d\.ts)$/.test(relative(dist, path));
  await cp(dist, join(root, "dist"), { recursive: true, filter });
  await cp(compiledPath("../package.json"), join(root, "package.json"));
  await symlink(compiledPath("../node_modules"), join(root, "node_modules"));
  return join(root, "dist/cli/main.js");
}

/** Turns a copy into the next build in place, as installing a new package does. */
export async function patchToNextBuild(root: string): Promise<void> {
  for (const [file, find, replacement] of PATCHES) {
    const parts = (await readFile(join(root, file), "utf8")).split(find);
    if (parts.length !== 2) throw new Error(`expected exactly one ${find} in ${file}`);
    await writeFile(join(root, file), parts.join(replacement));
  }
}

/** Creates the next build in the empty directory `root`, and returns the path of its script. */
export async function createNextBuild(root: string): Promise<string> {
  const script = await copyBuild(root);
  await patchToNextBuild(root);
  return script;
}
