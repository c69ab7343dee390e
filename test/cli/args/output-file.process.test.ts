import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { writeOutputFile } from "../../../cli/args/output-file.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

test("does not replace a pipe or a device", async () => {
  const path = join(temporaryDirectory(), "pipe");
  execFileSync("mkfifo", [path]);
  await expectRejection(writeOutputFile(path, [Buffer.from("a")]), "INVALID", path);
  expect(statSync(path).isFIFO()).toBe(true);
});

test("leaves no partial file after an interrupt", async () => {
  const directory = temporaryDirectory();
  const script = `
    import { writeOutputFile } from "${pathToFileURL(compiledPath("cli/args/output-file.js"))}";
    await writeOutputFile("out", (async function* () {
      yield Buffer.from("secret");
      console.log("writing");
      await new Promise((resolve) => setTimeout(resolve, 60_000));
    })());`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", script], { cwd: directory });
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child.stdout, "data");
  expect(readdirSync(directory)).toHaveLength(1);
  child.kill("SIGINT");
  expect(await once(child, "exit")).toEqual([null, "SIGINT"]);
  expect(readdirSync(directory)).toEqual([]);
});
