/**
 * On npm, `kelp` is an unrelated package, and `kelp-storage` is not published yet. Nothing may lead a
 * reader to fetch either from there.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { readTree } from "./harness/structure.ts";

/** These pages tell the reader to work in a clone, where npx runs the clone's command. */
const CLONE_PAGES = ["CONTRIBUTING.md", "README.md", "docs/getting-started.md"];
/** The module that decides whether a suggested command may use npx. */
const INVOCATION = "cli/output/invocation.ts";

const PACKAGE_MANAGERS = ["npm", "pnpm", "yarn", "bun"];
const FETCHING_VERBS = "add create dlx exec i info init install link update view x".split(" ");
const RUNNERS = ["npx", "pnpx", "bunx"];
const PACKAGE = /^(?:--package=)?kelp(?:-storage)?(?:@\S*)?$/;
const FORMER_IMPORT = /(?<![\w/.-])kelp\/(?:testing|crush)\b/;

const files = readTree();
const shipped = [...files].filter(
  ([path, text]) => !path.startsWith("test/") && text.includes("kelp"),
);

/** Returns the commands that name either package in a way that the registry can resolve. */
function findFetchingCommands(text: string): string[] {
  return text.split(/[\n`"'#;|&()]/).flatMap((line) => {
    if (!line.includes("kelp")) return [];
    const words = line.split(/[\s,]+/).map((word) => word.replace(/\.$/, ""));
    return words.flatMap((word, at) => {
      if (!PACKAGE.test(word)) return [];
      const before = words.slice(0, at);
      const start = before.findLastIndex((each) =>
        [...RUNNERS, ...PACKAGE_MANAGERS].includes(each),
      );
      if (start < 0) return [];
      const [program = "", ...rest] = before.slice(start).filter((each) => !each.startsWith("-"));
      const [verb = ""] = rest;
      const isFetch = RUNNERS.includes(program) ? rest.length === 0 : FETCHING_VERBS.includes(verb);
      return isFetch ? words.slice(start, at + 1).join(" ") : [];
    });
  });
}

test("the package is kelp-storage, and its command is kelp", () => {
  const { name, bin } = JSON.parse(readFileSync("package.json", "utf8"));
  const lock = JSON.parse(readFileSync("package-lock.json", "utf8"));
  expect(new Set([name, lock.name, lock.packages[""].name])).toEqual(new Set(["kelp-storage"]));
  expect(Object.keys(bin)).toEqual(["kelp"]);
});

test("no page, message or script fetches either name from npm", () => {
  const problems = shipped.flatMap(([path, text]) => {
    const mayUseNpx = path === INVOCATION || CLONE_PAGES.includes(path);
    const source = path.endsWith(".md") ? text : text.replaceAll(/^ *(?:#|\/?\*|\/\/).*$/gm, "");
    return findFetchingCommands(source)
      .filter((command) => !(mayUseNpx && command === "npx kelp"))
      .map((command) => `${path}: ${command}`);
  });
  expect(problems).toEqual([]);
});

test.each(CLONE_PAGES)("%s does not lead out of the clone", (path) => {
  expect(readFileSync(path, "utf8")).not.toMatch(/(?:^|[ `])cd /m);
});

test("only the changelog names the former imports", () => {
  const paths = [...files].flatMap(([path, text]) => (FORMER_IMPORT.test(text) ? path : []));
  expect(paths.filter((path) => path !== "CHANGELOG.md")).toEqual([]);
});

test.each([
  ["Run `npx kelp up`.", ["npx kelp"]],
  ["npx --yes kelp-storage@latest up", ["npx --yes kelp-storage@latest"]],
  ["npx --package=kelp-storage sh", ["npx --package=kelp-storage"]],
  ["Run npm i -D vitest kelp-storage.", ["npm i -D vitest kelp-storage"]],
  ["yarn add kelp", ["yarn add kelp"]],
  ["npm install --save-dev /path/to/kelp", []],
  ["npm install --global ./kelp-storage-*.tgz", []],
  ["npm uninstall --global kelp", []],
  ["npm install && kelp up", []],
])("recognizes whether this fetches a package: %s", (text, expected) => {
  expect(findFetchingCommands(text)).toEqual(expected);
});
