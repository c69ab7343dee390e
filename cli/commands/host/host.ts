/** `kelp host`: lists, adds, drains and removes hosts, and puts them into maintenance. */
import type { Command } from "@commander-js/extra-typings";
import { waitUntilDrained } from "../../../admin/cluster/drain.ts";
import { confirmMove } from "../../../admin/cluster/host-moves.ts";
import { removeHost, SETTLE_TIMEOUT_MS } from "../../../admin/cluster/host-removal.ts";
import {
  cancelDrain,
  drainHost,
  enterMaintenance,
  exitMaintenance,
  type HostReport,
  listHosts,
  setHostServers,
} from "../../../admin/cluster/hosts.ts";
import { previewOperation, runOperation } from "../../../admin/core/operation.ts";
import { HOST_DIRECTORY_HELP } from "../../../agent/layout/data-directory.ts";
import { formatBytes, formatPercent, formatQuantity } from "../../../cluster/base/format.ts";
import { parseDuration } from "../../args/parsers.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addControllerOptions,
  type ControllerFlags,
  perform,
  performDryRun,
  printMapChange,
  withInterrupt,
} from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { printDryRun } from "../../output/impact.ts";
import { print } from "../../output/output.ts";
import {
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
  withStandardWidth,
} from "../../output/table.ts";
import { registerHostAdd, registerHostReplace, registerToken } from "./token.ts";

const REMOVE_HELP = `
A running host must be drained first, with kelp host drain. The data of a dead
host is copied from the other replicas, and this command waits for that. If the
host runs a monitor, another host with the monitor role takes over.`;

export function registerHost(program: Command): void {
  const host = subcommand(program, "host", "list, add, drain and remove hosts");
  addControllerOptions(subcommand(host, "ls", "list the hosts, their daemons and usage")).action(
    async (flags) => print(flags, await perform(flags, listHosts, {}), formatHosts),
  );
  const drain = subcommand(host, "drain", "move all data off a host, and wait until it is done");
  addConfirmOption(addChangeOptions(drain))
    .argument("<host>", "host name")
    .option("--cancel", "mark the host's OSDs in again")
    .option("--reduce-redundancy", "proceed even if data would survive fewer failures")
    .action(async (host, flags) => {
      if (flags.cancel) return await changeHost(cancelDrain)(host, flags);
      const input = { host, reduceRedundancy: flags.reduceRedundancy };
      if (flags.dryRun)
        return await printDryRun(flags, await performDryRun(flags, drainHost, input));
      const result = await withInterrupt(flags, async (context) => {
        const { osds } = await runOperation(context, drainHost, input);
        process.stderr.write(`draining ${host}; to cancel, run kelp host drain ${host} --cancel\n`);
        await waitUntilDrained(context, osds, host);
        return { host, osds, text: `host ${host} is drained; its OSDs are safe to destroy` };
      });
      await print(flags, result, ({ text }) => [`${text}\n`]);
    });
  addQueryOptions(subcommand(host, "set", "add or remove a joined host's S3, block or NFS server"))
    .argument("<host>", "host name")
    .option("--gateway", "run an S3 gateway")
    .option("--no-gateway", "remove the S3 gateway")
    .option("--nbd", "run a block server")
    .option("--no-nbd", "remove the block server")
    .option("--nfs", "run an NFS server")
    .option("--no-nfs", "remove the NFS server")
    .option("--nfs-listen <address>", "run it at IP:PORT")
    .action(async (host, { gateway, nbd, nfs, nfsListen, ...flags }) => {
      const result = await perform(flags, setHostServers, { host, gateway, nbd, nfs, nfsListen });
      await print(flags, result, ({ changes }) => [
        `${changes.join("\n") || "nothing to change"}\n`,
      ]);
    });
  registerAddressChange(host);
  registerHostAdd(host);
  registerHostReplace(host);
  registerToken(host);
  registerHostRemove(host);
  const maintenance = subcommand(host, "maintenance", "prepare a host for planned downtime");
  const enter = subcommand(maintenance, "enter", "keep a host's OSDs in while they are down");
  addConfirmOption(addChangeOptions(enter))
    .argument("<host>", "host name")
    .option("--force", "proceed even if I/O or the monitors' quorum could stop")
    .action(changeHost(enterMaintenance));
  addChangeOptions(subcommand(maintenance, "exit", "end the maintenance of a host"))
    .argument("<host>", "host name")
    .action(changeHost(exitMaintenance));
}

