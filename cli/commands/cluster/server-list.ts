/** `kelp endpoint ls`: the addresses of the individual servers, whether or not an endpoint is set. */
import { Argument, type Command } from "@commander-js/extra-typings";
import { httpUrlOf, readRegistrations } from "../../../cluster/coordination/registration.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addQueryOptions, withCluster } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { type TableOptions, tabulate, textColumn } from "../../output/table.ts";

const KINDS = ["gateway", "nbd", "nfs"] as const;

export function registerServerList(endpoint: Command): void {
  addQueryOptions(subcommand(endpoint, "ls", "list the running S3, block and NFS servers"))
    .addArgument(new Argument("[kind]", "list only these servers").choices(KINDS))
    .action(async (kind, flags) => {
      const servers = await withCluster(flags, ({ client }) =>
        Promise.all((kind === undefined ? KINDS : [kind]).map((each) => readServers(client, each))),
      );
      await print(flags, servers.flat(), formatServers);
    });
}

async function readServers(client: ZooKeeperClient, kind: (typeof KINDS)[number]) {
  return [...(await readRegistrations(client, kind))]
    .map(([name, daemon]) => ({
      kind,
      name,
      host: daemon.host,
      url: httpUrlOf(daemon),
      group: daemon.group?.name,
      state: daemon.group && (daemon.group.isActive ? "active" : "standby"),
    }))
    .sort((left, right) => left.host.localeCompare(right.host));
}

function formatServers(
  servers: Awaited<ReturnType<typeof readServers>>,
  options: TableOptions,
): string[] {
  if (servers.length === 0) return ["No servers are running.\n"];
  return tabulate(servers, options, [
    textColumn("KIND", ({ kind }) => kind),
    textColumn("NAME", ({ name }) => name),
    textColumn("HOST", ({ host }) => host),
    textColumn("URL", ({ url }) => url),
    textColumn("GROUP", ({ group, state }) => (group === undefined ? "" : `${group} (${state})`)),
  ]);
}
