/** Tests of Apache Curator's recipes against a three-server ensemble. */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, test } from "vitest";
import { eachServer } from "./each-server.ts";
import { expectDone, type InteractiveProcess, startProgram } from "./interactive-process.ts";

const run = promisify(execFile);
const SOURCE = fileURLToPath(new URL("CuratorScenarios.java", import.meta.url));
const COMPILE_TIMEOUT_MS = 60_000;

const JARS = "/usr/share/java";
const CLASS_PATH = [
  "curator-client.jar",
  "curator-framework.jar",
  "curator-recipes.jar",
  "zookeeper.jar",
  "guava.jar",
  "slf4j-simple.jar",
  "netty-all.jar",
].map((name) => join(JARS, name));

const TOOLS = [
  { command: "javac", debianPackage: "default-jdk-headless" },
  { command: join(JARS, "curator-framework.jar"), debianPackage: "libcurator-framework-java" },
  { command: join(JARS, "curator-recipes.jar"), debianPackage: "libcurator-recipes-java" },
];

eachServer({ name: "Curator", size: 3, tools: TOOLS }, (ensemble) => {
  let classes = "";
  beforeAll(async () => {
    classes = await mkdtemp(join(tmpdir(), "kelp-curator-"));
    await run("javac", ["-cp", CLASS_PATH.join(":"), "-d", classes, SOURCE]);
  }, COMPILE_TIMEOUT_MS);
  afterAll(() => rm(classes, { recursive: true }));

  const start = (scenario: string): InteractiveProcess => {
    const classPath = [classes, ...CLASS_PATH].join(":");
    const jvmFlags = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-XX:TieredStopAtLevel=1"];
    const args = ["-cp", classPath, "CuratorScenarios", scenario, ensemble().connectString];
    return startProgram("java", [...jvmFlags, ...args]);
  };

  test("InterProcessMutex", () => expectDone(start("mutex")));
  test("LeaderLatch", () => expectDone(start("latch")));
  test("PersistentNode", () => expectDone(start("persistent-node")));

  test("CuratorCache survives a leader restart", async () => {
    const program = start("cache");
    await program.expectOutput(/^filled$/m);
    const leader = await ensemble().leader();
    await leader.kill();
    leader.start();
    await leader.untilServing();
    program.send("restarted");
    await expectDone(program);
  });
});
