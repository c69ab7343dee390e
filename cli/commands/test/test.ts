/** `kelp test`: an S3 server in memory for the tests of other programs. */
import type { Command } from "@commander-js/extra-typings";
import { declareTest } from "./flags.ts";

export function registerTest(program: Command): void {
  declareTest(program).action(async (command, flags) => {
    const { runTest } = await import("./session.ts");
    process.exitCode = await runTest(command, flags);
  });
}
