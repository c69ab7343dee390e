/** `kelp bucket lock` and `kelp s3 lock`: object lock on buckets and versions. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import type { Retention } from "../../../client/class/bucket-index/index-values.ts";
import { S3ClientError } from "../../../client/s3/client-error.ts";
import { BYPASS_HEADERS } from "../../../client/s3/deletion.ts";
import { parseTime } from "../../../client/s3/protocol/timestamp.ts";
import { formatS3Url, type S3Url } from "../../../client/s3/protocol/uri.ts";
import type { S3Client } from "../../../client/s3/s3-client.ts";
import { formatQuantity, formatTime } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { legalHoldXml, retentionXml } from "../../../gateway/s3/protocol/object-lock.ts";
import type { LockConfiguration } from "../../../gateway/service/object-lock.ts";
import { integerParser } from "../../args/parsers.ts";
import {
  addConfirmOption,
  type FlagsOf,
  optionGroup,
  requireConfirmation,
} from "../../args/subcommand.ts";
import { printLine } from "../../output/output.ts";
import {
  BYPASS_OPTION,
  JSON_OPTION,
  rejectVersionOfBucket,
  s3Subcommand,
  VERSION_OPTION,
  versionQuery,
  withS3,
} from "./connect.ts";
import { parseBucketUrl, parseS3Url } from "./s3-url.ts";
import { bucketLock, bucketVersioning, putXml } from "./subresources.ts";

const MAX_DAYS = 36_500;
const MODES = { governance: "GOVERNANCE", compliance: "COMPLIANCE" } as const;
const RETENTION_OPTIONS = ["mode", "days", "until", "off", "bypassGovernance"];

const BUCKET_HELP = `
This enables object lock and versioning permanently, and sets the default
retention of new versions. No user can shorten or remove a retention in
compliance mode.`;

const HELP = `
This sets the retention or the legal hold of one version. No user can shorten or
remove a retention in compliance mode. Given a bucket, it acts like
kelp bucket lock.

Examples:
  kelp s3 lock s3://backups/db.tar --mode governance --until 2040-01-01
  kelp s3 lock s3://backups/db.tar --off --bypass-governance
  kelp s3 lock s3://backups/db.tar --hold`;

const addRetentionOptions = optionGroup((command) =>
  addConfirmOption(command)
    .addOption(
      new Option("--mode <mode>", "retention mode").choices(["governance", "compliance"] as const),
    )
    .option("--days <n>", "retention period", integerParser(MAX_DAYS))
    .addOption(new Option("--off", "remove the retention").conflicts(["mode", "days", "until"]))
    .option(...JSON_OPTION),
);

export function registerBucketLock(group: Command): void {
  addRetentionOptions(s3Subcommand(group, "lock", "protect a bucket's new versions from deletion"))
    .argument("<bucket>", "bucket name", parseBucketUrl)
    .addHelpText("after", BUCKET_HELP)
    .action(lock);
}

export function registerLocks(s3: Command): void {
  declareLock(s3).action((url, flags) =>
    (flags.hold === undefined ? lock : setLegalHold)(url, flags),
  );
}

function setLegalHold(url: S3Url, flags: LockFlags): Promise<void> {
  if (url.key === "") throw usageError("--hold and --no-hold apply only to objects");
  const hasLegalHold = flags.hold === true;
  return withS3(flags, async (client) => {
    const query = { "legal-hold": "", ...versionQuery(flags) };
    await putXml(client, { ...url, query }, legalHoldXml(hasLegalHold));
    await printLine(
      flags,
      { ...url, hasLegalHold },
      `${formatS3Url(url)}: legal hold ${hasLegalHold ? "on" : "off"}`,
    );
  });
}

type LockFlags = FlagsOf<typeof declareLock>;

function declareLock(s3: Command) {
  return addRetentionOptions(
    s3Subcommand(s3, "lock", "protect a version with a retention or a legal hold"),
  )
    .argument("<url>", "s3://BUCKET/KEY", parseS3Url)
    .addOption(
      new Option("--until <date>", "end of an object's retention, in UTC")
        .argParser(parseDate)
        .conflicts("days"),
    )
    .addOption(new Option("--hold", "protect it until further notice").conflicts(RETENTION_OPTIONS))
    .addOption(new Option("--no-hold", "release the legal hold").conflicts(RETENTION_OPTIONS))
    .option(...VERSION_OPTION)
    .option(...BYPASS_OPTION)
    .addHelpText("after", HELP);
}

function lock(url: S3Url, flags: LockFlags): Promise<void> {
  checkLockFlags(url, flags);
  return withS3(flags, (client) => (url.key === "" ? lockBucket : lockObject)(client, url, flags));
}

function parseDate(text: string): number {
  const wallMs = parseTime(/^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T00:00:00Z` : text);
  if (wallMs !== undefined) return wallMs;
  throw new InvalidArgumentError("Expected a date such as 2040-01-01 or 2040-01-01T12:00:00Z.");
}

function checkLockFlags(url: S3Url, flags: LockFlags): void {
  const { mode, days, until, off, bypassGovernance } = flags;
  const isBucket = url.key === "";
  rejectVersionOfBucket(url, flags);
  if (isBucket && (until !== undefined || bypassGovernance)) {
    throw usageError("--until and --bypass-governance apply only to objects");
  }
  const hasPeriod = (days ?? until) !== undefined;
  if (hasPeriod !== (mode !== undefined) || !(hasPeriod || off || isBucket)) {
    throw usageError(`specify --mode with ${isBucket ? "--days" : "--days or --until"}, or --off`);
  }
  if (mode === "compliance") {
    const also = isBucket ? ", and object lock and versioning can never be turned off" : "";
    requireConfirmation(
      flags,
      `no user can shorten or remove a retention in compliance mode${also}`,
    );
  }
}

async function lockBucket(client: S3Client, url: S3Url, flags: LockFlags): Promise<void> {
  const { mode, days, off } = flags;
  const name = formatS3Url(url);
  const current = await bucketLock.get(client, url);
  if (current === undefined) {
    if (off) throw usageError(`${name} does not have object lock`);
    requireConfirmation(flags, `object lock and versioning on ${name} can never be turned off`);
  }
  const kept = off ? {} : (current ?? {});
  const objectLock: LockConfiguration =
    mode && days ? { defaultRetention: { mode: MODES[mode], unit: "Days", count: days } } : kept;
  // Versioning is enabled only after the server has accepted everything else about the request.
  await bucketLock.put(client, url, objectLock).catch(async (error: unknown) => {
    if (!(error instanceof S3ClientError && error.s3Code === "InvalidBucketState")) throw error;
    await bucketVersioning.put(client, url, "Enabled");
    await bucketLock.put(client, url, objectLock);
  });
  await printLine(
    flags,
    { bucket: url.bucket, objectLock },
    `${name}: object lock enabled, ${formatDefaultRetention(objectLock)}`,
  );
}

async function lockObject(client: S3Client, url: S3Url, flags: LockFlags): Promise<void> {
  const { mode, days = 0, until = Date.now() + days * DAY_MS } = flags;
  const retention = mode && { mode: MODES[mode], untilMs: until };
  const query = { retention: "", ...versionQuery(flags) };
  const headers = flags.bypassGovernance ? BYPASS_HEADERS : {};
  const document = retention ? retentionXml(retention) : (["Retention", []] as const);
  await putXml(client, { ...url, query, headers }, document);
  const json = retention && { mode: retention.mode, until: new Date(until).toJSON() };
  await printLine(
    flags,
    { ...url, retention: json },
    `${formatS3Url(url)}: ${retention ? formatRetention(retention) : "no retention"}`,
  );
}

export function formatDefaultRetention({ defaultRetention }: LockConfiguration): string {
  if (defaultRetention === undefined) return "no default retention";
  const { mode, unit, count } = defaultRetention;
  const period = formatQuantity(count, unit === "Days" ? "day" : "year");
  return `${period} in ${mode.toLowerCase()} mode by default`;
}

export function formatRetention({ mode, untilMs }: Retention): string {
  return `${mode.toLowerCase()} mode until ${formatTime(untilMs)} UTC`;
}
