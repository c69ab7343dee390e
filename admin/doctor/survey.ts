/**
 * Collects measurements from the host agents, without the coordinator or the controller.
 *
 * All hosts first report on themselves, and then connect to the ports that the others reported.
 * Hosts are asked in parallel, so dead or hung ones add one timeout in total.
 */

import {
  type AgentAccess,
  type AgentLocation,
  agentFailure,
  connectAgents,
} from "../../cluster/coordination/agent-requests.ts";
import type { DiskExposure } from "../../cluster/message/disk.ts";
import {
  type CredentialSample,
  type HostReport,
  MAX_PORT_PROBES,
} from "../../cluster/message/doctor.ts";
import type { HealthReport } from "../../cluster/message/query.ts";
import { formatAddress, parseAddress } from "../../cluster/net/address.ts";
import { type Attempt, type EndpointSample, STEP_TIMEOUT_MS } from "../cluster/probes.ts";
import type { ProtectionView } from "../view/protection.ts";

/** Longer than the timeouts of an agent's own probes. */
export const REQUEST_TIMEOUT_MS = 2 * STEP_TIMEOUT_MS;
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
  /** The host's wall clock minus this machine's, and the largest possible measurement error. */
  clock?: { readonly offsetMs: number; readonly errorMs: number };
  report?: HostReport;
  /** Read by the command itself, if the agent of its own host is down. */
  credentials?: readonly CredentialSample[];
  /**
   * The outcomes of this host's connection attempts, by address: "open", an error, or undefined if
   * there is no result.
   */
  readonly ports: Map<string, string | undefined>;
}

interface ClusterSurvey {
  readonly health: Attempt<HealthReport>;
  /** "external" if the coordinator is Apache ZooKeeper. */
  readonly snapshots: Attempt<"on" | "off" | "external">;
  readonly reminders: Attempt<readonly Record<"code" | "text" | "command", string>[]>;
  readonly protection: ProtectionView;
  readonly endpoint: Attempt<EndpointSample | undefined>;
}

export interface Survey {
  readonly cluster: Attempt<ClusterSurvey>;
  readonly hosts: readonly HostSurvey[];
  readonly exposures?: Attempt<{ host: string; disks: readonly DiskExposure[] | undefined }[]>;
  /** Set if `hosts` may be incomplete. */
  readonly hostListError?: string | undefined;
}

export function addressOn({ address }: AgentLocation, port: number): string {
  return formatAddress(parseAddress(address).host, port);
}

/** Without a report, only the address of the host's agent is known. */
function listProbedAddresses(host: HostSurvey): string[] {
  if (host.report === undefined) return [host.address];
  return host.report.listeners.map(({ port }) => addressOn(host, port));
}

/** A host that fails to report gets an `error`, and does not fail the survey. */
export async function surveyHosts(
  access: AgentAccess,
  agents: readonly NamedAgent[],
): Promise<HostSurvey[]> {
  const { request, close } = connectAgents(access);
  const { clock } = access.machine;
  const hosts = agents.map((agent): HostSurvey => ({ ...agent, ports: new Map() }));
  const inspect = async (host: HostSurvey): Promise<void> => {
    // Measure the clock twice and keep the second result, because the first includes the handshake.
    for (let round = 0; round < 2; round++) {
      const sentMs = clock.nowMs();
      const response = await request(host, { type: "queryClock" }, STEP_TIMEOUT_MS);
      if (response.type !== "hostClock") throw agentFailure(response, host);
      const errorMs = (clock.nowMs() - sentMs) / 2;
      host.clock = { offsetMs: response.wallMs + errorMs - clock.wallMs(), errorMs };
    }
    const response = await request(host, { type: "inspectHost" }, REQUEST_TIMEOUT_MS);
    if (response.type !== "hostReport") throw agentFailure(response, host);
    host.report = response.report;
  };
  const probe = async (host: HostSurvey, index: number): Promise<void> => {
    if (host.report === undefined) return;
    const peers = [...hosts.slice(index), ...hosts.slice(0, index)].slice(0, MAX_PROBED_HOSTS);
    const all = peers.flatMap(listProbedAddresses);
    const message = { type: "probePorts", addresses: all.slice(0, MAX_PORT_PROBES) } as const;
    const response = await request(host, message, REQUEST_TIMEOUT_MS).catch(() => undefined);
    const outcomes = response?.type === "portOutcomes" ? response.outcomes : [];
    // Addresses beyond MAX_PORT_PROBES were not sent, and so get no result.
    for (const [at, address] of all.entries()) host.ports.set(address, outcomes[at]);
  };
  try {
    const inspections = hosts.map((host) =>
      inspect(host).catch((error: Error) => {
        host.error = error.message;
      }),
    );
    await Promise.all(inspections);
    await Promise.all(hosts.map(probe));
    return hosts;
  } finally {
    await close();
  }
}
