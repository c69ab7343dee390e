/** `kelp fs ls`, `info` and `check`. */
import { type Command, Option } from "commander";
import type { FileSystemEntry } from "../../../admin/view/file-system-schemas.ts";
import {
  formatBytes,
  formatCount,
  formatQuantity,
  formatTime,
} from "../../../cluster/base/format.ts";
import { CheckClient } from "../../../cluster/client/check-client.ts";
import type { Finding } from "../../../cluster/client/damage.ts";
import { checkNotRemoving } from "../../../fs/catalog/record.ts";
import { checkFileSystem } from "../../../fs/check/check.ts";
import { CommandError, EXIT_CODE } from "../../args/errors.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { print } from "../../output/output.ts";
import {
  formatFields,
  formatTable,
  listField,
  RIGHT,
  sanitize,
  type TableOptions,
} from "../../output/table.ts";
import { withFileSystems } from "./session.ts";

const CHECK_HELP = `
The check changes nothing, and can run while the file system is in use. It exits
with status 1 if it finds a problem.`;

export function registerReports(fs: Command): void {
  addQueryOptions(subcommand(fs, "ls", "list file systems"))
    .addOption(new Option("--names", "print only names").conflicts("json"))
    .action(list);
  addQueryOptions(subcommand(fs, "info", "show a file system's usage, settings and servers"))
    .argument("<fs>", "file system name")
    .action(async (name: string, flags: MapFlags) => {
      const entry = await withFileSystems(flags, async ({ fileSystems, describe }) =>
        describe(await fileSystems.require(name)),
      );
      await print(flags, entry, formatDetails);
    });
  addQueryOptions(subcommand(fs, "check", "check a file system's consistency"))
    .argument("<fs>", "file system name")
    .addHelpText("after", CHECK_HELP)
    .action(check);
}

async function list(flags: MapFlags & { readonly names?: true }): Promise<void> {
  const entries = await withFileSystems(flags, async ({ fileSystems, describe }) =>
    Promise.all((await fileSystems.list()).map(describe)),
  );
  const formatNames = () => entries.map(({ name }) => `${name}\n`);
  await print(flags, entries, flags.names ? formatNames : formatEntries);
}

async function check(name: string, flags: MapFlags): Promise<void> {
  const problems: Finding[] = [];
  await withFileSystems(flags, async ({ fileSystems, connection }) => {
    const record = await fileSystems.require(name);
    checkNotRemoving(record);
    const { signal } = new AbortController();
    await checkFileSystem(record, {
      client: new CheckClient({
        client: connection.client,
        clock: connection.environment.clock,
        signal,
      }),
      isLost: () => false,
      readBackup: async () => undefined,
      report: (finding) => problems.push(finding),
      onProgress: () => {},
      signal,
    });
  });
  await print(flags, { problems }, () => [
    ...problems.map(
      ({ location, message }) =>
        `${sanitize(location.type === "path" ? location.path : name)}: ${message}\n`,
    ),
    `Found ${problems.length === 0 ? "no problems" : formatQuantity(problems.length, "problem")}.\n`,
  ]);
  if (problems.length > 0)
    throw new CommandError(EXIT_CODE.failure, `file system ${name} is inconsistent`);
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
