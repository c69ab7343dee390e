/** `kelp disk`: manages OSDs by the host and mount point of their disks. */
import { posix } from "node:path";
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { listDisks } from "../../../admin/cluster/disks.ts";
import { waitUntilDrained } from "../../../admin/cluster/drain.ts";
import { readHosts, requireHost } from "../../../admin/cluster/hosts.ts";
import { addOsd, findAgentForNewOsd, removeOsd, requireOsd } from "../../../admin/cluster/osds.ts";
import { replaceOsd } from "../../../admin/cluster/replace-osd.ts";
import type { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import type { Shape } from "../../../admin/view/json-schema.ts";
import type { DiskView } from "../../../admin/view/schemas.ts";
import { isDevicePath } from "../../../agent/devices/block-device.ts";
import { findEntry, listDisks as listDiskPaths, osdsOf } from "../../../agent/layout/layout.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { adviseErasure, describeDisk } from "../../../cluster/message/disk.ts";
import { parseOsd } from "../../args/parsers.ts";
import { addConfirmOption, requireConfirmation, subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  type ControllerFlags,
  perform,
  performDryRun,
  withContext,
  withInterrupt,
} from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { printDryRun } from "../../output/impact.ts";
import { print, printLine } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate } from "../../output/table.ts";
import { wrapHanging } from "../../output/text.ts";
import {
  findLocalHost,
  hasDevices,
  mountNewDisks,
  type NewDisks,
  printRemainingStep,
  registerDeviceCommands,
  warnOfPlainDisks,
} from "../host/devices.ts";

const REMOVAL_TIMEOUT_MS = 120_000;
const REPLACE_HELP = `
Pass a blank device, or mount an empty disk in place of a failed one. If the old
disk still works, its data is copied first: to --disk, or else to other OSDs.
The command never gives up the last copy of any data. If it is interrupted,
repeat it.`;

const REMOVE_HELP = `
Nothing is deleted until the other disks have all of the data. If the command is
interrupted, the data keeps moving; repeat it to finish. If the OSD has already
left the map, repeat it with the OSD's ID and --yes.`;

const DISK = "HOST:PATH, or the disk's OSD, e.g. 3 or osd.3";

interface DiskLocation {
  readonly host: string;
  readonly path: string;
}

export function registerDisk(program: Command): void {
  const group = subcommand(program, "disk", "list, add, replace and remove disks");
  addQueryOptions(subcommand(group, "ls", "show each disk's state, device and serial number"))
    .argument("[host]", "show only the disks of this host")
    .action(async (host, flags) => print(flags, await readDisks(flags, host), formatDisks));
  addConfirmOption(
    addChangeOptions(
      subcommand(group, "add", "add an empty disk, or one that has moved with its data"),
    ),
  )
    .argument("[disk]", "/dev/NAME or HOST:PATH; for kelp up, only a host or nothing", parseNewDisk)
    .option(
      "--metadata-disk <path>",
      "SSD, or a directory on one, for the journal and metadata; OSDs can share it",
    )
    .action((disk, { metadataDisk, ...flags }) => {
      const input = { host: disk?.host, disk: disk?.path, metadataDisk };
      return (hasDevices(input) ? addDevice : runAdd)(flags, input);
    });
  registerReplace(group);
  registerDeviceCommands(group);
  addConfirmOption(
    addChangeOptions(subcommand(group, "rm", "move a disk's data to the others, then remove it")),
  )
    .argument("<disk>", DISK, parseDisk)
    .option("--reduce-redundancy", "proceed even if data would survive fewer failures")
    .addOption(
      new Option("--no-drain", "fail unless the data has already moved").conflicts(
        "reduceRedundancy",
      ),
    )
    .addHelpText("after", REMOVE_HELP)
    .action(async (disk, { drain, reduceRedundancy, ...flags }) => {
      const input = { osd: await resolveOsd(flags, disk), drain, reduceRedundancy };
      if (!flags.yes && !flags.dryRun) {
        const { bytes, confirmation } = await performDryRun(flags, removeOsd, input);
        const name = typeof disk === "number" ? `osd.${disk}` : `${disk.host}:${disk.path}`;
        const effect = `this moves ${formatBytes(bytes)} to other disks, and then permanently removes ${name}`;
        requireConfirmation(flags, confirmation ? `${effect}; ${confirmation}` : effect);
      }
      await runRemove(flags, input);
    });
}

