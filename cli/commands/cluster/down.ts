/** `kelp down`: stops the cluster that `kelp up` started, or the daemons of a joined host. */
import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "@commander-js/extra-typings";
import { requireOkToStop } from "../../../admin/cluster/hosts.ts";
import { findServicePid, SERVICE_STOP_TIMEOUT_MS } from "../../../agent/host/service.ts";
import {
  DEFAULT_DIRECTORY,
  DIRECTORY_VARIABLE,
  findHostOwner,
  findLayout,
  resolveDirectory,
  withDirectoryErrors,
} from "../../../agent/layout/data-directory.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { findRunningAgent } from "../../../agent/local/prepare-directory.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { isOperationError, OperationError } from "../../../cluster/base/operation-error.ts";
import { runAgentCommand } from "../../../cluster/coordination/agent-requests.ts";
import { becomeUser } from "../../../cluster/kv/path-owner.ts";
import { withDeadline } from "../../../cluster/runtime/real-clock.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { withContextOn } from "../../connect/controller.ts";
import { resolveCluster, withSession } from "../../connect/coordinator.ts";

/** How long to wait for the cluster to stop. Longer than every shutdown deadline. */
const STOP_TIMEOUT_MS = SERVICE_STOP_TIMEOUT_MS + 5_000;
/** Applies to connecting, and again to the check of whether the cluster can spare the host. */
const CHECK_TIMEOUT_MS = 5_000;
const POLL_INTERVAL_MS = 20;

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

/** Returns a warning unless the cluster shows that it can spare the host (invariant S23). */
async function findStopRisk(dir: string, name: string): Promise<string | undefined> {
  try {
    const { coordinator, keyFile } = resolveCluster({ dir });
    const access = { coordinator, keyring: await openKeyring(keyFile) };
    await withSession({ ...access, waitMs: CHECK_TIMEOUT_MS }, (client) =>
      withContextOn({ ...access, client }, { timeout: CHECK_TIMEOUT_MS }, async (context) => {
        const check = requireOkToStop(context, name).then(() => true);
        if (!(await withDeadline(check, CHECK_TIMEOUT_MS))) throw new Error("it does not respond");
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

export async function stopService(directory: string): Promise<void> {
  becomeUser(findHostOwner(directory)); // The PID file could name any process.
  const pid = await findServicePid(directory);
  if (pid !== undefined) {
    await withDirectoryErrors(`process ${pid}`, () => process.kill(pid, "SIGTERM"));
    await waitForExit(pid);
  }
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
