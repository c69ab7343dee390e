/**
 * Vite plugin that has Node load modules from build/. Tests run faster, because Vitest neither
 * transforms those modules nor routes their imports through getters. It cannot mock them either.
 */
import { dirname, join, relative, resolve } from "node:path";
import type { Plugin } from "vitest/config";

export function compiledModules(root: string, folders: readonly string[]): Plugin {
  return {
    name: "compiled-modules",
    enforce: "pre",
    config: () => ({ test: { server: { deps: { external: [/\/(?:build|dist)\/.*\.js$/] } } } }),
    resolveId(specifier, importer) {
      if (!importer || !specifier.startsWith(".") || !specifier.endsWith(".ts")) return null;
      const path = relative(root, resolve(dirname(importer), specifier));
      if (!folders.some((folder) => path.startsWith(`${folder}/`))) return null;
      return join(root, "build", `${path.slice(0, -".ts".length)}.js`);
    },
  };
}
