/** `kelp backup extract`: reads backups without a cluster. */
import { type Command, Option } from "@commander-js/extra-typings";
import type { FoundBackups, Item } from "../../../admin/backup/extract/extract.ts";
import { NO_INVENTORY, summarizeHistories } from "../../../admin/backup/restore.ts";
import { remoteIoOf } from "../../../admin/core/remote-io.ts";
import { DEFAULT_REGION } from "../../../client/s3/protocol/signing.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { formatBytes, formatQuantity, formatTime, sanitize } from "../../../cluster/base/format.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { minimizeGarbage } from "../../../cluster/runtime/gc-tuning.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { readInput, readSecret } from "../../args/map-file.ts";
import { parseCount, parseTime } from "../../args/parsers.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { print, terminalOptions, writeChunk, writeOut } from "../../output/output.ts";
import { DelayedProgress } from "../../output/progress.ts";
import { wrapHanging } from "../../output/text.ts";
import { failOnProblems, formatBackups, readKey } from "./listing.ts";

const HELP = `
Without --to or --verify, this lists the backups, or the contents of the named
one. Nothing is overwritten, and nothing is written to the remote. Repeat the
command to resume it.`;

type Flags = FlagsOf<typeof declareExtract>;

export function registerExtract(backup: Command): void {
  declareExtract(backup).action(runExtract);
}

function declareExtract(backup: Command) {
  const verify = new Option("--verify", "read and check the selected backup of each subject");
  return subcommand(backup, "extract", "list, verify or unpack backups without a cluster")
    .argument("[name]", "only s3://BUCKET[/PATH], volume:NAME or fs:NAME[/PATH]")
    .requiredOption("--from <location>", "URL/BUCKET[/PREFIX], or a directory with a copy of it")
    .requiredOption("--backup-key <file>", "key of the backups, or - for standard input")
    .option("--to <directory>", "write the files and volume images there")
    .addOption(verify.conflicts("to"))
    .option("--at <time>", "use the last backup before this time", parseTime)
    .option("--id <id>", "ignore the backups after this one", parseCount)
    .option("--versions", "include the noncurrent versions of objects")
    .option("--privileged", "also restore owners, setuid and setgid bits, and devices")
    .option("--access-key <key>", "remote's access key (default: $AWS_ACCESS_KEY_ID)")
    .option("--secret-key <key>", "its secret, or - (default: $AWS_SECRET_ACCESS_KEY)")
    .option("--region <name>", `region to sign requests for (default: ${DEFAULT_REGION})`)
    .option("--ca-file <file>", "trust only the CAs in this PEM file")
    .option("--json", "print the result as JSON")
    .addHelpText("after", HELP);
}

async function runExtract(target: string | undefined, flags: Flags): Promise<void> {
  if (flags.backupKey === "-" && flags.secretKey === "-")
    throw usageError("only one of --backup-key and --secret-key can read standard input");
  if (flags.to === "") throw usageError("--to needs a directory");
  if (flags.privileged && process.getuid?.() !== 0) throw usageError("--privileged needs root");
  minimizeGarbage();
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } = process.env;
  const progress = new DelayedProgress();
  const source = {
    target,
    from: flags.from,
    id: flags.id,
    atMs: flags.at,
    region: flags.region,
    key: readKey(flags.backupKey),
    accessKey: flags.accessKey ?? AWS_ACCESS_KEY_ID,
    secretKey: flags.secretKey ? readSecret(flags.secretKey) : AWS_SECRET_ACCESS_KEY,
    ca: flags.caFile && readInput(flags.caFile).toString(),
    onWarning: (warning: string) => progress.printLine(sanitize(warning)),
  };
  const { withBackups } = await import("../../../admin/backup/extract/source.ts");
  const { isSelected } = await import("../../../admin/backup/extract/extract.ts");
  await withBackups(source, remoteIoOf({ machine: REAL_MACHINE }), async (found) => {
    if (target !== undefined || flags.to !== undefined || flags.verify)
      return await extract(found, target, flags, progress);
    const { backups, problems } = summarizeHistories(found.histories);
    if (found.lacksInventory) problems.push(NO_INVENTORY);
    const selected = backups.filter((backup) => isSelected(backup, source));
    await print(flags, { backups: selected, problems }, (_, options) =>
      formatBackups(selected, options),
    );
    failOnProblems({ problems });
  });
}

