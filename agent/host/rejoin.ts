/**
 * Sets up a host that the cluster already knows, with the OSDs on its disks (invariant S14). The
 * host's directory may be empty, or hold outdated credentials and monitor addresses.
 *
 * A host rejoins a running cluster with a token. If no monitor is left, the first host instead
 * readmits itself to the recovered tree and becomes its only monitor.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { probePorts } from "../../admin/cluster/probes.ts";
import type { RecoveredCluster, TreeEdit } from "../../admin/recovery/recover.ts";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { errorWithHint, refusalError, usageError } from "../../cluster/base/operation-error.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import { readCluster } from "../../cluster/coordination/cluster-node.ts";
import { recordDiskEncryption } from "../../cluster/coordination/disk-encryption.ts";
import { findOrRestoreHost } from "../../cluster/coordination/host-osds.ts";
import {
  HOST_ROLES,
  type HostRole,
  type Hosts,
  MAX_DISKS_PER_JOIN,
  readJoinedHosts,
  updateHost,
} from "../../cluster/coordination/host-store.ts";
import {
  type HostIdentity,
  type JoinToken,
  SECRET_SIZE,
} from "../../cluster/coordination/join-tokens.ts";
import { generationIdOf } from "../../cluster/coordination/key-rotation.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { asUser } from "../../cluster/kv/path-owner.ts";
import { formatAddress } from "../../cluster/net/tcp.ts";
import { restoreTree } from "../../monitor/backup/restore.ts";
import { decodeSnapshot } from "../../monitor/backup/snapshot-file.ts";
import { readZooCfg } from "../../monitor/daemon/monitor-process.ts";
import { setStoreAside } from "../../monitor/daemon/store-admin.ts";
import { restoreStore } from "../../monitor/daemon/store-backup.ts";
import { findDiskOwner, readIdentity, storeDirectory } from "../../osd/daemon/data-directory.ts";
import { locateMetadata } from "../../osd/store/metadata-device.ts";
import { findManagedDisk } from "../devices/mounts.ts";
import { addressOf, portOf, serverLineOf } from "../layout/daemons.ts";
import {
  findHostOwner,
  listStores,
  readJoinedLayout,
  writeConfigFiles,
} from "../layout/data-directory.ts";
import { findEntry, type JoinedLayout, keyPath } from "../layout/layout.ts";
import { isDirectoryLocked } from "../layout/lock.ts";
import { checkDisk, requireLocalAddress } from "../layout/preflight.ts";
import { grantHost } from "./admission.ts";
import { readmitHost } from "./readmission.ts";
import {
  acceptRoles,
  completeSetup,
  draftLayout,
  readMarker,
  requestGrant,
  type SetupOptions,
  type SetupPlan,
  withMembership,
} from "./setup.ts";

export async function rejoinHost(token: JoinToken, options: SetupOptions): Promise<JoinedLayout> {
  const host = assertDefined(token.host, "the token's host");
  const plan = await planRejoin(host, token.roles, await inspectHost(options), options);
  return await completeSetup(plan, async (undo) => {
    options.notify(`rejoining as ${host.name} at ${host.address}`);
    const grant = await requestGrant(token, plan, undo);
    // The store may belong to an ensemble that a recovery has replaced. The agent starts an empty
    // monitor, which does not vote until it has caught up (invariant M1).
    await setStoreAside(join(options.directory, `mon.${grant.id}`));
    return grant;
  });
}

export interface RecoveryOptions extends SetupOptions {
  readonly keyring: Keyring;
  readonly force?: boolean | undefined;
  /** Recovers the tree in memory, and applies `edit` to it. */
  rebuild(edit: TreeEdit): Promise<Pick<RecoveredCluster, "file">>;
}

export async function recoverHost(options: RecoveryOptions): Promise<JoinedLayout> {
  const { directory, keyring } = options;
  const found = await inspectHost(options);
  const [monitor] = listStores(directory, "mon");
  if (monitor !== undefined && !options.force) {
    const hint = "Start it with kelp agent. To replace it anyway, use --force.";
    throw refusalError(`${monitor} still has a store`, hint);
  }
  let admitted: Awaited<ReturnType<typeof readmitSelf>> | undefined;
  const { file } = await options.rebuild(async (access) => {
    await requireCurrentKey(directory, access.keyring);
    admitted = await readmitSelf(access, found, options);
    // The snapshot may be missing, or older than the choice to encrypt.
    if (found.disks.some(({ disk }) => findManagedDisk(disk)?.sealedTo))
      await recordDiskEncryption(access.client);
  });
  const { plan, grant } = assertDefined(admitted, "the recovered host");
  const tree = restoreTree(await decodeSnapshot(file(), keyring));
  return await completeSetup(plan, async () => {
    await writeConfigFiles(directory, withMembership(plan, grant));
    await restoreStore(await readZooCfg(join(directory, `mon.${grant.id}`, "zoo.cfg")), tree);
    return grant;
  });
}

/** The setup overwrites the host's key file, which may be the only copy of a newer key. */
async function requireCurrentKey(directory: string, keyring: Keyring): Promise<void> {
  const own = await Keyring.open(keyPath(directory)).catch(() => keyring);
  const known = keyring.generations.map(generationIdOf);
  if (own.generations.every((each) => known.includes(generationIdOf(each)))) return;
  const hint = "Pass it as --key-file, or move it away if it is outdated.";
  throw refusalError(`${keyPath(directory)} holds another key`, hint);
}

