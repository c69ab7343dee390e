/**
 * Makes a "next build" for upgrade tests by patching a copy of dist/. It has another release, the
 * next wire version, this build's wire version as its minimum, and one more cluster feature.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { cp, symlink } from "node:fs/promises";
import { join } from "node:path";
import { locateInstalledFile } from "../../cluster/runtime/installation.ts";
import { SUPPORTED_PROTOCOL } from "../../cluster/wire/handshake.ts";

export const NEXT_RELEASE = "99.0.0";
export const NEXT_FEATURE = "next-feature";

const { minVersion, maxVersion } = SUPPORTED_PROTOCOL;

type Patch = readonly [find: string, replacement: string];

export const FEATURE_PATCH: Patch = [
  "const ALL_FEATURES = ",
  `FEATURES.push("${NEXT_FEATURE}");\nconst ALL_FEATURES = `,
];

const PATCHES: readonly Patch[] = [
  FEATURE_PATCH,
  [`const MIN_WIRE_VERSION = ${minVersion};`, `const MIN_WIRE_VERSION = ${maxVersion};`],
  [`const WIRE_VERSION = ${maxVersion};`, `const WIRE_VERSION = ${maxVersion + 1};`],
];

/** Copies this build into the empty directory `root`, and returns the path of its `kelp` script. */
export async function copyBuild(root: string): Promise<string> {
  const filter = (path: string) => !path.endsWith(".map");
  for (const name of ["dist", "package.json"])
    await cp(locateInstalledFile(name), join(root, name), {
      recursive: true,
      dereference: true,
      filter,
    });
  await symlink(locateInstalledFile("node_modules"), join(root, "node_modules"));
  return join(root, "dist/cli/main.js");
}

/** Turns a copy into the next build in place, as installing a new package does. */
export async function patchToNextBuild(root: string): Promise<void> {
  patchRelease(root, NEXT_RELEASE, PATCHES);
}

/** Changes the version of the build in `root`. Each bundle has its own copy of a constant. */
export function patchRelease(root: string, to: string, patches: readonly Patch[] = []): void {
  writeFileSync(join(root, "dist/release.js"), `export const RELEASE = "${to}";\n`);
  const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  writeFileSync(join(root, "package.json"), JSON.stringify({ ...manifest, version: to }));
  const unused = new Set(patches.map(([find]) => find));
  const chunks = readdirSync(join(root, "dist"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".js"))
    .map((name) => join(root, "dist", name));
  for (const path of chunks) {
    const original = readFileSync(path, "utf8");
    let text = original;
    for (const [find, replacement] of patches) {
      if (text.includes(find)) unused.delete(find);
      text = text.replace(find, replacement);
    }
    if (text !== original) writeFileSync(path, text);
  }
  if (unused.size > 0) throw new Error(`the build does not contain ${[...unused].join(" or ")}`);
}

/** Creates the next build in the empty directory `root`, and returns the path of its script. */
export async function createNextBuild(root: string): Promise<string> {
  const script = await copyBuild(root);
  await patchToNextBuild(root);
  return script;
}
