/** `kelp fs clients`, `evict` and `revoke`. */
import type { Command } from "@commander-js/extra-typings";
import { revokeFileSystem } from "../../../admin/files/file-systems.ts";
import { evictNfsClient, listNfsClients } from "../../../admin/files/nfs-clients.ts";
import type { NfsClientList } from "../../../admin/view/file-system-schemas.ts";
import { describeOmissions, listLockRows } from "../../../admin/view/nfs-clients.ts";
import { formatCount, formatDuration, formatQuantity } from "../../../cluster/base/format.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import { perform } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print, printLine } from "../../output/output.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "../../output/table.ts";

const CLIENTS_HELP = `
With a file system, lists the clients that have recently had files open in it.
NFSv3 clients are never listed. IDLE is the time since the last lease renewal.

Status:
  active        renews its lease
  reclaiming    has yet to reclaim its locks after a failover
  unresponsive  its lease has run out; loses its locks if another client asks
  expiring      is being evicted`;

const EVICT_HELP = `
Programs on the client get I/O errors on the files that they had locked. The
client can still use its mounts; to prevent that, use kelp fs set --clients.`;

export function registerClients(fs: Command): void {
  addQueryOptions(subcommand(fs, "clients", "list NFSv4 clients and their locks"))
    .argument("[fs]", "file system name (default: all)")
    .addHelpText("after", CLIENTS_HELP)
    .action(async (fileSystem, flags) => {
      const listing = await perform(flags, listNfsClients, { fileSystem });
      await print(flags, listing, formatListing);
      if (listing.problems.length === 0) return;
      const problem = `cannot list all clients: ${listing.problems.join("; ")}`;
      throw errorWithHint("TIMEOUT", problem, "Run kelp fs ls to check the servers.");
    });
  addConfirmOption(
    addQueryOptions(subcommand(fs, "evict", "release a client's locks and open files")),
  )
    .argument("<client>", "client ID from kelp fs clients")
    .addHelpText("after", EVICT_HELP)
    .action(async (id, flags) => {
      const client = await perform(flags, evictNfsClient, { id });
      const locks = formatQuantity(client.lockCount, "lock");
      await printLine(
        flags,
        client,
        `Evicted client ${id} at ${client.address}, and released ${locks}.`,
      );
    });
  addQueryOptions(subcommand(fs, "revoke", "revoke the access that the CSI driver gave to a node"))
    .argument("<fs>", "file system name")
    .argument("<host>", "host name from kelp fs info")
    .action(async (name, host, flags) => {
      const result = await perform(flags, revokeFileSystem, { name, host });
      if (!result.hadGrant)
        throw errorWithHint(
          "NOT_FOUND",
          `${host} has no grant for file system ${name}`,
          `Run kelp fs info ${name} to list its clients.`,
        );
      await printLine(flags, result, `Revoked the access of ${host} to file system ${name}.`);
    });
}

function formatListing(listing: NfsClientList, options: TableOptions): string[] {
  if (listing.clients.length === 0)
    return listing.problems.length > 0 ? [] : ["No NFSv4 clients.\n"];
  const clients = tabulate(listing.clients, options, [
    textColumn("CLIENT", ({ id }) => id),
    textColumn("ADDRESS", ({ address }) => address),
    textColumn("STATUS", ({ status }) => status),
    numberColumn("IDLE", ({ idleMs }) => (idleMs < 1_000 ? "0s" : formatDuration(idleMs))),
    numberColumn("OPENS", ({ openCount }) => formatCount(openCount)),
    numberColumn("LOCKS", ({ lockCount }) => formatCount(lockCount)),
    // Linux puts this prefix before its host name.
    textColumn("NAME", ({ name }) => name.replace(/^Linux NFSv4\.\d /, "")),
  ]);
  const rows = listLockRows(listing);
  const locks = tabulate(rows, options, [
    textColumn("CLIENT", ({ client }) => client.id),
    textColumn("LOCK", ({ type }) => type),
    textColumn("BYTES", ({ bytes }) => bytes),
    textColumn("FILE", ({ file }) => file),
  ]);
  const notes = describeOmissions(listing).map((note) => `${note}\n`);
  return [
    ...clients,
    ...(rows.length > 0 ? ["\n", ...locks] : []),
    ...(notes.length > 0 ? ["\n", ...notes] : []),
  ];
}
