/** Checks of the repository's structure. Each returns one message per violation. */

import { readdirSync, readFileSync } from "node:fs";
import { posix } from "node:path";
import { parseSync } from "rolldown/utils";

/** File contents by path, relative to the repository root. */
export type Tree = ReadonlyMap<string, string>;

/** The files that each TypeScript file imports, including type-only and dynamic imports. */
export type ImportGraph = ReadonlyMap<string, readonly string[]>;

/** For each layer (a folder and everything below it), the other layers that it may import. */
export type Layers = Readonly<Record<string, readonly string[]>>;

const SOURCE_FOLDERS =
  "admin agent bench block cli client cluster controller crush csi dashboard deploy docs fs gateway monitor osd playground test".split(
    " ",
  );

/** What `npm run site` installs, and the temporary files of its generator. */
const SITE_BUILD_FILES = /^deploy\/site\/(?:node_modules|\.vitepress\/(?:\.temp|cache))\//;

export function readTree(): Tree {
  const entries = [
    ...readdirSync(".", { withFileTypes: true }),
    ...[".ci", ".github", ...SOURCE_FOLDERS].flatMap((folder) =>
      readdirSync(folder, { withFileTypes: true, recursive: folder !== ".ci" }),
    ),
  ];
  const paths = entries
    .filter((entry) => entry.isFile())
    .map((entry) => posix.join(entry.parentPath, entry.name))
    .filter((path) => !SITE_BUILD_FILES.test(path));
  return new Map(paths.map((path) => [path, readFileSync(path, "utf8")]));
}

export function buildImportGraph(tree: Tree): ImportGraph {
  const graph = new Map<string, string[]>();
  for (const [path, text] of tree) {
    if (!/\.tsx?$/.test(path)) continue;
    const { module } = parseSync(path, text);
    const specifiers = [
      ...module.staticImports.map(({ moduleRequest }) => moduleRequest.value),
      ...module.staticExports.flatMap(({ entries }) =>
        entries.flatMap(({ moduleRequest }) => moduleRequest?.value ?? []),
      ),
      ...module.dynamicImports.map(({ moduleRequest: { start, end } }) =>
        text.slice(start + 1, end - 1),
      ),
    ];
    const relative = specifiers.filter((specifier) => /^\..*(?<!\.css)$/.test(specifier));
    graph.set(
      path,
      relative.map((specifier) => posix.join(posix.dirname(path), specifier)),
    );
  }
  return graph;
}

/** Returns the files that loading `roots` evaluates, and the packages, each with one importer. */
export function listLoadedModules(tree: Tree, roots: readonly string[]) {
  const packages = new Map<string, string>();
  const files = new Set(roots);
  for (const path of files) {
    const { module } = parseSync(path, tree.get(path) ?? "");
    for (const { moduleRequest, entries } of module.staticImports) {
      const specifier = moduleRequest.value;
      if (entries.length > 0 && entries.every(({ isType }) => isType)) continue;
      if (specifier.startsWith(".")) files.add(posix.join(posix.dirname(path), specifier));
      else packages.set(specifier, path);
    }
  }
  return { files, packages };
}

/** Returns the files and packages that `files` load with `import()`. */
export function listDynamicImports(tree: Tree, files: Iterable<string>): string[] {
  return [...files].flatMap((path) =>
    Array.from((tree.get(path) ?? "").matchAll(/\bimport\("([^"]+)"\)/g), ([, specifier = ""]) =>
      specifier.startsWith(".") ? posix.join(posix.dirname(path), specifier) : specifier,
    ),
  );
}

export function findLayerViolations(graph: ImportGraph, layers: Layers): string[] {
  const findLayer = (path: string) =>
    Object.keys(layers).find((layer) => path.startsWith(`${layer}/`));
  return [...graph].flatMap(([path, imports]) => {
    const layer = findLayer(path);
    if (layer === undefined) return [`${path} is not in any layer`];
    const allowed = [layer, ...(layers[layer] ?? [])];
    return imports
      .filter((target) => !allowed.includes(findLayer(target) ?? ""))
      .map((target) => `${path} must not import ${target}`);
  });
}

/**
 * Finds cycles among the parts of each folder. The parts are its subfolders, with everything below
 * them, and its own files as one more part.
 */
export function findFolderCycles(graph: ImportGraph): string[] {
  const edges = new Map<string, Set<string>>();
  for (const [path, imports] of graph) {
    for (const target of imports) {
      const [from, to] = [findPart(path, target), findPart(target, path)];
      if (from !== to) edges.set(from, (edges.get(from) ?? new Set<string>()).add(to));
    }
  }
  const visited = new Set<string>();
  const visit = (folder: string, stack: readonly string[]): string[] => {
    if (stack.includes(folder))
      return [[...stack.slice(stack.indexOf(folder)), folder].join(" -> ")];
    if (visited.has(folder)) return [];
    visited.add(folder);
    return [...(edges.get(folder) ?? [])].flatMap((next) => visit(next, [...stack, folder]));
  };
  return [...edges.keys()].flatMap((folder) => visit(folder, []));
}

/** Returns the part that holds `path`, in the deepest folder that also holds `other`. */
function findPart(path: string, other: string): string {
  let prefix = "";
  for (const name of path.split("/").slice(0, -1)) {
    prefix += `${name}/`;
    if (!other.startsWith(prefix)) return prefix;
  }
  return `${prefix}*.ts`;
}

/** Returns the files that cannot be reached from any root. */
export function findUnreachableFiles(graph: ImportGraph, roots: readonly string[]): string[] {
  const reached = new Set(roots);
  for (const path of reached) for (const target of graph.get(path) ?? []) reached.add(target);
  return [...graph.keys()].filter((path) => !reached.has(path));
}

/** Checks relative Markdown links to files, folders and headings. */
export function findBrokenLinks(tree: Tree): string[] {
  const paths = [...tree.keys()];
  return [...tree].flatMap(([path, text]) => {
    if (!path.endsWith(".md")) return [];
    return [...stripCodeBlocks(text).matchAll(/\]\(([^)\s:]+)\)/g)].flatMap(([, link = ""]) => {
      const [file = "", anchor] = link.split("#");
      const target = file === "" ? path : posix.join(posix.dirname(path), file).replace(/\/$/, "");
      const exists =
        anchor === undefined
          ? tree.has(target) || paths.some((other) => other.startsWith(`${target}/`))
          : listAnchors(tree.get(target) ?? "").includes(anchor);
      return exists ? [] : [`${path}: ${link}`];
    });
  });
}

/** Returns the anchors that GitHub generates for a document's headings. */
export function listAnchors(markdown: string): string[] {
  return [...stripCodeBlocks(markdown).matchAll(/^#+ +(.*)$/gm)].map(([, heading = ""]) =>
    toAnchor(heading),
  );
}

export function toAnchor(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}_ -]/gu, "")
    .replaceAll(" ", "-");
}

function stripCodeBlocks(markdown: string): string {
  return markdown.replaceAll(/^```[\s\S]*?^```/gm, "");
}
