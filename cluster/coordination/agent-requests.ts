/** Requests to host agents, which start and stop OSD processes (see ../message/agent.ts). */
import type { Keyring } from "../auth/keyring.ts";
import { isClusterError } from "../base/error.ts";
import { type OsdId, osdId, peerName } from "../base/ids.ts";
import { OperationError } from "../base/operation-error.ts";
import { type AgentDone, type AgentMessage, agentRegistry } from "../message/agent.ts";
import { formatAddress } from "../net/address.ts";
import type { TransportHandler } from "../net/transport.ts";
import type { Machine } from "../runtime/machine.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { createClientMessenger } from "./client-messenger.ts";
import { AGENT_PORT, readJoinedHosts } from "./host-store.ts";
import { readRegistrations } from "./registration.ts";

/** A starting OSD needs time to load its store and catch up on maps. */
export const AGENT_TIMEOUT_MS = 60_000;
const PROBE_TIMEOUT_MS = 5_000;
const QUERY_TIMEOUT_MS = 10_000;

export interface AgentLocation {
  /** The UUID in the agent's registration. */
  readonly uuid: string;
  readonly address: string;
}

export interface AgentAccess {
  readonly keyring: Keyring;
  readonly machine: Machine;
}

export type AgentEndpoint = AgentLocation & AgentAccess;

export const agentName = (uuid: string) => peerName(`agent.${uuid}`);

/** Opens connections to agents on demand, and reuses them until `close` is called. */
export function connectAgents({ keyring, machine }: AgentAccess) {
  const handler: TransportHandler<AgentMessage> = {
    receive: () => {},
    handleRequest: async () => ({ message: { type: "agentError", message: "not an agent" } }),
  };
  const messenger = createClientMessenger(keyring, { registry: agentRegistry, handler }, machine);
  return {
    async request({ uuid, address }: AgentLocation, message: AgentMessage, timeoutMs: number) {
      messenger.route(agentName(uuid), address);
      return (await messenger.request(agentName(uuid), { message }, { timeoutMs })).message;
    },
    canConnect: ({ uuid, address }: AgentLocation) =>
      messenger.canConnect(agentName(uuid), address, PROBE_TIMEOUT_MS),
    close: () => messenger.close(0),
  };
}

/** Returns undefined if the agent is unreachable or does not respond in time. */
export async function requestAgent(
  agent: AgentEndpoint,
  message: AgentMessage,
  timeoutMs = AGENT_TIMEOUT_MS,
): Promise<AgentMessage | undefined> {
  const { request, close } = connectAgents(agent);
  try {
    return await request(agent, message, timeoutMs);
  } catch (error) {
    if (isClusterError(error)) return undefined;
    throw error;
  } finally {
    await close();
  }
}

/** Whether the agent authenticates under its name at the address. */
export function isAgentAt(agent: AgentEndpoint): Promise<boolean> {
  const { canConnect, close } = connectAgents(agent);
  return canConnect(agent).finally(close);
}

/** Returns the OSDs that the agent keeps running, or none if it does not respond. */
export async function listAgentOsds(agent: AgentEndpoint): Promise<OsdId[]> {
  const response = await requestAgent(agent, { type: "queryDaemons" }, QUERY_TIMEOUT_MS);
  const names = response?.type === "daemons" ? response.daemons.map(({ name }) => name) : [];
  return names.flatMap((name) =>
    /^osd\.\d{1,5}$/.test(name) ? [osdId(Number(name.slice("osd.".length)))] : [],
  );
}

/**
 * Returns the agents by host name. A joined host is included even while its agent is down, because
 * an agent without the cluster key cannot register.
 */
export async function readAgents(client: ZooKeeperClient): Promise<Map<string, AgentLocation>> {
  const agents = new Map<string, AgentLocation>(await readRegistrations(client, "agent"));
  for (const [name, { address }] of await readJoinedHosts(client)) {
    agents.set(name, { uuid: name, address: formatAddress(address, AGENT_PORT) });
  }
  return agents;
}

/** Finds the agent for a host. A sole agent also handles hosts that it has not registered. */
export function selectAgent(
  host: string | undefined,
  agents: ReadonlyMap<string, AgentLocation>,
): AgentLocation | undefined {
  const all = [...agents.values()];
  const isSoleAgent = new Set(all.map(({ uuid }) => uuid)).size === 1;
  return agents.get(host ?? "") ?? (isSoleAgent ? all[0] : undefined);
}

/** Throws OperationError if the agent rejects the command or does not respond. */
export async function runAgentCommand(
  endpoint: AgentEndpoint,
  message: AgentMessage,
  timeoutMs = AGENT_TIMEOUT_MS,
): Promise<AgentDone> {
  return requireDone(await requestAgent(endpoint, message, timeoutMs), endpoint);
}

export function requireDone(
  response: AgentMessage | undefined,
  endpoint: AgentLocation,
): AgentDone {
  if (response?.type === "agentDone") return response;
  throw agentFailure(response, endpoint);
}

/** Returns the error for a response other than the expected one. */
export function agentFailure(response: AgentMessage | undefined, endpoint: AgentLocation): Error {
  if (response?.type === "agentError") return new OperationError("REJECTED", response.message);
  return new OperationError(
    "TIMEOUT",
    `no response from the agent at ${endpoint.address}; check that kelp up or kelp agent is running`,
  );
}
