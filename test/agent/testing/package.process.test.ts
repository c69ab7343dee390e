/** Runs the examples in the guides against the packed package. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { copyFile, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { encodeBinary } from "../../../crush/format/binary.ts";
import { generateMap } from "../../bench/placement/topology-fixture.ts";

const run = promisify(execFile);
const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const MODULES = join(ROOT, "node_modules");
const TEST_TIMEOUT_MS = 120_000;

let directory = "";

/** Sets up an empty project with the packed package and the examples' other dependencies. */
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-package-"));
  const packing = ["pack", "--ignore-scripts", "--json", "--pack-destination", directory];
  const [{ filename }] = JSON.parse((await run("npm", packing, { cwd: ROOT })).stdout);
  const kelp = join(directory, "node_modules", "kelp-storage");
  await mkdir(kelp, { recursive: true });
  await run("tar", ["-xzf", join(directory, filename), "-C", kelp, "--strip-components=1"]);
  await symlink(MODULES, join(kelp, "node_modules"));
  for (const name of ["@aws-sdk", "@types", "typescript", "vitest"]) {
    await symlink(join(MODULES, name), join(directory, "node_modules", name));
  }
  await writeFile(join(directory, "package.json"), '{ "type": "module" }\n');
  for (const [, name, code] of await examples()) await writeFile(join(directory, name), code);
}, TEST_TIMEOUT_MS);
afterAll(() => rm(directory, { recursive: true, force: true }));

/** Extracts the code blocks whose first line is a comment with a file name. */
async function examples() {
  const read = (guide: string) => readFile(join(ROOT, "docs/how-to", guide), "utf8");
  const text = (await read("testing.md")) + (await read("benchmarks.md"));
  return [...text.matchAll(/^```[jt]s\n\/\/ (\S+)\n(.*?)^```$/gms)] as unknown as [
    string,
    string,
    string,
  ][];
}

function node(...args: readonly string[]): Promise<{ readonly stdout: string }> {
  // Hide the outer test runner from the nested one.
  const { VITEST: _, NODE_TEST_CONTEXT: __, ...env } = process.env;
  return run(process.execPath, args, { cwd: directory, env });
}

/** Runs a test file, and returns the number of passed tests. Rejects if a test fails. */
async function runVitest(file: string, launcher: readonly string[] = []): Promise<number> {
  const report = join(directory, `${file}.json`);
  const reporters = ["--reporter=default", "--reporter=json", `--outputFile=${report}`];
  await node(...launcher, "node_modules/vitest/vitest.mjs", "run", file, ...reporters);
  return JSON.parse(await readFile(report, "utf8")).numPassedTests;
}

test("the example for vitest runs", { timeout: TEST_TIMEOUT_MS }, async () => {
  const kelp = ["node_modules/kelp-storage/dist/cli/main.js", "test", "--bucket", "invoices"];
  expect(await runVitest("invoices.test.ts", [...kelp, "--", process.execPath])).toBe(1);
});

test("the retry example exposes its bug, and passes with its fix", {
  timeout: TEST_TIMEOUT_MS,
}, async () => {
  const buggy = await readFile(join(directory, "download.test.ts"), "utf8");
  await writeFile(join(directory, "download-fixed.test.ts"), buggy.replace("// The fix: ", ""));
  await expect(runVitest("download.test.ts")).rejects.toMatchObject({
    stderr: expect.stringContaining("1,2,1,2,3,4,"),
  });
  expect(await runVitest("download-fixed.test.ts")).toBe(1);
});

test("the vitest examples type-check", { timeout: TEST_TIMEOUT_MS }, async () => {
  const options = ["--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext"];
  const types = ["--types", "node", "--target", "esnext"];
  const misuse = `import type { FaultOptions } from "kelp-storage/testing";
    // @ts-expect-error
    export const fault: FaultOptions = { type: "slowdown" };`;
  await writeFile(join(directory, "misuse.ts"), misuse);
  const files = ["invoices.test.ts", "download.test.ts", "misuse.ts"];
  await node("node_modules/typescript/bin/tsc", ...options, ...types, ...files);
});

test("npm install builds, but npx kelp in a clone neither rebuilds it nor asks the registry", {
  timeout: TEST_TIMEOUT_MS,
}, async () => {
  const clone = join(directory, "clone");
  await mkdir(clone);
  await symlink(join(ROOT, "deploy"), join(clone, "deploy"));
  await copyFile(join(ROOT, ".npmrc"), join(clone, ".npmrc"));
  const real = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
  const scripts = { prepare: real.scripts.prepare, build: "echo built >> builds" };
  const manifest = { name: real.name, version: "0.1.0", bin: real.bin, scripts };
  await writeFile(join(clone, "package.json"), JSON.stringify(manifest));
  const script = join(clone, real.bin.kelp);
  await mkdir(dirname(script), { recursive: true });
  await writeFile(script, "#!/usr/bin/env node\nconsole.log('runs');\n");

  const requests: (string | undefined)[] = [];
  await using registry = createServer(({ url }, response) => {
    requests.push(url);
    response.writeHead(404).end();
  });
  await once(registry.listen(0, "127.0.0.1"), "listening");
  const { port } = registry.address() as AddressInfo;
  const { PATH } = process.env;
  const env = {
    PATH,
    HOME: join(directory, "home"),
    npm_config_registry: `http://127.0.0.1:${port}`,
  };
  await run("npm", ["install"], { cwd: clone, env });
  for (const cwd of [clone, dirname(script)])
    expect((await run("npx", ["kelp"], { cwd, env })).stdout).toContain("runs");
  expect(await readFile(join(clone, "builds"), "utf8")).toBe("built\n");
  expect(requests).toEqual([]);

  // Outside the clone, the same command does reach this registry.
  await expect(run("npx", ["kelp"], { cwd: directory, env })).rejects.toThrow();
  expect(requests).toContain("/kelp");
});

test("can be loaded with require()", async () => {
  const script = `require("kelp-storage/testing").startCluster().then(async (cluster) => {
    console.log(cluster.endpoint);
    await cluster[Symbol.asyncDispose]();
  })`;
  expect((await node("--input-type=commonjs", "--eval", script)).stdout).toMatch(/^http:/);
});

test("the kelp-storage/crush example type-checks and runs", {
  timeout: TEST_TIMEOUT_MS,
}, async () => {
  const map = { ...generateMap(), ruleNames: new Map([[0, "replicated_rule"]]) };
  await writeFile(join(directory, "crushmap.bin"), encodeBinary(map));
  const options = ["--strict", "--module", "nodenext", "--types", "node"];
  await node("node_modules/typescript/bin/tsc", ...options, "moved.ts");
  const moved = Number(/out: (\d+)/.exec((await node("moved.js")).stdout)?.[1]);
  expect(moved / 3000).toBeCloseTo(1 / 8, 1);
});

test("the example placement scheme runs", { timeout: TEST_TIMEOUT_MS }, async () => {
  const args = "bench placement --scheme ./mine.mjs --pgs 64 --json".split(" ");
  const { stdout } = await node("node_modules/kelp-storage/dist/cli/main.js", ...args);
  expect(JSON.parse(stdout).schemes.at(-1)).toMatchObject({ name: "mine", mapBytes: 768 });
});