function parseLocation(text: string): DiskLocation {
  const [, host, path] = /^([^:/]+):(.+)$/.exec(text) ?? [];
  if (host && path) return { host, path };
  throw new InvalidArgumentError("Expected HOST:PATH, such as host1:/mnt/disk1.");
}

function parseNewDisk(text: string): Partial<DiskLocation> {
  if (isDevicePath(text)) return { path: text };
  return /[:/]/.test(text) ? parseLocation(text) : { host: text };
}

function parseDisk(text: string): DiskLocation | OsdId {
  return /^(?:osd\.)?\d+$/.test(text) ? parseOsd(text) : parseLocation(text);
}

function readDisks(flags: ControllerFlags, host: string | undefined): Promise<DiskView[]> {
  return withContext(flags, async (context) => {
    if (host !== undefined)
      requireHost(await readHosts(context.session, await context.map()), host);
    const disks = await runOperation(context, listDisks, {});
    return disks.filter((disk) => host === undefined || disk.host === host);
  });
}

/** Only a host's agent knows the paths, so the disks of a host without one must be named by OSD. */
async function resolveOsd(flags: ControllerFlags, disk: DiskLocation | OsdId): Promise<OsdId> {
  if (typeof disk === "number") return disk;
  const { host, path } = disk;
  const disks = await readDisks(flags, host);
  const found = disks.find(
    (each) => each.path && posix.resolve("/", each.path) === posix.resolve("/", path),
  );
  if (found?.role === "data") return osdId(found.osd);
  const problem = found
    ? `${host}:${path} holds only the metadata of other disks`
    : `no disk is known at ${host}:${path}`;
  const names = disks
    .filter(({ role }) => role === "data")
    .map((each) => (each.path ? `${host}:${each.path}` : `osd.${each.osd} (path unknown)`));
  throw errorWithHint("NOT_FOUND", problem, `Data disks of ${host}: ${names.join(", ") || "none"}`);
}

async function addDevice(flags: ControllerFlags, input: Shape<typeof addOsd.input>) {
  const local = findLocalHost(flags);
  const { host = local.name, disk, metadataDisk } = input;
  if (disk === undefined) throw usageError("a metadata disk needs a data disk");
  if (local.isAdmin) await withContext(flags, (context) => findAgentForNewOsd(context, { host }));
  const mounted = await mountNewDisks(flags, host, { disk, metadataDisk });
  if (local.isAdmin) return await runAdd(flags, { host, ...mounted });
  await printRemainingStep(flags, `add ${host}:${mounted.disk}`, mounted.metadataDisk);
}

/** Returns undefined if nothing is left to do on this host. */
async function mountReplacement(
  flags: ControllerFlags,
  old: DiskLocation | OsdId,
  disks: NewDisks,
) {
  const { name, layout, isAdmin, access } = findLocalHost(flags);
  const host =
    typeof old === "number"
      ? await withMap(access, async (map) => requireOsd(map, old).info.host)
      : old.host;
  const osd =
    typeof old === "number"
      ? old
      : osdsOf(layout).find(({ disk }) => disk === posix.resolve("/", old.path))?.id;
  if (host === name && osd === undefined)
    throw usageError(`no OSD of ${name} uses that disk; see kelp disk ls`);
  const daemons = osdsOf(layout).filter(({ id }) => id === osd);
  // The device may be the OSD's own disk, so check invariant O14 before it is formatted.
  if (isAdmin && osd !== undefined) await requireReplaceable(flags, osd);
  const mounted = await mountNewDisks(flags, host, disks, listDiskPaths({ daemons }));
  const isDone =
    mounted.disk !== undefined && findEntry(layout, `osd.${osd}`)?.disk === mounted.disk;
  // Repeating a finished replacement must not take the new disk out of service.
  if (isDone) await printLine(flags, { osd }, `${disks.disk} is already the disk of osd.${osd}`);
  else if (isAdmin) return mounted;
  else {
    const option = mounted.disk ? ` --disk ${mounted.disk}` : "";
    await printRemainingStep(flags, `replace ${osd}${option}`, mounted.metadataDisk);
  }
  return undefined;
}

function requireReplaceable(flags: ControllerFlags, id: number): Promise<void> {
  return withContext(flags, async (context) => {
    const { osd, info } = requireOsd(await context.map(), id);
    if (!info.up) await context.preview({ commands: [{ type: "osdReplace", osd }] });
  });
}

