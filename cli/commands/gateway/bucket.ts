/** `kelp bucket`: creates, configures and shares buckets, through the S3 API or as an administrator. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import type { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { destroyBucket } from "../../../admin/s3/bucket-destroy.ts";
import {
  getBucket,
  grantAccess,
  ignoreUnavailable,
  listBuckets,
  revokeAccess,
  updateBucket,
} from "../../../admin/s3/bucket-settings.ts";
import type { BucketEntry, BucketView, GrantView } from "../../../admin/view/bucket-schemas.ts";
import { createCorsRule, formatBucketName, formatConversion } from "../../../admin/view/buckets.ts";
import { formatPeriod } from "../../../admin/view/history.ts";
import {
  formatBytes,
  formatCount,
  formatQuantity,
  formatTime,
  sanitize,
} from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { isServiceError } from "../../../gateway/service-error.ts";
import { parseCount, parseSize } from "../../args/parsers.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { addOsdOptions, perform, withContext } from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import {
  type Cell,
  formatFields,
  listField,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { addHistoryOption, applyHistoryOption } from "../history/history.ts";
import { registerBucketRules } from "../s3/bucket-rules.ts";
import { registerBucketSettings } from "../s3/bucket-settings.ts";
import { registerBucketCreate, registerBucketRemove } from "../s3/create-delete.ts";
import { registerBucketLock } from "../s3/lock.ts";
import { stripScheme } from "../s3/s3-url.ts";
import { registerPublic } from "../s3/share.ts";
import { registerConvert } from "./bucket-convert.ts";
import { registerReplication } from "./bucket-replicate.ts";
import { registerImport } from "./import.ts";
import { formatS3Quota, optionalField } from "./user.ts";
import { registerWebhook } from "./webhook.ts";

/** Has no details if the bucket's record is unavailable. */
type BucketRow = BucketEntry & Partial<BucketView>;

const HELP = `
On a host of the cluster, the commands for owners use the default user's keys.
With only S3 keys, list and inspect your buckets with kelp s3 ls and info.`;

export function registerBucket(program: Command): void {
  const group = subcommand(program, "bucket", "create, configure and share buckets").addHelpText(
    "after",
    HELP,
  );
  group.commandsGroup("For the bucket's owner, with S3 keys:");
  registerBucketCreate(group);
  registerBucketRemove(group);
  registerPublic(group);
  registerBucketRules(group);
  registerBucketSettings(group);
  registerBucketLock(group);
  group
    .commandsGroup("For administrators, with the cluster key:")
    .helpCommand("help [command]", "print help for a command");
  addOsdOptions(subcommand(group, "ls", "list the buckets of all owners"))
    .option("--user <name>", "only those that this user owns or has a grant on")
    .action(async (flags) =>
      print(
        flags,
        await withContext(flags, (context) => readRows(context, flags.user)),
        formatBuckets,
      ),
    );
  addBucketCommand(group, "info", "show a bucket's usage, grants and settings").action(
    async (bucket, flags) =>
      print(flags, await perform(flags, getBucket, { bucket }), formatBucket),
  );
  registerSet(group);
  const destroy = addBucketCommand(group, "destroy", "erase a bucket despite object lock");
  addConfirmOption(destroy).action(async (bucket, flags) =>
    print(flags, await perform(flags, destroyBucket, { bucket }), ({ deleted }) => [
      `destroyed bucket ${bucket} and ${formatQuantity(deleted, "version")}\n`,
      "To free its space at once, run kelp gateway gc --now.\n",
    ]),
  );
  registerConvert(group);
  registerGrants(group);
  registerReplication(group);
  registerImport(group);
  registerWebhook(group);
}

function addBucketCommand(group: Command, name: string, summary: string) {
  return addOsdOptions(subcommand(group, name, summary)).argument(
    "<bucket>",
    "bucket name, or TENANT:NAME",
    stripScheme,
  );
}

function registerSet(group: Command): void {
  addHistoryOption(
    addBucketCommand(group, "set", "change a bucket's history, quota and other settings"),
  )
    .option("--versioning", "keep overwritten and deleted objects")
    .option("--no-versioning", "suspend versioning")
    .option("--quota <size>", "maximum size, e.g. 10GiB; 0 for no limit", parseSize)
    .option("--max-objects <n>", "maximum number of objects; 0 for no limit", parseCount)
    .option("--class <name>", "storage class of new objects that request none")
    .option(
      "--cors <origins>",
      'replace the CORS rules with one for these comma-separated origins; "" removes them',
      splitList,
    )
    .option("--tags <tags>", 'replace the tags, e.g. team=web,env=prod; "" removes them', parseTags)
    .action(async (bucket, flags) => {
      const {
        versioning: isVersioned,
        quota: bytesMax,
        maxObjects: objectsMax,
        cors: origins,
        tags,
      } = flags;
      const quota = (bytesMax ?? objectsMax) === undefined ? undefined : { bytesMax, objectsMax };
      const cors = origins && (origins.length === 0 ? [] : [createCorsRule(origins)]);
      const input = { bucket, isVersioned, quota, cors, tags, storageClass: flags.class };
      const isHistorySet = await applyHistoryOption(`s3://${bucket}`, flags);
      const isDone =
        isHistorySet && (isVersioned ?? quota ?? cors ?? tags ?? flags.class) === undefined;
      const view = isDone
        ? perform(flags, getBucket, { bucket })
        : perform(flags, updateBucket, input);
      await print(flags, await view, formatBucket);
    });
}

