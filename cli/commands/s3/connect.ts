/** The options and the client that the `kelp s3` subcommands share. */
import type { Command } from "commander";
import { subcommand } from "../../args/subcommand.ts";
import type { OutputFlags } from "../../output/output.ts";
import {
  addEndpointOptions,
  type EndpointFlags,
  resolveEndpoint,
  withEndpointVariable,
} from "../../s3-client/endpoint.ts";
import { S3Client } from "../../s3-client/s3-client.ts";

export interface S3Flags extends EndpointFlags, OutputFlags {}

export const JSON_OPTION = ["--json", "print the result as JSON"] as const;

export function s3Subcommand(s3: Command, name: string, summary: string): Command {
  const command = subcommand(s3, name, summary).optionsGroup("Connection options:");
  addEndpointOptions(command, "$AWS_ENDPOINT_URL or the local cluster");
  return command.optionsGroup("Options:");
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
