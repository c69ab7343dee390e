/** The CLI's side of agent/devices: device arguments, encryption and erasure. */

import { existsSync, readdirSync } from "node:fs";
import { isAbsolute, resolve } from "node:path";
import type { Command } from "@commander-js/extra-typings";
import type { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { enableDiskEncryption, surveyExposures } from "../../../admin/doctor/disk-encryption.ts";
import {
  describeDevice,
  findUuid,
  inspectDevice,
  isDevicePath,
} from "../../../agent/devices/block-device.ts";
import {
  type ClusterUse,
  eraseDisk,
  readContents,
  whyNeeded,
} from "../../../agent/devices/erase.ts";
import {
  findManagedDisk,
  listMountPoints,
  mountPointOf,
  withDeviceLock,
} from "../../../agent/devices/mounts.ts";
import {
  type DeviceOptions,
  findDevice,
  keySourceOf,
  prepareDevices,
  requireLocalRoot,
  requireOnlyCopy,
} from "../../../agent/devices/prepare.ts";
import { installResealUnits } from "../../../agent/host/disk-keys.ts";
import { findLayout } from "../../../agent/layout/data-directory.ts";
import { credentialPath, listDisks } from "../../../agent/layout/layout.ts";
import { holdsOnlyMetadata } from "../../../agent/layout/preflight.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { sanitize, shellQuote } from "../../../cluster/base/format.ts";
import { errorWithHint, refusalError, usageError } from "../../../cluster/base/operation-error.ts";
import { readAgents } from "../../../cluster/coordination/agent-requests.ts";
import { encryptsDisks } from "../../../cluster/coordination/disk-encryption.ts";
import { requireNoRotation } from "../../../cluster/coordination/key-rotation.ts";
import { addConfirmOption, requireExactConfirmation, subcommand } from "../../args/subcommand.ts";
import { type ControllerFlags, withContext } from "../../connect/controller.ts";
import { addQueryOptions, KEY_FILE_VARIABLE, withCluster } from "../../connect/coordinator.ts";
import { printLine } from "../../output/output.ts";
import { wrapHanging } from "../../output/text.ts";
import { readKeyCopy } from "../auth/cluster-key.ts";

export function notify(text: string): void {
  process.stderr.write(`kelp: ${text}\n`);
}

interface DiskFlags<Disk> {
  readonly disk?: Disk | undefined;
  readonly metadataDisk?: string | undefined;
}

export function hasDevices({
  disk = [],
  metadataDisk = "",
}: DiskFlags<string | readonly string[]>) {
  return [disk, metadataDisk].flat().some(isDevicePath);
}

/** Returns the disks of a setup, with mount points in place of devices. */
export async function mountHostDisks(
  { disk, metadataDisk }: DiskFlags<readonly string[]>,
  options: Omit<DeviceOptions, "notify">,
) {
  const locate = await prepareDevices([...(disk ?? []), metadataDisk], { ...options, notify });
  return { disk: disk?.map(locate), metadataDisk: metadataDisk && locate(metadataDisk) };
}

/** On a storage-only host, falls back to the agent's credential, so that no key must be brought there. */
export function findLocalHost(flags: ControllerFlags) {
  const { directory = "", layout } = findLayout(flags.dir) ?? {};
  if (layout?.member === undefined)
    throw usageError(
      "a device can be used only on its own host, after kelp bootstrap or kelp join",
    );
  const { name, hasClusterKey } = layout.member;
  const isAdmin = hasClusterKey || Boolean(flags.keyFile || process.env[KEY_FILE_VARIABLE]);
  const access = isAdmin
    ? flags
    : { ...flags, keyFile: credentialPath(directory, `agent.${name}`) };
  return { name, directory, layout, isAdmin, access };
}

export type NewDisks = DiskFlags<string>;

/** Like `mountHostDisks`, for a running host. `host` is the host that the command has named. */
export async function mountNewDisks(
  flags: ControllerFlags,
  host: string | undefined,
  { disk, metadataDisk }: NewDisks,
  replaces: readonly string[] = [],
): Promise<NewDisks> {
  const { name, directory, layout, access } = findLocalHost(flags);
  if (host !== name) throw usageError(`to use a device, run this command as root on ${host}`);
  if (flags.dryRun) throw usageError("--dry-run needs a mounted directory instead of a device");
  for (const path of [disk, metadataDisk]) {
    if (path === undefined || isDevicePath(path)) continue;
    if (!isAbsolute(path) || !existsSync(path))
      throw usageError(`${path} is not a mounted directory`);
  }
  const options = await withCluster(access, async (session) => {
    if (session.cluster.id !== layout.cluster)
      throw usageError(`${directory} belongs to another cluster`);
    await requireNoRotation(session, "add a device");
    // A restored snapshot may be older than the choice to encrypt.
    const hasSealed = listDisks(layout).some((path) => findManagedDisk(path)?.sealedTo);
    const encryptFor = hasSealed || (await encryptsDisks(session.client)) ? name : undefined;
    return { keys: keySourceOf(session.keyring), encryptFor, replaces };
  });
  const confirm = (consequence: string) => requireExactConfirmation(flags, consequence);
  const locate = await prepareDevices([disk, metadataDisk], { ...options, confirm, notify });
  await installResealUnits(directory, name);
  return { disk: disk && locate(disk), metadataDisk: metadataDisk && locate(metadataDisk) };
}

/** Directories, moved disks and existing metadata disks are used as they are. */
export async function warnOfPlainDisks(context: OperationContext, name = ""): Promise<void> {
  const agent = (await readAgents(context.session.client)).get(name);
  const [report] = await surveyExposures(context, agent ? [{ ...agent, name }] : []);
  for (const { path, kind } of report?.disks ?? [])
    if (kind === "unencrypted") notify(sanitize(`warning: ${name}:${path} is not encrypted`));
}

/** A storage-only host can prepare its devices, but cannot create an OSD. */
export function printRemainingStep(flags: ControllerFlags, words: string, metadataDisk?: string) {
  const option = metadataDisk ? ` --metadata-disk ${shellQuote(metadataDisk)}` : "";
  const next = `kelp disk ${words}${option}`;
  return printLine(flags, { next }, `To finish, run this on a monitor's host:\n  ${next}`);
}

export function registerDeviceCommands(group: Command): void {
  addQueryOptions(
    subcommand(group, "enable-encryption", "encrypt each device that is added from now on"),
  )
    .argument("<copy>", "your saved copy of the cluster key; - for standard input")
    .action(async (file, flags) => {
      const copy = await readKeyCopy(file, flags);
      await withContext(flags, (context) => runOperation(context, enableDiskEncryption, {}, copy));
      const text = "New devices will be encrypted. kelp doctor lists the disks that are not.";
      await printLine(flags, {}, text);
    });
  addConfirmOption(
    addQueryOptions(subcommand(group, "erase", "erase a removed or replaced device")),
  )
    .description(
      "Unmount a device that Kelp has formatted, and erase its keys and signature. Run this " +
        "as root on its host, after kelp disk rm or kelp disk replace. Every PG must be clean.",
    )
    .argument("<disk>", "the device, or its mount point, which also works for a dead disk")
    .action(async (name, flags) => {
      requireLocalRoot();
      const text = await withDeviceLock(() => erase(name, flags));
      await printLine(flags, { text }, wrapHanging(text, 80));
    });
}

async function erase(name: string, flags: ControllerFlags): Promise<string> {
  const uuid = isDevicePath(name) ? findUuid(inspectDevice(name)) : undefined;
  const path = uuid ? mountPointOf(uuid) : resolve(name);
  const disk = findManagedDisk(path);
  if (disk === undefined || disk.uuid !== (uuid ?? disk.uuid)) {
    const hint = `Its disks on this host: ${listMountPoints().join(", ") || "none"}`;
    throw errorWithHint("NOT_FOUND", `Kelp does not mount ${name}`, hint);
  }
  const device = findDevice(disk);
  if (device) requireOnlyCopy(device);
  const contents = await readContents(path);
  // A host that has left its cluster, or never joined one, can erase only an empty disk.
  const hasCluster = findLayout(flags.dir) !== undefined;
  if (!hasCluster && contents?.isEmpty === false) {
    const hint = `Only if you are giving up that data, delete the files in ${path} and repeat this command.`;
    throw refusalError(`cannot erase ${path}: it has data, and this host has no cluster`, hint);
  }
  const isUnused = contents?.isEmpty && !hasCluster;
  const reason = isUnused ? undefined : whyNeeded(path, contents, await readClusterUse(flags));
  if (reason !== undefined) {
    const hint = "Replace or remove the disk, and wait until kelp status shows only clean PGs.";
    throw refusalError(`cannot erase ${path}: ${reason}`, hint);
  }
  const description = device ? describeDevice(device) : `the former ${disk.description}`;
  // A metadata disk does not name its cluster.
  const isChecked = !device || contents?.isEmpty || contents?.cluster !== undefined;
  const doubt = isChecked ? "" : "; Kelp cannot tell whether another cluster needs it";
  requireExactConfirmation(flags, `this permanently erases ${description}${doubt}`);
  return await eraseDisk({ ...disk, description });
}

function readClusterUse(flags: ControllerFlags): Promise<ClusterUse> {
  const { directory, layout, access } = findLocalHost(flags);
  return withContext(access, async (context) => {
    const { id } = context.session.cluster;
    if (id !== layout.cluster) throw usageError(`${directory} belongs to another cluster`);
    const { osds } = await context.map();
    const { pgMap } = await context.request({ type: "queryPgMap" }, "pgMap");
    return {
      id,
      stores: [...osds.values()].map(({ uuid }) => uuid),
      paths: listDisks(layout),
      pgStates: pgMap.pools.flatMap(({ runs }) => runs.map(({ state }) => state)),
    };
  });
}

/** Mounts the devices of stopped OSDs. The result omits empty and metadata devices, which are only mounted. */
export async function mountOsdDisks(
  paths: readonly string[],
  keyring?: Keyring,
): Promise<string[]> {
  const keys = keyring?.hasClusterKey ? keySourceOf(keyring) : undefined;
  const locate = await prepareDevices(paths, { notify, keys });
  const isMetadata = (path: string) =>
    isDevicePath(path) && holdsOnlyMetadata(readdirSync(locate(path)));
  const disks = paths.filter((path) => !isMetadata(path)).map(locate);
  if (disks.length > 0 || paths.length === 0) return disks;
  throw usageError(`${paths.join(", ")} holds no OSD; also pass the data disks`);
}
