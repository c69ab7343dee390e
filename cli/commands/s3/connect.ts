/** The options and the client that the `kelp s3` subcommands share. */
import type { Command } from "@commander-js/extra-typings";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { subcommand } from "../../args/subcommand.ts";
import type { OutputFlags } from "../../output/output.ts";
import {
  addEndpointOptions,
  type EndpointFlags,
  resolveEndpoint,
  withEndpointVariable,
} from "../../s3-client/endpoint.ts";
import { S3Client } from "../../s3-client/s3-client.ts";
import type { S3Url } from "../../s3-client/s3-url.ts";

export interface S3Flags extends EndpointFlags, OutputFlags {}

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
  body: (client: S3Client) => Promise<T>,
): Promise<T> {
  const client = new S3Client(...(await resolveEndpoint(withEndpointVariable(flags))));
  client.onRetry = ({ message }) => warn(`retrying after an error: ${message}`);
  try {
    return await body(client);
  } finally {
    client.close();
  }
}

/** On a terminal, the message replaces any progress line. */
export function warn(message: string): void {
  process.stderr.write(`${process.stderr.isTTY ? "\r\x1b[2K" : ""}kelp: ${message}\n`);
}
