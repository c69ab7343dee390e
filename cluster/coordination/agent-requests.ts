/** Requests to host agents, which start and stop OSD processes (see ../message/agent.ts). */
import type { Keyring } from "../auth/keyring.ts";
import { isClusterError } from "../base/error.ts";
import { peerName } from "../base/ids.ts";
import { type AgentMessage, agentRegistry } from "../message/agent.ts";
import { createClientMessenger } from "./client-messenger.ts";
import type { RegisteredDaemon } from "./registration.ts";

/** A starting OSD needs time to load its store and catch up on maps. */
export const AGENT_TIMEOUT_MS = 60_000;

export interface AgentEndpoint {
  readonly keyring: Keyring;
  /** The UUID in the agent's registration. */
  readonly uuid: string;
  readonly address: string;
}

export const agentName = (uuid: string) => peerName(`agent.${uuid}`);

/** Returns undefined if the agent is unreachable or does not respond in time. */
export async function requestAgent(
  { keyring, uuid, address }: AgentEndpoint,
  message: AgentMessage,
  timeoutMs: number,
): Promise<AgentMessage | undefined> {
  const messenger = createClientMessenger<AgentMessage>(keyring, {
    registry: agentRegistry,
    handler: {
      receive: () => {},
      handleRequest: async () => ({ message: { type: "agentError", message: "not an agent" } }),
    },
  });
  const agent = agentName(uuid);
  try {
    messenger.route(agent, address);
    return (await messenger.request(agent, { message }, { timeoutMs })).message;
  } catch (error) {
    if (isClusterError(error)) return undefined;
    throw error;
  } finally {
    await messenger.close(0);
  }
}

/** Finds the agent for a host. A sole agent also handles hosts that it has not registered. */
export function selectAgent(
  host: string | undefined,
  agents: ReadonlyMap<string, RegisteredDaemon>,
): RegisteredDaemon | undefined {
  const all = [...agents.values()];
  const isSoleAgent = new Set(all.map(({ uuid }) => uuid)).size === 1;
  return agents.get(host ?? "") ?? (isSoleAgent ? all[0] : undefined);
}
