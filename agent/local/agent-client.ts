/** Client for the agents of hosts and of `kelp up` (see cluster/message/agent.ts). */

import { errorWithHint, type OperationError } from "../../cluster/base/operation-error.ts";
import { type AgentEndpoint, requestAgent } from "../../cluster/coordination/agent-requests.ts";
import { readLayout } from "../layout/data-directory.ts";
import { openKeyring } from "../layout/keyring.ts";
import { addressOf, keyPath } from "../layout/layout.ts";
import { isDirectoryLocked } from "../layout/lock.ts";
import { isPortFree } from "./free-ports.ts";

/** Timeout for probing the local agent. If it expires, another program probably has the port. */
const LOCAL_TIMEOUT_MS = 2_000;

export interface RunningAgent extends AgentEndpoint {
  readonly pid: number;
}

/**
 * Returns undefined if no cluster is running in the directory. Throws if the directory is locked
 * but its agent does not respond.
 */
export async function findRunningAgent(directory: string): Promise<RunningAgent | undefined> {
  const layout = readLayout(directory);
  if (layout === undefined) return undefined;
  const { agent: port = 0 } = layout.ports;
  if (!(await isPortFree(port))) {
    const keyring = await openKeyring(keyPath(directory));
    const endpoint = { keyring, uuid: layout.id, address: addressOf(layout, "agent") };
    const response = await requestAgent(endpoint, { type: "queryAgent" }, LOCAL_TIMEOUT_MS);
    if (response?.type === "agent") return { ...endpoint, pid: response.pid };
  }
  if (await isDirectoryLocked(directory)) throw directoryBusyError(directory);
  return undefined;
}

export function directoryBusyError(directory: string): OperationError {
  const problem =
    `the cluster in ${directory} is in use by startCluster() or by a kelp up that ` +
    "is not responding";
  const hint =
    "If it is starting or stopping, try again shortly. If it was suspended with " +
    "Ctrl-Z, resume it with fg.";
  return errorWithHint("TIMEOUT", problem, hint);
}
