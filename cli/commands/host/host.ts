/** `kelp host`: lists, drains and removes hosts, and puts them into maintenance. */
import type { Command } from "@commander-js/extra-typings";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addControllerOptions,
  type ControllerFlags,
  type ControllerSession,
  executeOrPreview,
  withController,
} from "../../connect/controller.ts";
import { printDryRun } from "../../output/impact.ts";
import { print } from "../../output/output.ts";
import { drainHost, previewDrain } from "./host-drain.ts";
import { formatHosts, type Host, readHostReports, readHosts, requireHost } from "./host-list.ts";
import { registerHostRemove } from "./host-remove.ts";
import { whyMonitorsCannotStop } from "./host-safety.ts";

type HostAction<Flags> = (
  controller: ControllerSession,
  target: { readonly map: OsdMap; readonly host: Host },
  flags: Flags,
) => Promise<void>;

export function registerHost(program: Command): void {
  const host = program
    .command("host")
    .summary("list, drain and remove hosts, or put them into maintenance")
    .description("Manage hosts: the machines that run OSDs and other daemons.");
  addControllerOptions(subcommand(host, "ls", "list the hosts, their daemons and usage")).action(
    (flags) =>
      withController(flags, async (controller) =>
        print(flags, await readHostReports(controller), formatHosts),
      ),
  );
  addChangeOptions(subcommand(host, "drain", "move all data off a host, and wait until it is done"))
    .argument("<host>", "host name")
    .option("--cancel", "mark the host's OSDs in again")
    .action(withHost(drain));
  registerHostRemove(host);
  const maintenance = subcommand(host, "maintenance", "prepare a host for planned downtime");
  addChangeOptions(subcommand(maintenance, "enter", "keep a host's OSDs in while they are down"))
    .argument("<host>", "host name")
    .option("--force", "proceed even if I/O or the monitors' quorum could stop")
    .action(withHost(enterMaintenance));
  addChangeOptions(subcommand(maintenance, "exit", "end the maintenance of a host"))
    .argument("<host>", "host name")
    .action(withHost(exitMaintenance));
}

function withHost<Flags extends ControllerFlags>(action: HostAction<Flags>) {
  return (name: string, flags: Flags) =>
    withController(flags, async (controller) => {
      const map = await controller.map();
      const host = requireHost(await readHosts(controller.session, map), name);
      await action(controller, { map, host }, flags);
    });
}

const drain: HostAction<ControllerFlags & { readonly cancel?: true }> = async (
  controller,
  { host },
  flags,
) => {
  const { name, osds } = host;
  if (osds.length === 0) throw new OperationError("REJECTED", `host ${name} has no OSDs`);
  if (flags.cancel === true) await executeOrPreview(controller, flags, { type: "osdIn", osds });
  else if (flags.dryRun === true) await printDryRun(flags, await previewDrain(controller, host));
  else {
    await drainHost(controller, host);
    const text = `host ${name} is drained; its OSDs are safe to destroy`;
    await print(flags, { host: name, osds, text }, () => [`${text}\n`]);
  }
};

/** The controller checks the OSDs, atomically with the change. */
const enterMaintenance: HostAction<ControllerFlags> = async (controller, { map, host }, flags) => {
  if (flags.force !== true && !map.maintenance.has(host.name)) {
    const risk = await whyMonitorsCannotStop(controller.session, map, host);
    if (risk !== undefined) {
      const message = `host ${host.name} is not ok to stop: ${risk}; add --force to override`;
      throw new OperationError("REJECTED", message);
    }
  }
  await executeOrPreview(controller, flags, { type: "maintenanceEnter", host: host.name });
};

const exitMaintenance: HostAction<ControllerFlags> = async (controller, { host }, flags) => {
  await executeOrPreview(controller, flags, { type: "maintenanceExit", host: host.name });
};
