/** Checks the documentation against the code. structure.test.ts checks its links. */
import { readdirSync, readFileSync } from "node:fs";
import { CommanderError } from "@commander-js/extra-typings";
import { describe, expect, test } from "vitest";
import { fileSchema } from "../admin/apply/schema.ts";
import { ADVICE, type Advice } from "../admin/view/advice.ts";
import { createProgram } from "../cli/program.ts";
import { S3Error } from "../client/s3/protocol/s3-error.ts";
import { assertDefined } from "../cluster/base/assert.ts";
import { HEALTH_CODES, TOPICS } from "../controller/health/health-codes.ts";
import { HANDLERS } from "../gateway/s3/handlers/operations.ts";
import { OPERATIONS, type Operation } from "../gateway/s3/protocol/route.ts";
import { stubResponse } from "../gateway/s3/protocol/unimplemented.ts";
import {
  type DocumentedCommand,
  extractCommands,
  findUnknownCommands,
} from "./harness/document-commands.ts";
import { readGuides } from "./harness/guides.ts";
import { renderHealthReference } from "./harness/health-reference.ts";
import { renderLimitsReference } from "./harness/limits-reference.ts";
import { renderMetricsReference } from "./harness/metrics-reference.ts";
import { renderCliReference, renderConfigReference } from "./harness/reference-docs.ts";
import { readTree } from "./harness/structure.ts";
import { readTable, skipReason } from "./interop/s3-tests/outcomes.ts";

const DOCUMENTS = [
  "README.md",
  "CONTRIBUTING.md",
  "ARCHITECTURE.md",
  ...readdirSync("docs", { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".md") && name !== "reference/cli.md")
    .map((name) => `docs/${name}`),
];
/** Commander errors that also count for an incomplete command in inline code. */
const UNKNOWN = ["unknownCommand", "unknownOption", "excessArguments"];

/** These are generated, name the commands of earlier builds, or have strings that resemble commands. */
const OTHER_COMMANDS =
  /^(?:CHANGELOG|docs\/reference\/cli|cluster\/auth\/secrets|test\/docs\.|test\/cli\/commands\/completion|test\/campaigns\/upgrade\/)/;

const tree = readTree();

/** Parses a command without running it, and returns the usage error, if any. */
async function findUsageError({
  words,
  isComplete,
}: DocumentedCommand): Promise<string | undefined> {
  const silent = { writeOut: () => {}, writeErr: () => {} };
  const program = (await createProgram("1.2.3", silent, words)).hook("preAction", () => {
    throw new Error("parsed successfully");
  });
  const error = await program.parseAsync(words, { from: "user" }).catch((thrown) => thrown);
  if (!(error instanceof CommanderError) || error.exitCode === 0) return undefined;
  const isWrong = isComplete || UNKNOWN.includes(error.code.replace("commander.", ""));
  return isWrong ? `kelp ${words.join(" ")}: ${error.message}` : undefined;
}

test.each(DOCUMENTS)("the commands in %s exist", async (path) => {
  const problems = await Promise.all(
    extractCommands(readFileSync(path, "utf8")).map(findUsageError),
  );
  expect(problems.filter((problem) => problem !== undefined)).toEqual([]);
});

test("the commands in messages, scripts, comments and tests exist", async () => {
  const program = await createProgram("1.2.3");
  const problems = [...tree]
    .filter(([path]) => !OTHER_COMMANDS.test(path))
    .flatMap(([path, text]) =>
      findUnknownCommands(program, text).map((each) => `${path}: ${each}`),
    );
  expect(problems).toEqual([]);
});

test.each([
  ["run kelp osd tree down, or kelp disk to see more", []],
  ["run kelp osd grow 3", ["kelp osd grow"]],
  ['"kelp grow"', ["kelp grow"]],
  ["kelp osd out ID --force --gently", ["kelp osd out --gently"]],
])("finds the unknown commands in %j", async (text, expected) => {
  expect(findUnknownCommands(await createProgram("1.2.3"), text)).toEqual(expected);
});

test("the generated references are up to date (npm run docs)", async () => {
  await expect(await renderCliReference()).toMatchFileSnapshot("../docs/reference/cli.md");
  await expect(renderConfigReference()).toMatchFileSnapshot("../docs/reference/configuration.md");
  await expect(renderMetricsReference()).toMatchFileSnapshot("../docs/reference/metrics.md");
  await expect(renderLimitsReference()).toMatchFileSnapshot("../docs/reference/limits.md");
  await expect(renderHealthReference()).toMatchFileSnapshot("../docs/reference/health.md");
  const schema = { $schema: "http://json-schema.org/draft-07/schema#", ...fileSchema };
  await expect(`${JSON.stringify(schema, undefined, 2)}\n`).toMatchFileSnapshot(
    "../docs/reference/kelp.schema.json",
  );
});

