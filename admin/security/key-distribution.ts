/**
 * Brings the hosts and daemons to the stage of a key rotation that the session's keyring is at.
 * cluster-key.ts describes the stages.
 *
 * A *generation* is one cluster key, and a *stage ID* identifies the generations of a keyring. Each
 * host's agent reports its stage ID and a *request*: the key files that it needs, and a public key
 * to encrypt them for. A *fingerprint* is a hash of the whole request.
 */
import { Keyring } from "../../cluster/auth/keyring.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { errorWithHint, refusalError } from "../../cluster/base/operation-error.ts";
import {
  type AgentEndpoint,
  requestAgent,
  requireDone,
} from "../../cluster/coordination/agent-requests.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import { loadRevocations } from "../../cluster/coordination/credential-renewal.ts";
import { CredentialStore, readCredential } from "../../cluster/coordination/credential-store.ts";
import { type HostRole, readJoinedHosts } from "../../cluster/coordination/host-store.ts";
import { coordinatorNetwork, digestOf } from "../../cluster/coordination/identity.ts";
import {
  fingerprintOf,
  generationIdOf,
  sealKeyFiles,
  stageIdOf,
} from "../../cluster/coordination/key-rotation.ts";
import { readMonitors } from "../../cluster/coordination/monitor-list.ts";
import { probeMember } from "../../cluster/coordination/monitor-probe.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../cluster/coordination/read-many.ts";
import { DAEMON_PATHS } from "../../cluster/coordination/registration.ts";
import {
  type AgentMessage,
  CLUSTER_KEY_FILE,
  type HostKeyFiles,
  type KeyNeeds,
} from "../../cluster/message/agent.ts";
import { controllerAddress } from "../../cluster/message/controller.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { PERMS } from "../../cluster/zookeeper/protocol/acl.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { listAgents } from "../cluster/restart.ts";
import type { OperationContext, Session } from "../core/context.ts";

const QUERY_TIMEOUT_MS = 10_000;
/** Long enough for an agent to restart. */
const AGENT_WAIT_MS = 30_000;

export interface HostKeys extends Extract<AgentMessage, { type: "keyStatus" }> {
  readonly agent: AgentEndpoint;
}

export async function queryHosts(
  context: OperationContext,
  skip: readonly string[],
): Promise<HostKeys[]> {
  const hosts: HostKeys[] = [];
  for (const agent of await listAgents(context)) {
    if (!skip.includes(agent.uuid)) hosts.push(await queryHost(context, agent));
  }
  return hosts;
}

/** Waits until the agent responds, and is at `stageId` if that is given. */
async function queryHost(context: OperationContext, agent: AgentEndpoint, stageId?: string) {
  let host: HostKeys | undefined;
  const whyNot = async () => {
    const response = await requestAgent(agent, { type: "queryKeys" }, QUERY_TIMEOUT_MS);
    const subject = `the agent of ${agent.uuid}`;
    if (response?.type === "agentError") return `${subject} failed: ${response.message}`;
    if (response?.type !== "keyStatus") return `no response from ${subject}`;
    host = { ...response, agent };
    if (stageId !== undefined && host.stageId !== stageId) return `${subject} has other keys`;
    return undefined;
  };
  const hint = `Start it, or continue without it by adding --skip ${agent.uuid}.`;
  await context.waitUntil(whyNot, { timeoutMs: AGENT_WAIT_MS, hint });
  return assertDefined<HostKeys>(host, `the key status of ${agent.uuid}`);
}

/**
 * Throws if a host asks for more than its record allows (invariant S9). The operator's confirmation
 * is not enough, because a compromised host chooses its own request and fingerprint.
 *
 * A host with the monitor role is not checked, because it may hold the cluster key. Nor is an agent
 * without a host record.
 */
