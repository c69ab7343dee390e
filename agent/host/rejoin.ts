/**
 * Sets up a host that the cluster already knows, with the OSDs on its disks (invariant N14). The
 * host's directory may be empty, or hold outdated credentials and monitor addresses.
 *
 * A host rejoins a running cluster with a token. If no monitor is left, the first host instead
 * readmits itself to the recovered tree and becomes its only monitor.
 *
 * The tree is the monitors' znode tree. setup.ts describes the marker file and the steps that a
 * rejoin shares with a join. readmission.ts is the cluster's side.
 */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { probePorts } from "../../admin/cluster/probes.ts";
import type { RecoveredCluster, TreeEdit } from "../../admin/recovery/recover.ts";
import { readKeyring } from "../../cluster/auth/key-file.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { refusalError, usageError } from "../../cluster/base/operation-error.ts";
import type { ControllerAccess } from "../../cluster/coordination/client-messenger.ts";
import { readCluster } from "../../cluster/coordination/cluster-node.ts";
import { recordDiskEncryption } from "../../cluster/coordination/disk-encryption.ts";
import { commitMoves } from "../../cluster/coordination/host-moves.ts";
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
  tokenIdOf,
} from "../../cluster/coordination/join-tokens.ts";
import { generationIdOf } from "../../cluster/coordination/key-rotation.ts";
import { readLatestMap } from "../../cluster/coordination/map-reader.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { asUser, readConfinedFile } from "../../cluster/kv/path-owner.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import { restoreTree } from "../../monitor/backup/restore.ts";
import { decodeSnapshot } from "../../monitor/backup/snapshot-file.ts";
import { readZooCfg } from "../../monitor/daemon/monitor-process.ts";
import { setStoreAside } from "../../monitor/daemon/store-admin.ts";
import { restoreStore } from "../../monitor/daemon/store-backup.ts";
import { findDiskOwner, readIdentity } from "../../osd/daemon/data-directory.ts";
import { detectDeviceClass } from "../../osd/store/device-class.ts";
import { DiskSpace } from "../../osd/store/disk-space.ts";
import { runTool } from "../devices/block-device.ts";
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
import { checkDisk, isLocalAddress, requireLocalAddress } from "../layout/preflight.ts";
import { grantHost } from "./admission.ts";
import { findMetadataDisk } from "./disk-adoption.ts";
import { listPaths, requireOwnFileSystem } from "./disk-replacement.ts";
import { findOwnAddress, requestJoin } from "./join-client.ts";
import { type Applicant, deriveStores, isRefusal } from "./join-protocol.ts";
import { readmitHost } from "./readmission.ts";
import { kelpProgram } from "./service.ts";
import {
  acceptRoles,
  completeSetup,
  draftLayout,
  readMarker,
  requestGrant,
  requireSameHost,
  type SetupOptions,
  type SetupPlan,
  toJoinError,
  withMembership,
} from "./setup.ts";
import { mustUseSystemd } from "./systemd.ts";

/**
 * Runs `kelp join` with a token for an existing host. If the host's daemons are running, it stops
 * them, after the cluster has confirmed that the rejoin can succeed.
 */
export async function rejoinHost(token: JoinToken, options: SetupOptions): Promise<JoinedLayout> {
  const host = assertDefined(token.host, "the token's host");
  const { directory } = options;
  // The receipt holds the ID of the token with which this host last rejoined.
  const receipt = join(directory, "rejoin.token-id");
  const tokenId = tokenIdOf(token.secret);
  const current = existsSync(markerPath(directory)) ? undefined : readJoinedLayout(directory);
  // An earlier run has finished with this token, and may have been interrupted before it started
  // the daemons. Do not rejoin again: the token is spent.
  if (current && existsSync(receipt) && `${readConfinedFile(receipt)}` === tokenId)
    return await requireSameHost(current, options);
  const address = options.address ?? (await chooseAddress(token, host.address));
  const found = await inspectHost(options);
  const applicant = await describeApplicant({ ...host, address }, token.roles, found, options);
  if (found.isRunning) {
    await requireMayStop(token, applicant, found);
    options.notify(`stopping the daemons of ${host.name}`);
    stopDaemons(directory);
  }
  try {
    const plan = await planRejoin(applicant, found, options);
    return await completeSetup(plan, async (undo) => {
      options.notify(`rejoining as ${host.name} at ${address}`);
      const grant = await requestGrant(token, plan, undo);
      // Set the monitor's store aside: it may belong to an ensemble that a recovery has replaced.
      // The agent starts an empty monitor, which does not vote until it has caught up
      // (invariant M1).
      await setStoreAside(join(directory, `mon.${found.previous?.member.id ?? grant.id}`));
      await writeDurableFile(receipt, tokenId);
      return grant;
    });
  } catch (error) {
    // Without a marker, the cluster is unchanged and the old credentials are still valid, so
    // restart the daemons that were stopped above.
    if (found.isRunning && !existsSync(found.marker))
      runTool([...kelpProgram(), "agent", "--detach", "--dir", directory]);
    throw error;
  }
}

