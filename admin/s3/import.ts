/**
 * Imports the buckets of a remote, and reports what was not carried over.
 *
 * A *remote* is another S3 server whose URL and key the cluster stores. The import runs in the
 * calling process, and writes the objects without a gateway.
 */
import { listBuckets } from "../../client/s3/listing.ts";
import { S3Error } from "../../client/s3/protocol/s3-error.ts";
import type { S3Client } from "../../client/s3/s3-client.ts";
import { formatBytes, formatQuantity, truncate } from "../../cluster/base/format.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
  usageError,
} from "../../cluster/base/operation-error.ts";
import { importBucket } from "../../gateway/import/import-bucket.ts";
import type { ImportJob, ImportOutcome } from "../../gateway/import/import-job.ts";
import { connectRemote, parseRemotePath } from "../../gateway/remotes/remote.ts";
import { groupByKey } from "../../gateway/replication/copy.ts";
import { S3Source } from "../../gateway/replication/s3-source.ts";
import { ServiceError } from "../../gateway/service-error.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { remoteIoOf } from "../core/remote-io.ts";
import { optionalFlag, optionalText, text } from "../view/json-schema.ts";
import { openObjects } from "./objects.ts";
import { requireRemote } from "./remotes.ts";
import { openUsers } from "./users.ts";

const MAX_IMPORTED_BUCKETS = 10_000;
/** For the progress bar, the requests for one version take as long as this much data. */
const VERSION_COST_BYTES = 128 << 10;

export interface ImportSummary extends Record<ImportOutcome | "bytes" | "omitted", number> {
  readonly bucket: string;
  /** The source may have objects that it does not list. */
  readonly mayHideKeys: boolean;
}

/** An item that was not imported: a version, a setting, or else the whole bucket. */
export interface Omission {
  readonly bucket: string;
  readonly key?: string;
  readonly versionId?: string;
  readonly setting?: string;
  readonly reason: string;
}

export interface ImportReporter {
  onListed(bucket: string, versionCount: number): void;
  onOmission(omission: Omission): void;
}

export const importBuckets = defineOperation({
  name: "gateway.import",
  summary: "Import buckets with their versions and settings from a remote",
  allow: ["gateway"],
  input: {
    source: text,
    owner: text,
    name: optionalText,
    isFinal: optionalFlag,
    deletesStale: optionalFlag,
  },
  output: "internal",
  async run(context, { source, owner: ownerName, name, ...options }, reporter: ImportReporter) {
    const { signal, confirm, progress } = context.caller;
    const { remote: remoteName, bucket, prefix } = parseRemotePath(source);
    if (prefix !== "") throw usageError(`cannot import a prefix; use ${remoteName}/${bucket}`);
    if (name !== undefined && bucket === "") throw usageError("--as needs REMOTE/BUCKET");
    const remote = await requireRemote(context, remoteName);
    const owner = await openUsers(context)
      .get(ownerName)
      .catch((error: unknown) => {
        if (!isOperationError(error, "NOT_FOUND")) throw error;
        throw errorWithHint(
          "NOT_FOUND",
          error.message,
          "Name the buckets' owner with --owner.",
          error,
        );
      });
    if (options.deletesStale)
      confirm?.(`imported versions that ${source} no longer has will be deleted`);
    const services = await openObjects(context);
    const client = connectRemote(remote, remoteIoOf(context.session));
    client.onRetry = ({ message }) => progress?.printLine(`Retrying after an error: ${message}`);
    const interrupt = () => client.interrupt();
    signal?.addEventListener("abort", interrupt);
    try {
      const summaries: ImportSummary[] = [];
      const names = bucket === "" ? await listBucketNames(client) : [bucket];
      await context.audit(`started to import ${source}`);
      for (const sourceBucket of names) {
        signal?.throwIfAborted();
        const ends = {
          client,
          remoteName,
          sourceBucket,
          targetBucket: name ?? sourceBucket,
          owner,
        };
        summaries.push(await runJob(context, { ...services, ...options, ...ends }, reporter));
      }
      return summaries;
    } catch (error) {
      signal?.throwIfAborted();
      throw error;
    } finally {
      signal?.removeEventListener("abort", interrupt);
      client.close();
    }
  },
  audit: ({ source }, summaries) => {
    const sum = (field: "copied" | "deleted" | "omitted") =>
      `${summaries.reduce((total, summary) => total + summary[field], 0)} ${field}`;
    return `imported ${source}: ${sum("copied")}, ${sum("deleted")}, ${sum("omitted")}`;
  },
});

async function listBucketNames(client: S3Client): Promise<string[]> {
  const names: string[] = [];
  let pageCount = 0;
  for await (const page of listBuckets(client)) {
    // A longer name is rejected later in any case. Without the copy, each string would keep its
    // whole page in memory.
    for (const { name } of page) names.push(structuredClone(truncate(name, 256)));
    pageCount += 1;
    if (Math.max(names.length, pageCount) > MAX_IMPORTED_BUCKETS)
      throw usageError(`the remote has over ${MAX_IMPORTED_BUCKETS} buckets; import each by name`);
  }
  return names;
}

/** A failure that concerns only this bucket becomes an omission, so that the others continue. */
async function runJob(
  { caller: { progress } }: OperationContext,
  settings: Omit<ImportJob, "omit" | "note" | "onVersion" | "onBytes">,
  reporter: ImportReporter,
): Promise<ImportSummary> {
  const { client, sourceBucket: bucket } = settings;
  const summary = {
    bucket,
    copied: 0,
    present: 0,
    failed: 0,
    stale: 0,
    deleted: 0,
    bytes: 0,
    omitted: 0,
    mayHideKeys: false,
  };
  const total = { versions: 0, bytes: 0 };
  let skippedBytes = 0;
  const show = () => {
    const versions = summary.copied + summary.present + summary.failed;
    const done = summary.bytes + skippedBytes + versions * VERSION_COST_BYTES;
    const fraction = done / Math.max(total.bytes + total.versions * VERSION_COST_BYTES, done, 1);
    const label = `${formatQuantity(versions, "version")}, ${formatBytes(summary.bytes)}`;
    progress?.showFraction(truncate(bucket, 16), fraction, label);
  };
  const omit = (omission: Omit<Omission, "bucket">) => {
    summary.omitted += 1;
    reporter.onOmission({ bucket, ...omission });
  };
  try {
    // List the source once in advance, to learn the totals for the progress bar.
    for await (const { versions } of groupByKey(new S3Source(client, bucket))) {
      total.versions += versions.length;
      for (const { size } of versions) total.bytes += size;
      reporter.onListed(bucket, total.versions);
    }
    await importBucket({
      ...settings,
      omit: (subject, reason) =>
        omit(
          typeof subject === "string"
            ? { setting: subject, reason }
            : { key: subject.key, versionId: subject.id, reason },
        ),
      note: (message) => progress?.printLine(`${bucket}: ${message}`),
      onKeysMayBeHidden() {
        summary.mayHideKeys = true;
      },
      onVersion({ size }, outcome) {
        summary[outcome] += 1;
        if (outcome === "present" || outcome === "failed") skippedBytes += size;
        show();
      },
      onBytes(count) {
        summary.bytes += count;
        show();
      },
    });
  } catch (error) {
    const concernsOnlyBucket =
      error instanceof S3Error ||
      (error instanceof OperationError && error.code !== "TIMEOUT") ||
      (error instanceof ServiceError && error.isClientError);
    if (!concernsOnlyBucket) throw error;
    omit({ reason: error.message });
  }
  return summary;
}
