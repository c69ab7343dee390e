/** `kelp bucket create`, `kelp bucket rm` and `kelp s3 rm`. */
import { type Command, Option } from "@commander-js/extra-typings";
import { ignoreStatus } from "../../../client/s3/client-error.ts";
import { createBucket } from "../../../client/s3/create-bucket.ts";
import {
  BYPASS_HEADERS,
  deleteObjects,
  emptyBucket,
  pinBucket,
} from "../../../client/s3/deletion.ts";
import { listObjects } from "../../../client/s3/listing.ts";
import { formatS3Url, type S3Url } from "../../../client/s3/protocol/uri.ts";
import type { S3Client } from "../../../client/s3/s3-client.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import {
  errorWithHint,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { addConfirmOption, type FlagsOf, requireConfirmation } from "../../args/subcommand.ts";
import { print, printLine } from "../../output/output.ts";
import {
  BYPASS_OPTION,
  JSON_OPTION,
  type S3Flags,
  s3Subcommand,
  versionQuery,
  warn,
  withS3,
} from "./connect.ts";
import { asDirectory, parseBucketUrl, parseS3Url } from "./s3-url.ts";
import { bucketLock } from "./subresources.ts";

export function registerBucketRemove(group: Command): void {
  addConfirmOption(s3Subcommand(group, "rm", "delete a bucket, but not its history"))
    .argument("<bucket>", "bucket name", parseBucketUrl)
    .option("--force", "delete the bucket even if it is not empty")
    .option(...BYPASS_OPTION)
    .option(...JSON_OPTION)
    .action((url, flags) =>
      withS3(flags, async (client) => {
        if (flags.force) {
          requireConfirmation(
            flags,
            `removing ${formatS3Url(url)} deletes all its objects and versions`,
          );
        }
        const deleted = await countDeletions(async (onDeleted) => {
          const pinned = flags.force ? await pinBucket(client, url.bucket) : {};
          const headers = { ...pinned, ...(flags.bypassGovernance && BYPASS_HEADERS) };
          if (flags.force) await emptyBucket(client, url.bucket, { headers, onDeleted });
          await client.send({ method: "DELETE", ...url, headers: pinned });
        });
        const contents = deleted === 0 ? "" : ` and ${formatQuantity(deleted, "object version")}`;
        await printLine(
          flags,
          { bucket: url.bucket, deleted },
          `deleted ${formatS3Url(url)}${contents}`,
        );
        if (process.stderr.isTTY)
          warn("if the bucket kept history, kelp restore can bring it back");
      }),
    );
}

export function registerObjectRemove(s3: Command): void {
  declareRm(s3).action((url, flags) => {
    if (flags.bypassGovernance && flags.versionId === undefined) {
      throw usageError("--bypass-governance needs --version-id");
    }
    if (flags.recursive) {
      requireConfirmation(flags, `this deletes every object in ${formatS3Url(asDirectory(url))}`);
    }
    return withS3(flags, (client) => (flags.recursive ? removeAll : removeOne)(client, url, flags));
  });
}

export function registerBucketCreate(group: Command): void {
  s3Subcommand(group, "create", "create a bucket")
    .argument("<bucket>", "bucket name", parseBucketUrl)
    .option("--object-lock", "enable object lock and versioning permanently")
    .option(...JSON_OPTION)
    .action((url, flags) =>
      withS3(flags, async (client) => {
        // CreateBucket also succeeds for a bucket that the user already owns.
        const exists = await ignoreStatus(client.send({ method: "HEAD", ...url }), 400, 403, 404);
        if (!exists) {
          await createBucket(client, url.bucket, { hasObjectLock: flags.objectLock === true });
        } else if (flags.objectLock && (await bucketLock.get(client, url)) === undefined) {
          const problem = `${formatS3Url(url)} already exists, without object lock`;
          throw errorWithHint("REJECTED", problem, "Enable it with kelp bucket lock.");
        }
        await print(flags, { bucket: url.bucket, created: !exists }, () => [
          exists ? `${formatS3Url(url)} already exists\n` : `created ${formatS3Url(url)}\n`,
        ]);
      }),
    );
}

type DeleteFlags = FlagsOf<typeof declareRm>;

function declareRm(s3: Command) {
  return addConfirmOption(s3Subcommand(s3, "rm", "delete an object or a directory"))
    .argument("<url>", "s3://BUCKET/KEY", parseS3Url)
    .option("-r, --recursive", "delete all objects in a directory or bucket")
    .addOption(
      new Option("--version-id <id>", "delete this version permanently").conflicts("recursive"),
    )
    .option(...BYPASS_OPTION)
    .option(...JSON_OPTION)
    .addHelpText("after", "\nIn a versioned bucket, this adds delete markers and keeps the data.");
}

async function removeOne(client: S3Client, url: S3Url, flags: DeleteFlags): Promise<void> {
  const name = formatS3Url(url);
  if (url.key === "") {
    const hint = "Use -r to delete all its objects, or kelp bucket rm to delete the bucket.";
    throw errorWithHint("INVALID", `${name} is a bucket`, hint);
  }
  const request = { ...url, query: versionQuery(flags) };
  const subject = flags.versionId === undefined ? name : `version ${flags.versionId} of ${name}`;
  // DeleteObject succeeds for a missing key, so check first. It may still be possible to delete an
  // SSE-C object (400), an unreadable object (403) or a delete marker (405).
  const head = ignoreStatus(client.send({ method: "HEAD", ...request }), 400, 403, 405);
  const exists = head.then(() => true);
  if (!(await ignoreStatus(exists, 404))) {
    const hint = "To delete a directory, use -r.";
    throw errorWithHint("REJECTED", `${subject} does not exist`, hint);
  }
  const headers = flags.bypassGovernance ? BYPASS_HEADERS : {};
  const response = await client.send({ method: "DELETE", ...request, headers });
  const isKept = flags.versionId === undefined && "x-amz-delete-marker" in response.headers;
  await printLine(
    flags,
    { deleted: 1 },
    `deleted ${subject}${isKept ? "; its versions are kept" : ""}`,
  );
}

async function removeAll(client: S3Client, url: S3Url, flags: S3Flags): Promise<void> {
  const directory = asDirectory(url);
  const name = formatS3Url(directory);
  const headers = await pinBucket(client, url.bucket, directory.key);
  const deleted = await countDeletions((onDeleted) =>
    deleteObjects(client, url.bucket, listObjects(client, directory), { headers, onDeleted }),
  );
  if (deleted === 0 && url.key !== "") {
    throw new OperationError("REJECTED", `no keys start with ${name}`);
  }
  await printLine(flags, { deleted }, `deleted ${formatQuantity(deleted, "object")} from ${name}`);
}

/** Shows a running count on a terminal, and adds it to the error if `body` fails midway. */
async function countDeletions(
  body: (onDeleted: (count: number) => void) => Promise<void>,
): Promise<number> {
  const show = (text: string) => process.stderr.isTTY && process.stderr.write(`\r\x1b[2K${text}`);
  let deleted = 0;
  try {
    await body((count) => {
      deleted += count;
      show(`deleted ${formatQuantity(deleted, "object")}`);
    });
    return deleted;
  } catch (error) {
    if (deleted === 0 || !(error instanceof OperationError)) throw error;
    const note = `Stopped after deleting ${formatQuantity(deleted, "object")}.`;
    throw errorWithHint("FAILED", error.message, note, error);
  } finally {
    show("");
  }
}
