/**
 * Looks for a test's title in source text, because loading every killer's file takes minutes. Any
 * string counts as a possible title, so only running the mutant proves that its killer exists.
 */
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { TestKiller } from "./mutant.ts";

/** Comments, and what `test.each` can put into a title: strings, keys, numbers and booleans. */
const TOKEN = /\/[/*].*|(["'`])(?:\\.|[^\\\n])*?\1|\b(?:\w+:|\d+|true|false)/g;
const PLACEHOLDER = /%[a-z#]|\$\{[^}]*\}|\$[\w.]+/;
const RELATIVE_IMPORT = /(?<=from ")\.[^"]+/g;

const splitWords = (text: string): string[] => text.match(/\w+/g) ?? [];

/** Returns the pieces of which titles can consist, without punctuation and one per line. */
export function listFragments(source: string): string {
  const fragments = (source.match(TOKEN) ?? [])
    .filter((token) => !token.startsWith("/"))
    .flatMap((token) => token.split(PLACEHOLDER));
  return `\n${fragments.map((fragment) => splitWords(fragment).join(" ")).join("\n")}\n`;
}

/** Whether `title` is a substring of some sequence of whole fragments. */
export function canFormTitle(fragments: string, title: string): boolean {
  const canForm = (anchor: string, words: readonly string[]): boolean =>
    fragments.includes(anchor + words.join(" ")) ||
    words.some(
      (_, last) =>
        fragments.includes(`${anchor}${words.slice(0, last + 1).join(" ")}\n`) &&
        canForm("\n", words.slice(last + 1)),
    );
  return canForm("", splitWords(title));
}

export function hasTestTitle({ test, title }: TestKiller): boolean {
  if (!existsSync(test)) return false;
  const source = readFileSync(test, "utf8");
  if (canFormTitle(listFragments(source), title)) return true;
  // Shared suites and tables of cases are in other files.
  const imported = (source.match(RELATIVE_IMPORT) ?? [])
    .map((path) => join(dirname(test), path))
    .filter((path) => path.startsWith("test/"))
    .map((path) => readFileSync(path, "utf8"));
  return canFormTitle(listFragments([source, ...imported].join("\n")), title);
}