/** Prefers the address that the cluster has recorded, if this machine has it. */
async function chooseAddress(token: JoinToken, recorded: string): Promise<string> {
  if (await isLocalAddress(recorded)) return recorded;
  return await findOwnAddress(token);
}

/** Throws unless the cluster confirms that the running host could stop and rejoin. */
async function requireMayStop(token: JoinToken, applicant: Applicant, { disks }: HostState) {
  // `isCheck` must come last: it overrides the applicant's, so that the request changes nothing.
  const replacement = { emptyDisks: [], force: false, ...applicant.replacement, isCheck: true };
  const result = await requestJoin(token, { ...applicant, replacement });
  if (result.type === "refused" || result.type === "failed")
    throw toJoinError(result, { applicant, disks });
}

const markerPath = (directory: string): string => join(directory, "join.pending");

/**
 * Under systemd, stops kelp.socket as well as the service, which frees the dashboard's port.
 * Otherwise runs `kelp down` in another process, because that command gives up root.
 */
function stopDaemons(directory: string): void {
  if (mustUseSystemd(directory)) runTool(["systemctl", "stop", "kelp.*"]);
  else runTool([...kelpProgram(), "down", "--yes", "--dir", directory]);
}

export interface RecoveryOptions extends SetupOptions {
  readonly keyring: Keyring;
  /** Recovers the tree in memory, and applies `edit` to it. */
  rebuild(edit: TreeEdit): Promise<Pick<RecoveredCluster, "file">>;
}

