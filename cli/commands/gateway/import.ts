/** `kelp bucket import`: copies buckets from another S3 server. */
import type { Command } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import {
  type ImportReporter,
  type ImportSummary,
  importBuckets,
  type Omission,
} from "../../../admin/s3/import.ts";
import {
  formatBytes,
  formatCount,
  formatQuantity,
  sanitize,
} from "../../../cluster/base/format.ts";
import { errorWithHint, flattenMessage } from "../../../cluster/base/operation-error.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { withInterrupt } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";

/** Standard error gets every omission. */
const MAX_JSON_OMISSIONS = 10_000;

const HELP = `
Run the command again to resume it, or to copy what has changed. It keeps
objects, tags and settings that were changed in Kelp.`;

const HIDDEN_KEYS_WARNING = `
MinIO does not list a key such as a/b while the key a exists. Before you delete
the source, search it for hidden objects: see docs/how-to/move-from-minio.md.
`;

export function registerImport(parent: Command): void {
  const command = subcommand(parent, "import", "copy buckets from a remote, with all versions");
  addConfirmOption(addQueryOptions(command))
    .argument("<source>", "REMOTE for all buckets, or REMOTE/BUCKET; see kelp remote ls")
    .option("--owner <user>", "owner of the new buckets", "default")
    .option("--as <name>", "name of the bucket in Kelp")
    .option("--final", "the source takes no more writes: also copy lifecycle rules")
    .option("--delete", "delete imported versions that the source no longer has")
    .addHelpText("after", HELP)
    .action(async (source, flags) => {
      const { owner, as: name, final: isFinal, delete: deletesStale } = flags;
      const omissions: Omission[] = [];
      const buckets = await withInterrupt(flags, (context) => {
        const { progress } = context.caller;
        const reporter: ImportReporter = {
          onListed: (bucket, count) =>
            progress.showAmount(
              `${sanitize(bucket)}: counting versions`,
              `(${formatCount(count)})`,
            ),
          onOmission(omission) {
            if (omissions.length < MAX_JSON_OMISSIONS) omissions.push(omission);
            progress.printLine(formatOmission(omission));
          },
        };
        const input = { source, owner, name, isFinal, deletesStale };
        return runOperation(context, importBuckets, input, reporter);
      });
      await print(flags, { buckets, omissions }, (_, options) => formatSummaries(buckets, options));
      if (omissions.length === 0) return;
      const problem = `could not carry over ${formatQuantity(sum(buckets, "omitted"), "item")}`;
      throw errorWithHint("FAILED", problem, "Fix the problems above, and run the command again.");
    });
}

function formatOmission({ bucket, key, versionId = "null", setting, reason }: Omission): string {
  const path = key === undefined ? bucket : `${bucket}/${key}`;
  const detail = versionId === "null" ? setting : `version ${versionId}`;
  return `Omitted ${path}${detail ? ` (${detail})` : ""}: ${flattenMessage(reason)}`;
}

function* formatSummaries(buckets: readonly ImportSummary[], options: TableOptions) {
  yield* tabulate(buckets, options, [
    textColumn("BUCKET", ({ bucket }) => sanitize(bucket)),
    numberColumn("COPIED", ({ copied }) => formatCount(copied)),
    numberColumn("DATA", ({ bytes }) => formatBytes(bytes)),
    numberColumn("ALREADY HERE", ({ present }) => formatCount(present)),
    numberColumn("DELETED", ({ deleted }) => formatCount(deleted)),
    numberColumn("OMITTED", ({ omitted }) => formatCount(omitted)),
  ]);
  const stale = sum(buckets, "stale");
  if (stale > 0)
    yield `Kept ${formatQuantity(stale, "version")} that the source no longer has; see --delete.\n`;
  if (buckets.some(({ mayHideKeys }) => mayHideKeys)) yield HIDDEN_KEYS_WARNING;
}

function sum(buckets: readonly ImportSummary[], field: "omitted" | "stale"): number {
  return buckets.reduce((total, bucket) => total + bucket[field], 0);
}