export async function requireEntitledHosts(
  context: OperationContext,
  requests: ReadonlyMap<string, KeyNeeds>,
  advise: (host: string) => string,
): Promise<void> {
  const records = await readJoinedHosts(context.session.client);
  const { osds } = await context.map();
  const osdHosts = new Map([...osds].map(([id, { host }]) => [`osd.${id}`, host]));
  for (const [host, request] of requests) {
    const record = records.get(host);
    if (record === undefined || record.roles.includes("monitor")) continue;
    const refuse = (subject: string) =>
      refusalError(
        sanitize(`${host} is not entitled to ${subject}`),
        `The host may be compromised. ${advise(host)}`,
      );
    if (request.hasClusterKey) throw refuse(CLUSTER_KEY_FILE);
    for (const credential of request.credentials) {
      if (!isEntitled(host, record.roles, credential, osdHosts)) throw refuse(credential.name);
    }
    if (request.address !== record.address) throw refuse(`the address ${request.address}`);
  }
}

/** Whether a host may hold a credential. `osdHosts` maps names such as "osd.3" to their hosts. */
function isEntitled(
  host: string,
  hostRoles: readonly HostRole[],
  { name, role }: KeyNeeds["credentials"][number],
  osdHosts: ReadonlyMap<string, string>,
): boolean {
  if (role === "client") return name === `agent.${host}`;
  if (role !== "osd") return name === `${role}.${host}` && hostRoles.includes(role);
  // Require the canonical form: any other name would work for all OSDs, or be another spelling of a
  // foreign OSD's ID.
  if (!/^osd\.(?:0|[1-9]\d*)$/.test(name)) return false;
  const osdHost = osdHosts.get(name);
  // An OSD that was purged, or has never booted, has no host.
  if (!osdHost) return hostRoles.includes("osd");
  return osdHost === host;
}

/**
 * Throws unless the operator has confirmed the fingerprint of each host that is to receive keys.
 * Host records and certificates prove nothing, because the old key can forge them (invariant S9). A
 * host that reports this stage needs no confirmation, because `updateHostKeys` sends it nothing.
 */
export function requireConfirmedHosts(
  { session, caller }: OperationContext,
  hosts: readonly HostKeys[],
  confirmed: readonly string[],
): void {
  // A host must have either only the old key, or both keys of this rotation.
  const expected = [generationIdOf(session.keyring), stageIdOf(session.keyring)];
  const ahead = hosts.find(({ stageId }) => !expected.includes(stageId));
  if (ahead !== undefined) {
    const hint = "Resume with its file. If that was lost, name a new file on that host.";
    throw refusalError(`${ahead.agent.uuid} is in another rotation, or at a later stage`, hint);
  }
  const unconfirmed = hosts.filter(
    ({ stageId, request }) =>
      stageId !== stageIdOf(session.keyring) && !confirmed.includes(fingerprintOf(request)),
  );
  if (unconfirmed.length === 0) return;
  for (const { agent, request } of unconfirmed) {
    const names = request.credentials.map(({ name }) => name);
    const files = [...(request.hasClusterKey ? [CLUSTER_KEY_FILE] : []), ...names];
    caller.progress?.printLine(sanitize(`${agent.uuid} (${agent.address}) asks for:`));
    for (const name of files) caller.progress?.printLine(sanitize(`  ${name}`));
  }
  throw refusalError(
    "these hosts must be confirmed before they receive new keys",
    "On each host that you trust, read tls/fingerprint in its directory (/var/lib/kelp). Then " +
      "add --confirm with the fingerprints, separated by commas.",
  );
}

/**
 * Issues the credentials that the host asks for, records them in the cluster, and returns the files
 * in plaintext. They include the cluster key if the host asks for it, so call
 * `requireEntitledHosts` first.
 */
