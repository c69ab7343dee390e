/** `kelp fs`: creates, inspects, changes and removes file systems. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import {
  createFileSystem,
  describeResult,
  getFileSystem,
  listFileSystems,
  openFileSystems,
  removeFileSystem,
  updateFileSystem,
} from "../../../admin/files/file-systems.ts";
import { removeFsSnapshot } from "../../../admin/files/fs-snapshots.ts";
import type { FileSystemEntry } from "../../../admin/view/file-system-schemas.ts";
import { formatFileSystemState, listErasureCoded } from "../../../admin/view/file-system-text.ts";
import { formatPeriod } from "../../../admin/view/history.ts";
import {
  formatMountCommand,
  PLATFORMS,
  splitServerAddress,
} from "../../../admin/view/mount-command.ts";
import { listAllowedClients } from "../../../admin/view/nfs-clients.ts";
import {
  formatBytes,
  formatCount,
  formatQuantity,
  formatTime,
  shellQuote,
} from "../../../cluster/base/format.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { isLoopbackHost } from "../../../cluster/net/address.ts";
import { checkComplete, DEFAULT_SETTINGS } from "../../../fs/catalog/record.ts";
import { DEFAULT_NFS_PORT } from "../../../fs/nfs/port.ts";
import { parseCount, parseSize } from "../../args/parsers.ts";
import {
  addConfirmOption,
  type ConfirmFlags,
  type FlagsOf,
  optionGroup,
  subcommand,
} from "../../args/subcommand.ts";
import { perform, withContext, withInterrupt } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import {
  formatFields,
  listField,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { addBudgetOption, addHistoryOption, applyHistoryOption } from "../history/history.ts";
import { registerClients } from "./clients.ts";
import { listFiles, listSnapshots, parseSnapshot, registerSnapshots } from "./snapshots.ts";

const CREATE_HELP = `
By default, a file system belongs to the group "default", has no quota, and is
writable by every user, but only over loopback. Other clients that you add must
use a privileged port, and their root is squashed.`;

export function registerFs(program: Command): void {
  const fs = subcommand(program, "fs", "manage shared file systems, which mount over NFS");
  registerCreate(fs);
  declareSet(fs).action(set);
  addConfirmOption(addQueryOptions(subcommand(fs, "rm", "remove a file system or a snapshot")))
    .argument("<fs>", "NAME or NAME@SNAPSHOT")
    .action((name, flags) => (name.includes("@") ? removeSnapshot : remove)(name, flags));
  registerSnapshots(fs);
  registerReports(fs);
  registerClients(fs);
  registerMountCommand(fs);
}

type SettingFlags = FlagsOf<typeof declareSet>;

function declareSet(fs: Command) {
  return addSettingOptions(
    addHistoryOption(
      addBudgetOption(
        subcommand(fs, "set", "change a file system's access, quota, history or pool"),
      ),
    ),
  )
    .argument("<fs>", "file system name")
    .option("--no-read-only", "allow changes again")
    .option("--pool <name>", "convert the data to this erasure-coded pool, or back to replicas");
}

function registerCreate(fs: Command): void {
  addSettingOptions(subcommand(fs, "create", "create an empty file system"))
    .argument("<name>", "file system name: letters, digits, -, _ and .")
    .option("--pool <name>", "existing pool for file data, replicated or erasure-coded")
    .option("--owner <uid:gid>", "owner of the root directory (default: 0:0)", parseOwner)
    .option("--mode <octal>", "mode of the root directory (default: 1777)", parseMode)
    .addHelpText("after", CREATE_HELP)
    .action(async (name, flags) => {
      const root = { ...flags.owner, mode: flags.mode };
      const input = { name, root, pool: flags.pool, ...toChanges(flags) };
      const entry = await perform(flags, createFileSystem, input);
      await print(flags, entry, () => [
        `Created file system ${name}.\n`,
        entry.servers.length > 0
          ? `To see how to mount it, run kelp fs mount-command ${name}\n`
          : `It has no NFS server yet.\n${adviseOnServer(entry.group)}\n`,
      ]);
    });
}

const addSettingOptions = optionGroup((command) =>
  addQueryOptions(command)
    .option(
      "--clients <list>",
      'all IP addresses and CIDR ranges that have access, comma-separated, or "none"',
      parseClients,
    )
    .option("--read-only", "refuse all changes")
    .option("--root-squash", "treat user and group 0 as 65534")
    .option("--no-root-squash", "let root keep its privileges")
    .option("--privileged-port", "require a source port below 1024")
    .option("--no-privileged-port", "accept any source port")
    .option("--trust-loopback", "exempt loopback from root squashing and the port check")
    .option("--no-trust-loopback", "treat loopback like any other client")
    .option("--quota <size>", "maximum file data, e.g. 10G; 0 means no limit", parseSize)
    .option("--max-files <n>", "maximum files and directories; 0 means no limit", parseCount)
    .option("--group <name>", "the group of NFS servers that exports it"),
);

function toChanges(flags: SettingFlags) {
  const { group, clients, readOnly, rootSquash, quota, maxFiles } = flags;
  return {
    group,
    clients,
    isReadOnly: readOnly,
    squashesRoot: rootSquash,
    requiresPrivilegedPort: flags.privilegedPort,
    trustsLoopback: flags.trustLoopback,
    maxBytes: quota,
    maxFiles,
  };
}

async function set(name: string, flags: SettingFlags): Promise<void> {
  const changes = { ...toChanges(flags), pool: flags.pool };
  const isHistorySet = await applyHistoryOption(`fs:${name}`, flags);
  if (!isHistorySet && Object.values(changes).every((value) => value === undefined))
    throw usageError("nothing to change; pass an option such as --clients or --quota");
  await print(flags, await perform(flags, updateFileSystem, { name, ...changes }), formatDetails);
}

async function remove(name: string, flags: MapFlags & ConfirmFlags): Promise<void> {
  const removedAtMs = await withInterrupt(flags, async (context, signal) => {
    const record = await runOperation(context, removeFileSystem, { name });
    const { fileSystems } = await openFileSystems(context);
    const { progress } = context.caller;
    try {
      await fileSystems.finishRemoval(record, {
        signal,
        onProgress: ({ fraction, deletedCount }) =>
          progress.showFraction("Removing", fraction, formatQuantity(deletedCount, "object")),
      });
    } catch (error) {
      const hint = "To continue, run the same command again.";
      throw signal.aborted ? errorWithHint("INTERRUPTED", "interrupted", hint) : error;
    }
    return record.removedAtMs;
  });
  const time = removedAtMs && new Date(removedAtMs).toISOString();
  const undo = time ? ` To bring it back, run kelp restore fs:${name} --at ${time}` : "";
  await printLine(flags, { name, removed: true }, `Removed file system ${name}.${undo}`);
}

async function removeSnapshot(text: string, flags: MapFlags & ConfirmFlags): Promise<void> {
  const spec = parseSnapshot(text);
  await perform(flags, removeFsSnapshot, spec);
  await printLine(flags, { ...spec, removed: true }, `Removed snapshot ${text}.`);
}

function parseClients(text: string, previous: readonly string[] = []): readonly string[] {
  return text === "none" ? [] : [...previous, ...text.split(",").map((each) => each.trim())];
}

function parseOwner(text: string) {
  const [, uid, gid] = /^(\d{1,10}):(\d{1,10})$/.exec(text) ?? [];
  if (uid !== undefined) return { uid: Number(uid), gid: Number(gid) };
  throw new InvalidArgumentError("Expected numeric IDs such as 1000:1000.");
}

function parseMode(text: string): number {
  if (/^0?[0-7]{3,4}$/.test(text)) return Number.parseInt(text, 8);
  throw new InvalidArgumentError("Expected an octal mode such as 755.");
}

function registerReports(fs: Command): void {
  addQueryOptions(subcommand(fs, "ls", "list file systems, snapshots or a snapshot's files"))
    .argument("[fs]", "NAME for its snapshots, or NAME@SNAPSHOT[/PATH] for files")
    .addOption(new Option("--names", "print only file system names").conflicts("json"))
    .action((name, flags) => {
      if (name === undefined) return flags.names ? listNames(flags) : list(flags);
      if (flags.names) throw usageError("--names lists file systems, and takes no argument");
      return name.includes("@") ? listFiles(name, flags) : listSnapshots(name, flags);
    });
  addQueryOptions(subcommand(fs, "info", "show a file system's usage, settings and servers"))
    .argument("<fs>", "file system name")
    .action(async (name, flags) =>
      print(flags, await perform(flags, getFileSystem, { name }), formatDetails),
    );
}

async function list(flags: MapFlags): Promise<void> {
  const entries: FileSystemEntry[] = [];
  await withContext(flags, async (context) => {
    let after: string | undefined;
    do {
      const page = await runOperation(context, listFileSystems, { after });
      entries.push(...page.fileSystems);
      after = page.next;
    } while (after !== undefined);
  });
  await print(flags, entries, formatEntries);
}

/** Shell completion runs this, so it reads only the catalog. */
async function listNames(flags: MapFlags): Promise<void> {
  const records = await withContext(flags, async (context) =>
    (await openFileSystems(context)).fileSystems.list(),
  );
  const lines = records.map(({ name }) => `${name}\n`);
  await print(flags, lines, () => lines);
}