async function extract(
  found: FoundBackups,
  target: string | undefined,
  flags: Flags,
  progress: DelayedProgress,
): Promise<void> {
  const { Destination, explainDestinationError } = await import(
    "../../../admin/backup/extract/destination.ts"
  );
  const { Extraction } = await import("../../../admin/backup/extract/extract.ts");
  const { to, json, verify } = flags;
  const isListing = to === undefined && !verify;
  const [title, verb] = to ? ["Extracting", "Extracted"] : ["Verifying", "Verified"];
  // Items are printed as they arrive, because there can be millions.
  let separator = "";
  const onItem = async (item: Item) => {
    const text = json ? separator + JSON.stringify(item) : formatItem(item);
    separator = ",";
    progress.clear();
    if (await writeChunk(process.stdout, text)) return;
    // An extraction continues without a reader of its output, but a listing has no other purpose.
    if (isListing) process.exit();
  };
  const run = async () => {
    using destination =
      to === undefined ? undefined : new Destination(to, flags.privileged === true);
    return await new Extraction(found, {
      action: destination ?? (verify ? "verify" : "list"),
      target,
      id: flags.id,
      atMs: flags.at,
      includesVersions: flags.versions,
      onItem,
      onProgress: ({ files, bytes }) =>
        progress.showAmount(title, () => `${formatQuantity(files, "file")}, ${formatBytes(bytes)}`),
    }).run();
  };
  if (json) await writeChunk(process.stdout, '{"items":[');
  const report = await run()
    .finally(() => progress.clear())
    .catch(async (cause: unknown) => {
      const error = to === undefined ? cause : explainDestinationError(cause);
      if (json)
        await writeChunk(process.stdout, `],"error":${JSON.stringify(messageOf(error))}}\n`);
      throw error;
    });
  if (json) await writeChunk(process.stdout, `],${JSON.stringify(report).slice(1)}\n`);
  else if (!isListing) {
    const { backups, files, existing, skipped, bytes } = report;
    await writeOut(process.stdout, [
      ...(backups.length > 0 ? formatBackups(backups, terminalOptions()) : []),
      `${verb} ${formatQuantity(files - existing, "file")}, and read ${formatBytes(bytes)}.\n`,
      existing > 0 ? `The destination already had ${formatQuantity(existing, "file")}.\n` : "",
      skipped > 0 ? `Skipped ${formatQuantity(skipped, "item")}.\n` : "",
    ]);
  }
  if (report.problems === 0) return;
  const count = formatQuantity(report.problems, "problem");
  throw new OperationError("FAILED", `found ${count}; the output lists what has failed`);
}

function formatItem({ name, outcome, type, size = 0, modifiedMs = 0, version, file, note }: Item) {
  const label = sanitize(name) + (version === undefined ? "" : ` (version ${version})`);
  if (outcome === "listed") {
    const amount = (type === "file" ? formatBytes(size) : `${type}`).padStart(10);
    return `${formatTime(modifiedMs)} ${amount}  ${label}${note ? ` (${note})` : ""}\n`;
  }
  const heading = outcome === "failed" || outcome === "skipped" ? outcome : "renamed";
  const details = [note, file && `see ${file}`].filter(Boolean).join("; ");
  const line = `${heading}: ${label}: ${sanitize(details)}`;
  return `${process.stdout.isTTY ? wrapHanging(line, process.stdout.columns || 80) : line}\n`;
}
