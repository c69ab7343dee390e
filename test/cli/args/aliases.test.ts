import { readFileSync } from "node:fs";
import type { CommandUnknownOpts } from "@commander-js/extra-typings";
import { expect, test } from "vitest";
import { MOVED_COMMANDS, resolveAlias } from "../../../cli/args/aliases.ts";
import { createProgram } from "../../../cli/program.ts";
import { readTree } from "../../harness/structure.ts";

const program = await createProgram("1.2.3");

function findCommand(words: readonly string[]): CommandUnknownOpts | undefined {
  return words.reduce<CommandUnknownOpts | undefined>(
    (parent, word) =>
      parent?.commands.find((each) => [each.name(), ...each.aliases()].includes(word)),
    program,
  );
}

test("every command of an earlier build resolves, with all its spellings and options", () => {
  const lines = readFileSync("test/cli/args/earlier-commands.tsv", "utf8")
    .split("\n")
    .filter(Boolean);
  expect(lines.length).toBeGreaterThan(287);
  for (const line of lines) {
    const [path = "", options] = line.split("\t");
    const words = path.split(" ");
    for (const spelling of words.pop()?.split("|") ?? []) {
      const [current = ""] = resolveAlias([...words, spelling])
        .join(" ")
        .split(" --");
      const flags = findCommand(current.split(" "))?.options.flatMap(({ short, long }) => [
        short,
        long,
      ]);
      expect(flags, path).toBeDefined();
      expect(flags, path).toEqual(expect.arrayContaining(options?.split(" ") ?? []));
    }
  }
});

test("no former name hides a current command", () => {
  expect([...MOVED_COMMANDS.keys()].filter((name) => findCommand(name.split(" ")))).toEqual([]);
});

test.each([
  ["quorum --json", "monitor ls --json"],
  ["quorum status --json", "monitor ls --json"],
  ["epochs --json info 3", "map history --json info 3"],
  ["-- progress", "status --progress --"],
  ["help token create", "host add --token-only --help"],
  ["s3 mb help", "bucket create help"],
  ["s3 ls mb", "s3 ls mb"],
  ["volume import a b", "volume import a b"],
])("%s resolves to %s", (line, expected) => {
  expect(resolveAlias(line.split(" "))).toEqual(expected.split(" "));
});

test("documents and messages use only current names", () => {
  const names = [...MOVED_COMMANDS.keys()].map((name) => name.replace(" ", "\\s+"));
  const mention = new RegExp(`\\bkelp\\s+(?:${names.join("|")})(?![\\w-])`, "g");
  const mentions = [...readTree()]
    .filter(([path]) => !/^(?:test\/|bench\/.*\.ts$|CHANGELOG)/.test(path))
    // Some key derivation labels resemble commands. Changing one would make stored secrets unreadable.
    .filter(([path]) => path !== "cluster/auth/secrets.ts")
    .flatMap(([path, text]) => (text.match(mention) ?? []).map((name) => `${path}: ${name}`));
  expect(mentions).toEqual([]);
});
