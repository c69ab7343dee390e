/**
 * Adds a host to the cluster if its join token permits that. Every check precedes the first
 * write, and every later step is idempotent, so a join is refused cleanly or can be repeated.
 *
 * This is the cluster's side of a join, and runs in an agent with the cluster key. join-protocol.ts
 * defines applicant, grant and rejoin. A token with a `hostId` is for a rejoin, which
 * readmission.ts handles.
 */

import { isExpected } from "../../admin/core/context.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { formatTime } from "../../cluster/base/format.ts";
import {
  type ControllerAccess,
  type CoordinatorAccess,
  withControllerClient,
} from "../../cluster/coordination/client-messenger.ts";
import { CredentialStore, readCredential } from "../../cluster/coordination/credential-store.ts";
import { s3UrlOf, tryReadEndpoint } from "../../cluster/coordination/endpoint.ts";
import {
  enrollOsd,
  executeCommand,
  issueDaemonCredential,
} from "../../cluster/coordination/host-osds.ts";
import {
  createHost,
  type HostRecord,
  type HostRole,
  type Hosts,
  hostCredentials,
  MAX_JOINED_HOSTS,
  readHostTotals,
  readJoinedHosts,
} from "../../cluster/coordination/host-store.ts";
import {
  findToken,
  hashSecret,
  spendToken,
  tokenIdOf,
} from "../../cluster/coordination/join-tokens.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { SERVICE_ROLES, type ServiceRole } from "../../cluster/coordination/paths.ts";
import { checkRack } from "../../cluster/map/osd-hosts.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { DEFAULT_ROOT, planHost } from "../../controller/edit/crush-location.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import {
  type Applicant,
  deriveStores,
  type Grant,
  isRefusal,
  type JoinRequest,
  type JoinResult,
  type Refusal,
  refusal,
} from "./join-protocol.ts";
import { type AdmittedHost, checkReadmission, readmitHost } from "./readmission.ts";

export const DEFAULT_TOKEN_LIFETIME_MS = 86_400_000;

/** A session with the cluster key, and the settings that every host shares. */
export type AdmissionContext = ControllerAccess &
  Pick<Grant, "cluster" | "coordinator" | "externalTls">;

/**
 * Serves a join request from the IP address `source`. An expected error yields "failed", which
 * tells the host to repeat the request.
 */
export async function handleJoin(
  context: AdmissionContext,
  request: JoinRequest,
  source: string,
): Promise<JoinResult> {
  try {
    const token = await checkToken(context, request, source);
    if (isRefusal(token)) return token;
    if (request.replacement?.isCheck) {
      const permit = { hostId: token.hostId, token: request.token };
      const problem = await checkReadmission(context, request, permit);
      return problem ?? { type: "checked", message: "the host may rejoin" };
    }
    const result = await admitHost(context, request, request.token, token.hostId);
    if (result.type !== "granted") return result;
    if (token.rack) await placeHost(context, request.name, token.rack);
    await auditJoin(context, request);
    return result;
  } catch (error) {
    if (!isExpected(error)) throw error;
    return { type: "failed", message: error.message };
  }
}

/**
 * Adds the host to `rack` in the CRUSH map, unless it is in the map already. A repeated join
 * therefore does not move the host, whichever token it presents (invariant N5).
 */
async function placeHost(access: ControllerAccess, host: string, rack: string): Promise<void> {
  const { crush } = await readLatestMap(access.client);
  if (findIdByName(crush.itemNames, host) !== undefined) return;
  for (const step of planHost(crush, host, "rack", rack)) await executeCommand(access, host, step);
}

/**
 * Records the join in the audit log (invariant A2). If this throws, the host gets no keys and must
 * repeat its request.
 */
async function auditJoin(access: ControllerAccess, { name, address, roles, token }: JoinRequest) {
  const text = `admitted host ${name} at ${address} with the roles ${roles.join(", ")}`;
  const author = `join token ${tokenIdOf(token)}`;
  await withControllerClient(access, (controller) =>
    controller.request({ type: "audit", author, text }),
  );
}

