/**
 * Transpiles each changed source file into build/, from which the tests, campaigns and benchmarks
 * load single modules. Nothing in build/ ships.
 */
import { rmSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import {
  BUILD_INPUTS,
  fingerprint,
  listFiles,
  ROOT,
  readManifest,
  readText,
  writeOutput,
} from "./sources.mjs";

const MANIFEST = "build/modules.json";
const OPTIONS = {
  sourcemap: true,
  tsconfig: false,
  typescript: { onlyRemoveTypeImports: true, rewriteImportExtensions: true },
};

const toOutputPath = (source) => `build/${source.replace(/\.ts$/, ".js")}`;

export async function buildModules() {
  const { include, exclude } = JSON.parse(readText("tsconfig.json"));
  const sources = include
    .flatMap(listFiles)
    .filter((path) => /(?<!\.test|\.d)\.ts$/.test(path))
    .filter((path) => !exclude.some((folder) => path.startsWith(`${folder}/`)));
  const previous = readManifest(MANIFEST) ?? {};
  const current = Object.fromEntries(
    [...BUILD_INPUTS, ...sources].map((path) => [path, fingerprint(path)]),
  );
  const hasChanged = (path) => previous[path] !== current[path];
  const stale = BUILD_INPUTS.some(hasChanged) ? sources : sources.filter(hasChanged);
  const removed = Object.keys(previous).filter((path) => !(path in current));
  if (stale.length + removed.length === 0) return;
  for (const path of removed) rmSync(join(ROOT, toOutputPath(path)), { force: true });
  await Promise.all(stale.map(transpile));
  writeOutput(MANIFEST, JSON.stringify(current));
}

async function transpile(source) {
  const { transform } = await import("rolldown/utils");
  const { code, map, errors } = await transform(source, readText(source), OPTIONS);
  if (errors.length > 0) throw errors[0];
  const path = toOutputPath(source);
  const sources = [relative(dirname(path), source)];
  writeOutput(path, `${code}//# sourceMappingURL=${basename(path)}.map\n`);
  writeOutput(`${path}.map`, JSON.stringify({ ...map, sources, sourcesContent: undefined }));
}
