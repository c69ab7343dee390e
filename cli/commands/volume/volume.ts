/** `kelp volume`: creates, changes and removes volumes and their snapshots. */
import type { Command } from "@commander-js/extra-typings";
import { summarizeVolume } from "../../../admin/view/volumes.ts";
import {
  checkComplete,
  checkSize,
  DEFAULT_OBJECT_SIZE,
  formatSpec,
  parseSpec,
  requireSnapshot,
  type VolumeRecord,
} from "../../../block/volume/record.ts";
import { formatBytes, formatQuantity } from "../../../cluster/base/format.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { parseSize } from "../../args/parsers.ts";
import { addConfirmOption, type ConfirmFlags, requireConfirmation } from "../../args/subcommand.ts";
import type { MapFlags } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";
import {
  addLayoutOptions,
  type LayoutFlags,
  parseSnapshotSpec,
  parseVolumeName,
  type SnapshotSpec,
  volumeCommand,
} from "./arguments.ts";
import { registerLibvirtXml } from "./libvirt-xml.ts";
import { registerReports } from "./reports.ts";
import {
  finishWork,
  type VolumeSession,
  withInterruptibleVolumes,
  withVolumes,
} from "./session.ts";
import { registerTransfers } from "./transfers.ts";

const SIZE_HELP = "size, e.g. 512M or 10G; units are binary";
const RESUME_HINT = "To continue, run the same command again.";

type DestructiveFlags = MapFlags & ConfirmFlags;

export function registerVolume(program: Command): void {
  const volume = program
    .command("volume")
    .summary("manage block volumes, snapshots and clones")
    .description("Manage thin-provisioned block volumes, their snapshots and their clones.");
  registerVolumes(volume);
  registerSnapshots(volume);
  registerGrants(volume);
  registerReports(volume);
  registerTransfers(volume);
  registerLibvirtXml(volume);
}

function registerVolumes(volume: Command): void {
  addLayoutOptions(volumeCommand(volume, "create", "create an empty volume"))
    .argument("<name>", "volume name: letters, digits, -, _ and .", parseVolumeName)
    .requiredOption("--size <size>", SIZE_HELP, parseSize)
    .action(create);
  addConfirmOption(volumeCommand(volume, "resize", "grow or shrink a volume"))
    .argument("<volume>", "volume name", parseVolumeName)
    .requiredOption("--size <size>", `new ${SIZE_HELP}`, parseSize)
    .action(resize);
  addConfirmOption(volumeCommand(volume, "rm", "remove a snapshot, or a volume with its snapshots"))
    .argument("<volume>", "NAME or NAME@SNAPSHOT", parseSpec)
    .action(({ name, snapshot }, flags) =>
      snapshot === undefined ? remove(name, flags) : removeSnapshot({ name, snapshot }, flags),
    );
}

function registerSnapshots(volume: Command): void {
  volumeCommand(volume, "snapshot", "take a snapshot, even of an attached volume")
    .argument("<volume>", "NAME@SNAPSHOT", parseSnapshotSpec)
    .action(takeSnapshot);
  addConfirmOption(volumeCommand(volume, "rollback", "return a volume to one of its snapshots"))
    .argument("<volume>", "NAME@SNAPSHOT", parseSnapshotSpec)
    .action(rollback);
  volumeCommand(volume, "clone", "create a volume that shares a snapshot's data")
    .argument("<volume>", "NAME@SNAPSHOT", parseSnapshotSpec)
    .argument("<name>", "name of the new volume", parseVolumeName)
    .option("--pool <name>", "existing pool for the data (default: the parent's)")
    .action(clone);
  volumeCommand(volume, "flatten", "copy a clone's shared data, so that it needs no parent")
    .argument("<volume>", "name of a clone", parseVolumeName)
    .action(flatten);
}

function registerGrants(volume: Command): void {
  const clientHelp = "name in the client's certificate";
  volumeCommand(volume, "grant", "let an NBD client use a volume and its snapshots")
    .argument("<volume>", "volume name", parseVolumeName)
    .argument("<client>", clientHelp)
    .option("--read-only", "allow reads only")
    .action((name, client, flags) =>
      setGrant(name, client, flags.readOnly ? "read" : "write", flags),
    );
  volumeCommand(volume, "revoke", "withdraw an NBD client's access to a volume")
    .argument("<volume>", "volume name", parseVolumeName)
    .argument("<client>", clientHelp)
    .action((name, client, flags) => setGrant(name, client, undefined, flags));
}

async function create(name: string, flags: LayoutFlags & { readonly size: number }): Promise<void> {
  const { size, objectSize = DEFAULT_OBJECT_SIZE } = flags;
  checkSize(size, objectSize);
  const summary = await withVolumes(flags, async (session) => {
    const pool = await session.preparePool(flags.pool);
    return summarize(session, await session.volumes.create(name, { size, objectSize, pool }));
  });
  await print(flags, summary, () => [`Created volume ${name} (${formatBytes(size)}).\n`]);
}