test("all guides together have at most 28,000 words", () => {
  expect(readGuides().join("\n").match(/\S+/g)?.length).toBeLessThanOrEqual(28_000);
});

test("each page of the owner's manual links to the next in the table of contents", () => {
  const pages = readFileSync("docs/README.md", "utf8").match(/(?<=\(manual\/)[\w.-]+/g) ?? [];
  expect(pages.toSorted()).toEqual(readdirSync("docs/manual").sort());
  const links = pages.map(
    (page) => /^Next: .*\((.+)\)/m.exec(readFileSync(`docs/manual/${page}`, "utf8"))?.[1],
  );
  expect(links).toEqual([...pages.slice(1), undefined]);
});

describe("invariants", () => {
  const sections = [...tree]
    .filter(([path]) => path.startsWith("docs/"))
    .flatMap(([, text]) => text.split(/^#+ /m))
    .filter((section) => /^[A-Z]\d+\n\n\*\*/.test(section));
  const defined = sections.map((section) => section.slice(0, section.indexOf("\n")));

  test("are defined once, with the failure that they prevent", () => {
    expect(defined.filter((id, index) => defined.indexOf(id) !== index)).toEqual([]);
    expect(sections.filter((section) => !section.includes("**Without this rule,**"))).toEqual([]);
  });

  test("have prefixes that each belong to one page", () => {
    const pages = [...tree].filter(([path]) => path.startsWith("docs/"));
    const prefixes = pages.flatMap(([, text]) => [
      ...new Set(text.match(/(?<=^#+ )[A-Z](?=\d+\n\n\*\*)/gm)),
    ]);
    expect(prefixes).toContain("O");
    expect(prefixes.filter((prefix, index) => prefixes.indexOf(prefix) !== index)).toEqual([]);
  });

  test("exist wherever code, tests, mutants and documents cite them", () => {
    // An ID is a word in prose, or starts the title of a test or mutant.
    // L2, X64 and X25519 are not IDs.
    const citation =
      /(?<=[\s([])(?!L2\b|X64|X25519)[A-HK-PRSX][1-9]\d*\b|(?<=")[A-Z]\d+(?=[:,] | and )/g;
    const cited = [...tree]
      .filter(([path]) => /\.(?:tsx?|md)$/.test(path))
      .flatMap(([path, text]) => (text.match(citation) ?? []).map((id) => ({ path, id })));
    expect(cited).not.toEqual([]);
    expect(cited.filter(({ id }) => !defined.includes(id))).toEqual([]);
  });
});

test("a test follows the advice of every health check", () => {
  const tests = [...tree].filter(([path]) => path.endsWith(".test.ts"));
  const calls = tests.flatMap(([, text]) => text.split(/followAdvice\(\s*[\w.]+,\s*/).slice(1));
  for (const [code, { explanation }] of Object.entries(HEALTH_CODES)) {
    const own = calls.filter((call) => call.startsWith(`"${code}"`)).join();
    expect(own, code).not.toBe("");
    for (const [repair] of explanation.matchAll(/"kelp [^"]+"/g))
      expect(own, code).toContain(`fix: ${repair}`);
  }
});

describe("C34: the advice of incidents", () => {
  const followed = [...tree]
    .filter(([path]) => path.endsWith(".test.ts"))
    .flatMap(([, text]) => [...text.matchAll(/followIncident\(\s*[\w.]+,\s*"(\w+)",\s*"([^"]+)"/g)])
    .map(([, kind, command]) => `${kind}: ${command}`);

  test.each(Object.entries<Advice>(ADVICE))("is followed by a test: %s", (kind, advice) => {
    const quoted = advice.nextStep.match(/\bkelp [^"]+/g) ?? [];
    for (const command of [...quoted, advice.command ?? []].flat())
      expect(followed).toContain(`${kind}: ${command}`);
  });

  test("names no other command, except to inspect the cluster or to replace a host", () => {
    const code = [...tree]
      .filter(([path]) => /^admin\/(?:incidents\/|view\/incidents)/.test(path))
      .flatMap(([, text]) => text.split("\n").filter((line) => !/^\s*[/*]/.test(line)));
    const commands = [...code, ...Object.values(TOPICS)].join("\n").match(/\bkelp(?: [a-z]+)+/g);
    expect(new Set(commands)).toEqual(
      new Set([
        "kelp health",
        "kelp history",
        "kelp history purge",
        "kelp host replace",
        "kelp host rm",
      ]),
    );
  });
});

test("health checks suggest commands that exist", async () => {
  const shown = Object.values(HEALTH_CODES).flatMap(({ command }) =>
    extractCommands(`\`${command}\``),
  );
  expect(shown).toHaveLength(Object.keys(HEALTH_CODES).length);
  expect((await Promise.all(shown.map(findUsageError))).filter(Boolean)).toEqual([]);
});

describe("s3-compatibility.md", () => {
  const text = readFileSync("docs/reference/s3-compatibility.md", "utf8");
  const [, works = "", fails = "", ...later] = text.split(/^## .*$/m);

  test("lists every implemented operation", () => {
    const named = [...works.matchAll(/`([A-Z][A-Za-z0-9]+)`/g)].map(([, name]) => name);
    expect(named.sort()).toEqual([...Object.keys(HANDLERS), "Preflight"].sort());
  });

  test("lists the response to every unimplemented operation", () => {
    const byResponse = new Map<string, string[]>();
    const tables = Object.values(OPERATIONS).flatMap((table) => Object.values(table));
    for (const operation of tables.flatMap((methods = {}) => Object.values(methods))) {
      if (operation === undefined || operation in HANDLERS) continue;
      const response = describeResponse(operation);
      byResponse.set(response, [...(byResponse.get(response) ?? []), `\`${operation}\``]);
    }
    const rows = [...byResponse]
      .sort()
      .map(([response, names]) => `| ${response} | ${names.join(" ")} |`);
    expect(parseTableRows(fails)).toEqual(rows);
  });

  test("matches the recorded ceph/s3-tests results", () => {
    const outcomes = readTable("outcomes.tsv");
    const notRun = readTable("not-run.tsv");
    const all = [...outcomes.keys()];
    const skippedFor = (reason?: string) =>
      all.filter((name) => skipReason(notRun, name) === reason);
    const reasons = new Set(all.flatMap((name) => skipReason(notRun, name) ?? []));
    const hasPassed = (name: string) => outcomes.get(name) === "passed";
    const countFunctions = (names: string[]) =>
      new Set(names.map((name) => name.split("[")[0])).size;
    const count = (names: string[]) => `${countFunctions(names)} | ${names.length}`;
    expect(parseTableRows(later.at(-1) ?? "")).toEqual([
      `| passed | ${count(all.filter(hasPassed))} | |`,
      `| failed | ${count(skippedFor().filter((name) => !hasPassed(name)))} | See below. |`,
      ...Array.from(reasons, (reason) => ({ reason, names: skippedFor(reason) }))
        .sort((left, right) => right.names.length - left.names.length)
        .map(({ reason, names }) => `| not run | ${count(names)} | ${reason} |`),
      `| **total** | **${countFunctions(all)}** | **${all.length}** | |`,
    ]);
  });
});

function describeResponse(operation: Operation): string {
  try {
    assertDefined(stubResponse(operation, new Map()), operation);
    return "200, an empty configuration";
  } catch (error) {
    if (!(error instanceof S3Error)) throw error;
    return `${error.status} \`${error.code}\``;
  }
}

/** Returns the body rows of a section's only table. */
function parseTableRows(section: string): string[] {
  return (section.match(/^\|.*\|$/gm) ?? []).slice(2);
}

test.each([
  ["```sh\nkelp osd out 3   # and wait\n```", ["osd", "out", "3"]],
  ["```\n$ kelp status | head\n```", ["status"]],
  [
    "```sh\nuntil kelp osd safe-to-destroy 3; do sleep 10; done\n```",
    ["osd", "safe-to-destroy", "3"],
  ],
  ["```sh\nkelp controller 2> log &\n```", ["controller"]],
  [
    '```sh\nkelp user create alice \\\n  --name "Alice B."\n```',
    ["user", "create", "alice", "--name", "Alice B."],
  ],
])("extracts a complete command from %j", (markdown, words) => {
  expect(extractCommands(markdown)).toEqual([{ words, isComplete: true }]);
});

test("marks a command in inline code as possibly incomplete", () => {
  expect(extractCommands("Write `kelp osd out`.\n")).toEqual([
    { words: ["osd", "out"], isComplete: false },
  ]);
});
