import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, expect, test } from "vitest";
import { startDetached } from "../../../cli/connect/detached.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);
let output: string[];
beforeEach(() => {
  output = [];
});

function start(script: string) {
  const log = join(directory, "new", "up.log");
  const notify = (text: string) => output.push(text);
  return startDetached({ command: [process.execPath, "-e", script], log, notify });
}

test("relays messages until the child is ready, then leaves it running", async () => {
  const script = `
    process.send({ type: "notice", text: "starting" });
    process.send({ type: "ready", ready: { dir: process.pid } });
    process.on("disconnect", () => setTimeout(() => {}, 60_000));`;
  const pid = Number((await start(script)).dir);
  expect(output).toEqual(["starting"]);
  expect(process.kill(pid, 0)).toBe(true);
  process.kill(pid, "SIGKILL");
});

test("fails with the child's exit code and any output not yet relayed", async () => {
  const script = `
    process.send({ type: "notice", text: "starting" });
    console.error("kelp: starting\\nkelp: disk full\\n  free some space");
    process.disconnect();
    process.exitCode = 3;`;
  await start(script).catch(() => {});
  await expect(start(script)).rejects.toMatchObject({
    code: "REJECTED",
    message: "disk full\n  free some space",
  });
});

test("a clean exit before readiness is a failure", async () => {
  const failure = { code: "FAILED", message: "the cluster exited before it was ready" };
  await expect(start("process.disconnect()")).rejects.toMatchObject(failure);
});

test("reports a directory that cannot be created", async () => {
  const file = join(directory, "thesis.txt");
  await writeFile(file, "content");
  const options = {
    command: [process.execPath],
    log: join(file, "up.log"),
    notify: () => {},
  } as const;
  await expect(startDetached(options)).rejects.toMatchObject({ code: "FAILED" });
});