async function resize(name: string, flags: DestructiveFlags & { readonly size: number }) {
  const { size } = flags;
  const summary = await withInterruptibleVolumes(flags, async (session, signal) => {
    const check = (current: VolumeRecord) => {
      checkComplete(current);
      if (size >= current.size) return;
      const lost = formatBytes(current.size - size);
      requireConfirmation(flags, `shrinking volume ${name} discards its last ${lost}`);
    };
    const volume = await session.volumes.resize(name, size, check, signal);
    if (volume.collectFrom !== undefined) await finishWork(session, volume, signal, RESUME_HINT);
    return summarize(session, await session.volumes.catalog.require(volume));
  });
  await print(flags, summary, () => [`Resized volume ${name} to ${formatBytes(size)}.\n`]);
}

async function remove(name: string, flags: DestructiveFlags): Promise<void> {
  await withInterruptibleVolumes(flags, async (session, signal) => {
    const confirm = ({ snapshots: { length } }: VolumeRecord) => {
      const also = length > 0 ? ` and ${formatQuantity(length, "snapshot")}` : "";
      requireConfirmation(flags, `removing volume ${name} deletes its data${also}`);
    };
    const volume = await session.volumes.remove(name, confirm, signal);
    await finishWork(session, volume, signal, RESUME_HINT);
  });
  await print(flags, { name, removed: true }, () => [`Removed volume ${name}.\n`]);
}

async function removeSnapshot(spec: SnapshotSpec, flags: DestructiveFlags): Promise<void> {
  const { name, snapshot } = spec;
  await withInterruptibleVolumes(flags, async (session, signal) => {
    const confirm = () =>
      requireConfirmation(flags, `removing snapshot ${formatSpec(spec)} cannot be undone`);
    const volume = await session.volumes.removeSnapshot(name, snapshot, confirm, signal);
    const hint = "The snapshot is removed. Space is freed when the volume is next used.";
    await finishWork(session, volume, signal, hint);
  });
  await print(flags, { name, snapshot, removed: true }, () => [
    `Removed snapshot ${formatSpec(spec)}.\n`,
  ]);
}

async function takeSnapshot(spec: SnapshotSpec, flags: MapFlags): Promise<void> {
  const { name, snapshot } = spec;
  const volume = await withInterruptibleVolumes(flags, ({ volumes }, signal) =>
    volumes.snapshot(name, snapshot, signal),
  );
  const { size, createdMs } = requireSnapshot(volume, snapshot);
  await print(flags, { name, snapshot, size, createdMs }, () => [
    `Created snapshot ${formatSpec(spec)}.\n`,
  ]);
}

async function rollback({ name, snapshot }: SnapshotSpec, flags: DestructiveFlags): Promise<void> {
  const summary = await withInterruptibleVolumes(flags, async (session, signal) => {
    const { volumes } = session;
    const confirm = () =>
      requireConfirmation(flags, `rolling back volume ${name} discards its current data`);
    const volume = await volumes.rollback(name, snapshot, confirm, signal);
    const hint = "The rollback is complete. Space is freed when the volume is next used.";
    await finishWork(session, volume, signal, hint);
    return summarize(session, await volumes.catalog.require(volume));
  });
  await print(flags, summary, () => [`Rolled volume ${name} back to snapshot ${snapshot}.\n`]);
}

async function clone(source: SnapshotSpec, name: string, flags: LayoutFlags): Promise<void> {
  const summary = await withVolumes(flags, async (session) => {
    const { volumes } = session;
    let pool: VolumeRecord["pool"] | undefined;
    if (flags.pool !== undefined) {
      requireSnapshot(await volumes.catalog.require({ name: source.name }), source.snapshot);
      pool = await session.preparePool(flags.pool);
    }
    return summarize(session, await volumes.clone(source.name, source.snapshot, name, pool));
  });
  await print(flags, summary, () => [`Created volume ${name} from ${formatSpec(source)}.\n`]);
}

async function flatten(name: string, flags: MapFlags): Promise<void> {
  const summary = await withInterruptibleVolumes(flags, async (session, signal) => {
    const volume = await session.volumes.flatten(name, signal);
    await finishWork(session, volume, signal, RESUME_HINT);
    return summarize(session, await session.volumes.catalog.require(volume));
  });
  await print(flags, summary, () => [`Flattened volume ${name}.\n`]);
}

async function setGrant(
  name: string,
  client: string,
  access: "read" | "write" | undefined,
  flags: MapFlags,
): Promise<void> {
  await withVolumes(flags, async ({ volumes }) => {
    // A misspelled name must not look like a successful revocation.
    if (access === undefined && !(await volumes.catalog.require({ name })).grants.has(client)) {
      const problem = `client ${client} has no grant for volume ${name}`;
      throw errorWithHint("REJECTED", problem, `Run kelp volume info ${name} to list its grants.`);
    }
    await volumes.setGrant(name, client, access);
  });
  const verbs = { read: "can read", write: "can read and write", none: "can no longer use" };
  await print(flags, { name, client, access: access ?? "none" }, () => [
    `Client ${client} ${verbs[access ?? "none"]} volume ${name}.\n`,
  ]);
}

async function summarize(session: VolumeSession, volume: VolumeRecord) {
  return summarizeVolume(volume, await session.viewContext());
}