function registerAddressChange(host: Command): void {
  subcommand(host, "set-address", "tell the cluster that hosts have new IP addresses")
    .description(
      "Tell the cluster that hosts have new IP addresses. Run the same command on each of them, " +
        "in any order, and on at least one monitor's host. It restarts the daemons of a host " +
        "that has moved, and works without a quorum. If it is interrupted, run it again.",
    )
    .argument("<host=ip...>", "every host that has moved, with its new address")
    .option("--floating <ip/prefix...>", "replace the floating addresses of the old subnet")
    .option("--dir <path>", HOST_DIRECTORY_HELP)
    .option("--json", "print the result as JSON")
    .action(async (hosts, flags) => (await import("./set-address.ts")).setAddresses(hosts, flags));
  const confirm = subcommand(host, "confirm-move", "resume backups and replication after a move");
  addConfirmOption(addQueryOptions(confirm)).action(async (flags) =>
    print(flags, await perform(flags, confirmMove, {}), ({ resumed }) => [
      resumed ? "resumed backups and replication\n" : "no move needs confirmation\n",
    ]),
  );
}

function registerHostRemove(host: Command): void {
  addConfirmOption(
    addQueryOptions(subcommand(host, "rm", "permanently remove a drained or dead host")),
  )
    .argument("<host>", "name of the host")
    .option("--dry-run", "check that the host can be removed, without changing anything")
    .option("--timeout <duration>", "how long to wait for recovery (default: 24h)", parseDuration)
    .option("--reduce-redundancy", "proceed even if data would survive fewer failures")
    .addHelpText("after", REMOVE_HELP)
    .action(async (name, flags) => {
      const input = {
        host: name,
        timeoutMs: flags.timeout,
        reduceRedundancy: flags.reduceRedundancy,
      };
      const { keepsKey, ...result } = await withInterrupt(
        { ...flags, timeout: SETTLE_TIMEOUT_MS },
        (context) =>
          flags.dryRun
            ? previewOperation(context, removeHost, input)
            : runOperation(context, removeHost, input),
      );
      const what = `${name} and ${formatQuantity(result.osds.length, "OSD")}`;
      const note = keepsKey
        ? "Its system disk still holds the cluster key; erase it before reuse.\n"
        : "";
      const mapChange = "mapChange" in result && result.mapChange ? `: ${result.mapChange}` : "";
      await print(flags, result, () => [
        flags.dryRun
          ? `would remove ${what}${mapChange}\nDry run: nothing was changed.\n`
          : `removed ${what}\n${note}`,
      ]);
    });
}

function changeHost(operation: typeof cancelDrain) {
  return async (host: string, { force, ...flags }: ControllerFlags) =>
    flags.dryRun
      ? printDryRun(flags, await performDryRun(flags, operation, { host, force }))
      : printMapChange(flags, await perform(flags, operation, { host, force, confirm: flags.yes }));
}

function formatHosts(hosts: readonly HostReport[], terminal: TableOptions): string[] {
  const listDaemons = (host: HostReport) => [
    ...host.failedDaemons.map((name) => `${name} down`),
    ...host.monitors.map(({ name }) => name),
    ...new Set(host.servers.map((role) => (role === "gateway" ? "s3" : role))),
    ...(host.hasAgent ? ["agent"] : []),
  ];
  const table = tabulate(hosts, withStandardWidth(terminal), [
    textColumn("HOST", (host) => host.name),
    textColumn("ADDRESS", (host) => host.addresses[0] ?? "-"),
    textColumn("STATE", ({ state }) => ({
      text: state,
      style: state === "up" ? "good" : state === "down" ? "bad" : "warning",
    })),
    numberColumn("OSDS UP", (host) => `${host.upOsdCount}/${host.osds.length}`),
    numberColumn("DATA", (host) => formatBytes(host.dataBytes)),
    numberColumn("%USED", (host) =>
      host.utilization === undefined ? "-" : formatPercent(host.utilization),
    ),
    textColumn("DAEMONS", (host) => listDaemons(host).join(", ") || "-"),
  ]);
  const holders = hosts.flatMap(({ name, floatingAddress }) =>
    (floatingAddress?.split(", ") ?? []).map((ip) => `${name} holds the floating address ${ip}\n`),
  );
  return [...table, ...holders];
}
