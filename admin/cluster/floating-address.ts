/**
 * Checks a floating address before it is set, and finds the host that holds it.
 *
 * A *floating address* is a virtual IP address, written IP/PREFIX, that fails over between hosts.
 * The *candidates* are the hosts that may hold it: those with the monitor and gateway roles.
 */
import { sanitize } from "../../cluster/base/format.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import { type AgentEndpoint, requestAgent } from "../../cluster/coordination/agent-requests.ts";
import { ipOf } from "../../cluster/coordination/endpoint.ts";
import {
  describeCandidates,
  selectCandidates,
} from "../../cluster/coordination/floating-address.ts";
import { AGENT_PORT, readJoinedHosts } from "../../cluster/coordination/host-store.ts";
import { ADDRESS_PATH } from "../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../cluster/coordination/read-many.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import type { Session } from "../core/context.ts";

const CHECK_TIMEOUT_MS = 15_000;

/** Throws unless the address is unused and every candidate could hold it. */
export async function checkFloatingAddress({ client, keyring, machine }: Session, address: string) {
  const refuse = (problem: string, hint: string) =>
    errorWithHint("REJECTED", `cannot use ${address}: ${problem}`, hint);
  const hosts = await readJoinedHosts(client);
  const [owner] = [...hosts].find(([, host]) => host.address === ipOf(address)) ?? [];
  if (owner !== undefined)
    throw refuse(`it is already in use by ${owner}`, "Choose an unused address of its subnet.");
  const candidates = selectCandidates(hosts);
  if (candidates.size === 0) {
    const hint = "A floating address needs kelp bootstrap. On Kubernetes, use a Service.";
    throw refuse("no joined host has the monitor and gateway roles", hint);
  }
  const checks = Array.from(candidates, async ([uuid, host]) => {
    const agent = { keyring, machine, uuid, address: formatAddress(host.address, AGENT_PORT) };
    return { host: uuid, problem: await whyCannotHold(agent, address) };
  });
  const hostsByProblem = new Map<string, string[]>();
  for (const { host, problem } of await Promise.all(checks)) {
    if (problem === undefined) continue;
    hostsByProblem.set(problem, [...(hostsByProblem.get(problem) ?? []), host]);
  }
  const problems = [...hostsByProblem].map(
    ([problem, names]) => `${names.join(", ")}: ${sanitize(problem)}`,
  );
  if (problems.length > 0) throw refuse(problems.join("; "), "Nothing was changed.");
}

async function whyCannotHold(agent: AgentEndpoint, address: string): Promise<string | undefined> {
  const response = await requestAgent(agent, { type: "checkAddress", address }, CHECK_TIMEOUT_MS);
  if (response?.type === "agentDone") return undefined;
  return response?.type === "agentError" ? response.message : "the agent is down";
}

/** Returns the status of each candidate, or undefined if no floating address is set. */
export async function readCandidates(
  { client }: Pick<Session, "client">,
  address: string | undefined,
) {
  if (address === undefined) return undefined;
  const hosts = await readJoinedHosts(client);
  const candidates = describeCandidates(address, hosts, await readChildNodes(client, ADDRESS_PATH));
  return candidates.map((each) => ({ ...each, isHolder: each.held.includes(address) }));
}
