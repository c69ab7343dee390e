/**
 * BOTO=trixie npm run s3tests -- --suite DIR [--erasure] [--history] [TEST...]
 *
 * Runs ceph/s3-tests (checked out in DIR) against a temporary cluster, and exits with 1 if a test
 * of passing.tsv fails. Without TEST arguments it runs all tests that not-run.tsv does not list, and
 * records the results in outcomes.tsv. With --erasure, two of the three storage classes, including
 * STANDARD, use 2+1 pools. With --history, every bucket keeps seven days of history.
 */

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { parseArgs } from "node:util";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import {
  collectedTests,
  findRegressions,
  HERE,
  parseOutcomes,
  readTable,
  skipReason,
  summarizeOutcomes,
  type TestTable,
} from "./outcomes.ts";

const { values, positionals } = parseArgs({
  options: {
    suite: { type: "string" },
    erasure: { type: "boolean" },
    history: { type: "boolean" },
  },
  allowPositionals: true,
});
const { suite } = values;
if (suite === undefined) {
  process.stderr.write("Pass the path of a ceph/s3-tests checkout with --suite DIR\n");
  process.exit(2);
}

const folder = await mkdtemp(join(tmpdir(), "kelp-s3tests-"));
const report = join(folder, "report.tsv");

/** Must match the sections of suite.conf.in. */
const USERS = [
  {
    name: "main",
    id: "testid",
    "display-name": "s3-tests main",
    email: "tester@ceph.com",
    "access-key": "0555b35654ad1656d804",
    "secret-key": "h7GhxuBLTrlhVUyxSPUKUV8r/2EI4ngqJxD7iBdBYLhwluN30JaT3Q==",
  },
  {
    name: "alt",
    id: "56789abcdef0123456789abcdef0123456789abcdef0123456789abcdef01234",
    "display-name": "s3-tests alt",
    email: "alt@example.com",
    "access-key": "NOPQRSTUVWXYZABCDEFG",
    "secret-key": "nopqrstuvwxyzabcdefghijklmnabcdefghijklm",
  },
  {
    name: "tenanted",
    id: "9876543210abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
    tenant: "testx",
    "display-name": "testx$tenanteduser",
    email: "tenanteduser@example.com",
    "access-key": "HIJKLMNOPQRSTUVWXYZA",
    "secret-key": "opqrstuvwxyzabcdefghijklmnopqrstuvwxyzab",
  },
  {
    name: "iam",
    id: "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
    "display-name": "youruseridhere",
    email: "s3@example.com",
    "access-key": "ABCDEFGHIJKLMNOPQRST",
    "secret-key": "abcdefghijklmnopqrstuvwxyzabcdefghijklmn",
  },
] as const;

/** Starts a gateway with a short lifecycle day, and creates what suite.conf.in refers to. */
async function startSuiteCluster() {
  const cluster = await TestCluster.start({ osds: 3 });
  const layout = values.erasure ? ["--erasure", "2+1"] : [];
  for (const name of [GATEWAY_POOL_NAMES.data, "frozen"])
    await cluster.kelp("pool", "create", name, "8", ...layout);
  if (values.history) await cluster.kelp("config", "set", "global", "default-history", "7d");
  // One test locks an object until 2140.
  await cluster.kelp("config", "set", "gateway", "retention-max", "50000d");
  const { port } = await cluster.addGateway("--region", "default", "--lifecycle-day", "10s");
  for (const { name, ...user } of USERS) {
    const flags = Object.entries(user).flatMap(([flag, value]) => [`--${flag}`, value]);
    await cluster.createUser(name, ...flags);
  }
  for (const key of ["testkey-1", "testkey-2"]) await cluster.kelp("gateway", "kms", "create", key);
  await cluster.createPool({ name: "lukewarm", pgNum: 8 });
  for (const name of ["LUKEWARM", "FROZEN"])
    await cluster.kelp("gateway", "class", "set", name, name.toLowerCase());
  return { port: `${port}`, close: () => cluster.close() };
}

/** Runs pytest. With flags, returns its output; otherwise the output goes to the terminal. */
async function runSuite(port: string, tests: readonly string[], ...flags: readonly string[]) {
  const names = tests.map((name) => `s3tests/functional/${name}`);
  const runner = spawn(join(HERE, "run.sh"), ["127.0.0.1", port, report, ...flags, ...names], {
    env: { ...process.env, S3TESTS: suite },
    stdio: ["inherit", flags.length > 0 ? "pipe" : "inherit", "inherit"],
  });
  const output = runner.stdout === null ? "" : text(runner.stdout);
  const [exitCode] = await once(runner, "exit");
  // Exit code 1 only means that some tests failed.
  if (exitCode !== 0 && exitCode !== 1) throw new Error(`pytest exited with code ${exitCode}`);
  return await output;
}

async function recordOutcomes(outcomes: TestTable): Promise<void> {
  const commit = execFileSync("git", ["rev-parse", "--short", "HEAD"], { cwd: suite });
  const date = new Date().toISOString().slice(0, 10);
  const header = `# ceph/s3-tests ${String(commit).trim()}, recorded on ${date} by npm run s3tests`;
  const rows = Array.from(outcomes, (row) => row.join("\t")).sort();
  await writeFile(join(HERE, "outcomes.tsv"), `${[header, ...rows].join("\n")}\n`);
}

try {
  const isFullRun = positionals.length === 0;
  const all = isFullRun ? collectedTests(await runSuite("0", ["."], "--collect-only")) : [];
  const notRun = readTable("not-run.tsv");
  const tests = isFullRun
    ? all.filter((name) => skipReason(notRun, name) === undefined)
    : positionals;
  const cluster = await startSuiteCluster();
  try {
    await runSuite(cluster.port, tests);
  } finally {
    await cluster.close();
  }
  const outcomes = parseOutcomes(all, await readFile(report, "utf8"));
  if (isFullRun) await recordOutcomes(outcomes);
  const regressions = findRegressions(outcomes, readTable("passing.tsv"));
  for (const name of regressions) process.stdout.write(`regression: ${name}\n`);
  process.stdout.write(
    `passed ${summarizeOutcomes(outcomes)}; ${regressions.length} regressions\n`,
  );
  process.exitCode = regressions.length === 0 ? 0 : 1;
} finally {
  await rm(folder, { recursive: true });
}
