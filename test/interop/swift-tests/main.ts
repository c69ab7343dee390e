/**
 * npm run swifttests -- --suite DIR [TEST...]
 *
 * Runs test/functional of OpenStack Swift (checked out in DIR) against a temporary cluster and a real
 * Keystone. Exits with 1 unless each case passes or has the outcome that exceptions.tsv lists.
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { formatIni } from "../../harness/ini.ts";
import { sourcePath } from "../../harness/kelp-script.ts";
import { Keystone, PASSWORD, PYTHON } from "../openstack/keystone.ts";
import { parseOutcomes, readTable, HERE as S3_TESTS } from "../s3-tests/outcomes.ts";

const HERE = sourcePath("test/interop/swift-tests");
/** The number of cases in Swift 2.38.1. */
const CASE_COUNT = 866;

/** The users of Swift's test/sample.conf. The suite refers to some of them by name. */
const USERS = [
  { suffix: "", project: "test", role: "admin" },
  { suffix: "2", project: "test2", role: "admin" },
  { suffix: "3", project: "test", role: "test_role" },
  { suffix: "4", project: "test4", role: "admin", domain: "test-domain" },
  { suffix: "5", project: "test5", role: "service" },
  { suffix: "6", project: "test", role: "ResellerAdmin" },
];

const { values, positionals } = parseArgs({
  options: { suite: { type: "string" } },
  allowPositionals: true,
});
const { suite } = values;
if (suite === undefined) {
  process.stderr.write("Pass the path of an openstack/swift checkout with --suite DIR\n");
  process.exit(2);
}

const folder = await mkdtemp(join(tmpdir(), "kelp-swifttests-"));
const report = join(folder, "report.tsv");
const suiteConfig = join(folder, "test.conf");

async function configureSuite(keystone: Keystone): Promise<void> {
  const settings: Record<string, string> = { auth_version: "3", auth_uri: keystone.url };
  for (const { suffix, project, role, domain } of USERS) {
    const domainId = domain && (await keystone.createDomain(domain));
    await keystone.createUser(`tester${suffix}`, role, project, domainId);
    settings[`account${suffix}`] = project;
    settings[`username${suffix}`] = `tester${suffix}`;
    settings[`password${suffix}`] = PASSWORD;
    settings[`domain${suffix}`] = domain ?? "Default";
  }
  await writeFile(suiteConfig, formatIni({ func_test: settings }));
}

async function startGateway(cluster: TestCluster, keystone: Keystone): Promise<void> {
  await keystone.createUser("kelp", "service", "service");
  const config = { url: keystone.url, user: "kelp", passwordFile: "password" };
  await writeFile(join(folder, "keystone.json"), JSON.stringify(config));
  await writeFile(join(folder, config.passwordFile), PASSWORD);
  await cluster.createGatewayPools({ size: 1 });
  const { port } = await cluster.addGateway("--keystone-config", join(folder, "keystone.json"));
  await keystone.addObjectStore(`http://127.0.0.1:${port}`);
}

async function runSuite(): Promise<void> {
  const tests = (positionals.length > 0 ? positionals : [""]).map(
    (name) => `test/functional/${name}`,
  );
  const plugins = ["outcome_report", "token_cache", "no:cacheprovider"].flatMap((name) => [
    "-p",
    name,
  ]);
  // The default pattern would miss tests.py.
  const selection = ["-o", "python_files=test*.py", "--ignore=test/functional/s3api", ...tests];
  const flags = ["--timeout=300", "--tb=native", "-qq", "-rN"];
  const env = {
    ...process.env,
    SWIFT_TEST_CONFIG_FILE: suiteConfig,
    SWIFT_TEST_IN_PROCESS: "0",
    S3T_OUT: report,
    PYTHONPATH: `${HERE}:${S3_TESTS}`,
    NO_PROXY: "*",
  };
  const args = ["-B", "-m", "pytest", ...plugins, ...flags, ...selection];
  const [exitCode] = await once(spawn(PYTHON, args, { cwd: suite, env, stdio: "inherit" }), "exit");
  // Exit code 1 only means that some tests failed.
  if (exitCode !== 0 && exitCode !== 1) throw new Error(`pytest exited with code ${exitCode}`);
}

let keystone: Keystone | undefined;
let cluster: TestCluster | undefined;
try {
  keystone = await Keystone.start(folder);
  await configureSuite(keystone);
  cluster = await TestCluster.start({ osds: 1 });
  await startGateway(cluster, keystone);
  await runSuite();
  const exceptions = readTable("exceptions.tsv", HERE);
  const outcomes = [...parseOutcomes([], await readFile(report, "utf8"))];
  if (positionals.length === 0 && outcomes.length < CASE_COUNT)
    throw new Error(`only ${outcomes.length} of ${CASE_COUNT} cases have reported`);
  for (const [name, outcome] of outcomes) {
    const expected = exceptions.get(name)?.split("\t")[0] ?? "passed";
    if (outcome === expected || expected === "varies") continue;
    process.stdout.write(`unexpected: ${name}: ${outcome} instead of ${expected}\n`);
    process.exitCode = 1;
  }
} finally {
  await Promise.all([cluster?.close(), keystone?.daemon.kill()]);
  await rm(folder, { recursive: true });
}
