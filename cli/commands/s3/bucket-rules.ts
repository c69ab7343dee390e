/** `kelp bucket policy` and `lifecycle`. Given only a bucket, each shows its setting. */
import { type Command, Option } from "@commander-js/extra-typings";
import { formatS3Url, type S3Url } from "../../../client/s3/protocol/uri.ts";
import type { S3Client } from "../../../client/s3/s3-client.ts";
import { formatQuantity, formatTime } from "../../../cluster/base/format.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import {
  createPrefixRule,
  hasOtherFilters,
  type LifecycleRule,
} from "../../../gateway/s3/protocol/lifecycle.ts";
import { readInput } from "../../args/map-file.ts";
import { parseCount, parsePositive } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, requireConfirmation } from "../../args/subcommand.ts";
import { print, writeOut } from "../../output/output.ts";
import { JSON_OPTION, s3Subcommand, withS3 } from "./connect.ts";
import { parseBucketUrl } from "./s3-url.ts";
import { bucketLifecycle } from "./subresources.ts";

export function registerBucketRules(group: Command): void {
  s3Subcommand(group, "policy", "print or replace a bucket's policy")
    .argument("<bucket>", "bucket name", parseBucketUrl)
    .argument("[file]", "the new policy as JSON; - for standard input")
    .option("--off", "remove the policy")
    .action((url, file, flags) =>
      withS3(flags, async (client) => {
        if (flags.off && file !== undefined) throw usageError("--off cannot be used with a file");
        const request = { ...url, query: { policy: "" } };
        if (flags.off) await client.send({ method: "DELETE", ...request });
        else if (file !== undefined)
          await client.send({ method: "PUT", ...request, body: [readInput(file)] });
        else {
          const { body } = await client.send({ method: "GET", ...request });
          await writeOut(process.stdout, [`${body.toString().trimEnd()}\n`]);
        }
      }),
    );
  declareLifecycle(group).action((url, flags) =>
    withS3(flags, async (client) => {
      const rules = await updateLifecycle(client, url, flags);
      await print(flags, rules, () =>
        rules.length === 0
          ? [`${formatS3Url(url)} has no lifecycle rules\n`]
          : rules.map((rule) => `${describeRule(url, rule)}\n`),
      );
    }),
  );
}

function declareLifecycle(group: Command) {
  return addConfirmOption(
    s3Subcommand(group, "lifecycle", "show or set when objects expire or move"),
  )
    .argument("<bucket>", "bucket name", parseBucketUrl)
    .option("--prefix <text>", "change the rule for this key prefix", "")
    .option("--days <n>", "delete objects after this many days", parsePositive)
    .option("--version-days <n>", "delete old versions after this many days", parsePositive)
    .option("--upload-days <n>", "abort incomplete uploads after this many days", parsePositive)
    .option("--class <name>", "move objects and old versions to this storage class")
    .option("--class-days <n>", "move them after this many days, instead of 0", parseCount)
    .addOption(
      new Option("--off", "remove the rule").conflicts([
        "days",
        "versionDays",
        "uploadDays",
        "class",
      ]),
    )
    .option(...JSON_OPTION)
    .addHelpText(
      "after",
      "\nA new rule replaces those with the same prefix and no tag or size filter.",
    );
}

/** Applies the change that the flags ask for, if any, and returns the bucket's rules. */
async function updateLifecycle(
  client: S3Client,
  url: S3Url,
  flags: FlagsOf<typeof declareLifecycle>,
) {
  const { prefix, days, versionDays, uploadDays, off, class: storageClass, classDays } = flags;
  if (classDays !== undefined && !storageClass) throw usageError("--class-days needs --class");
  const current = (await bucketLifecycle.get(client, url)) ?? [];
  if (!(off || days || versionDays || uploadDays || storageClass)) return current;
  const rules = current.filter(
    (rule) => (rule.filter.prefix ?? "") !== prefix || hasOtherFilters(rule),
  );
  // The gateway sends U+FFFD for a character that XML cannot represent.
  if (JSON.stringify(rules).includes("\ufffd")) {
    throw new OperationError("REJECTED", "saving would alter a control character in another rule");
  }
  if (!off) {
    const rule: LifecycleRule = {
      // The server assigns an ID.
      ...createPrefixRule("", flags),
      transitions: storageClass
        ? [false, true].map((isNoncurrent) => ({
            storageClass,
            isNoncurrent,
            days: classDays ?? 0,
          }))
        : undefined,
    };
    const replaced = current
      .filter((each) => !rules.includes(each))
      .map((each) => `; this replaces the rule "${describeRule(url, each)}"`);
    const effect = `${describeRule(url, rule)}, including existing ones${replaced.join("")}`;
    if (days || versionDays) requireConfirmation(flags, effect);
    rules.push(rule);
  } else if (rules.length === current.length) {
    throw new OperationError("NOT_FOUND", `no lifecycle rule has just the prefix "${prefix}"`);
  }
  await (rules.length === 0
    ? bucketLifecycle.remove(client, url)
    : bucketLifecycle.put(client, url, rules));
  return rules;
}

function describeRule({ bucket }: S3Url, rule: LifecycleRule): string {
  const after = (action: string, days?: number) =>
    days !== undefined && `${action} after ${formatQuantity(days, "day")}`;
  const effects = [
    !rule.isEnabled && "disabled",
    hasOtherFilters(rule) && "filtered by tag or size",
    after("abort uploads", rule.abortDays),
    ...(rule.transitions ?? []).map(({ storageClass, isNoncurrent, days, atMs }) => {
      const action = `move ${isNoncurrent ? "old versions" : "objects"} to ${storageClass}`;
      return atMs === undefined ? after(action, days) : `${action} from ${formatTime(atMs)}`;
    }),
    after("delete objects", rule.expirationDays),
    rule.expiresAtMs !== undefined && `delete objects from ${formatTime(rule.expiresAtMs)}`,
    after("delete old versions", rule.noncurrentDays),
    rule.retainedVersions && `keep the newest ${rule.retainedVersions}`,
    rule.removesDeleteMarkers && "remove expired delete markers",
  ];
  return `${formatS3Url({ bucket, key: `${rule.filter.prefix ?? ""}*` })}: ${effects.filter(Boolean).join(", ") || "no action"}`;
}