/** Disaster recovery: rebuilds the tree, and makes this host the cluster's only monitor. */
export async function recoverHost(options: RecoveryOptions): Promise<JoinedLayout> {
  const { directory, keyring } = options;
  // `force` only skips the mount check of empty disks, which are refused below in any case.
  const found = await inspectHost({ ...options, force: true });
  if (found.isRunning)
    throw refusalError("this host's daemons are running", "Stop them with kelp down first.");
  const empty = found.disks.find((each) => each.empty);
  if (empty) throw usageError(`${empty.disk} holds no OSD; mount its disk, or omit it from --disk`);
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

/**
 * Throws if the host's key file has a generation that `keyring` lacks. The setup overwrites that
 * file, which may be the only copy of a newer key. A missing or unreadable file passes.
 */
async function requireCurrentKey(directory: string, keyring: Keyring): Promise<void> {
  const own = await readKeyring(keyPath(directory)).catch(() => keyring);
  const known = keyring.generations.map(generationIdOf);
  if (own.generations.every((each) => known.includes(generationIdOf(each)))) return;
  const hint = "Pass it as --key-file, or move it away if it is outdated.";
  throw refusalError(`${keyPath(directory)} holds another key`, hint);
}

/**
 * Readmits this host in the recovered tree, which is still only in memory. The first disk
 * identifies the host. It gains the monitor role, because an operator with the cluster key may
 * recover on any host.
 */
async function readmitSelf(access: ControllerAccess, found: HostState, options: RecoveryOptions) {
  const { client } = access;
  const { uuid, disk } = assertDefined(found.disks[0], "a disk");
  const { osds } = await readLatestMap(client);
  const name = [...osds.values()].find((info) => info.uuid === uuid)?.host;
  const unknownDisk = () =>
    refusalError(`${disk} is not a current OSD of any host`, "Omit it from --disk.");
  if (!name) throw unknownDisk();
  const host = await findOrRestoreHost(client, name, HOST_ROLES);
  if (!host) throw unknownDisk();
  const roles = HOST_ROLES.filter((role) => role === "monitor" || host.roles.includes(role));
  await updateHost(client, name, (record) => ({ ...record, roles }));
  const { id: cluster } = assertDefined(await readCluster(client), "the recovered cluster");
  const { address = host.address } = options;
  const applicant = await describeApplicant({ cluster, name, address }, roles, found, options);
  const plan = await planRejoin(applicant, found, options);
  await requireStoppedMonitors(await readJoinedHosts(client), options.force);
  // Record any new address first. `readmitHost` then sees no change of address, and keeps the ID.
  await commitMoves(access, [{ name, from: host.address, to: address }], { isOffline: true });
  const context = { ...access, cluster, coordinator: addressOf(plan.draft, `mon.${host.id}`) };
  const admitted = await readmitHost(context, applicant, { hostId: host.id });
  if (isRefusal(admitted)) throw refusalError(admitted.message, "Nothing was changed.");
  const serverLines = [serverLineOf(`mon.${admitted.host.id}`, address)];
  return { plan, grant: { ...(await grantHost(context, name, admitted)), serverLines } };
}

/**
 * Throws if a monitor accepts connections on a recorded host. Surviving monitors could keep a
 * quorum of their own, which would split the cluster. `force` accepts hosts that are unreachable,
 * but not a monitor that is running.
 */
export async function requireStoppedMonitors(hosts: Hosts, force = false): Promise<void> {
  const candidates = [...hosts].filter(([, { roles }]) => roles.includes("monitor"));
  const outcomes = await probePorts(
    candidates.map(([, { id, address }]) =>
      formatAddress(address, portOf({ ports: {} }, `mon.${id}`)),
    ),
  );
  const running: string[] = [];
  const unreachable: string[] = [];
  for (const [index, [name]] of candidates.entries()) {
    const outcome = outcomes[index];
    // Only a refused connection proves that a monitor has stopped.
    if (outcome === "open") running.push(name);
    else if (outcome !== "ECONNREFUSED") unreachable.push(name);
  }
  if (running.length > 0) {
    const hint =
      "If kelp status works there, rejoin this host with a token from kelp host replace. " +
      "Otherwise run kelp down --yes on every host first.";
    throw refusalError(`a monitor is still running on ${running.join(", ")}`, hint);
  }
  if (unreachable.length === 0 || force) return;
  const hint = "Check the network. If you are sure that no monitor runs there, use --force.";
  const names = unreachable.join(", ");
  throw refusalError(`cannot tell whether a monitor is running on ${names}`, hint);
}

type HostState = Awaited<ReturnType<typeof inspectHost>>;

/** Reads what is left in the host's directory and on its disks. Changes nothing. */
async function inspectHost(options: SetupOptions) {
  const { directory, disk: given } = options;
  const isRunning = existsSync(directory) && (await isDirectoryLocked(directory));
  const previous = readJoinedLayout(directory);
  const marker = markerPath(directory);
  const isSetUp = previous !== undefined && !existsSync(marker);
  const savedSecret = isSetUp ? undefined : await readMarker(directory, marker);
  const paths = given ?? previous?.daemons.flatMap(({ disk }) => disk ?? []) ?? [];
  if (paths.length > MAX_DISKS_PER_JOIN) {
    throw usageError(`at most ${MAX_DISKS_PER_JOIN} disks can be given`);
  }
  const hostSecret = savedSecret ?? randomBytes(SECRET_SIZE);
  const derived = deriveStores({ hostSecret, disks: MAX_DISKS_PER_JOIN });
  const found: (Awaited<ReturnType<typeof inspectDisk>> & SetupPlan["disks"][number])[] = [];
  for (const path of paths) {
    const others = found.map(({ disk }) => disk);
    // Paths from host.json were chosen by its owner, so access them as that user (invariant N18).
    const layoutOwner = given ? undefined : findHostOwner(directory);
    const owner = layoutOwner ?? findDiskOwner(path);
    const disk = await asUser(owner, () => inspectDisk(resolve(path), others, derived, options));
    found.push({ ...disk, owner });
  }
  const shared = found.find(({ disk }) => found.some(({ metadataDisk }) => metadataDisk === disk));
  if (shared) throw usageError(`${shared.disk} is a metadata disk; omit it from --disk`);
  // Each empty disk gets the next derived UUID that no disk has yet.
  const unused = derived.filter((uuid) => !found.some((disk) => disk.uuid === uuid));
  const disks = found.map((disk) => ({
    ...disk,
    uuid: disk.uuid ?? assertDefined(unused.shift(), "a UUID"),
  }));
  return { previous, marker, hostSecret, isResumed: savedSecret !== undefined, isRunning, disks };
}

/**
 * Checks a disk. `empty` is set if it holds no OSD. That includes a disk to which an interrupted
 * run has only written one of the `derived` UUIDs.
 */
async function inspectDisk(
  path: string,
  others: string[],
  derived: string[],
  options: SetupOptions,
) {
  const { directory } = options;
  const { cluster, uuid, osd } = (await readIdentity(path)) ?? {};
  const disk = await checkDisk(path, { directory, others, uuid });
  const holdsOsd = uuid !== undefined && (osd !== undefined || !derived.includes(uuid));
  if (holdsOsd) {
    const metadataDisk = await findMetadataDisk(disk, uuid, options.metadataDisk);
    return { cluster, uuid, disk, metadataDisk, empty: undefined };
  }
  if (!options.disk) throw usageError(`${path} holds no OSD; list the disks to use with --disk`);
  let { metadataDisk } = options;
  if (metadataDisk) {
    const context = { directory, others: [...others, disk], isMetadata: true };
    metadataDisk = await checkDisk(resolve(metadataDisk), context);
  }
  if (!options.force)
    for (const each of listPaths({ disk, metadataDisk })) await requireOwnFileSystem(each, "join");
  const { totalBytes: bytes } = await new DiskSpace(disk).readUsage();
  const empty = { bytes, deviceClass: await detectDeviceClass(disk) };
  return { cluster, uuid, disk, metadataDisk, empty };
}

/** Returns the rejoin request. Throws if the directory, a disk or an option contradicts it. */
async function describeApplicant(
  { cluster, name, address }: HostIdentity,
  offered: readonly HostRole[],
  { previous, hostSecret, disks }: HostState,
  options: SetupOptions,
): Promise<Applicant> {
  const { directory, force = false } = options;
  if ((options.name ?? name) !== name) throw usageError(`the token is for ${name}; omit --name`);
  if (previous && (previous.cluster !== cluster || previous.member.name !== name)) {
    const owner = previous.cluster === cluster ? `host ${previous.member.name}` : "another cluster";
    throw usageError(`${directory} belongs to ${owner}; run this command on ${name}`);
  }
  const foreign = disks.find((disk) => (disk.cluster ?? cluster) !== cluster);
  if (foreign)
    throw usageError(`${foreign.disk} holds an OSD of another cluster; omit it from --disk`);
  await requireLocalAddress(address, "pass one of its own as --address");
  const roles = acceptRoles(offered, options);
  const stores = disks.map(({ uuid }) => uuid);
  const emptyDisks = disks.flatMap(({ uuid, empty }) => (empty ? { uuid, ...empty } : []));
  const replacement = emptyDisks.length > 0 ? { emptyDisks, force, isCheck: false } : undefined;
  // `disks` counts only the disks of a new host. A rejoin lists its disks in `stores`.
  return { name, address, roles, disks: 0, hostSecret, stores, replacement };
}

async function planRejoin(
  applicant: Applicant,
  { previous, marker, isResumed, disks }: HostState,
  options: SetupOptions,
): Promise<SetupPlan> {
  const { directory, notify } = options;
  const fresh = await draftLayout(applicant, options, previous);
  // Keep the servers' previous entries, with their listen addresses, unless the host has moved.
  const kept = previous?.address === applicant.address ? previous : fresh;
  const daemons = fresh.daemons.map((each) => findEntry(kept, each.name) ?? each);
  return { directory, notify, marker, applicant, disks, draft: { ...fresh, daemons }, isResumed };
}