export async function issueHostFiles(
  session: ControllerAccess,
  needs: KeyNeeds,
): Promise<HostKeyFiles> {
  const files = new Map<string, string>();
  for (const { name, role } of needs.credentials) {
    // The operator confirms only names, so a name must imply its role.
    const impliesRole =
      role === "client" ? name === `agent.${needs.host}` : name.startsWith(`${role}.`);
    if (!impliesRole) {
      throw errorWithHint(
        "DENIED",
        `${needs.host} asks for "${name}" with the role ${role}`,
        "Do not trust this host.",
      );
    }
    // Do not trust the recorded host names, which the old key can alter. The exception is `kelp
    // up`, which runs on loopback and is the only deployment with further names.
    const local =
      needs.address === "127.0.0.1" ? await readCredential(session.client, name) : undefined;
    const servesTls = role === "gateway" || role === "nbd";
    const hosts = servesTls ? (local?.record.hosts ?? [needs.address]) : [];
    files.set(name, await new CredentialStore(session).reissue(name, role, hosts));
  }
  // Reload the revocation list. A command does not watch it, and its old copy would reject the
  // agent's new key.
  await withRetries(session.client, () => loadRevocations(session));
  if (needs.hasClusterKey) files.set(CLUSTER_KEY_FILE, session.keyring.exportClusterKeys());
  return files;
}

/** Replaces the host's key files, and returns the daemons that have not read them yet. */
export async function updateHostKeys(
  context: OperationContext,
  host: HostKeys,
): Promise<readonly string[]> {
  const { session } = context;
  const { agent, request } = host;
  const stageId = stageIdOf(session.keyring);
  if (host.stageId === stageId) return host.outdated;
  // Only the first stage sends secrets. In the others, the agent rearranges the files that it has.
  let message: AgentMessage;
  if (session.keyring.next) {
    const files = await issueHostFiles(session, request);
    message = { type: "installKeys", stageId, sealed: await sealKeyFiles(request, files) };
  } else {
    message = { type: "advanceKeys", stageId, keepsPrevious: session.keyring.isRotating };
  }
  const response = await requestAgent(agent, message);
  // The agent restarts itself, so the response may be lost.
  if (response !== undefined) requireDone(response, agent);
  return (await queryHost(context, agent, stageId)).outdated;
}

/**
 * Returns the running daemons that are at another stage, including those without an agent. The ACL
 * that a daemon gives its registration lists the owner account of each of its generations, in order.
 */
export async function listOutdatedDaemons({
  client,
  keyring,
}: ControllerAccess): Promise<string[]> {
  const expected = keyring.generations.map((each) => digestOf(each, "owner")).join();
  const outdated: string[] = [];
  for (const [kind, path] of Object.entries({ controller: PATHS.controller, ...DAEMON_PATHS })) {
    for (const [name, data] of await readChildNodes(client, path)) {
      const node = await withRetries(client, () =>
        ignoreError("NONODE", client.getAcl(childPath(path, name))),
      );
      const owners = node?.acl.filter(({ perms }) => perms === PERMS.ALL).map(({ id }) => id.id);
      // Without `owners`, the daemon has stopped since the listing.
      if (owners === undefined || owners.join() === expected) continue;
      const id = kind === "controller" ? tryDecode(controllerAddress, data)?.name : undefined;
      outdated.push(id ?? `${kind}.${name}`);
    }
  }
  return outdated;
}

/**
 * Returns the monitors that accept the key, by connecting to each with it. `listOutdatedDaemons` is
 * not enough, because a monitor without a controller has no registration.
 */
export async function listMonitorsWithKey(
  session: Session,
  { clusterKey }: Keyring,
): Promise<string[]> {
  const network = coordinatorNetwork(
    session.machine.network,
    new Keyring(clusterKey, { mode: "always" }),
  );
  const { monitors } = await withRetries(session.client, () => readMonitors(session));
  const probes = await Promise.all(
    monitors.map((each) => probeMember(each, QUERY_TIMEOUT_MS, network, session.client.clock)),
  );
  return probes.flatMap(({ name, report }) => (report === undefined ? [] : [name]));
}
