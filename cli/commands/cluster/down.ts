/** `kelp down`: stops the cluster that `kelp up` started, or the daemons of a joined host. */
import type { Command } from "@commander-js/extra-typings";
import { requireOkToStop } from "../../../admin/cluster/hosts.ts";
import { findServicePid } from "../../../agent/host/service.ts";
import {
  DEFAULT_DIRECTORY,
  DIRECTORY_VARIABLE,
  findLayout,
  resolveDirectory,
} from "../../../agent/layout/data-directory.ts";
import { openKeyringAt } from "../../../agent/layout/keyring.ts";
import { findRunningAgent } from "../../../agent/local/prepare-directory.ts";
import { withDeadline } from "../../../cluster/base/clock.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { isOperationError, OperationError } from "../../../cluster/base/operation-error.ts";
import { runAgentCommand } from "../../../cluster/coordination/agent-requests.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { withContextOn } from "../../connect/controller.ts";
import { resolveCluster, withSession } from "../../connect/coordinator.ts";
import { STOP_TIMEOUT_MS, stopService, waitForExit } from "../../connect/detached.ts";

/** Applies to connecting, and again to the check of whether the cluster can spare the host. */
const CHECK_TIMEOUT_MS = 5_000;

export function registerDown(program: Command): void {
  addConfirmOption(subcommand(program, "down", "stop the local cluster, keeping its data"))
    .description(
      "Stop the local cluster that kelp up started, or the daemons of this host. Data is kept. " +
        "Asks first unless the cluster can spare the host.",
    )
    .option(
      "--dir <path>",
      `data directory (default: $${DIRECTORY_VARIABLE} or ./${DEFAULT_DIRECTORY})`,
    )
    .action(async ({ dir, yes }) => {
      const host = findLayout(dir);
      if (host?.layout.member) return await stopHost(host.directory, host.layout.member.name, yes);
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

/** Returns a warning unless the cluster shows that it can spare the host (invariant N23). */
async function findStopRisk(dir: string, name: string): Promise<string | undefined> {
  try {
    const location = resolveCluster({ dir });
    const { coordinator } = location;
    const access = { coordinator, keyring: await openKeyringAt(location) };
    await withSession({ ...access, waitMs: CHECK_TIMEOUT_MS }, (client) =>
      withContextOn({ ...access, client }, { timeout: CHECK_TIMEOUT_MS }, async (context) => {
        const check = requireOkToStop(context, name).then(() => true);
        if (!(await withDeadline(check, CHECK_TIMEOUT_MS, realClock)))
          throw new Error("it does not respond");
      }),
    );
    return undefined;
  } catch (error) {
    const [reason] = messageOf(error).split("\n");
    const verdict = isOperationError(error, "REJECTED")
      ? `clients may lose service if ${name} stops`
      : `cannot tell whether the cluster can spare ${name}`;
    return `${verdict}: ${reason}`;
  }
}

async function stopHost(directory: string, name: string, isConfirmed = false): Promise<void> {
  if (!isConfirmed && (await findServicePid(directory))) {
    const risk = await findStopRisk(directory, name);
    if (risk !== undefined) throw new OperationError("UNCONFIRMED", risk);
  }
  await stopService(directory);
  process.stdout.write(`the daemons of ${name} are stopped; start them with kelp agent\n`);
}
