/** `kelp gateway`, `nbd` and `nfs`. Their `run` subcommands are loaded separately. */
import type { Command } from "@commander-js/extra-typings";
import { httpUrlOf, readRegistrations } from "../../cluster/coordination/registration.ts";
import { subcommand } from "../args/subcommand.ts";
import { addOsdOptions } from "../connect/controller.ts";
import { addQueryOptions, withCluster } from "../connect/coordinator.ts";
import { print } from "../output/output.ts";
import { formatTable } from "../output/table.ts";
import { registerKms } from "./gateway/kms.ts";
import { registerStorageClass, runGc } from "./gateway/storage.ts";
import { registerCredential } from "./nbd/credential.ts";

export function registerGateway(program: Command): void {
  const gateway = addServerGroup(program, "gateway", "S3 and Swift gateways");
  addOsdOptions(subcommand(gateway, "gc", "collect deleted and overwritten S3 data"))
    .option("--now", "skip the grace period for data that is not being read")
    .action((flags) => runGc(flags));
  registerStorageClass(gateway);
  registerKms(gateway);
}

export function registerNbd(program: Command): void {
  registerCredential(addServerGroup(program, "nbd", "block servers"));
}

export function registerNfs(program: Command): void {
  addServerGroup(program, "nfs", "NFS servers");
}

function addServerGroup(program: Command, kind: "gateway" | "nbd" | "nfs", noun: string): Command {
  const parent = subcommand(program, kind, `run and manage ${noun}`);
  addQueryOptions(subcommand(parent, "ls", `list the running ${noun}`)).action(async (flags) => {
    const daemons = await withCluster(flags, ({ client }) => readRegistrations(client, kind));
    const servers = [...daemons]
      .map(([name, daemon]) => ({
        name,
        host: daemon.host,
        url: httpUrlOf(daemon),
        ...(daemon.group && {
          group: daemon.group.name,
          state: daemon.group.isActive ? "active" : "standby",
        }),
      }))
      .sort((left, right) => left.host.localeCompare(right.host));
    const columns = Object.keys(servers[0] ?? {}).map((key) => ({ title: key.toUpperCase() }));
    await print(flags, servers, (_, options) =>
      servers.length === 0
        ? [`No ${noun} are running.\n`]
        : formatTable(columns, servers.map(Object.values), options),
    );
  });
  return parent;
}
