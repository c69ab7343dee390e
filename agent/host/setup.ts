/**
 * Sets up a host for `kelp bootstrap` and `kelp join`: checks it, has it admitted, and saves what the
 * cluster has granted. The first host admits itself, through a temporary monitor or controller.
 *
 * Until host.json exists, the host's secret is kept in a marker file. A second run finds it there,
 * and is granted the same host and OSDs again. A second, empty marker remains until the daemons have
 * started and the result is printed, so that a repeated setup can be told from an interrupted one.
 *
 * The applicant is the host's request to be admitted. The grant is the cluster's response: the
 * host's ID, keys and OSDs (see join-protocol.ts). The layout is the contents of host.json. The
 * host's secret is a random value that identifies this machine's attempt to join.
 *
 * These commands may run as root. `asUser` then accesses a path with the rights of its owner, so
 * that root does not follow another user's links (invariant N18).
 */
import { randomBytes, randomUUID, X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { realpath, rm, rmdir } from "node:fs/promises";
import { hostname } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { type WaitOptions, waitUntil } from "../../admin/core/context.ts";
import { keyIdOf } from "../../cluster/auth/certificate.ts";
import { createKeyFile, readKeyring } from "../../cluster/auth/key-file.ts";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { sanitize } from "../../cluster/base/format.ts";
import { osdId } from "../../cluster/base/ids.ts";
import { errorWithHint, OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { readCluster } from "../../cluster/coordination/cluster-node.ts";
import {
  HOST_ROLES,
  type HostRole,
  MAX_DISKS_PER_JOIN,
} from "../../cluster/coordination/host-store.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { hashSecret, type JoinToken, SECRET_SIZE } from "../../cluster/coordination/join-tokens.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { HOSTS_PATH, PATHS, SERVICE_ROLES } from "../../cluster/coordination/paths.ts";
import { listServerHosts, readRegistrations } from "../../cluster/coordination/registration.ts";
import { type ErasureProfile, formatProfile } from "../../cluster/erasure/profile.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { asUser, type PathOwner, readConfinedFile } from "../../cluster/kv/path-owner.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { CLUSTER_KEY_SIZE } from "../../cluster/wire/handshake.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { parseConnectString } from "../../cluster/zookeeper/client/connect-string.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { znodeExists } from "../../cluster/zookeeper/recipe/znode-exists.ts";
import { findDiskOwner } from "../../osd/daemon/data-directory.ts";
import { isDevicePath } from "../devices/block-device.ts";
import {
  addressOf,
  connectStringOf,
  definitionOf,
  listDaemons,
  listListeners,
  portOf,
  S3_PORT,
  serverLineOf,
} from "../layout/daemons.ts";
import {
  findHostOwner,
  readJoinedLayout,
  saveCredential,
  writeConfigFiles,
  writeLayout,
} from "../layout/data-directory.ts";
import {
  COORDINATOR_TLS_VARIABLE,
  hostTlsSettings,
  openKeyring,
  readAuthorities,
} from "../layout/keyring.ts";
import {
  caPath,
  coordinatorDaemons,
  credentialPath,
  findEntry,
  type HostMembership,
  idOf,
  type JoinedLayout,
  keyPath,
  kindOf,
  LAYOUT_FORMAT,
  type Layout,
  listMetadataDisks,
  RESTORE_ADVICE,
} from "../layout/layout.ts";
import { lockDirectory } from "../layout/lock.ts";
import { checkDisk, requireFreePorts, requireLocalAddress } from "../layout/preflight.ts";
import { bootstrapCluster } from "../local/bootstrap.ts";
import { SNAPSHOTS } from "../local/local-cluster.ts";
import { admitHost } from "./admission.ts";
import type { OsdDisks } from "./disk-replacement.ts";
import { installOsd } from "./install-osd.ts";
import { findOwnAddress, requestJoin } from "./join-client.ts";
import {
  type Applicant,
  deriveStores,
  type Grant,
  isHostName,
  JOIN_PORT,
  type JoinResult,
} from "./join-protocol.ts";
import { createSupervisor } from "./service.ts";

/** On a slow host, a new monitor responds late, because it is still starting its controller. */
const MONITOR_WAIT_MS = 60_000;

const FIRST_HOST_ID = 1;
const MARKERS = ["bootstrap.pending", "join.pending"] as const;
const START_MARKER = "start.pending";
/** A setting that every new cluster starts with. */
const HISTORY = { who: "global", name: "default-history", text: "7d" } as const;

export interface SetupOptions {
  readonly directory: string;
  readonly address?: string | undefined;
  readonly disk?: readonly string[] | undefined;
  readonly metadataDisk?: string | undefined;
  readonly name?: string | undefined;
  /** The S3 port. */
  readonly port?: number | undefined;
  /** False declines that role. */
  readonly nbd?: boolean | undefined;
  readonly nfs?: boolean | undefined;
  /** Declines every role but the monitor. */
  readonly witness?: boolean | undefined;
  /** Lets a rejoin use empty disks that are too small, or are not mount points. */
  readonly force?: boolean | undefined;
  readonly notify: (text: string) => void;
}

export interface FirstHostOptions extends SetupOptions {
  readonly address: string;
  /** A key that the owner has already saved. By default, a new one is created. */
  readonly clusterKey?: Uint8Array | undefined;
  readonly erasure?: ErasureProfile | undefined;
  /** The connect string of an external ZooKeeper. By default, Kelp runs its own monitors. */
  readonly coordinator?: string | undefined;
  /** "off", or the path of the external coordinator's CA certificate. */
  readonly coordinatorTls?: string | undefined;
  withSession<T>(
    location: { coordinator: string; keyring: Keyring; waitMs?: number },
    body: (client: ZooKeeperClient) => Promise<T>,
  ): Promise<T>;
}

export interface SetupPlan extends Pick<SetupOptions, "directory" | "notify"> {
  /** The path of the marker file. */
  readonly marker: string;
  readonly applicant: Applicant;
  readonly disks: readonly (OsdDisks & { readonly owner: PathOwner | undefined })[];
  /** The layout without membership, monitor and OSDs. */
  readonly draft: Layout;
  /** True if an interrupted run has left a marker. The cluster may then know the host already. */
  readonly isResumed: boolean;
}

/** Runs `kelp join`. On a host that has already joined, only checks that the options match. */
export async function joinHost(token: JoinToken, options: SetupOptions): Promise<JoinedLayout> {
  const { directory } = options;
  const existing = readJoinedLayout(directory);
  if (existing !== undefined) {
    const { publicKey } = new X509Certificate(readConfinedFile(caPath(directory)));
    if (keyIdOf(publicKey) === toHex(token.authority))
      return await requireSameHost(existing, options);
    const hint = "Remove the host from that cluster with kelp host rm first.";
    throw errorWithHint("INVALID", `${directory} belongs to another cluster`, hint);
  }
  if (options.address !== undefined) await requireLocalAddress(options.address);
  const address = await findOwnAddress(token, options.address);
  const plan = await planSetup("join.pending", token.roles, { ...options, address });
  return await completeSetup(plan, async (undo) => {
    options.notify(`joining as ${plan.applicant.name} at ${address}`);
    return await requestGrant(token, plan, undo);
  });
}

/**
 * Sends the join request, and throws unless it is granted. Calls `undo` only if the request was not
 * sent or was refused. After any other failure the marker must stay, because the cluster may have
 * recorded the host.
 */
export async function requestGrant(
  token: JoinToken,
  plan: SetupPlan,
  undo: () => Promise<void>,
): Promise<Grant> {
  const result = await requestJoin(token, plan.applicant).catch(async (error: unknown) => {
    await undo();
    throw error;
  });
  if (result.type === "granted") return result;
  if (result.type === "refused") await undo();
  throw toJoinError(result, plan);
}

export function toJoinError(
  result: Exclude<JoinResult, Grant>,
  plan: Pick<SetupPlan, "applicant" | "disks">,
): Error {
  let reason = sanitize(result.message);
  // The cluster knows a rejoining host's disks only by their UUIDs, so substitute their paths. The
  // replacer is a function, so that "$" in a path has no special meaning.
  for (const [index, uuid] of (plan.applicant.stores ?? []).entries())
    reason = reason.replace(uuid, () => plan.disks[index]?.disk ?? uuid);
  if (result.type === "refused") return new OperationError("REJECTED", `cannot join: ${reason}`);
  const hint = "Run the same command again to complete it.";
  return errorWithHint("TIMEOUT", `the join did not finish: ${reason}`, hint);
}

/** Runs `kelp bootstrap`. If that has already finished, only checks that the options match. */
export async function bootstrapHost(options: FirstHostOptions): Promise<JoinedLayout> {
  const { directory, address } = options;
  const existing = readJoinedLayout(directory);
  if (existing?.member.id === FIRST_HOST_ID) return await requireSameHost(existing, options);
  if (existing !== undefined) {
    const problem = `this host has already joined a cluster as ${existing.member.name}`;
    throw usageError(`${problem}; start its daemons with kelp agent`);
  }
  const externalTls = await readExternalTls(options);
  await requireLocalAddress(address);
  const plan = await planSetup("bootstrap.pending", HOST_ROLES, options);
  const monitor = `mon.${FIRST_HOST_ID}`;
  const { coordinator = addressOf(plan.draft, monitor) } = options;
  const serverLines = externalTls ? undefined : [serverLineOf(monitor, address)];
  const layout = withMembership(plan, {
    cluster: randomUUID(),
    id: FIRST_HOST_ID,
    coordinator,
    externalTls,
    serverLines,
  });
  const hasKey = existsSync(keyPath(directory));
  const tls = hostTlsSettings(externalTls);
  const keyring = hasKey
    ? await readKeyring(keyPath(directory), tls)
    : new Keyring(options.clusterKey ?? randomBytes(CLUSTER_KEY_SIZE), tls);
  await keyring.certificate(); // Loads the X.509 library before any connection can time out.
  // With a key file, this run resumes an earlier one, which may have created the cluster itself.
  if (externalTls && !hasKey) {
    await options.withSession({ coordinator, keyring }, (client) =>
      requireUnused(client, coordinator),
    );
  }
  return await completeSetup(plan, async () => {
    options.notify(`creating a cluster on ${layout.member.name}`);
    if (!hasKey) await createKeyFile(keyPath(directory), keyring.clusterKey);
    return { ...(await admitFirstHost(plan, layout, keyring, options)), serverLines };
  });
}

/**
 * Validates the options for an external ZooKeeper. Returns "off" or its CAs as PEM, or undefined if
 * the cluster runs its own monitors.
 */
async function readExternalTls({ coordinator, coordinatorTls }: FirstHostOptions) {
  if ((coordinator === undefined) !== (coordinatorTls === undefined)) {
    throw usageError("--coordinator and --coordinator-tls must be given together");
  }
  if (coordinator !== undefined) parseConnectString(coordinator);
  if (coordinatorTls === undefined || coordinatorTls === "off") return coordinatorTls;
  return await readAuthorities(coordinatorTls, '--coordinator-tls must be "off" or a PEM file');
}

async function requireUnused(client: ZooKeeperClient, coordinator: string): Promise<void> {
  if (!(await znodeExists(client, "/"))) {
    throw usageError(`the path in ${coordinator} does not exist; create it with kelp znode create`);
  }
  if (!(await znodeExists(client, PATHS.root))) return;
  const hint = "Add this host with kelp join, or append another /path to --coordinator.";
  throw errorWithHint("REJECTED", `a cluster already exists at ${coordinator}`, hint);
}

/**
 * Creates the cluster and admits this host, with a monitor or controller that runs only during this
 * call. A monitor starts first, because it stores the cluster. With an external ZooKeeper, the
 * controller starts once the cluster has been created there.
 */
async function admitFirstHost(
  { directory, applicant }: SetupPlan,
  layout: JoinedLayout,
  keyring: Keyring,
  { coordinatorTls, erasure: profile, withSession }: FirstHostOptions,
): Promise<Grant> {
  const { coordinator, externalTls } = layout.member;
  await writeConfigFiles(directory, layout);
  // Until host.json exists, the controller takes its TLS settings from the environment.
  if (externalTls !== undefined) process.env[COORDINATOR_TLS_VARIABLE] = coordinatorTls;
  const daemon = assertDefined(listDaemons(layout, directory)[0], "a monitor or controller");
  const supervisor = createSupervisor(directory, { notify: () => {} });
  const start = async (): Promise<void> => {
    supervisor.run(daemon);
    const reason = await supervisor.waitForStartup(daemon.name);
    if (reason) throw new OperationError("FAILED", `${daemon.name} exited with ${reason}`);
  };
  try {
    if (externalTls === undefined) await start();
    return await withSession({ coordinator, keyring, waitMs: MONITOR_WAIT_MS }, async (client) => {
      const settings = [HISTORY, ...(externalTls ? [] : SNAPSHOTS)];
      const erasure = profile && formatProfile(profile);
      await bootstrapCluster(client, {
        id: layout.cluster,
        keyring,
        random: REAL_MACHINE,
        erasure,
        settings,
      });
      await ensurePath(client, HOSTS_PATH);
      if (externalTls !== undefined) await start();
      // Read the ID back: after an interrupted run, the stored one differs from `layout.cluster`.
      const { id: cluster } = assertDefined(await readCluster(client), "the new cluster");
      const context = { machine: REAL_MACHINE, client, keyring, cluster, coordinator, externalTls };
      const result = await admitHost(context, applicant);
      if (result.type === "granted") return result;
      throw errorWithHint("REJECTED", result.message, `To start over, delete ${directory}.`);
    });
  } finally {
    await supervisor.close();
  }
}

/** Validates a bootstrap, or a join with `token`, before its devices are formatted. Returns the host's name. */
export async function checkNewHost(
  options: FirstHostOptions | (SetupOptions & { token: JoinToken }),
): Promise<string> {
  if (options.address !== undefined) await requireLocalAddress(options.address);
  if (!("token" in options)) {
    await readExternalTls(options);
    return (await planSetup("bootstrap.pending", HOST_ROLES, options)).applicant.name;
  }
  const address = await findOwnAddress(options.token, options.address);
  const plan = await planSetup("join.pending", options.token.roles, { ...options, address });
  return plan.applicant.name;
}

/** Validates the options and the host, except for devices. Changes nothing. */
async function planSetup(
  markerName: (typeof MARKERS)[number],
  offered: readonly HostRole[],
  options: SetupOptions & Pick<FirstHostOptions, "address" | "coordinator">,
): Promise<SetupPlan> {
  const { directory, notify, address, disk: paths = [] } = options;
  const accepted = acceptRoles(offered, options);
  const roles = options.witness ? accepted.filter((role) => role === "monitor") : accepted;
  if (options.witness && roles.length === 0)
    throw usageError("a witness needs the monitor role; run kelp host add --roles monitor");
  const name = options.name ?? hostname().toLowerCase().split(".")[0] ?? "";
  if (!isHostName(name)) {
    const rule = 'up to 40 lower-case letters, digits and "-"';
    throw usageError(`invalid host name "${name}"; pass --name with ${rule}`);
  }
  if (roles.includes("osd") && paths.length === 0) throw usageError("--disk is required");
  if (!roles.includes("osd") && paths.length > 0)
    throw usageError("the token does not grant the osd role; omit --disk");
  if (paths.length > MAX_DISKS_PER_JOIN) {
    throw usageError(
      `at most ${MAX_DISKS_PER_JOIN} disks can be given; use kelp disk add for more`,
    );
  }
  const marker = join(directory, markerName);
  const saved = await readMarker(directory, marker);
  const hostSecret = saved ?? randomBytes(SECRET_SIZE);
  const applicant = { name, address, roles, disks: paths.length, hostSecret };
  const disks = await checkNewDisks(applicant, options);
  const draft = await draftLayout(applicant, options);
  return { directory, notify, marker, applicant, disks, draft, isResumed: saved !== undefined };
}

/**
 * Checks the disks that are directories, and returns their real paths. Devices are skipped, so the
 * result matches `options.disk` by position only once they have been replaced by their mount
 * points.
 */
async function checkNewDisks(
  applicant: Applicant,
  options: SetupOptions,
): Promise<SetupPlan["disks"]> {
  const { directory, disk: paths = [] } = options;
  const owners = paths.map(findDiskOwner);
  const disks: string[] = [];
  for (const [index, uuid] of deriveStores(applicant).entries()) {
    const path = paths[index] ?? "";
    if (isDevicePath(path)) continue;
    const context = { directory, others: disks, uuid, isNewHost: true };
    disks.push(await asUser(owners[index], () => checkDisk(resolve(path), context)));
  }
  let { metadataDisk } = options;
  if (metadataDisk !== undefined && paths.length === 0)
    throw usageError("--metadata-disk needs --disk");
  if (metadataDisk !== undefined && !isDevicePath(metadataDisk)) {
    const uid = findDiskOwner(metadataDisk)?.uid;
    if (owners.some((owner) => owner?.uid !== uid))
      throw usageError(
        `${metadataDisk} and the disks have different owners; change them with chown`,
      );
    const context = { directory, others: disks, isMetadata: true };
    metadataDisk = await checkDisk(resolve(metadataDisk), context);
  }
  return disks.map((disk, index) => ({ disk, metadataDisk, owner: owners[index] }));
}

/** Returns the offered roles without those that --no-nbd and --no-nfs decline. */
export function acceptRoles(offered: readonly HostRole[], options: SetupOptions): HostRole[] {
  const declined = listDeclinedRoles(options);
  return offered.filter((role) => !declined.includes(role));
}

function listDeclinedRoles(options: SetupOptions): HostRole[] {
  return (["nbd", "nfs"] as const).filter((role) => options[role] === false);
}

/**
 * Returns a layout with only the host's servers and ports. Throws if a port is in use. A rejoining
 * host keeps the ports of its `previous` layout.
 */
export async function draftLayout(
  { name, address, roles }: Applicant,
  options: Pick<FirstHostOptions, "port" | "coordinator">,
  previous?: Layout,
): Promise<Layout> {
  const { port = previous?.ports[`gateway.${name}`] ?? S3_PORT } = options;
  const daemons = SERVICE_ROLES.flatMap((role) =>
    roles.includes(role) ? { name: `${role}.${name}` } : [],
  );
  const ports = { ...previous?.ports, [`gateway.${name}`]: port };
  const draft: Layout = {
    format: LAYOUT_FORMAT,
    cluster: "",
    address,
    tls: true,
    daemons,
    ports,
  };
  // The host has no ID yet. This name serves only to look up the ports of that kind of daemon.
  const sampleName = options.coordinator === undefined ? "mon.1" : "controller.1";
  const listeners = ["agent", ...daemons.flatMap((each) => listListeners(draft, each.name))];
  if (roles.includes("monitor")) listeners.unshift("join", ...listListeners(draft, sampleName));
  await requireFreePorts(
    { ...draft, ports: { ...ports, join: JOIN_PORT } },
    listeners,
    adviseOnPort,
  );
  return draft;
}

function adviseOnPort(listener: string): string {
  const kind = kindOf(listener);
  if (kind === "gateway") return ", or choose another port with --port";
  if (kind === "nbd" || kind === "nfs")
    return `, or add --no-${kind} (kelp host set can add that server later)`;
  return "";
}

/**
 * Returns the secret of an interrupted run, or undefined for an unused directory. Throws if the
 * directory has a host's files but no valid marker. Call it only if the setup is unfinished,
 * because it does not look for host.json.
 */
export async function readMarker(
  directory: string,
  marker: string,
): Promise<Uint8Array | undefined> {
  const secret = existsSync(marker) ? readConfinedFile(marker) : undefined;
  if (secret?.byteLength === SECRET_SIZE) return secret;
  const found = [...MARKERS, "key", "tls", "mon.1"].find((name) =>
    existsSync(join(directory, name)),
  );
  if (found === undefined) return undefined;
  const problem = `${directory} already contains ${found}, but no host.json`;
  const hint = `For a new host, choose another --dir. Otherwise host.json was lost. ${RESTORE_ADVICE}`;
  throw errorWithHint("INVALID", problem, hint);
}

/** Returns the host's layout, without OSDs. */
export function withMembership(
  { draft, applicant: { name, roles, hostSecret } }: SetupPlan,
  grant: Pick<Grant, "cluster"> & Omit<HostMembership, "name" | "hasClusterKey">,
): JoinedLayout {
  const { cluster, id, coordinator, externalTls, serverLines } = grant;
  const hasClusterKey = roles.includes("monitor");
  const secretHash = toHex(hashSecret(hostSecret));
  const member = { id, name, hasClusterKey, secretHash, coordinator, externalTls, serverLines };
  return { ...draft, cluster, member, daemons: [...coordinatorDaemons(member), ...draft.daemons] };
}

/**
 * Locks the directory, writes the marker, and runs `admit`. Then saves the granted keys,
 * initializes the disks, writes host.json and deletes the marker.
 *
 * `admit` may call `undo` if it knows that the cluster is unchanged, and must then throw. `undo`
 * deletes the marker, and the directory if this run created it.
 */
export async function completeSetup(
  plan: SetupPlan,
  admit: (undo: () => Promise<void>) => Promise<Grant & Pick<HostMembership, "serverLines">>,
): Promise<JoinedLayout> {
  const { directory, marker, applicant, disks, isResumed } = plan;
  const isNew = !existsSync(directory);
  const lock = new AbortController();
  const owner = findHostOwner(directory);
  await asUser(owner, () => createDirectory(directory));
  const hasLock = await lockDirectory(directory, lock.signal);
  if (!hasLock) throw usageError(`another kelp command is using ${directory}`);
  const undo = async (): Promise<void> => {
    // Keep the marker of an earlier run, which may have changed the cluster.
    if (isResumed) return;
    await rm(marker);
    lock.abort(); // The lock's socket is in the directory.
    if (isNew) await rmdir(directory);
  };
  const obtainGrant = async () => {
    await writeDurableFile(marker, applicant.hostSecret);
    const grant = await admit(undo);
    await saveKeys(directory, applicant.name, grant);
    return grant;
  };
  try {
    const grant = await asUser(owner, obtainGrant);
    let layout = withMembership(plan, grant);
    for (const [index, disk] of disks.entries()) {
      const osd = assertDefined(grant.osds[index], "an OSD");
      layout = await asUser(disk.owner, () => installOsd(layout, disk, osd));
    }
    await asUser(owner, async () => {
      await writeDurableFile(join(directory, START_MARKER), "");
      await writeLayout(directory, layout);
      await rm(marker);
    });
    if (grant.s3Url) plan.notify(`clients reach the cluster at ${grant.s3Url}`);
    for (const osd of grant.absentOsds ?? []) {
      plan.notify(`osd.${osd} has no disk. Add its own with kelp disk add, or an empty one:`);
      plan.notify(`  kelp disk replace ${osd} --disk /dev/NAME`);
    }
    return layout;
  } finally {
    lock.abort();
  }
}

/** Whether the command that wrote host.json has yet to start the daemons or to print its result. */
export function isSetupUnfinished(directory: string): boolean {
  return existsSync(join(directory, START_MARKER));
}

export function markSetupFinished(directory: string): Promise<void> {
  return asUser(findHostOwner(directory), () => rm(join(directory, START_MARKER), { force: true }));
}

async function saveKeys(directory: string, host: string, grant: Grant): Promise<void> {
  const { clusterKey, authority, credentials, osds } = grant;
  if (clusterKey) await writeDurableFile(keyPath(directory), clusterKey);
  await saveCredential(directory, "ca", authority);
  for (const [kind, pem] of credentials) await saveCredential(directory, `${kind}.${host}`, pem);
  for (const { osd, credential } of osds) await saveCredential(directory, `osd.${osd}`, credential);
}

/** Throws unless the options describe the existing host, in which case the setup is a repeat. */
export async function requireSameHost(
  layout: JoinedLayout,
  options: SetupOptions,
): Promise<JoinedLayout> {
  if (await matchesLayout(options, layout)) return layout;
  const { address } = layout;
  const { name } = layout.member;
  const problem = `this host is already set up as ${name} at ${address}, with other options`;
  const hint = `Change it with kelp host set ${name}, or kelp disk add ${name}:PATH.`;
  throw errorWithHint("INVALID", problem, hint);
}

/** An option that is omitted matches any layout. */
async function matchesLayout(options: SetupOptions, layout: JoinedLayout): Promise<boolean> {
  const { address, daemons } = layout;
  const { name } = layout.member;
  const port = portOf(layout, `gateway.${name}`);
  if ((options.name ?? name) !== name) return false;
  if ((options.address ?? address) !== address) return false;
  if ((options.port ?? port) !== port) return false;
  const hasOsdsOrServers = daemons.some((each) => definitionOf(each.name).role !== undefined);
  if (options.witness && hasOsdsOrServers) return false;
  if (listDeclinedRoles(options).some((role) => findEntry(layout, `${role}.${name}`))) return false;
  const resolveDisk = (path: string) => realpath(path).catch(() => path);
  if (options.metadataDisk !== undefined) {
    const metadataDisk = await resolveDisk(options.metadataDisk);
    if (!listMetadataDisks(layout).includes(metadataDisk)) return false;
  }
  const paths = await Promise.all((options.disk ?? []).map(resolveDisk));
  return paths.every((path) => daemons.some(({ disk }) => disk === path));
}

/**
 * Waits until the host's OSDs are up and its servers are registered. It opens one session per
 * daemon, because only a daemon's own credential may read its registration.
 */
export async function waitForDaemons(
  directory: string,
  layout: JoinedLayout,
  wait: WaitOptions,
): Promise<void> {
  for (const { name } of listDaemons(layout, directory)) {
    const { role } = definitionOf(name);
    if (role === undefined) continue;
    const keyring = await openKeyring(credentialPath(directory, name));
    const client = openCoordinator({
      coordinator: connectStringOf(layout),
      keyring,
      ...REAL_MACHINE,
    });
    const whyNot = async () => {
      const { osds } = await readLatestMap(client);
      const isReady =
        role === "osd"
          ? osds.get(osdId(Number(idOf(name))))?.up
          : listServerHosts(await readRegistrations(client, role)).has(layout.address);
      return isReady ? undefined : `${name} is not up`;
    };
    try {
      await waitUntil(client.clock, whyNot, { ...wait, label: `${name} has not started yet` });
    } finally {
      await Promise.race([client.close(), delay(1_000, undefined, { ref: false })]);
    }
  }
}
