/** Host maintenance. The OSDs of a host in maintenance may stop, and are not marked out. */
import { listHostOsds } from "../../cluster/map/osd-hosts.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type CommandOf, FORCE_ADVICE } from "../../cluster/message/command.ts";
import { edit, rejected } from "../edit/edit.ts";
import type { CommandContext, CommandResult } from "./command-context.ts";
import { assessStop, collectCurrentReports, formatStopEffect } from "./osd-safety.ts";

export const MAX_HOSTS_IN_MAINTENANCE = 1_024;

/** A host need not have OSDs: it may run only a monitor or a gateway. */
export function maintenanceEnter(
  pending: OsdMap,
  { host }: CommandOf<"maintenanceEnter">,
  { force, stats }: CommandContext,
): CommandResult {
  if (!/^[\w.-]+$/.test(host))
    return rejected("INVALID", `invalid host name ${JSON.stringify(host)}`);
  if (pending.maintenance.has(host)) return edit(pending, `host ${host} is already in maintenance`);
  if (pending.maintenance.size >= MAX_HOSTS_IN_MAINTENANCE) {
    const problem = `${MAX_HOSTS_IN_MAINTENANCE} hosts are already in maintenance`;
    return rejected("IN_USE", `${problem}; end the maintenance of some first`);
  }
  const maintenance = new Set([...pending.maintenance, host]);
  // The OSDs of other hosts in maintenance may still be up, but can stop at any time.
  const osds = listHostOsds(pending, maintenance);
  const effect =
    force || osds.length === 0 ? {} : assessStop(pending, osds, stats, maintenance.size === 1);
  if (typeof effect === "string") {
    // Reports lag behind every remapping, including the balancer's, so the client waits for them.
    const isUnknown = typeof collectCurrentReports(pending, osds, stats) === "string";
    const message = `host ${host} is not ok to stop: ${effect}${FORCE_ADVICE}`;
    return rejected(isUnknown ? "LATER" : "UNSAFE", message);
  }
  return edit(
    { ...pending, maintenance },
    `host ${host} entered maintenance${formatStopEffect(effect)}`,
  );
}

export function maintenanceExit(
  pending: OsdMap,
  { host }: CommandOf<"maintenanceExit">,
): CommandResult {
  const maintenance = new Set(pending.maintenance);
  if (!maintenance.delete(host)) return edit(pending, `host ${host} is not in maintenance`);
  return edit({ ...pending, maintenance }, `host ${host} left maintenance`);
}
