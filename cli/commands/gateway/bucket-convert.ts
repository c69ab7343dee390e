/** `kelp bucket convert`. The gateways move the data; the command starts and watches them. */
import { setTimeout as sleep } from "node:timers/promises";
import { type Command, Option } from "@commander-js/extra-typings";
import type { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import {
  cancelConversion,
  convertBucket,
  getBucket,
  ignoreUnavailable,
} from "../../../admin/s3/bucket-settings.ts";
import { openIndex } from "../../../admin/s3/gateway.ts";
import type { ConversionView } from "../../../admin/view/bucket-schemas.ts";
import { formatBucketName, formatConversion } from "../../../admin/view/buckets.ts";
import { formatBytes, sanitize } from "../../../cluster/base/format.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import { isServiceError } from "../../../gateway/service-error.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import { addOsdOptions, withContext } from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import { stripScheme } from "../s3/s3-url.ts";

const POLL_INTERVAL_MS = 1_000;

function declareConvert(group: Command) {
  return addOsdOptions(subcommand(group, "convert", "move existing objects to a storage class"))
    .argument("[bucket]", "bucket name, or TENANT:NAME", stripScheme)
    .option("--all", "convert every bucket")
    .option("--class <name>", "the new class, which also becomes the bucket's default")
    .option("--detach", "do not wait for the conversion to end")
    .addOption(new Option("--cancel", "stop converting").conflicts(["class", "detach"]))
    .addHelpText(
      "after",
      "\nWithout --class, each object moves to the present pool of its own class.",
    );
}

export function registerConvert(group: Command): void {
  declareConvert(group).action(async (bucket, flags) => {
    if ((bucket === undefined) === !flags.all) throw usageError("specify either a bucket or --all");
    const rows = await withContext(flags, (context) => convert(context, bucket, flags));
    await print(flags, rows, () =>
      rows.map(
        ({ bucket, conversion }) =>
          `${sanitize(`${bucket}: ${conversion ? formatConversion(conversion) : "stopped"}`)}\n`,
      ),
    );
    if (
      flags.detach ||
      flags.cancel ||
      rows.every(({ conversion }) => conversion?.state === "done")
    )
      return;
    throw errorWithHint(
      "FAILED",
      "some objects were not converted",
      "kelp check lists damaged objects.",
    );
  });
}

async function convert(
  context: OperationContext,
  name: string | undefined,
  flags: FlagsOf<typeof declareConvert>,
) {
  const rows = [];
  for await (const bucket of name === undefined ? listBucketNames(context) : [name]) {
    const request = flags.cancel
      ? runOperation(context, cancelConversion, { bucket })
      : runOperation(context, convertBucket, { bucket, storageClass: flags.class });
    const view = await (flags.all ? request.catch(ignoreDeleted) : request);
    if (view !== undefined) rows.push({ bucket, conversion: view.settings?.conversion });
  }
  if (flags.detach || flags.cancel) return rows;
  context.caller.progress?.printLine("The gateways continue if you interrupt this command.");
  for (const row of rows)
    row.conversion = await watchConversion(context, row.bucket).catch(ignoreDeleted);
  return rows;
}

async function* listBucketNames(context: OperationContext): AsyncGenerator<string> {
  for await (const bucket of (await openIndex(context)).buckets.listAll())
    yield formatBucketName(bucket);
}

/** Returns undefined if the conversion is cancelled. */
async function watchConversion(
  context: OperationContext,
  bucket: string,
): Promise<ConversionView | undefined> {
  const { progress } = context.caller;
  for (let lastProblem: string | undefined; ; await sleep(POLL_INTERVAL_MS)) {
    const view = await runOperation(context, getBucket, { bucket }).catch(ignoreUnavailable);
    if (view === undefined) continue;
    const conversion = view.settings?.conversion;
    if (conversion?.state !== "running" && conversion?.state !== "waiting") return conversion;
    const { scanned, problem } = conversion;
    if (problem && problem !== lastProblem)
      progress?.printLine(`${bucket}: ${formatConversion(conversion)}`);
    lastProblem = problem;
    const total = Math.max(view.usage?.bytes ?? 0, scanned.bytes);
    const label = `${formatBytes(scanned.bytes)} of ${formatBytes(total)}`;
    progress?.showFraction(`Converting ${sanitize(bucket)}`, scanned.bytes / (total || 1), label);
  }
}

function ignoreDeleted(error: unknown): undefined {
  if (!isServiceError(error, "BUCKET_NOT_FOUND")) throw error;
  return undefined;
}
