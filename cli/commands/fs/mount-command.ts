/** `kelp fs mount-command`. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { describeResult, openFileSystems } from "../../../admin/operations/file-systems.ts";
import type { FileSystemEntry } from "../../../admin/view/file-system-schemas.ts";
import {
  formatMountCommand,
  PLATFORMS,
  type Platform,
  splitServerAddress,
} from "../../../admin/view/mount-command.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { isLoopbackHost } from "../../../cluster/net/tcp.ts";
import { checkNotRemoving, DEFAULT_SETTINGS } from "../../../fs/catalog/record.ts";
import { DEFAULT_NFS_PORT } from "../../../fs/nfs/port.ts";
import { subcommand } from "../../args/subcommand.ts";
import { withController } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { shellQuote } from "../../output/banner.ts";
import { print } from "../../output/output.ts";

interface Flags extends MapFlags {
  readonly os?: Platform;
  readonly server?: ReturnType<typeof parseServer>;
}

export function registerMountCommand(fs: Command): void {
  addQueryOptions(subcommand(fs, "mount-command", "print the command that mounts a file system"))
    .argument("<fs>", "file system name")
    .argument("[directory]", "existing directory to mount on (default: ./NAME)")
    .addOption(new Option("--os <name>", "the client's system, if not this one").choices(PLATFORMS))
    .option("--server <address>", "HOST or HOST:PORT (default: the active server)", parseServer)
    .action(printCommand);
}

async function printCommand(name: string, directory: string | undefined, flags: Flags) {
  const { os = process.platform === "darwin" ? "macos" : "linux" } = flags;
  const server = await withController(flags, async (context) => {
    const { fileSystems } = await openFileSystems(context);
    const record = await fileSystems.require(name);
    checkNotRemoving(record);
    const chosen = flags.server ?? findServer(await describeResult(context, async () => record));
    const isLoopbackOnly = record.settings.clients.join() === DEFAULT_SETTINGS.clients.join();
    if (isLoopbackOnly && !isLoopbackHost(chosen.host.replaceAll(/[[\]]/g, "")))
      context.caller.progress.printLine(
        `kelp: only loopback clients have access; to change that, run kelp fs set ${name} --clients LIST`,
      );
    return chosen;
  });
  const command = formatMountCommand(
    name,
    server,
    os,
    directory ? shellQuote(directory) : undefined,
  );
  await print(flags, { ...server, path: `/${name}`, command }, () => [`${command}\n`]);
}

function findServer({ servers, group }: FileSystemEntry) {
  const server = splitServerAddress(servers[0]?.address ?? "");
  if (server !== undefined) return server;
  const hint = `Start one with kelp nfs run --group ${group}, or name one with --server.`;
  throw errorWithHint("REJECTED", `no NFS server of group ${group} is running`, hint);
}

function parseServer(text: string) {
  const server = splitServerAddress(text) ?? splitServerAddress(`${text}:${DEFAULT_NFS_PORT}`);
  if (server !== undefined) return server;
  throw new InvalidArgumentError("Expected HOST or HOST:PORT, with an IPv6 address in brackets.");
}
