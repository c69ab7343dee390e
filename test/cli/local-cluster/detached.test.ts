import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { startDetached } from "../../../cli/local-cluster/detached.ts";

let directory: string;
let told: string[];
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-detached-"));
  told = [];
});
afterEach(async () => {
  await rm(directory, { recursive: true });
});

function start(script: string) {
  const log = join(directory, "new", "up.log");
  const tell = (text: string) => told.push(text);
  return startDetached({ command: [process.execPath, "-e", script], log, tell });
}

test("what the process says is told until it is ready, and then it goes on alone", async () => {
  const script = `
    process.send({ type: "told", text: "starts" });
    process.send({ type: "ready", ready: { dir: process.pid } });
    process.on("disconnect", () => setTimeout(() => {}, 60_000));`;
  const pid = Number((await start(script)).dir);
  expect(told).toEqual(["starts"]);
  expect(process.kill(pid, 0)).toBe(true);
  process.kill(pid, "SIGKILL");
});

test("where the process ends instead, it fails as that did, and says what was not told yet", async () => {
  const script = `
    process.send({ type: "told", text: "starts" });
    console.error("kelp: starts\\nkelp: no room\\n  make some");
    process.disconnect();
    process.exitCode = 3;`;
  await start(script).catch(() => {});
  await expect(start(script)).rejects.toMatchObject({
    exitCode: 3,
    message: "no room\n  make some",
  });
});

test("one that somebody ends in order before it is ready has failed, too", async () => {
  const ended = { exitCode: 1, message: "it ended before it was ready" };
  await expect(start("process.disconnect()")).rejects.toMatchObject(ended);
});

test("a directory that cannot be made is told as what it is", async () => {
  const file = join(directory, "thesis.txt");
  await writeFile(file, "all of it");
  const options = {
    command: [process.execPath],
    log: join(file, "up.log"),
    tell: () => {},
  } as const;
  await expect(startDetached(options)).rejects.toMatchObject({ exitCode: 1 });
});
