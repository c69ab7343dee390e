/**
 * Creates OSDs for hosts. The caller, which has the cluster key, chooses the store's UUID, and the
 * controller the ID, so a host cannot obtain the credential of an existing OSD (invariant N5).
 */
import { ClusterError } from "../base/error.ts";
import { type OsdId, osdId } from "../base/ids.ts";
import type { OsdInfo } from "../map/osd-info.ts";
import type { OsdMap } from "../map/osd-map.ts";
import type { AgentMessage } from "../message/agent.ts";
import type { Command } from "../message/command.ts";
import { parseAddress } from "../net/address.ts";
import { randomUuid } from "../runtime/machine.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { ensurePath } from "../zookeeper/recipe/ensure-path.ts";
import { AGENT_TIMEOUT_MS, type AgentEndpoint, requestAgent } from "./agent-requests.ts";
import { type ControllerAccess, withControllerClient } from "./client-messenger.ts";
import { CredentialStore, type SharedRole } from "./credential-store.ts";
import {
  createHost,
  type HostRecord,
  type HostRole,
  readHostTotals,
  readJoinedHosts,
} from "./host-store.ts";
import { requireNoRotation } from "./key-rotation.ts";
import { readLatestMap } from "./map-reader.ts";
import { HOSTS_PATH } from "./paths.ts";

export interface EnrolledOsd {
  readonly osd: OsdId;
  readonly uuid: string;
  /** The contents of the credential file. */
  readonly credential: string;
}

/** An OSD that has never booted has no host in the map, and is recognized by its UUID. */
export function findHostOsds(map: OsdMap, name: string, host?: HostRecord): Map<OsdId, OsdInfo> {
  const isOwn = (info: OsdInfo): boolean =>
    info.host === "" ? host?.stores.includes(info.uuid) === true : info.host === name;
  return new Map([...map.osds].filter(([, info]) => isOwn(info)));
}

/**
 * Returns a host's record. A disaster recovery loses the record of a host that joined after the
 * snapshot, so a missing one is rebuilt from the host's OSDs in the map, with `defaultRoles`.
 */
export async function findOrRestoreHost(
  client: ZooKeeperClient,
  name: string,
  defaultRoles: readonly HostRole[],
): Promise<HostRecord | undefined> {
  await ensurePath(client, HOSTS_PATH);
  for (;;) {
    const totals = await readHostTotals(client);
    const hosts = await readJoinedHosts(client);
    if (hosts.has(name)) return hosts.get(name);
    const osds = [...findHostOsds(await readLatestMap(client), name).values()];
    const [address] = osds.flatMap((osd) => (osd.address ? parseAddress(osd.address).host : []));
    if (!address || [...hosts.values()].some((host) => host.address === address)) return undefined;
    const fields = { address, roles: defaultRoles, secretHash: "", stores: [], isLeaving: false };
    await createHost(client, name, fields, totals);
  }
}

/** Returns the command's JSON result. Throws REMOTE_FAILED if the controller rejects it. */
export async function executeCommand(access: ControllerAccess, author: string, command: Command) {
  const response = await withControllerClient(access, (controller) =>
    controller.request({ type: "command", requestId: randomUuid(access.machine), author, command }),
  );
  if (response.type === "commandDone") return response.json;
  const reason = response.type === "rejected" ? response.message : response.type;
  throw new ClusterError("REMOTE_FAILED", reason);
}

/** Creates or replaces the credential ROLE.ID. Only daemons that serve clients over TLS get `hosts`. */
export function issueDaemonCredential(
  access: ControllerAccess,
  role: SharedRole,
  id: string,
  hosts: readonly string[] = [],
): Promise<string> {
  const servesTls = role === "gateway" || role === "nbd";
  return new CredentialStore(access).issue(`${role}.${id}`, role, servesTls ? hosts : []);
}

/** Returns the ID in the result of the command `osdNew`. */
export function parseNewOsdId(json: string | undefined): OsdId {
  return osdId(JSON.parse(json ?? "{}").osd);
}

/** A second call with the same UUID returns the same ID and replaces the credential. */
export async function enrollOsd(
  access: ControllerAccess,
  host: string,
  uuid: string,
): Promise<EnrolledOsd> {
  await requireNoRotation(access, "add an OSD");
  const osd = parseNewOsdId(await executeCommand(access, host, { type: "osdNew", uuid }));
  return { osd, uuid, credential: await issueDaemonCredential(access, "osd", `${osd}`) };
}

/** Returns the agent's response, or undefined if it does not respond. */
export async function addDisk(
  access: ControllerAccess,
  agent: AgentEndpoint,
  {
    host,
    ...disks
  }: { readonly host: string; readonly disk: string; readonly metadataDisk?: string | undefined },
): Promise<AgentMessage | undefined> {
  const check = await requestAgent(agent, { type: "checkDisk", ...disks }, AGENT_TIMEOUT_MS);
  if (check?.type !== "agentDone") return check;
  const enrolled = await enrollOsd(access, host, randomUuid(access.machine));
  const response = await requestAgent(
    agent,
    { type: "addDisk", ...disks, ...enrolled },
    AGENT_TIMEOUT_MS,
  );
  if (response?.type === "agentDone") return response;
  const reason = response?.type === "agentError" ? response.message : "the agent did not respond";
  const advice = `if osd.${enrolled.osd} stays down, remove it with kelp disk rm ${enrolled.osd} --no-drain`;
  return { type: "agentError", message: `${reason}; ${advice}` };
}
