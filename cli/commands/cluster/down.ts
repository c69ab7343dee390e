/** `kelp down`: ends what `kelp up` started. */
import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "commander";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { orderAgent, runningAgent } from "../../local-cluster/agent-client.ts";
import { DIRECTORY, DIRECTORY_VARIABLE, directoryOf } from "../../local-cluster/data-directory.ts";

/** Longer than daemons may take to close. */
const END_MS_MAX = 45_000;
const LOOK_MS = 20;

export function registerDown(program: Command): void {
  program
    .command("down")
    .summary("end the cluster that kelp up started on this machine")
    .description("Ends the cluster that kelp up started on this machine. All data stays.")
    .option("--dir <path>", `where it is (${DIRECTORY_VARIABLE}, or ./${DIRECTORY})`)
    .action(async ({ dir }: { readonly dir?: string }) => {
      const directory = directoryOf(dir);
      const agent = await runningAgent(directory);
      if (agent === undefined) {
        process.stdout.write(`no cluster runs in ${directory}\n`);
        return;
      }
      await orderAgent(agent, { type: "endAll" }, END_MS_MAX);
      await untilGone(agent.pid);
      process.stdout.write(
        `the cluster in ${directory} has ended; kelp up goes on with its data\n`,
      );
    });
}

async function untilGone(pid: number): Promise<void> {
  for (let leftMs = END_MS_MAX; isThere(pid); leftMs -= LOOK_MS) {
    if (leftMs <= 0) throw new CommandError(EXIT_CODE.failure, `process ${pid} does not end`);
    await delay(LOOK_MS);
  }
}

function isThere(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
