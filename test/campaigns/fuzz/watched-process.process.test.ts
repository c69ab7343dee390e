import { expect, test } from "vitest";
import { startWatched } from "./watched-process.ts";

const SPIN = "const start = process.cpuUsage(); while (process.cpuUsage(start).user < 5e5);";
const WAIT = "Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400)";

test.each([
  ["reports an exit", "process.exit(70)", [/exited with code 70/]],
  ["reports a stall", SPIN, [/stalled for \d+ ms/]],
  ["does not count time off the CPU as a stall", WAIT, []],
])("%s", async (_, code, expected) => {
  const failures: string[] = [];
  const script = `process.once("message", () => { ${code} }); console.log("ready")`;
  const watched = await startWatched(["--eval", script], {
    onFailure: (reason) => failures.push(reason),
    onLog: (line) => failures.push(line),
  });
  await watched.stop();
  expect(failures).toEqual(expected.map((pattern) => expect.stringMatching(pattern)));
});
