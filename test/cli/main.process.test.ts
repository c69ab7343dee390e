/** Runs the compiled `kelp` binary as a process. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { UNBUNDLED_SCRIPT } from "../harness/kelp-script.ts";
import { type RunResult, runKelp } from "../harness/run-kelp.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const PACKAGE = JSON.parse(readFileSync(`${ROOT}/package.json`, "utf8"));
const BIN = `${ROOT}/${PACKAGE.bin.kelp}`;

const kelp = (...args: readonly string[]): RunResult => runKelp(args);

test("the bin entry in package.json has a shebang", () => {
  expect(readFileSync(BIN, "utf8")).toMatch(/^#!\/usr\/bin\/env node\n/);
});

test("--version prints the version of the build", async () => {
  const { RELEASE } = await import(`${ROOT}/dist/release.js`);
  expect(kelp("--version")).toMatchObject({ status: 0, out: `${RELEASE}\n`, err: "" });
});

test("--help goes to stdout", () => {
  const { status, out, err } = kelp("--help");
  expect({ status, err }).toEqual({ status: 0, err: "" });
  expect(out).toMatch(/^Usage: kelp/);
});

test("an unknown command fails with a suggestion", () => {
  const { status, out, err } = kelp("upp");
  expect({ status, out }).toEqual({ status: 2, out: "" });
  expect(err).toContain("Did you mean up?");
});

test("a usage error goes to stderr without a stack trace", () => {
  const { status, out, err } = kelp("up", "--monitors", "2");
  expect({ status, out }).toEqual({ status: 2, out: "" });
  expect(err).toMatch(/--monitors .*1.*3.*5/);
  expect(err).not.toMatch(/^ {4}at /m);
});

test("a closed stdout pipe is not an error", () => {
  const script = '"$0" "$1" --help | true';
  const run = spawnSync("bash", ["-o", "pipefail", "-c", script, process.execPath, BIN], {
    encoding: "utf8",
  });
  expect({ status: run.status, stderr: run.stderr }).toEqual({ status: 0, stderr: "" });
});

test("a closed stderr pipe does not change the exit code", () => {
  const script = '"$0" "$1" up --monitors 2 2>&1 | true';
  const args = ["-o", "pipefail", "-c", script, process.execPath, BIN];
  expect(spawnSync("bash", args).status).toBe(2);
});

/** Returns the files that a command line imports, from the debug log of Node's module loader. */
function listModules(line: string): string[] {
  const env = { ...process.env, NODE_DEBUG: "esm" };
  const { stderr } = spawnSync(process.execPath, [UNBUNDLED_SCRIPT, ...line.split(" ")], {
    env,
    encoding: "utf8",
    maxBuffer: 2 ** 28,
  });
  const urls = stderr
    .split("\n")
    .flatMap((text) => /^ESM \d+: Storing (file:\S+)/.exec(text)?.[1] ?? []);
  expect(urls).toContainEqual(expect.stringContaining("cli/program.js"));
  return [...new Set(urls)];
}

test.each(["--help", "--version", "stauts"])("kelp %s loads no command", (line) => {
  const others = listModules(line).filter((url) => !/\/node_modules\/@?commander/.test(url));
  expect(others.length).toBeLessThanOrEqual(12);
});

test.each([
  ["status", /-process\.js|\/(?:pino|fastify|level|prom-client)\//],
  ["osd ls", /-process\.js|\/(?:pino|fastify|level|prom-client)\//],
  ["gateway class ls", /-process\.js|\/(?:pino|fastify|level|prom-client)\//],
  ["osd run", /\/commands\/osd\/osd\.js|\/fastify\//],
])("kelp %s does not load %s", (line, unwanted) => {
  expect(listModules(`${line} --help`).filter((url) => unwanted.test(url))).toEqual([]);
});