function formatEntries(entries: readonly FileSystemEntry[], options: TableOptions): string[] {
  if (entries.length === 0) return ["No file systems. To add one, run kelp fs create.\n"];
  return tabulate(entries, options, [
    textColumn("NAME", (fs) => fs.name),
    numberColumn("LIVE DATA", (fs) => (fs.usage ? formatBytes(fs.usage.bytes) : "?")),
    numberColumn("QUOTA", (fs) => (fs.maxBytes > 0 ? formatBytes(fs.maxBytes) : "none")),
    numberColumn("SNAPSHOTS+HISTORY", formatSnapshotUsage),
    numberColumn("FILES", (fs) => (fs.usage ? formatCount(fs.usage.files) : "?")),
    textColumn("STATE", formatFileSystemState),
    textColumn("GROUP", (fs) => fs.group),
    textColumn("SERVER", (fs) => fs.servers.find(({ isActive }) => isActive)?.address ?? ""),
  ]);
}

function formatSnapshotUsage({ usage }: FileSystemEntry): string {
  if (usage === undefined) return "?";
  return usage.snapshotBytes === undefined ? "none" : formatBytes(usage.snapshotBytes);
}

function formatDetails(entry: FileSystemEntry, options: TableOptions): string[] {
  const formatUsage = (
    used: number | undefined,
    limit: number,
    format: (amount: number) => string,
  ) => (used === undefined ? "unknown" : format(used)) + (limit > 0 ? ` of ${format(limit)}` : "");
  const servers = entry.servers.map(
    ({ address, host, isActive }) => `${address} on ${host} (${isActive ? "active" : "standby"})`,
  );
  const exception = entry.trustsLoopback ? ", except over loopback" : "";
  return formatFields(
    [
      ["Name", entry.name],
      ["ID", entry.id],
      ["State", formatFileSystemState(entry)],
      ["Live data", formatUsage(entry.usage?.bytes, entry.maxBytes, formatBytes)],
      ["Files", formatUsage(entry.usage?.files, entry.maxFiles, formatCount)],
      ["Snapshots and history", formatSnapshotUsage(entry)],
      ["History", formatPeriod(entry.historyMs)],
      ["Pool", entry.pool],
      ...(entry.erasureCoded?.length ? listField("Erasure-coded", listErasureCoded(entry)) : []),
      ["Provisioner", entry.owner ?? "-"],
      ["Created", `${formatTime(entry.createdMs)} UTC`],
      ["Access", entry.isReadOnly ? "read-only" : "read and write"],
      ["Root squash", entry.squashesRoot ? `on${exception}` : "off"],
      ["Source port", entry.requiresPrivilegedPort ? `below 1024${exception}` : "any"],
      ...listField("Clients", listAllowedClients(entry)),
      ["Group", entry.group],
      ...listField("Servers", servers),
    ],
    options,
  );
}

