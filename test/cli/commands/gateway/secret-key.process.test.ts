import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { shellQuote } from "../../../../cluster/base/format.ts";
import { compiledPath } from "../../../harness/kelp-script.ts";

const run = promisify(execFile);
const SCRIPT = `import(process.argv[1]).then(({ readSecret }) =>
  console.log(JSON.stringify([readSecret("literal"), readSecret("-")])))`;
const ARGS = ["--eval", SCRIPT, compiledPath("cli/args/map-file.js")];

test("a secret key of - is read from a pipe", async () => {
  const result = run(process.execPath, ARGS);
  result.child.stdin?.end("piped\n");
  expect(await result).toEqual({ stdout: '["literal","piped"]\n', stderr: "" });
});

test("a terminal gets a prompt, and does not echo the line that is typed", async () => {
  const command = [process.execPath, ...ARGS].map((word) => shellQuote(word)).join(" ");
  const result = run("script", ["--quiet", "--return", "--command", command, "/dev/null"]);
  result.child.stdout?.once("data", () => result.child.stdin?.write("typed\n"));
  expect((await result).stdout).toBe('Secret key: \r\n["literal","typed"]\r\n');
});