function splitList(text: string): string[] {
  return text === "" ? [] : text.split(",");
}

function parseTags(text: string) {
  return splitList(text).map((tag) => {
    const at = tag.indexOf("=");
    if (at <= 0) throw new InvalidArgumentError("Expected KEY=VALUE pairs, separated by commas.");
    return { key: tag.slice(0, at), value: tag.slice(at + 1) };
  });
}

function registerGrants(group: Command): void {
  const addCommand = (name: string, summary: string) =>
    addBucketCommand(group, name, summary)
      .option("--user <name>", "user name")
      .option("--group <name>", "group name; see kelp user set --groups");
  addCommand("grant", "let a user or a group read or write a bucket")
    .option("--write", "also allow uploads and deletions")
    .addOption(
      new Option("--replicate", "also allow replication from another cluster").conflicts("write"),
    )
    .option("--prefix <text>", "cover only the keys that start with this, e.g. reports/")
    .action(async (bucket, { write, replicate, prefix, ...flags }) => {
      const input = {
        bucket,
        access: replicate ? "replicate" : write ? "write" : "read",
        prefix,
        ...readGrantee(flags),
      } as const;
      await print(flags, await perform(flags, grantAccess, input), formatBucket);
    });
  addCommand("revoke", "remove the grants of a user or a group")
    .option("--prefix <text>", "remove only the grant for this prefix")
    .action(async (bucket, { prefix, ...flags }) => {
      const input = { bucket, prefix, ...readGrantee(flags) };
      await print(flags, await perform(flags, revokeAccess, input), formatBucket);
    });
}

function readGrantee({ user, group }: { user?: string; group?: string }) {
  if (user !== undefined && group === undefined) return { type: "user", name: user } as const;
  if (group !== undefined && user === undefined) return { type: "group", name: group } as const;
  throw usageError("specify either --user or --group");
}

async function readRows(context: OperationContext, user: string | undefined): Promise<BucketRow[]> {
  const readRow = (entry: BucketEntry) =>
    runOperation(context, getBucket, { bucket: formatBucketName(entry) }).catch((error: unknown) =>
      isServiceError(error, "BUCKET_NOT_FOUND") ? [] : (ignoreUnavailable(error) ?? entry),
    );
  const rows: BucketRow[] = [];
  let after: string | undefined;
  do {
    const { buckets, next } = await runOperation(context, listBuckets, { user, after });
    rows.push(...(await Promise.all(buckets.map(readRow))).flat());
    after = next;
  } while (after !== undefined);
  return rows;
}

function formatBuckets(rows: readonly BucketRow[], options: TableOptions): string[] {
  if (rows.length === 0) return ["no buckets; create one with kelp bucket create\n"];
  return tabulate(rows, options, [
    textColumn("OWNER", (row) => row.owner),
    textColumn("ACCESS", accessCell),
    numberColumn("OBJECTS", ({ usage }) => (usage ? formatCount(usage.objects) : "?")),
    numberColumn("SIZE", ({ usage }) => (usage ? formatBytes(usage.bytes) : "?")),
    textColumn("QUOTA", ({ settings }) => (settings ? formatS3Quota(settings) : "?")),
    // The name is last, so that a long one does not wrap every row.
    textColumn("NAME", (row) => sanitize(formatBucketName(row))),
  ]);
}

function accessCell({ isPublic, settings }: BucketRow): Cell {
  if (settings === undefined) return "?";
  if (isPublic) return { text: "public", style: "warning" };
  return settings.grants.length > 0 ? "shared" : "-";
}

function formatBucket(bucket: BucketView, options: TableOptions): string[] {
  const { usage } = bucket;
  const retained = usage?.historyBytes ? `, and ${formatBytes(usage.historyBytes)} of history` : "";
  const {
    quota = {},
    grants = [],
    cors = [],
    tags = [],
    storageClass = "-",
    conversion,
  } = bucket.settings ?? {};
  return formatFields(
    [
      ["bucket", sanitize(formatBucketName(bucket))],
      ["owner", bucket.owner],
      ["created", formatTime(bucket.createdMs)],
      [
        "usage",
        usage
          ? `${formatBytes(usage.bytes)} in ${formatQuantity(usage.objects, "object")}${retained}`
          : "unknown; see kelp health",
      ],
      ["quota", formatS3Quota({ quota })],
      ["versioning", bucket.versioning],
      ["history", formatPeriod(bucket.settings?.historyMs)],
      ["class", storageClass],
      ...(conversion ? listField("conversion", [sanitize(formatConversion(conversion))]) : []),
      ["public", bucket.isPublic ? { text: "yes", style: "warning" } : "no"],
      ...optionalField("TempURL keys", bucket.settings?.tempUrlKeys?.toString()),
      ...listField("grants", grants.map(formatGrant)),
      ...listField(
        "CORS",
        cors.map(({ methods, origins }) =>
          sanitize(`${methods.join(", ")} from ${origins.join(", ")}`),
        ),
      ),
      ...listField(
        "tags",
        tags.map(({ key, value }) => sanitize(`${key}=${value}`)),
      ),
    ],
    options,
  );
}

function formatGrant({ type, name, access, prefix, isOrphaned }: GrantView): string {
  const scope = prefix && ` under ${sanitize(prefix)}`;
  return `${isOrphaned ? "removed " : ""}${type} ${name}: ${access}${scope}`;
}
