/** `kelp fs`: creates, changes and removes file systems. */
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import {
  createFileSystem,
  openFileSystems,
  removeFileSystem,
  updateFileSystem,
} from "../../../admin/operations/file-systems.ts";
import { runOperation } from "../../../admin/operations/operation.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { parseCount, parseSize } from "../../args/parsers.ts";
import {
  addConfirmOption,
  type ConfirmFlags,
  optionGroup,
  subcommand,
} from "../../args/subcommand.ts";
import { perform, withInterrupt } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";
import { registerMountCommand } from "./mount-command.ts";
import { formatDetails, registerReports } from "./reports.ts";

const CREATE_HELP = `
By default, a file system belongs to the group "default", has no quota, and is
writable by every user, but only over loopback.`;

interface SettingFlags extends MapFlags {
  readonly clients?: readonly string[];
  readonly readOnly?: boolean;
  readonly rootSquash?: boolean;
  readonly quota?: number;
  readonly maxFiles?: number;
  readonly group?: string;
}

interface CreateFlags extends SettingFlags {
  readonly pool?: string;
  readonly owner?: { readonly uid: number; readonly gid: number };
  readonly mode?: number;
}

export function registerFs(program: Command): void {
  const fs = subcommand(program, "fs", "manage shared file systems, which mount over NFS");
  addSettingOptions(subcommand(fs, "create", "create an empty file system"))
    .argument("<name>", "file system name: letters, digits, -, _ and .")
    .option("--pool <name>", "existing pool for file data (default: filesystems)")
    .option("--owner <uid:gid>", "owner of the root directory (default: 0:0)", parseOwner)
    .option("--mode <octal>", "mode of the root directory (default: 1777)", parseMode)
    .addHelpText("after", CREATE_HELP)
    .action(create);
  addSettingOptions(subcommand(fs, "set", "change a file system's access, quota or server group"))
    .argument("<fs>", "file system name")
    .option("--no-read-only", "allow changes again")
    .option("--no-root-squash", "give root its privileges again")
    .action(set);
  addConfirmOption(addQueryOptions(subcommand(fs, "rm", "remove a file system with all its files")))
    .argument("<fs>", "file system name")
    .action(remove);
  registerReports(fs);
  registerMountCommand(fs);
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
    maxBytes: quota,
    maxFiles,
  };
}

async function create(name: string, flags: CreateFlags): Promise<void> {
  const root = { ...flags.owner, mode: flags.mode };
  const input = { name, root, pool: flags.pool, ...toChanges(flags) };
  const entry = await perform(flags, createFileSystem, input);
  await print(flags, entry, () => [
    `Created file system ${name}.\n`,
    entry.servers.length > 0
      ? `To see how to mount it, run kelp fs mount-command ${name}\n`
      : `It has no NFS server yet. Start one with kelp nfs run --group ${entry.group}\n`,
  ]);
}

async function set(name: string, flags: SettingFlags): Promise<void> {
  const changes = toChanges(flags);
  if (Object.values(changes).every((value) => value === undefined))
    throw usageError("nothing to change; pass an option such as --clients or --quota");
  await print(flags, await perform(flags, updateFileSystem, { name, ...changes }), formatDetails);
}

async function remove(name: string, flags: MapFlags & ConfirmFlags): Promise<void> {
  await withInterrupt(flags, async (context, signal) => {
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
  });
  await print(flags, { name, removed: true }, () => [`Removed file system ${name}.\n`]);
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
