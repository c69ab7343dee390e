import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { formatInvocation } from "../../../cli/output/invocation.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const MAIN = "dist/cli/main.js";
const DEPENDENCY = "app/node_modules/kelp-storage";
const FILES = [
  ...["package.json", "tsconfig.json", MAIN, "nested/package.json"].map((name) => `clone/${name}`),
  `${DEPENDENCY}/${MAIN}`,
  "other/package.json",
];

/** Creates a clone, a project that has installed Kelp, and one that has not. */
function createFolders(): string {
  const top = temporaryDirectory();
  for (const file of FILES) {
    mkdirSync(dirname(join(top, file)), { recursive: true });
    writeFileSync(join(top, file), "");
  }
  mkdirSync(join(top, "app/node_modules/.bin"));
  symlinkSync(join(top, DEPENDENCY, MAIN), join(top, "app/node_modules/.bin/kelp"));
  return top;
}

test.each([
  ["clone", "clone", true, "npx kelp"],
  ["clone", "clone/dist", false, "npx kelp"],
  [DEPENDENCY, "app", true, "npx kelp"],
  [DEPENDENCY, "other", false, "kelp"],
  ["clone", ".", false, "node SCRIPT"],
  ["clone", "other", true, "node SCRIPT"],
  ["clone", "clone/nested", false, "node SCRIPT"],
  ["clone", "app", false, "node SCRIPT"],
  [DEPENDENCY, "other", true, "node SCRIPT"],
])(
  "suggests npx only where it finds the program: %s in %s, by npm: %s",
  (folder, cwd, isRunByNpm, expected) => {
    const top = createFolders();
    const [root, directory] = [join(top, folder), join(top, cwd)];
    const script = join(root, MAIN);
    const words = formatInvocation({ root, script, directory, isRunByNpm });
    expect(words.replace(script, "SCRIPT")).toBe(expected);
  },
);

test("suggests the link through which a clone was started", () => {
  const directory = createFolders();
  const invocation = { root: join(directory, "clone"), directory, isRunByNpm: false };
  expect(formatInvocation({ ...invocation, script: "/usr/local/bin/kelp" })).toBe("kelp");
});
