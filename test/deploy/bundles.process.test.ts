/** Checks the bundles that ship against the modules that they were built from. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { expect, test } from "vitest";
import { DAEMON_KINDS } from "../../agent/layout/daemons.ts";
import { KELP_SCRIPT, UNBUNDLED_SCRIPT } from "../harness/kelp-script.ts";

const node = (...args: string[]) => spawnSync(process.execPath, args, { encoding: "utf8" });

/** The bundle for each start of a command line, from the table in the `kelp` script. */
const BUNDLES = new Map<string, string>(
  JSON.parse(
    /^const bundles = new Map\((.*)\);$/m.exec(readFileSync(KELP_SCRIPT, "utf8"))?.[1] ?? "",
  ),
);
const FILES = Object.keys(JSON.parse(readFileSync("dist/.bundles.json", "utf8")));

test.each([...BUNDLES.keys(), "volume create"])("the bundle of kelp %s has the command", (line) => {
  const args = [...line.replace("--config", "--config FILE").split(" "), "--help"];
  const { stdout } = node(UNBUNDLED_SCRIPT, ...args);
  expect(node(KELP_SCRIPT, ...args)).toMatchObject({ status: 0, stdout });
});

test.each(Object.entries(DAEMON_KINDS))("the %s daemon has a bundle", (_, { command }) => {
  expect([...BUNDLES.keys()].filter((line) => line.startsWith(command.join(" ")))).not.toEqual([]);
});

test("no chunk imports its entry point, whose top-level await may be waiting for it", () => {
  const chunks = FILES.filter((path) => path.endsWith(".js"));
  expect(chunks.map((path) => basename(path))).toContain("backup-main.js");
  const importsEntry = (path: string) =>
    /"\.[\w./-]*[/-]main\.js"/.test(readFileSync(path, "utf8"));
  expect(chunks.filter(importsEntry)).toEqual([]);
});

test("only the testing library and kelp test contain fault injection", () => {
  const hasFaults = (path: string) =>
    path.endsWith(".js") && readFileSync(path, "utf8").includes("FaultInjector");
  // The bundle "all" has every command for its help, and loads this chunk only to run kelp test.
  expect(FILES.filter(hasFaults).sort()).toEqual([
    "dist/agent/testing/index.js",
    expect.stringMatching(/^dist\/cli\/all\/session-/),
    expect.stringMatching(/^dist\/cli\/test\/session-/),
  ]);
});

test("no bundle contains the simulator or its seeded source of random bytes", () => {
  const chunks = FILES.filter((path) => path.endsWith(".js") && FILES.includes(`${path}.map`));
  const sources = chunks.flatMap((path) =>
    JSON.parse(readFileSync(`${path}.map`, "utf8")).sources.map((source: string) =>
      join(dirname(path), source),
    ),
  );
  expect(sources).toContain("cluster/base/prng.ts");
  expect(sources.filter((path) => path.startsWith("test/"))).toEqual([]);

  // Daemons use prng.ts for jitter. The bundler keeps only the functions that are called.
  const defines = (name: string) => (path: string) =>
    new RegExp(`function ${name}(?:\\$\\d+)?\\(prng\\b`).test(readFileSync(path, "utf8"));
  expect(defines("randomBytes")("cluster/base/prng.ts")).toBe(true);
  expect(chunks.some(defines("randomFloat"))).toBe(true);
  expect(chunks.filter(defines("randomBytes"))).toEqual([]);
});

test("a stack trace names the source file and line", () => {
  const sabotage = 'data:text/javascript,process.argv.slice = () => { throw new Error("bug") }';
  const lines = readFileSync("cli/main.ts", "utf8").split("\n");
  const line = 1 + lines.findIndex((text) => text.includes("process.argv.slice("));
  const { stderr } = node("--import", sabotage, KELP_SCRIPT, "status");
  expect(stderr).toContain(`at cli/main.ts:${line}\n`);
});
