/** `kelp fs ls`, `info` and `check`. */
import { type Command, Option } from "@commander-js/extra-typings";
import { getFileSystem, listFileSystems } from "../../../admin/operations/file-systems.ts";
import type { FileSystemEntry } from "../../../admin/view/file-system-schemas.ts";
import { formatBytes, formatCount, formatTime } from "../../../cluster/base/format.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";
import {
  formatFields,
  formatTable,
  listField,
  RIGHT,
  type TableOptions,
} from "../../output/table.ts";

const CHECK_HELP = `
The check changes nothing, and can run while the file system is in use. It exits
with status 1 if it finds a problem.`;

export function registerReports(fs: Command): void {
  addQueryOptions(subcommand(fs, "ls", "list file systems"))
    .addOption(new Option("--names", "print only names").conflicts("json"))
    .action(list);
  addQueryOptions(subcommand(fs, "info", "show a file system's usage, settings and servers"))
    .argument("<fs>", "file system name")
    .action(async (name, flags) =>
      print(flags, await perform(flags, getFileSystem, { name }), formatDetails),
    );
  addQueryOptions(subcommand(fs, "check", "check a file system's consistency"))
    .argument("<fs>", "file system name")
    .addHelpText("after", CHECK_HELP)
    .action(check);
}

async function list(flags: MapFlags & { readonly names?: true }): Promise<void> {
  const { fileSystems: entries } = await perform(flags, listFileSystems, {});
  const formatNames = () => entries.map(({ name }) => `${name}\n`);
  await print(flags, entries, flags.names ? formatNames : formatEntries);
}

async function check(name: string, flags: MapFlags): Promise<void> {
  const { runCheck } = await import("../cluster/check.ts");
  await runCheck(flags, name);
}

function formatEntries(entries: readonly FileSystemEntry[], options: TableOptions): string[] {
  if (entries.length === 0) return ["No file systems. To add one, run kelp fs create.\n"];
  const columns = [
    { title: "NAME" },
    ...["USED", "QUOTA", "FILES"].map((title) => ({ title, ...RIGHT })),
    ...["STATE", "GROUP", "SERVER"].map((title) => ({ title })),
  ];
  const rows = entries.map(({ name, usage, maxBytes, state, group, servers }) => [
    name,
    usage ? formatBytes(usage.bytes) : "?",
    maxBytes > 0 ? formatBytes(maxBytes) : "none",
    usage ? formatCount(usage.files) : "?",
    state,
    group,
    servers.find(({ isActive }) => isActive)?.address ?? "",
  ]);
  return formatTable(columns, rows, options);
}

export function formatDetails(entry: FileSystemEntry, options: TableOptions): string[] {
  const formatUsage = (
    used: number | undefined,
    limit: number,
    format: (amount: number) => string,
  ) => (used === undefined ? "unknown" : format(used)) + (limit > 0 ? ` of ${format(limit)}` : "");
  const servers = entry.servers.map(
    ({ address, host, isActive }) => `${address} on ${host} (${isActive ? "active" : "standby"})`,
  );
  return formatFields(
    [
      ["Name", entry.name],
      ["ID", entry.id],
      ["State", entry.state],
      ["Used", formatUsage(entry.usage?.bytes, entry.maxBytes, formatBytes)],
      ["Files", formatUsage(entry.usage?.files, entry.maxFiles, formatCount)],
      ["Pool", entry.pool],
      ["Created", `${formatTime(entry.createdMs)} UTC`],
      ["Access", entry.isReadOnly ? "read-only" : "read and write"],
      ["Root squash", entry.squashesRoot ? "on" : "off"],
      ...listField("Clients", entry.clients),
      ["Group", entry.group],
      ...listField("Servers", servers),
    ],
    options,
  );
}