async function runAdd(flags: ControllerFlags, input: Shape<typeof addOsd.input>) {
  if (flags.dryRun) return await printDryRun(flags, await performDryRun(flags, addOsd, input));
  const consent = { confirm: flags.yes, confirmed: flags.confirmed };
  await print(flags, await perform(flags, addOsd, { ...input, ...consent }), ({ text }) => [
    `${text}\n`,
  ]);
  if (input.disk) await withContext(flags, (context) => warnOfPlainDisks(context, input.host));
}

async function runRemove(flags: ControllerFlags, input: Shape<typeof removeOsd.input>) {
  if (flags.dryRun) return await printDryRun(flags, await performDryRun(flags, removeOsd, input));
  const result = await withInterrupt(flags, (context) => runOperation(context, removeOsd, input));
  await print(flags, result, ({ text }) => [`${text}\n`]);
}

function registerReplace(group: Command): void {
  addConfirmOption(
    addChangeOptions(subcommand(group, "replace", "replace a failed or working disk")),
  )
    .argument("<disk>", DISK, parseDisk)
    .option("--disk <path>", "new device or mount point (default: the old mount point)")
    .option("--metadata-disk <path>", "device or directory for its metadata (default: as before)")
    .option("--force", "accept a new disk that is too small, or not a separate mount point")
    .addHelpText("after", REPLACE_HELP)
    .action(async (old, { disk, metadataDisk, force, ...flags }) => {
      const given = { disk, metadataDisk };
      const disks = hasDevices(given) ? await mountReplacement(flags, old, given) : given;
      if (disks === undefined) return;
      const id = await resolveOsd(flags, old);
      const input = { osd: id, ...disks, force, confirm: flags.yes };
      if (flags.dryRun)
        return await printDryRun(flags, await performDryRun(flags, replaceOsd, input));
      const result = await withInterrupt(flags, async (context) => {
        const host = (await context.map()).osds.get(id)?.host;
        for (;;) {
          const result = await runOperation(context, replaceOsd, input);
          if (result.step === "done") await warnOfPlainDisks(context, host);
          if (result.step === "done" || result.step === "swap") return result;
          context.caller.progress.printLine(result.text);
          if (result.step === "copying") {
            const text = `osd.${result.successor} has replaced osd.${id}.\n${await waitForRemoval(context, id)}`;
            await warnOfPlainDisks(context, host);
            return { ...result, step: "done", text };
          }
          await waitUntilDrained(context, [id], `osd.${id}`);
        }
      });
      await print(flags, result, ({ text }) =>
        text.split("\n").map((line) => `${wrapHanging(line, 80)}\n`),
      );
    });
}

/** Waits for the controller to purge an OSD that has a successor. Returns what to do with its disk. */
async function waitForRemoval(context: OperationContext, osd: OsdId): Promise<string> {
  const old = (await runOperation(context, listDisks, {})).find((disk) => disk.osd === osd);
  const whyNotRemoved = async () =>
    (await context.map()).osds.has(osd) ? `osd.${osd} is not removed yet` : undefined;
  await waitUntilDrained(context, [osd], `osd.${osd}`).catch(async (error: unknown) => {
    if (await whyNotRemoved()) throw error;
  });
  const hint = "The controller keeps trying. Check that the host's agent is running.";
  await context.waitUntil(whyNotRemoved, { timeoutMs: REMOVAL_TIMEOUT_MS, hint });
  const name = old?.path ? describeDisk(old) : "the old disk";
  return `You can remove ${name}. It has not been erased.${adviseErasure(old?.path)}`;
}

function formatDisks(disks: readonly DiskView[], options: TableOptions): string[] {
  const join = (texts: string[]) => texts.filter(Boolean).join(",") || "-";
  const table = tabulate(disks, options, [
    numberColumn("OSD", ({ osd }) => osd),
    { title: "HOST", cell: ({ host }) => host },
    {
      title: "PATH",
      cell: ({ path, role }) => (role === "data" ? path || "-" : `${path} (${role})`),
    },
    {
      title: "STATE",
      cell: ({ state }) => ({ text: state, style: state === "ok" ? "good" : "warning" }),
    },
    { title: "DEVICE", cell: ({ drives }) => join(drives.map(({ device }) => device)) },
    { title: "SERIAL", cell: ({ drives }) => join(drives.map(({ serial }) => serial)) },
    { title: "SMART", cell: ({ smart = "-" }) => smart },
  ]);
  const warnings = disks.flatMap(({ isSystemDisk, role, host, path }) =>
    isSystemDisk && role === "data" ? `Warning: ${path} on ${host} is on the system disk.\n` : [],
  );
  return [...table, ...warnings];
}
