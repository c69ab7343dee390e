import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";

const directory = useTemporaryDirectory(beforeEach);
const config = join(directory, "zoo.cfg");

const kelp = (...args: string[]) => runInProcess(["monitor", ...args]);

async function writeConfig(...lines: string[]): Promise<void> {
  await writeFile(config, [`dataDir=${directory}`, "clientPort=2181", ...lines].join("\n"));
}

const SERVERS = ["server.1=a:1:2", "server.2=b:1:2", "server.3=c:1:2"];

test("requires --config", async () => {
  const { err, exitCode } = await kelp();
  expect(exitCode).toBe(2);
  expect(err).toContain("--config <file>");
});

test("rejects an unknown action or log level and lists the valid ones", async () => {
  expect(await kelp("walk", "--config", config)).toMatchObject({
    exitCode: 2,
    err: expect.stringContaining("Allowed choices are run, form, rejoin"),
  });
  expect(await kelp("--config", config, "--log-level", "loud")).toMatchObject({
    exitCode: 2,
    err: expect.stringContaining("error, warn, info, debug"),
  });
});

test("reports every invalid line of zoo.cfg", async () => {
  await writeConfig("tickTime=2s", "kelp.htpPort=1");
  const { err, exitCode } = await kelp("--config", config);
  expect(exitCode).toBe(1);
  expect(err).toContain(`${config}:3:10: tickTime is "2s"`);
  expect(err).toContain(`${config}:4:1: unknown setting kelp.htpPort`);
});

test("rejoin renames the store and prints its new path", async () => {
  await writeConfig(...SERVERS);
  await writeFile(join(directory, "myid"), "2");
  const store = join(directory, "kelp");
  await mkdir(store);
  const { out, err, exitCode } = await kelp("rejoin", "--config", config);
  expect({ err, exitCode }).toEqual({ err: "", exitCode: 0 });
  expect(out).toContain(`${store}.set-aside-1`);
  expect(out).toContain("mon.2");
  expect(existsSync(store)).toBe(false);
  expect(existsSync(`${store}.set-aside-1`)).toBe(true);
});

test("rejoin does nothing if there is no store", async () => {
  await writeConfig(...SERVERS);
  await writeFile(join(directory, "myid"), "2");
  const { out, exitCode } = await kelp("rejoin", "--config", config);
  expect(exitCode).toBe(0);
  expect(out).toMatch(/^mon.2 has no store; /);
});

test("rejoin fails for a standalone monitor and keeps its store", async () => {
  await writeConfig();
  await mkdir(join(directory, "kelp"));
  const { err, exitCode } = await kelp("rejoin", "--config", config);
  expect(exitCode).toBe(1);
  expect(err).toContain("mon.0");
  expect(err).toContain(join(directory, "kelp"));
  expect(existsSync(join(directory, "kelp"))).toBe(true);
});

test.each([
  [["form"], /"form".*kelp monitor form --without/],
  [["run", "--without", "3"], /--without .*"form".*"run"/],
  [["form", "--without", "three"], /--without: .*"three"/],
  [["form", "--without", "4"], /--without: .* 4.* 1, 2, 3/],
  [["form", "--without", "1"], /--without: .* 1, .*this monitor/],
  [["form", "--without", "2,3"], /--without: .* 2, 3 .*majority/],
])("%j is a usage error", async (args, problem) => {
  await writeConfig(...SERVERS);
  await writeFile(join(directory, "myid"), "1");
  const { err, exitCode } = await kelp(...args, "--config", config);
  expect({ exitCode, err }).toEqual({ exitCode: 2, err: expect.stringMatching(problem) });
  expect(existsSync(join(directory, "kelp"))).toBe(false);
});
