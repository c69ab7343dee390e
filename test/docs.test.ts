/** What documents say about the code, held against the code. That their links lead somewhere is in tidy.test.ts. */
import { readdirSync, readFileSync } from "node:fs";
import { CommanderError } from "commander";
import { describe, expect, test } from "vitest";
import { createProgram } from "../cli/program.ts";
import { present } from "../cluster/base/assert.ts";
import { HANDLERS } from "../gateway/s3/handlers/operations.ts";
import { fixedAnswer } from "../gateway/s3/protocol/fixed-answer.ts";
import { OPERATIONS, type Operation } from "../gateway/s3/protocol/operation.ts";
import { S3Error } from "../gateway/s3/protocol/s3-error.ts";
import { HEALTH_CODES } from "../monitor/controller/health/health-codes.ts";
import { readTable, skipReason } from "./interop/s3-tests/outcomes.ts";
import { type ShownCommand, shownCommands } from "./support/document-commands.ts";

const DOCUMENTS = [
  "README.md",
  "CONTRIBUTING.md",
  "ARCHITECTURE.md",
  ...readdirSync("docs")
    .filter((name) => name.endsWith(".md"))
    .map((name) => `docs/${name}`),
];
/** What is wrong with a command also if a sentence shows only a part of it. */
const UNKNOWN = ["unknownCommand", "unknownOption", "excessArguments"];

/** Undefined if the command could be carried out, as far as its words can tell. */
async function problemOf({ words, isWhole }: ShownCommand): Promise<string | undefined> {
  const silent = { writeOut: () => {}, writeErr: () => {} };
  const program = createProgram("1.2.3", silent).hook("preAction", () => {
    throw new Error("it would begin now");
  });
  const error = await program.parseAsync(words, { from: "user" }).catch((thrown) => thrown);
  if (!(error instanceof CommanderError) || error.exitCode === 0) return undefined;
  const isWrong = isWhole || UNKNOWN.includes(error.code.replace("commander.", ""));
  return isWrong ? `kelp ${words.join(" ")}: ${error.message}` : undefined;
}

test.each(DOCUMENTS)("the commands in %s exist", async (path) => {
  const problems = await Promise.all(shownCommands(readFileSync(path, "utf8")).map(problemOf));
  expect(problems.filter((problem) => problem !== undefined)).toEqual([]);
});

describe("troubleshooting.md", () => {
  const text = readFileSync("docs/troubleshooting.md", "utf8");

  test("has a section for each health code, which begins with what the cluster says of it", () => {
    const sections = [...text.matchAll(/^### ([A-Z_]+)\n\n> (.*)\n/gm)];
    const told = Object.entries(HEALTH_CODES).map(([code, { explanation }]) => [code, explanation]);
    expect(Object.fromEntries(sections.map(([, code, line]) => [code, line]))).toEqual(
      Object.fromEntries(told),
    );
  });

  test("and the cluster sends people to commands that exist", async () => {
    const shown = Object.values(HEALTH_CODES).flatMap(({ command }) =>
      shownCommands(`\`${command}\``),
    );
    expect(shown).toHaveLength(Object.keys(HEALTH_CODES).length);
    expect((await Promise.all(shown.map(problemOf))).filter(Boolean)).toEqual([]);
  });
});

describe("s3-compatibility.md", () => {
  const text = readFileSync("docs/s3-compatibility.md", "utf8");
  const [, works = "", fails = "", suite = ""] = text.split(/^## .*$/m);

  test("names each operation that works", () => {
    const named = [...works.matchAll(/`([A-Z][A-Za-z0-9]+)`/g)].map(([, name]) => name);
    expect(named.sort()).toEqual([...Object.keys(HANDLERS), "Preflight"].sort());
  });

  test("says what the gateway answers to all others", () => {
    const answers = new Map<string, string[]>();
    const tables = Object.values(OPERATIONS).flatMap((table) => Object.values(table));
    for (const operation of tables.flatMap((methods = {}) => Object.values(methods))) {
      if (operation === undefined || operation in HANDLERS) continue;
      const answer = answerTo(operation);
      answers.set(answer, [...(answers.get(answer) ?? []), `\`${operation}\``]);
    }
    const rows = [...answers].sort().map(([answer, names]) => `| ${answer} | ${names.join(" ")} |`);
    expect(rowsOf(fails)).toEqual(rows);
  });

  test("counts the tests of ceph/s3-tests as they were recorded", () => {
    const outcomes = readTable("outcomes.tsv");
    const notRun = readTable("not-run.tsv");
    const skipped = [...outcomes.keys()].flatMap((name) => skipReason(notRun, name) ?? []);
    const reasons = [...new Set(skipped)].map(
      (reason) => [skipped.filter((one) => one === reason).length, reason] as const,
    );
    const passed = [...outcomes.values()].filter((outcome) => outcome === "passed").length;
    const rows = [
      `| passed | ${passed} | |`,
      `| failed | ${outcomes.size - skipped.length - passed} | See below. |`,
      ...reasons
        .sort(([left], [right]) => right - left)
        .map(([count, reason]) => `| not run | ${count} | ${reason} |`),
      `| **total** | **${outcomes.size}** | |`,
    ];
    expect(rowsOf(suite)).toEqual(rows);
  });
});

function answerTo(operation: Operation): string {
  try {
    const { status, ...rest } = present(fixedAnswer(operation, new Map()), operation);
    return "document" in rest ? `${status}, an empty configuration` : `${status}`;
  } catch (error) {
    if (!(error instanceof S3Error)) throw error;
    return `${error.status} \`${error.code}\``;
  }
}

/** Those of a section's only table, without its head. */
function rowsOf(section: string): string[] {
  return (section.match(/^\|.*\|$/gm) ?? []).slice(2);
}
