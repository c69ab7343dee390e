/** The `kelp fs` commands that take, read, compare and clone snapshots. */
import type { Command } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import * as operations from "../../../admin/files/fs-snapshots.ts";
import type { ListedFile } from "../../../admin/view/file-system-schemas.ts";
import { formatBytes, formatCount, formatTime } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { subcommand } from "../../args/subcommand.ts";
import { perform, withContext } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/coordinator.ts";
import { formatJsonLine, print, printLine, writeChunk } from "../../output/output.ts";
import { numberColumn, tabulate, textColumn } from "../../output/table.ts";

export function registerSnapshots(fs: Command): void {
  addQueryOptions(subcommand(fs, "snapshot", "take a snapshot, even of a mounted file system"))
    .argument("<fs>", "NAME@SNAPSHOT")
    .action(async (text, flags) => {
      const spec = parseSnapshot(text);
      const entry = await perform(flags, operations.createFsSnapshot, spec);
      await printLine(flags, { ...entry, ...spec }, `Created snapshot ${text}.`);
    });
  addQueryOptions(subcommand(fs, "clone", "start copying a snapshot to a new file system"))
    .argument("<fs>", "NAME@SNAPSHOT")
    .argument("<name>", "name of the new file system")
    .option("--pool <name>", "existing pool for file data (default: the source's)")
    .action(async (source, clone, { pool, ...flags }) => {
      const input = { ...parseSnapshot(source), clone, pool };
      const entry = await perform(flags, operations.cloneFileSystem, input);
      await printLine(flags, entry, `Copying. Mount ${clone} once kelp fs ls shows it as active.`);
    });
  addQueryOptions(subcommand(fs, "cat", "write a file of a snapshot to standard output"))
    .argument("<fs>", "NAME@SNAPSHOT/PATH")
    .action((text, flags) =>
      perform(flags, operations.readSnapshotFile, parsePath(text), async (data) => {
        for await (const chunk of data) if (!(await writeChunk(process.stdout, chunk))) return;
      }),
    );
  addQueryOptions(subcommand(fs, "diff", "list the paths that differ between two snapshots"))
    .argument("<fs>", "NAME@SNAPSHOT")
    .argument("<newer>", "name of a later snapshot")
    .action(diff);
}

export function parseSnapshot(text: string) {
  const [, name, snapshot] = /^([^@]+)@(.+)$/.exec(text) ?? [];
  if (name !== undefined && snapshot !== undefined) return { name, snapshot };
  throw usageError(`expected a snapshot, as in shared@monday, but got ${JSON.stringify(text)}`);
}

function parsePath(text: string) {
  const [spec = ""] = text.split("/");
  return { ...parseSnapshot(spec), path: text.slice(spec.length) };
}

export async function listSnapshots(name: string, flags: MapFlags): Promise<void> {
  const snapshots = await perform(flags, operations.listFsSnapshots, { name });
  if (snapshots.length === 0) return await printLine(flags, [], "No snapshots.");
  await print(flags, snapshots, (rows, options) =>
    tabulate(rows, options, [
      textColumn("SNAPSHOT", (row) => row.name),
      numberColumn("SIZE", (row) => formatBytes(row.bytes)),
      numberColumn("FILES", (row) => formatCount(row.files)),
      textColumn("CREATED (UTC)", (row) => formatTime(row.createdMs)),
    ]),
  );
}

export async function listFiles(text: string, flags: MapFlags): Promise<void> {
  const input = parsePath(text);
  const files: ListedFile[] = [];
  await withContext(flags, async (context) => {
    let after: string | undefined;
    do {
      const page = await runOperation(context, operations.browseSnapshot, { ...input, after });
      files.push(...page.files);
      after = page.next;
    } while (after !== undefined);
  });
  files.sort((left, right) => (left.name < right.name ? -1 : 1));
  await print(flags, files, (rows, { paint }) =>
    tabulate(rows, { paint }, [
      textColumn("TYPE", (row) => row.type),
      numberColumn("SIZE", ({ bytes }) => (bytes === undefined ? "" : formatBytes(bytes))),
      textColumn("MODIFIED (UTC)", ({ modifiedMs }) => formatTime(modifiedMs ?? Number.NaN)),
      textColumn("NAME", (row) => row.name),
    ]),
  );
}

function diff(older: string, to: string, flags: MapFlags): Promise<void> {
  const input = { ...parseSnapshot(older), to };
  return perform(flags, operations.listSnapshotChanges, input, async (changes) => {
    for await (const each of changes) {
      const line = `${each.change.padEnd(9)} ${each.oldPath ? `${each.oldPath} -> ` : ""}${each.path}\n`;
      if (!(await writeChunk(process.stdout, flags.json ? formatJsonLine(each) : line))) return;
    }
  });
}