/** Identifies the host by its first disk. The operator has the key, so any host may be the first. */
async function readmitSelf(access: ControllerAccess, found: HostState, options: RecoveryOptions) {
  const { client } = access;
  const { uuid, disk } = assertDefined(found.disks[0], "a disk");
  const { osds } = await readLatestMap(client);
  const name = [...osds.values()].find((info) => info.uuid === uuid)?.host;
  const host = name && (await findOrRestoreHost(client, name, HOST_ROLES));
  if (!host) throw refusalError(`${disk} is not a current OSD of any host`, "Omit it from --disk.");
  const roles = HOST_ROLES.filter((role) => role === "monitor" || host.roles.includes(role));
  await updateHost(client, name, (record) => ({ ...record, roles }));
  const { id: cluster } = assertDefined(await readCluster(client), "the recovered cluster");
  const plan = await planRejoin({ cluster, name, address: host.address }, roles, found, options);
  await requireStoppedMonitors(await readJoinedHosts(client), options.force);
  const admitted = await readmitHost(access, plan.applicant, { hostId: host.id });
  if (typeof admitted === "string") throw refusalError(admitted, "Nothing was changed.");
  const monitor = `mon.${host.id}`;
  const context = { ...access, cluster, coordinator: addressOf(plan.draft, monitor) };
  const serverLines = [serverLineOf(monitor, host.address)];
  return { plan, grant: { ...(await grantHost(context, name, admitted)), serverLines } };
}

/** Surviving monitors could keep a quorum of their own, which would split the cluster. */
export async function requireStoppedMonitors(hosts: Hosts, force = false): Promise<void> {
  const candidates = [...hosts].filter(([, { roles }]) => roles.includes("monitor"));
  const outcomes = await probePorts(
    candidates.map(([, { id, address }]) =>
      formatAddress(address, portOf({ ports: {} }, `mon.${id}`)),
    ),
  );
  const states = outcomes.map((outcome) =>
    outcome === "open" ? "running" : outcome === "ECONNREFUSED" ? "stopped" : "unreachable",
  );
  const [running, unreachable] = ["running", "unreachable"].map((state) =>
    candidates.flatMap(([name], index) => (states[index] === state ? name : [])).join(", "),
  );
  if (running) {
    const hint =
      "If kelp status works there, rejoin this host with a token from kelp host add --host. " +
      "Otherwise run kelp down --yes on every host first.";
    throw refusalError(`a monitor is still running on ${running}`, hint);
  }
  if (!unreachable || force) return;
  const hint = "Check the network. If you are sure that no monitor runs there, use --force.";
  throw refusalError(`cannot tell whether a monitor is running on ${unreachable}`, hint);
}

type HostState = Awaited<ReturnType<typeof inspectHost>>;

/** Reads what is left in the host's directory and on its disks. Changes nothing. */
async function inspectHost({ directory, disk: given }: SetupOptions) {
  if (existsSync(directory) && (await isDirectoryLocked(directory))) {
    throw refusalError("this host's daemons are running", "Stop them with kelp down first.");
  }
  const previous = readJoinedLayout(directory);
  const marker = join(directory, "join.pending");
  const savedSecret =
    previous && !existsSync(marker) ? undefined : await readMarker(directory, marker);
  const paths = given ?? previous?.daemons.flatMap(({ disk }) => disk ?? []) ?? [];
  if (paths.length > MAX_DISKS_PER_JOIN) {
    throw usageError(`at most ${MAX_DISKS_PER_JOIN} disks can be given`);
  }
  const disks: (Awaited<ReturnType<typeof inspectDisk>> & SetupPlan["disks"][number])[] = [];
  for (const path of paths) {
    const others = disks.map(({ disk }) => disk);
    // The owner of host.json has chosen the paths in it.
    const owner = (given ? undefined : findHostOwner(directory)) ?? findDiskOwner(path);
    const found = await asUser(owner, () => inspectDisk(resolve(path), directory, others));
    disks.push({ ...found, owner });
  }
  return { previous, marker, savedSecret, disks };
}

/** An empty directory is refused, because it may be the mount point of an unmounted disk. */
async function inspectDisk(path: string, directory: string, others: readonly string[]) {
  const identity = await readIdentity(path);
  if (identity === undefined) {
    const hint = "Mount its disk, or list only the other disks with --disk.";
    throw errorWithHint("INVALID", `${path} holds no OSD`, hint);
  }
  const disk = await checkDisk(path, { directory, others, uuid: identity.uuid });
  const metadata = await locateMetadata(storeDirectory(disk));
  const metadataDisk = metadata === storeDirectory(disk) ? undefined : dirname(metadata);
  return { ...identity, disk, metadataDisk };
}

async function planRejoin(
  { cluster, name, address }: HostIdentity,
  offered: readonly HostRole[],
  { previous, marker, savedSecret, disks }: HostState,
  options: SetupOptions,
): Promise<SetupPlan> {
  const { directory, notify } = options;
  if ((options.name ?? name) !== name || (options.address ?? address) !== address) {
    throw usageError(`the token is for ${name} at ${address}; omit --name and --address`);
  }
  if (previous && (previous.cluster !== cluster || previous.member.name !== name)) {
    const owner = previous.cluster === cluster ? `host ${previous.member.name}` : "another cluster";
    throw usageError(`${directory} belongs to ${owner}; run this command on ${name}`);
  }
  await requireLocalAddress(address, `run this command on ${name}`);
  const roles = acceptRoles(offered, options);
  const stores = disks.map(({ uuid }) => uuid);
  const hostSecret = savedSecret ?? randomBytes(SECRET_SIZE);
  const applicant = { name, address, roles, disks: 0, hostSecret, stores };
  const fresh = await draftLayout(applicant, options, previous);
  const daemons = fresh.daemons.map((each) => findEntry(previous ?? fresh, each.name) ?? each);
  const isResumed = savedSecret !== undefined;
  return { directory, notify, marker, applicant, disks, draft: { ...fresh, daemons }, isResumed };
}
