/**
 * BOTO=trixie npm run s3tests -- --suite DIR [TEST...]
 *
 * Runs ceph/s3-tests (a checkout of its repository in DIR) against a gateway on a cluster of its own: those tests that are named, or
 * all but the planned ones, whose outcomes are then recorded beside this file.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { parseArgs } from "node:util";
import { collectedTests, HERE, outcomesText, readTable } from "./outcomes.ts";
import { startSuiteCluster } from "./suite-cluster.ts";

const { values, positionals } = parseArgs({
  options: { suite: { type: "string" } },
  allowPositionals: true,
});
const { suite } = values;
if (suite === undefined) {
  process.stderr.write("Say where a checkout of ceph/s3-tests is: --suite DIR\n");
  process.exit(2);
}

const MODULES = ["test_s3.py", "test_headers.py"];
const folder = await mkdtemp(join(tmpdir(), "kelp-s3tests-"));
const report = join(folder, "report.tsv");

/** Resolves with what pytest said, if a flag asks it for something; else people read that. */
async function runSuite(port: string, tests: readonly string[], ...flags: readonly string[]) {
  const names = tests.map((name) => `s3tests/functional/${name}`);
  const runner = spawn(join(HERE, "run.sh"), ["127.0.0.1", port, report, ...flags, ...names], {
    env: { ...process.env, S3TESTS: suite },
    stdio: ["inherit", flags.length > 0 ? "pipe" : "inherit", "inherit"],
  });
  const said = runner.stdout === null ? "" : text(runner.stdout);
  const [exitCode] = await once(runner, "exit");
  // 1 says that tests failed, which is what is to be found out.
  if (exitCode !== 0 && exitCode !== 1) throw new Error(`the suite did not run: ${exitCode}`);
  return await said;
}

try {
  // The suite can have tests that are on no list yet.
  const all = collectedTests(await runSuite("0", MODULES, "--collect-only"));
  const planned = readTable("planned.tsv");
  const tests = positionals.length > 0 ? positionals : all.filter((name) => !planned.has(name));
  const cluster = await startSuiteCluster();
  try {
    await runSuite(cluster.port, tests);
  } finally {
    await cluster.close();
  }
  const rows = await readFile(report, "utf8");
  if (positionals.length === 0)
    await writeFile(join(HERE, "outcomes.tsv"), outcomesText(all, rows));
  const failed = rows.split("\n").filter((line) => /\t(?!passed\t)[\w-]+\t[\d.]+\t/.test(line));
  process.stdout.write(`${failed.join("\n")}\n${tests.length - failed.length} passed\n`);
} finally {
  await rm(folder, { recursive: true });
}
