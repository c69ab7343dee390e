/** `kelp remote`: manages the S3 servers for replication, imports and backups. */
import { type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import {
  createRemote,
  listRemotes,
  removeRemote,
  updateRemote,
} from "../../../admin/s3/remotes.ts";
import { formatGrants, parseGrants } from "../../../admin/view/remote-grants.ts";
import type { RemoteView } from "../../../admin/view/remote-schemas.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { readInput, readSecret } from "../../args/map-file.ts";
import { parseSize } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, optionGroup, subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";

const addSettingOptions = optionGroup((command) =>
  command
    .option("--access-key <key>", "access key ID")
    .option("--secret-key <key>", "secret key; - reads it from standard input")
    .option("--region <name>", "region to sign requests for (initially us-east-1)")
    .option("--ca-file <file>", 'trust only the CAs in this PEM file; "" for the default CAs')
    .option("--bandwidth <size>", "bytes per second; 0 for no limit", parseSize)
    .option(
      "--allow <grants>",
      'who may replicate to which remote buckets, as in ann=photos,group:lab=lab-*; "" for only operators',
      (text) => parseGrants(text, (message) => new InvalidArgumentError(message)),
    ),
);

export function registerRemote(program: Command): void {
  const group = subcommand(program, "remote", "manage S3 servers to copy data to and from");
  const addCommand = (name: string, summary: string) =>
    addQueryOptions(subcommand(group, name, summary));
  addSettingOptions(addCommand("create", "test an S3 server and store its credentials"))
    .argument("<name>", "remote name: letters, digits, - and _")
    .argument("<url>", "HTTP or HTTPS URL of the server")
    .action(async (name, url, flags) => {
      const { accessKey, secretKey, ...settings } = readSettings(flags);
      if (!accessKey || !secretKey) throw usageError("specify --access-key and --secret-key");
      const input = { name, url, accessKey, secretKey, ...settings };
      const remote = await perform(flags, createRemote, input);
      await printLine(flags, remote, `created remote ${name}; the server accepted the key`);
    });
  addCommand("ls", "list remotes").action(async (flags) =>
    print(flags, await perform(flags, listRemotes, {}), formatRemotes),
  );
  addSettingOptions(addCommand("set", "change a remote"))
    .argument("<name>", "remote name")
    .option("--url <url>", "new address of the same server")
    .action(async (name, flags) => {
      const change = { url: flags.url, ...readSettings(flags) };
      if (Object.values(change).every((value) => value === undefined)) {
        throw usageError("specify a setting to change");
      }
      const remote = await perform(flags, updateRemote, { name, ...change });
      await printLine(flags, remote, `changed remote ${name}`);
    });
  addConfirmOption(addCommand("rm", "remove a remote, but not the data on it"))
    .argument("<name>", "remote name")
    .action(async (name, flags) =>
      print(flags, await perform(flags, removeRemote, { name }), () => []),
    );
}

function readSettings(flags: FlagsOf<typeof addSettingOptions>) {
  const { accessKey, region, caFile, allow: grants, bandwidth: bytesPerSecond } = flags;
  const secretKey = flags.secretKey && readSecret(flags.secretKey);
  const ca = caFile && readInput(caFile).toString();
  if (caFile && !ca) throw usageError(`${caFile} is empty`);
  return { accessKey, secretKey, region, ca, grants, bytesPerSecond };
}

function formatRemotes(remotes: readonly RemoteView[], options: TableOptions): string[] {
  return tabulate(remotes, options, [
    textColumn("NAME", ({ name }) => name),
    textColumn("URL", ({ url }) => url),
    numberColumn("LIMIT", ({ bytesPerSecond: rate }) => (rate ? `${formatBytes(rate)}/s` : "-")),
    textColumn("ALLOWED", ({ grants }) => formatGrants(grants) || "only operators"),
  ]);
}
