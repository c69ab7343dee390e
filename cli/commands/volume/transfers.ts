/** `kelp volume import` and `export`. */
import { type Command, Option } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { importVolume, importVolumeDiff, openVolumes } from "../../../admin/volumes/volumes.ts";
import { type ExportSource, withExport } from "../../../block/transfer/export.ts";
import type { Input, TransferOptions } from "../../../block/transfer/transfer.ts";
import {
  checkName,
  formatSpec,
  parseSpec,
  type VolumeRecord,
  type VolumeSpec,
} from "../../../block/volume/record.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  isOperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { writeOutputFile } from "../../args/output-file.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { type CommandContext, withInterrupt } from "../../connect/controller.ts";
import type { MapFlags } from "../../connect/coordinator.ts";
import { printLine } from "../../output/output.ts";
import {
  checkOutputPath,
  fillHoles,
  STANDARD_STREAM,
  withInput,
  writeImageFile,
  writeStandardOutput,
} from "./files.ts";
import {
  addLayoutOptions,
  changeVolume,
  parseVolumeName,
  type VolumeConnection,
  volumeCommand,
} from "./session.ts";

type ExportFlags = FlagsOf<typeof declareExport>;

export function registerTransfers(volume: Command): void {
  addLayoutOptions(
    volumeCommand(volume, "import", "create a volume from a raw disk image, or apply a diff"),
  )
    .argument("<file>", "file or block device; - for standard input")
    .argument(
      "<name>",
      "name of the new volume, or of an existing one with --diff",
      parseVolumeName,
    )
    .option("--raw", "import the bytes even if they look like another format")
    .addOption(
      new Option(
        "--diff",
        'apply a file in the format "rbd diff v1", and take its end snapshot',
      ).conflicts(["raw", "pool", "objectSize"]),
    )
    .action(async (path, name, flags) => {
      if (flags.diff) return await runImportDiff(path, name, flags);
      const { objectSize, pool, raw: isRaw } = flags;
      const summary = await importFrom(path, name, flags, (context, ...io) =>
        runOperation(context, importVolume, { name, objectSize, pool, isRaw }, ...io),
      );
      await printLine(flags, summary, `Imported volume ${name} (${formatBytes(summary.size)}).`);
    });
  declareExport(volume).action((spec, path, flags) => {
    if (flags.diff) return runExportDiff(spec, path, flags);
    if (flags.from !== undefined) throw usageError("--from requires --diff");
    return runExport(spec, path, flags);
  });
}

function declareExport(volume: Command) {
  return volumeCommand(volume, "export", "write a volume or snapshot to a raw disk image or a diff")
    .argument("<volume>", "NAME@SNAPSHOT, or the NAME of an unattached volume", parseSpec)
    .argument("<file>", "output file; - for standard output")
    .option("--force", "replace an existing file")
    .option("--diff", 'write the changes since --from, in the format "rbd diff v1"')
    .option("--from <snapshot>", "start snapshot of the diff (default: include all data)", (text) =>
      checkName("snapshot", text),
    );
}

async function runImportDiff(path: string, name: string, flags: MapFlags): Promise<void> {
  let snapshot: string | undefined;
  const summary = await importFrom(path, name, flags, async (context, ...io) => {
    const { volume, header } = await runOperation(context, importVolumeDiff, { name }, ...io);
    snapshot = header.to;
    return volume;
  });
  const also = snapshot === undefined ? "" : `, and created snapshot ${snapshot}`;
  await printLine(flags, { ...summary, snapshot }, `Applied the diff to volume ${name}${also}.`);
}

/** Runs an import. If it fails after it has started, the error says how to go on. */
function importFrom(
  path: string,
  name: string,
  flags: MapFlags,
  run: (context: CommandContext, input: Input, options: TransferOptions) => Promise<VolumeRecord>,
) {
  const change = (context: CommandContext, signal: AbortSignal) => {
    const show = context.caller.progress.trackBytes("Importing");
    let hasStarted = false;
    let canResume = false;
    const onProgress: typeof show = (done, total) => {
      hasStarted = true;
      show(done, total);
    };
    return withInput(path, signal, async (input) => {
      const fingerprint = await input.fingerprint();
      try {
        return await run(context, input, { clock: realClock, signal, onProgress });
      } finally {
        canResume = fingerprint !== undefined && fingerprint === (await input.fingerprint());
      }
    }).catch((error: unknown) => {
      // After BUSY, the volume belongs to another process.
      if (!hasStarted || isOperationError(error, "BUSY")) throw error;
      const advice = canResume
        ? "To resume, run the same command again."
        : "Remove it or roll it back, then start again.";
      throw withHint(error, `Volume ${name} is incomplete. ${advice}`);
    });
  };
  const hint = "The import is complete. Space is freed when the volume is next used.";
  return changeVolume(flags, change, { hint });
}

function runExport(spec: VolumeSpec, path: string, flags: ExportFlags): Promise<void> {
  return exportTo(spec, path, flags, async (source, _, signal) => {
    if (path === STANDARD_STREAM)
      return await writeStandardOutput(fillHoles(source, signal), signal);
    await writeImageFile(path, source, flags.force).catch((error: unknown) => {
      if (source.contentId === undefined || !signal.aborted) throw error;
      throw withHint(error, "To resume, run the same command again.");
    });
  });
}

function runExportDiff(spec: VolumeSpec, path: string, flags: ExportFlags): Promise<void> {
  const { from, force } = flags;
  if (from !== undefined && from === spec.snapshot)
    throw usageError(`--from ${from} is also the end of the diff; name an earlier snapshot`);
  return exportTo(spec, path, flags, async (source, { volumes }, signal) => {
    const write = (start?: ExportSource) =>
      path === STANDARD_STREAM
        ? writeStandardOutput(source.readDiff(start), signal)
        : writeOutputFile(path, source.readDiff(start), () => checkOutputPath(path, force));
    if (from === undefined) return await write();
    const start = { name: spec.name, snapshot: from };
    await withExport(volumes, start, { clock: realClock, signal }, write);
  });
}

async function exportTo(
  spec: VolumeSpec,
  path: string,
  flags: ExportFlags,
  write: (source: ExportSource, block: VolumeConnection, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  if (path !== STANDARD_STREAM) await checkOutputPath(path, flags.force);
  else if (flags.json) throw usageError("--json cannot be used when writing to standard output");
  else if (process.stdout.isTTY) throw usageError("standard output is a terminal; redirect it");
  const size = await withInterrupt(flags, async (context, signal) => {
    const block = await openVolumes(context);
    const onProgress = context.caller.progress.trackBytes("Exporting");
    const options = { clock: realClock, signal, onProgress };
    return withExport(block.volumes, spec, options, async (source) => {
      await write(source, block, signal);
      return source.size;
    });
  });
  if (path === STANDARD_STREAM) return;
  await printLine(
    flags,
    { ...spec, from: flags.from, size, file: path },
    `Exported ${formatSpec(spec)} to ${path}.`,
  );
}

/** Adds advice to an expected failure. Its exit code no longer promises that nothing changed. */
function withHint(error: unknown, hint: string): unknown {
  if (!isOperationError(error) && !isClusterError(error)) return error;
  const code = isOperationError(error, "INTERRUPTED") ? "INTERRUPTED" : "FAILED";
  return errorWithHint(code, error.message, hint, error);
}