/**
 * Returns the token's record, or a refusal if the token is not valid now. It does not check that
 * the token has uses left. `verb` completes the command `kelp host ...` in the refusal's advice.
 */
export async function findValidToken(
  { client, keyring }: CoordinatorAccess,
  secret: Uint8Array,
  verb = "add or replace",
) {
  const token = await findToken({ client, keyring }, secret);
  const advice = `get a new one with kelp host ${verb}`;
  if (token === undefined) return refusal(`the token is unknown, revoked or expired; ${advice}`);
  if (token.expiresAtMs <= client.clock.wallMs()) {
    return refusal(`the token expired at ${formatTime(token.expiresAtMs)} UTC; ${advice}`);
  }
  // A thief of the old key can forge tokens until the new key is the current one, so refuse all
  // tokens until then. For the rest of the rotation, allow only rejoins (invariant S9).
  if (keyring.next || (keyring.previous && token.hostId === undefined))
    return refusal("the cluster key is being rotated; join afterwards");
  return token;
}

/** Returns the token's record, or a refusal if it does not permit the request (invariant N5). */
async function checkToken(
  { client, keyring }: CoordinatorAccess,
  request: JoinRequest,
  source: string,
) {
  const verb = request.stores ? `replace ${request.name}` : "add";
  const token = await findValidToken({ client, keyring }, request.token, verb);
  if (isRefusal(token)) return token;
  const needed: HostRole[] = [...request.roles];
  if (request.disks > 0) needed.push("osd");
  const denied = needed.find((role) => !token.roles.includes(role));
  if (denied !== undefined) return refusal(`the token does not grant the ${denied} role`);
  if (request.name === token.rack)
    return refusal(`${token.rack} is the rack's name; choose another --name`);
  const addsOsds = request.disks > 0 && token.hostId === undefined;
  const problem = checkRack(await readLatestMap(client), token.rack, addsOsds);
  if (problem !== undefined) return refusal(problem);
  // The address goes into the servers' certificates, so it must be the source of the request.
  if (request.address !== source) {
    const mismatch = `the request came from ${source}, not from ${request.address}`;
    return refusal(`${mismatch}; hosts must not be behind NAT`);
  }
  return token;
}

/**
 * Records the host and its OSDs, and issues its credentials. The caller must have checked that the
 * token permits the request. `hostId` is set for a rejoin, and names the token's host. Without
 * `token`, no token is spent: that is only for the first host, which admits itself.
 */
export async function admitHost(
  context: AdmissionContext,
  applicant: Applicant,
  token?: Uint8Array,
  hostId?: number,
): Promise<JoinResult> {
  let admitted: AdmittedHost | Refusal;
  if (hostId === undefined) admitted = await enrollHost(context, applicant, token);
  else admitted = await readmitHost(context, applicant, { hostId, token });
  if (isRefusal(admitted)) return admitted;
  return { type: "granted", ...(await grantHost(context, applicant.name, admitted)) };
}

async function enrollHost(access: ControllerAccess, applicant: Applicant, token?: Uint8Array) {
  const host = await withRetries(access.client, () => recordHost(access, applicant, token));
  if (isRefusal(host)) return host;
  const osds = [];
  for (const uuid of host.stores) osds.push(await enrollOsd(access, applicant.name, uuid));
  return { host, osds };
}

/**
 * Issues the credentials of the host's agent and servers, and returns the grant. A host with the
 * monitor role gets the cluster key instead of an agent credential.
 */
export async function grantHost(
  context: AdmissionContext,
  name: string,
  { host, osds, absentOsds }: AdmittedHost,
): Promise<Grant> {
  const { keyring, cluster, coordinator, externalTls } = context;
  const hasKey = host.roles.includes("monitor");
  const credentials = new Map<"agent" | ServiceRole, string>();
  if (!hasKey) {
    const store = new CredentialStore(context);
    // During a key rotation, use `reissue`: only it gives a client's credential both generations.
    const method = keyring.isRotating ? "reissue" : "issue";
    credentials.set("agent", await store[method](`agent.${name}`, "client", []));
  }
  for (const role of SERVICE_ROLES.filter((each) => host.roles.includes(each))) {
    credentials.set(role, await issueDaemonCredential(context, role, name, [host.address]));
  }
  const endpoint = await tryReadEndpoint(context.client);
  return {
    s3Url: endpoint && s3UrlOf(endpoint),
    cluster,
    id: host.id,
    coordinator,
    externalTls,
    authority: await keyring.exportAuthorities(),
    clusterKey: hasKey ? keyring.exportClusterKeys() : undefined,
    credentials,
    osds,
    absentOsds,
  };
}

