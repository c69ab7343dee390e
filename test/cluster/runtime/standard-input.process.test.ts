import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";

const SCRIPT = `
import process from "node:process";
import { readToEnd, STANDARD_INPUT } from "./cluster/runtime/standard-input.ts";
process.stderr.write("reading");
process.stdout.write(readToEnd(STANDARD_INPUT));`;

test("waits for a slow writer after node:process has been imported", async () => {
  const child = spawn(process.execPath, ["--input-type=module", "--eval", SCRIPT]);
  const output = text(child.stdout);
  await once(child.stderr, "data");
  child.stdin.write("first ");
  await sleep(200);
  child.stdin.end("second");
  expect(await output).toBe("first second");
});
