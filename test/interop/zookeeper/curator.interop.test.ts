/** Tests of Apache Curator's recipes against a three-server ensemble. */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { eachServer } from "./each-server.ts";
import { InteractiveProcess } from "./interactive-process.ts";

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

let program: InteractiveProcess | undefined;
afterEach(() => program?.stop());

eachServer({ name: "Curator", size: 3, tools: TOOLS }, (ensemble) => {
  let classes = "";
  beforeAll(async () => {
    classes = await mkdtemp(join(tmpdir(), "kelp-curator-"));
    await run("javac", ["-cp", CLASS_PATH.join(":"), "-d", classes, SOURCE]);
  }, COMPILE_TIMEOUT_MS);
  afterAll(() => rm(classes, { recursive: true }));

  const start = (scenario: string): InteractiveProcess => {
    const classPath = [classes, ...CLASS_PATH].join(":");
    const quiet = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-XX:TieredStopAtLevel=1"];
    program = new InteractiveProcess({
      file: "java",
      args: [...quiet, "-cp", classPath, "CuratorScenarios", scenario, ensemble().connectString],
    });
    return program;
  };

  const finish = async (running: InteractiveProcess): Promise<void> => {
    await running.expectOutput(/^done$/m);
    expect(await running.waitForExit()).toBe(0);
  };

  test("InterProcessMutex", () => finish(start("mutex")));
  test("LeaderLatch", () => finish(start("latch")));
  test("PersistentNode", () => finish(start("persistent-node")));

  test("CuratorCache survives a leader restart", async () => {
    const running = start("cache");
    await running.expectOutput(/^filled$/m);
    const leader = await ensemble().leader();
    await leader.kill();
    leader.start();
    await leader.untilServing();
    running.send("restarted");
    await finish(running);
  });
});
