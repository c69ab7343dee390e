/**
 * Collects measurements from the host agents, without the coordinator or the controller.
 *
 * All hosts first report on themselves, and then connect to the ports that the others reported.
 * Hosts are asked in parallel, so dead or hung ones add one timeout in total.
 */
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { type AgentLocation, agentName } from "../../cluster/coordination/agent-requests.ts";
import { createClientMessenger } from "../../cluster/coordination/client-messenger.ts";
import type { MetricsTarget } from "../../cluster/coordination/metrics-targets.ts";
import { type AgentMessage, agentRegistry } from "../../cluster/message/agent.ts";
import {
  type CredentialSample,
  type HostReport,
  MAX_HOST_ITEMS,
  MAX_PORT_PROBES,
} from "../../cluster/message/doctor.ts";
import type { HealthReport } from "../../cluster/message/query.ts";
import { formatAddress, parseAddress } from "../../cluster/net/tcp.ts";
import {
  type Attempt,
  attempt,
  type ClockSample,
  compareClock,
  type EndpointSample,
  type ScrapedDaemon,
  STEP_TIMEOUT_MS,
  scrapeDaemons,
} from "./probes.ts";

/** Longer than the timeouts of an agent's own probes. */
const REQUEST_TIMEOUT_MS = 2 * STEP_TIMEOUT_MS;
/** Each host probes this many hosts, starting with itself. */
const MAX_PROBED_HOSTS = 32;
/** The name under which the agent of `kelp up` appears. */
export const LOCAL_HOST = "localhost";

export interface NamedAgent extends AgentLocation {
  readonly name: string;
}

export interface HostSurvey extends NamedAgent {
  /** The reason that there is no report. */
  error?: string | undefined;
  clock?: ClockSample;
  report?: HostReport;
  /** Read by the command itself, if the agent of its own host is down. */
  credentials?: readonly CredentialSample[];
  /** The outcomes of this host's connection attempts, by address. */
  readonly ports: Map<string, string | undefined>;
}

export interface SnapshotState {
  readonly pool: string;
  readonly intervalMs: number;
  readonly newestMs: number | undefined;
}

export interface ClusterSurvey {
  readonly health: Attempt<HealthReport>;
  /** "external" if the coordinator is Apache ZooKeeper. */
  readonly snapshots: Attempt<SnapshotState | "off" | "external">;
  readonly endpoint: Attempt<EndpointSample | undefined>;
}

export interface Survey {
  readonly cluster: Attempt<ClusterSurvey>;
  readonly hosts: readonly HostSurvey[];
  /** The daemons that no agent reported on, such as Kubernetes pods. */
  readonly daemons: readonly ScrapedDaemon[];
  /** Set if `hosts` may be incomplete. */
  readonly hostListError?: string | undefined;
}

/** Unlike `requestAgent`, this reuses connections and keeps the reason for a failure. */
export function connectAgents(keyring: Keyring) {
  const messenger = createClientMessenger<AgentMessage>(keyring, {
    registry: agentRegistry,
    handler: {
      receive: () => {},
      handleRequest: async () => ({ message: { type: "agentError", message: "not an agent" } }),
    },
  });
  async function request<Type extends AgentMessage["type"]>(
    { uuid, address }: AgentLocation,
    message: AgentMessage,
    type: Type,
    timeoutMs = REQUEST_TIMEOUT_MS,
  ) {
    messenger.route(agentName(uuid), address);
    const response = (await messenger.request(agentName(uuid), { message }, { timeoutMs })).message;
    if (response.type === type) return response as Extract<AgentMessage, { type: Type }>;
    throw new Error(response.type === "agentError" ? response.message : "unexpected response");
  }
  return { request, close: () => messenger.close(0) };
}

export function addressOn({ address }: AgentLocation, port: number): string {
  return formatAddress(parseAddress(address).host, port);
}

export async function surveyHosts(
  keyring: Keyring,
  agents: readonly NamedAgent[],
  targets: readonly MetricsTarget[] = [],
): Promise<Pick<Survey, "hosts" | "daemons">> {
  const { request, close } = connectAgents(keyring);
  const hosts = agents.map((agent): HostSurvey => ({ ...agent, ports: new Map() }));
  const unreported = new Set(targets);
  const inspect = async (host: HostSurvey): Promise<void> => {
    // The first round trip includes the handshake.
    for (let round = 0; round < 2; round++) {
      const sentMs = performance.now();
      const { wallMs } = await request(host, { type: "queryClock" }, "hostClock", STEP_TIMEOUT_MS);
      host.clock = compareClock(wallMs, sentMs);
    }
    const prefix = host.address.slice(0, host.address.lastIndexOf(":") + 1);
    const metrics = targets
      .filter(({ address }) => address.startsWith(prefix))
      .slice(0, MAX_HOST_ITEMS);
    host.report = (await request(host, { type: "inspectHost", metrics }, "hostReport")).report;
    for (const target of metrics) unreported.delete(target);
  };
  const probe = async (host: HostSurvey, index: number): Promise<void> => {
    if (host.report === undefined) return;
    const all = [...hosts.slice(index), ...hosts.slice(0, index)]
      .slice(0, MAX_PROBED_HOSTS)
      .flatMap(
        (peer) => peer.report?.listeners.map(({ port }) => addressOn(peer, port)) ?? peer.address,
      );
    const message = { type: "probePorts", addresses: all.slice(0, MAX_PORT_PROBES) } as const;
    const { value } = await attempt(request(host, message, "portOutcomes"), REQUEST_TIMEOUT_MS);
    for (const [at, address] of all.entries()) host.ports.set(address, value?.outcomes[at]);
  };
  try {
    await Promise.all(
      hosts.map((host) => inspect(host).catch((error: Error) => (host.error = error.message))),
    );
    const [daemons] = await Promise.all([scrapeDaemons([...unreported]), ...hosts.map(probe)]);
    return { hosts, daemons };
  } finally {
    await close();
  }
}
