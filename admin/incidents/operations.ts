/** Reads the causes that the active controller has published, and derives the incidents. */
import { INCIDENTS_PATH, PATHS } from "../../cluster/coordination/paths.ts";
import type { ClusterStatus, HealthReport } from "../../cluster/message/query.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { currentLeader } from "../../cluster/zookeeper/recipe/leader-election.ts";
import { readNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import type { OperationContext } from "../core/context.ts";
import { findingsRecord, groupIncidents } from "../view/incidents.ts";

/** Ignores the findings of an earlier controller, because their causes may have ended. */
export async function readIncidents({ session }: OperationContext, status: ClusterStatus) {
  const node = await readNode(session.client, INCIDENTS_PATH);
  const stored = node && tryDecode(findingsRecord, node.data);
  const leader = await currentLeader(session.client, PATHS.controller);
  return groupIncidents(status, stored?.term === leader?.path ? stored : undefined);
}

/**
 * Returns `report`, or else the current health report, with its incidents. A gateway may read only
 * the health checks, so it always gets the current report, with incidents inferred from those.
 */
export async function readHealth(context: OperationContext, report?: HealthReport) {
  if (context.caller.role === "gateway") {
    const { health } = await context.request({ type: "queryHealth" }, "health");
    return { ...health, incidents: groupIncidents({ health }) };
  }
  const { status } = await context.request({ type: "queryStatus" }, "status");
  const health = report ?? status.health;
  return { ...health, incidents: await readIncidents(context, { ...status, health }) };
}
