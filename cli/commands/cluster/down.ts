/** `kelp down`: stops the cluster that `kelp up` started, or the daemons of a joined host. */
import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "@commander-js/extra-typings";
import { findServicePid, SERVICE_STOP_TIMEOUT_MS } from "../../../agent/host/service.ts";
import {
  DEFAULT_DIRECTORY,
  DIRECTORY_VARIABLE,
  findHostOwner,
  findLayout,
  resolveDirectory,
  withDirectoryErrors,
} from "../../../agent/layout/data-directory.ts";
import { findRunningAgent } from "../../../agent/local/prepare-directory.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { runAgentCommand } from "../../../cluster/coordination/agent-requests.ts";
import { becomeUser } from "../../../cluster/kv/path-owner.ts";
import { subcommand } from "../../args/subcommand.ts";

/** How long to wait for the cluster to stop. Longer than every shutdown deadline. */
const STOP_TIMEOUT_MS = SERVICE_STOP_TIMEOUT_MS + 5_000;
const POLL_INTERVAL_MS = 20;

export function registerDown(program: Command): void {
  subcommand(program, "down", "stop the local cluster, keeping its data")
    .description(
      "Stop the local cluster that kelp up started, or the daemons of this host. Data is kept.",
    )
    .option(
      "--dir <path>",
      `data directory (default: $${DIRECTORY_VARIABLE} or ./${DEFAULT_DIRECTORY})`,
    )
    .action(async ({ dir }) => {
      const host = findLayout(dir);
      if (host?.layout.member) return await stopHost(host.directory, host.layout.member.name);
      const directory = resolveDirectory(dir);
      const agent = await findRunningAgent(directory);
      if (agent === undefined) {
        process.stdout.write(`no cluster is running in ${directory}\n`);
        return;
      }
      await runAgentCommand(agent, { type: "shutdown" }, STOP_TIMEOUT_MS);
      await waitForExit(agent.pid);
      process.stdout.write(`stopped the cluster in ${directory}; run kelp up to start it again\n`);
    });
}

async function stopHost(directory: string, name: string): Promise<void> {
  becomeUser(findHostOwner(directory)); // The PID file could name any process.
  const pid = await findServicePid(directory);
  if (pid !== undefined) {
    await withDirectoryErrors(`process ${pid}`, () => process.kill(pid, "SIGTERM"));
    await waitForExit(pid);
  }
  process.stdout.write(`the daemons of ${name} are stopped; start them with kelp agent\n`);
}

async function waitForExit(pid: number): Promise<void> {
  for (let leftMs = STOP_TIMEOUT_MS; isAlive(pid); leftMs -= POLL_INTERVAL_MS) {
    if (leftMs <= 0)
      throw new OperationError("FAILED", `timed out waiting for process ${pid} to exit`);
    await delay(POLL_INTERVAL_MS);
  }
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}