function registerMountCommand(fs: Command): void {
  addQueryOptions(subcommand(fs, "mount-command", "print the command that mounts a file system"))
    .argument("<fs>", "file system name")
    .argument("[directory]", "existing directory to mount on (default: ./NAME)")
    .addOption(new Option("--os <name>", "the client's system, if not this one").choices(PLATFORMS))
    .option(
      "--server <address>",
      "HOST or HOST:PORT (default: the endpoint or the active server)",
      parseServer,
    )
    .action(async (name, directory, flags) => {
      const { os = process.platform === "darwin" ? "macos" : "linux" } = flags;
      const server = await withContext(flags, async (context) => {
        const { fileSystems } = await openFileSystems(context);
        const record = await fileSystems.require(name);
        checkComplete(record);
        const chosen =
          flags.server ?? findServer(await describeResult(context, async () => record));
        const isLoopbackOnly = record.settings.clients.join() === DEFAULT_SETTINGS.clients.join();
        if (isLoopbackOnly && !isLoopbackHost(chosen.host.replaceAll(/[[\]]/g, "")))
          context.caller.progress.printLine(
            `kelp: only loopback clients have access; to change that, run kelp fs set ${name} --clients LIST`,
          );
        return chosen;
      });
      const command = formatMountCommand(
        name,
        server,
        os,
        directory ? shellQuote(directory) : undefined,
      );
      await printLine(flags, { ...server, path: `/${name}`, command }, command);
    });
}

function findServer({ mountAddress, servers, group }: FileSystemEntry) {
  const server = splitServerAddress(mountAddress ?? servers[0]?.address ?? "");
  if (server !== undefined) return server;
  const hint = `${adviseOnServer(group)}, or name one with --server.`;
  throw errorWithHint("REJECTED", `no NFS server of group ${group} is running`, hint);
}

function parseServer(text: string) {
  const server = splitServerAddress(text) ?? splitServerAddress(`${text}:${DEFAULT_NFS_PORT}`);
  if (server !== undefined) return server;
  throw new InvalidArgumentError("Expected HOST or HOST:PORT, with an IPv6 address in brackets.");
}

/** Agents run only servers of the default group. */
function adviseOnServer(group: string): string {
  return group === DEFAULT_SETTINGS.group
    ? "Start one with kelp host set HOST --nfs or kelp nfs run"
    : `Start one with kelp nfs run --group ${group}`;
}
