#!/usr/bin/env node
/**
 * Entry point of `kelp`. Errors become a message and an exit code here. It sets process.exitCode
 * instead of calling exit(), so that buffered output is flushed.
 */
import { fstatSync, writeFileSync } from "node:fs";
import { OperationError } from "../cluster/base/operation-error.ts";
import { RELEASE } from "../cluster/map/release.ts";
import { describeFailure } from "./args/errors.ts";
import { isInteractive, wrapHanging } from "./output/text.ts";
import { runProgram } from "./program.ts";

function fail(error: unknown): void {
  const { text, exitCode } = describeFailure(error, process.stderr.columns);
  process.stderr.write(text);
  process.exitCode = exitCode;
}

// A reader that closes the pipe early, like `head`, is not an error.
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  if (error.code === "EPIPE") return;
  throw new OperationError("FAILED", `cannot write standard output: ${error.message}`);
});

// Node ignores a short write to a redirected file, so a full disk could truncate it without an error.
// Without `bigint`, the status of a pipe stays in a buffer that makes Node's loader skip symlinks.
if (fstatSync(process.stdout.fd, { bigint: true }).isFile()) {
  process.stdout._write = (chunk, _encoding, done) => {
    try {
      writeFileSync(process.stdout.fd, chunk);
    } catch (error) {
      return done(error as Error);
    }
    done();
  };
}

// Ignore stderr errors: `kelp up` must still shut down cleanly after its terminal is closed.
process.stderr.on("error", () => {});

process.once("uncaughtException", (error) => {
  fail(error);
  process.exit();
});

/** Asks on the terminal. Ctrl-D counts as no. */
async function ask(consequence: string): Promise<boolean> {
  const { readAnswer } = await import("./args/prompt.ts");
  for (const line of `kelp: ${consequence}`.split("\n"))
    process.stderr.write(`${wrapHanging(line, process.stderr.columns || 80)}\n`);
  return /^y(?:es)?$/i.test((await readAnswer("Proceed? [y/N] ")) ?? "");
}

try {
  await runProgram(RELEASE, process.argv.slice(2), isInteractive() ? ask : undefined);
} catch (error) {
  fail(error);
}