/**
 * Creates the applicant's record and spends the token, in one transaction. A repeated join, which
 * is recognized by the host's secret, gets the existing record and spends nothing.
 */
async function recordHost(
  access: ControllerAccess,
  applicant: Applicant,
  token?: Uint8Array,
): Promise<HostRecord | Refusal> {
  const { client } = access;
  const { name, address, roles } = applicant;
  const secretHash = toHex(hashSecret(applicant.hostSecret));
  const fields = { address, roles, secretHash, stores: deriveStores(applicant), isLeaving: false };
  for (;;) {
    // Read the totals first. Every join changes their version, so the transaction fails if another
    // join has invalidated the checks below or used the token.
    const totals = await readHostTotals(client);
    const hosts = await readJoinedHosts(client);
    const earlier = [...hosts].find(([, host]) => host.secretHash === secretHash);
    if (earlier !== undefined) return checkRepeat(applicant, ...earlier);
    // `spendToken` only prepares the transaction. `createHost` commits it.
    const transaction = token ? await spendToken(access, token) : client.transaction();
    if (transaction === undefined) {
      const advice = `get a new one with kelp host add --roles ${roles.join()}`;
      return refusal(`the token is used up; ${advice}`);
    }
    const conflict = await findConflict(access, applicant, hosts);
    if (conflict !== undefined) return refusal(conflict);
    const host = await createHost(client, name, fields, totals, transaction);
    if (host !== undefined) return host;
    // A concurrent change has invalidated the checks, so repeat them.
  }
}

/** Returns the existing record if the applicant repeats the same join, or else a refusal. */
function checkRepeat(applicant: Applicant, name: string, host: HostRecord): HostRecord | Refusal {
  const isSame =
    name === applicant.name &&
    host.address === applicant.address &&
    host.roles.join() === applicant.roles.join() &&
    host.stores.length === applicant.disks;
  if (isSame && !host.isLeaving) return host;
  const problem = `this host has already started to join as ${name} at ${host.address} with other options`;
  return refusal(`${problem}; repeat that command, or run kelp host rm ${name}`);
}

/** Returns the reason that the applicant's name, address or disks cannot be added, if any. */
async function findConflict({ client }: ControllerAccess, applicant: Applicant, hosts: Hosts) {
  const { name, address } = applicant;
  const advice = "choose another name with --name";
  if (hosts.has(name))
    return `host ${name} already exists; to take its place, use the token from kelp host replace ${name}; otherwise ${advice}`;
  const [owner] = [...hosts].find(([, host]) => host.address === address) ?? [];
  if (owner !== undefined)
    return `${address} belongs to host ${owner}; to take its place, use the token from kelp host replace ${owner}`;
  if (hosts.size >= MAX_JOINED_HOSTS) return `the limit of ${MAX_JOINED_HOSTS} hosts is reached`;
  const { crush, osds } = await readLatestMap(client);
  // A secret that a rejoin has replaced still derives the UUIDs of that host's OSDs. Refuse it, or
  // the old machine would get their credentials under a new name (invariant N14).
  const stores = new Set(deriveStores(applicant));
  if ([...osds.values()].some(({ uuid }) => stores.has(uuid))) {
    return "this join was superseded by a rejoin; delete join.pending in the host's directory";
  }
  if (name === DEFAULT_ROOT || findIdByName(crush.itemNames, name) !== undefined) {
    return `the CRUSH map already has an item named ${name}; ${advice}`;
  }
  for (const credential of hostCredentials(name)) {
    if ((await readCredential(client, credential)) === undefined) continue;
    return `credential "${credential}" already exists; ${advice}`;
  }
  return undefined;
}
