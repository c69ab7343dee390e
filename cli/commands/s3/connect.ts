/** The options and the client of the commands that use the S3 API. */

import type { Command } from "@commander-js/extra-typings";
import type { S3Url } from "../../../client/s3/protocol/uri.ts";
import { retryTimingOf, S3Client } from "../../../client/s3/s3-client.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import type { AdvertisedUrl } from "../../../cluster/coordination/endpoint.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addEndpointOptions,
  type EndpointFlags,
  resolveEndpoint,
  withEndpointVariable,
} from "../../connect/s3-endpoint.ts";
import type { OutputFlags } from "../../output/output.ts";

export interface S3Flags extends EndpointFlags, OutputFlags {}

const CHECK_KEYS =
  'Check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For a local cluster, run eval "$(kelp env)" ' +
  "again, or use --dir.";
const HINTS = new Map([
  ["NoSuchBucket", "List your buckets with kelp s3 ls, or create one with kelp bucket create."],
  ["BucketNotEmpty", "Use --force to delete it with all objects and versions."],
  ["InvalidBucketName", "Use 3 to 63 lowercase letters, digits, hyphens and dots."],
  ["InvalidLocationConstraint", "Pass the server's region with --region."],
  ["InvalidAccessKeyId", CHECK_KEYS],
  ["SignatureDoesNotMatch", CHECK_KEYS],
  ["RequestTimeTooSkewed", "Check the clocks of this machine and the server."],
  ["PreconditionFailed", "The object was replaced during the transfer. Try again."],
  [
    "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
    "Pass the CA's certificate with --ca-bundle; see kelp auth ca.",
  ],
  ["ECONNREFUSED", "Check that the gateway is running. For a local cluster, run kelp up."],
  ["TooManyParts", "Use a larger --part-size."],
  [
    "ObjectLocked",
    "--bypass-governance overrides governance mode, and kelp s3 lock --no-hold releases a legal hold. " +
      "Compliance mode cannot be overridden.",
  ],
]);

export const JSON_OPTION = ["--json", "print the result as JSON"] as const;
export const VERSION_OPTION = [
  "--version-id <id>",
  "object version (default: the current one)",
] as const;
export const BYPASS_OPTION = [
  "--bypass-governance",
  "override retention in governance mode",
] as const;

export interface VersionFlags {
  readonly versionId?: string;
}

export function versionQuery({ versionId }: VersionFlags): Record<string, string> {
  return versionId === undefined ? {} : { versionId };
}

export function rejectVersionOfBucket({ key }: S3Url, { versionId }: VersionFlags): void {
  if (key === "" && versionId !== undefined) throw usageError("--version-id needs an object");
}

export function s3Subcommand(s3: Command, name: string, summary: string) {
  const command = subcommand(s3, name, summary).optionsGroup("Connection options:");
  return addEndpointOptions(command, "$AWS_ENDPOINT_URL or the local cluster").optionsGroup(
    "Options:",
  );
}

export async function withS3<T>(
  flags: EndpointFlags,
  body: (client: S3Client, advertised: AdvertisedUrl) => Promise<T>,
): Promise<T> {
  const [url, endpoint, advertised] = await resolveEndpoint(withEndpointVariable(flags));
  const client = new S3Client(url, endpoint, HINTS, retryTimingOf(REAL_MACHINE));
  client.onRetry = ({ message }) => warn(`retrying after an error: ${message}`);
  try {
    return await body(client, advertised);
  } finally {
    client.close();
  }
}

/** On a terminal, the message replaces any progress line. */
export function warn(message: string): void {
  process.stderr.write(`${process.stderr.isTTY ? "\r\x1b[2K" : ""}kelp: ${message}\n`);
}
