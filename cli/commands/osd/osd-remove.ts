/**
 * `kelp osd rm`: permanently removes an OSD. Every step is idempotent, so an interrupted run can be
 * repeated. Nothing is deleted until the controller reports that the OSD is safe to destroy.
 */

import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "@commander-js/extra-typings";
import { formatDuration, formatQuantity } from "../../../cluster/base/format.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
} from "../../../cluster/base/operation-error.ts";
import {
  AGENT_TIMEOUT_MS,
  type AgentEndpoint,
  listAgentOsds,
  readAgents,
  requestAgent,
  runAgentCommand,
} from "../../../cluster/coordination/agent-requests.ts";
import { CredentialStore, readCredential } from "../../../cluster/coordination/credential-store.ts";
import { readJoinedHosts } from "../../../cluster/coordination/host-store.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { countPgKinds } from "../../../cluster/map/pg-state.ts";
import { isOsd } from "../../../cluster/map/placement.ts";
import type {
  CommandOf,
  Command as ControllerCommand,
  Impact,
} from "../../../cluster/message/command.ts";
import { parseOsd } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  type ControllerFlags,
  type ControllerSession,
  withController,
} from "../../connect/controller.ts";
import { printDryRun } from "../../output/impact.ts";
import { print } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { unknownOsdError } from "./osd-state.ts";

/**
 * Counts the PGs that would lose a replica if the OSD were marked out, because CRUSH finds no
 * replacement. This happens, for example, when there are only as many hosts as replicas.
 */
export function countUndersizedWithout(map: OsdMap, osd: OsdId): number {
  const weights = map.reweights.get(osd);
  if (weights === undefined) return 0;
  const reweights = new Map(map.reweights).set(osd, { ...weights, weight: 0 });
  const [withOsd, withoutOsd] = [placementOf(map), placementOf({ ...map, reweights })];
  let count = 0;
  for (const [pool, { pgNum }] of map.pools) {
    for (let seed = 0; seed < pgNum; seed++) {
      const [before, after] = [withOsd, withoutOsd].map(
        (placement) => placement.pgToUp({ pool, seed }).osds.filter(isOsd).length,
      );
      if ((after ?? 0) < (before ?? 0)) count += 1;
    }
  }
  return count;
}

const POLL_INTERVAL_MS = 1_000;

interface Flags extends ControllerFlags {
  readonly drain?: true;
}

export function registerOsdRemove(osd: Command): void {
  addChangeOptions(subcommand(osd, "rm", "permanently remove an OSD that is safe to destroy"))
    .argument("<osd>", "OSD ID, e.g. 3 or osd.3", parseOsd)
    .option("--drain", "first mark the OSD out and wait for its data to migrate")
    .addHelpText(
      "after",
      "\nIf an agent runs the OSD, this also kills the process and deletes its data.",
    )
    .action((id, flags) =>
      withController(flags, async (controller) => {
        if (flags.dryRun === true) {
          await printDryRun(flags, await previewRemoval(controller, id, flags));
          return;
        }
        const text = await remove(controller, id, flags);
        await print(flags, { osd: id, text }, () => [`${text}\n`]);
      }),
    );
}

/** Purging lowers the CRUSH weight of the OSD's host, which moves data again after the drain. */
async function previewRemoval(
  controller: ControllerSession,
  osd: OsdId,
  { drain }: Flags,
): Promise<Impact> {
  const map = await controller.map();
  if (!map.osds.has(osd)) throw unknownOsdError(osd);
  if (drain === true) requireDrainable(map, osd);
  else await requireSafeToDestroy(controller, osd);
  const commands: ControllerCommand[] = [
    ...(drain === true ? [{ type: "osdOut", osds: [osd] } as const] : []),
    { type: "osdDown", osds: [osd] },
    { type: "osdPurge", osd, confirm: true },
  ];
  return await controller.preview({ commands, isStaged: true });
}

function requireDrainable(map: OsdMap, osd: OsdId): void {
  const undersizedCount = countUndersizedWithout(map, osd);
  if (undersizedCount === 0) return;
  const problem = `cannot drain osd.${osd}: ${formatQuantity(undersizedCount, "PG")} would become undersized`;
  const hint = "Add an OSD first, on a new host if necessary: kelp osd add --host NAME";
  throw errorWithHint("REJECTED", problem, hint);
}

async function requireSafeToDestroy(controller: ControllerSession, osd: OsdId): Promise<void> {
  const reason = await whyRejected(controller, { type: "osdSafeToDestroy", osds: [osd] });
  if (reason === undefined) return;
  const hint = `Run kelp osd rm ${osd} --drain to migrate its data first.`;
  throw errorWithHint("REJECTED", reason, hint);
}

async function remove(
  controller: ControllerSession,
  osd: OsdId,
  { drain }: Flags,
): Promise<string> {
  const { client, keyring } = controller.session;
  const map = await controller.map();
  const info = map.osds.get(osd);
  const agents = await readAgents(client);
  const endpoints = new Map(
    [...agents.values()].map((agent) => [agent.uuid, { ...agent, keyring }]),
  );
  const removal = { type: "removeOsd", osd } as const;
  if (info === undefined) {
    // An earlier run may have purged the OSD, and left its data on a host that is now unknown.
    const responses = await Promise.all(
      [...endpoints.values()].map((agent) => requestAgent(agent, removal, AGENT_TIMEOUT_MS)),
    );
    for (const response of responses) if (response?.type === "agentDone") return response.text;
    throw unknownOsdError(osd);
  }
  if (drain === true) {
    requireDrainable(map, osd);
    await drainOsd(controller, osd);
  }
  // An OSD that has never booted has no host in the map.
  const agent =
    info.host === "" ? await findAgentOf(osd, [...endpoints.values()]) : agents.get(info.host);
  await requireSafeToDestroy(controller, osd);
  return await destroyOsd(controller, osd, info, agent && { ...agent, keyring });
}

async function findAgentOf(osd: OsdId, agents: readonly AgentEndpoint[]) {
  const lists = await Promise.all(agents.map(listAgentOsds));
  return agents.find((_, index) => lists[index]?.includes(osd));
}

/** Purges an OSD that is safe to destroy, and has its agent, if it has one, delete the data. */
export async function destroyOsd(
  controller: ControllerSession,
  osd: OsdId,
  info: OsdInfo,
  agent: AgentEndpoint | undefined,
): Promise<string> {
  await killAndPurge(controller, osd, info, agent);
  if (agent === undefined) {
    return `purged osd.${osd}; delete its data directory on ${info.host || "its host"} manually`;
  }
  return (await runAgentCommand(agent, { type: "removeOsd", osd }, AGENT_TIMEOUT_MS)).text;
}

async function killAndPurge(
  controller: ControllerSession,
  osd: OsdId,
  { up, host }: OsdInfo,
  agent: AgentEndpoint | undefined,
): Promise<void> {
  if (agent !== undefined) await runAgentCommand(agent, { type: "killOsd", osd }, AGENT_TIMEOUT_MS);
  else if (up) {
    const hint = "stop its process and run this command again";
    throw new OperationError(
      "REJECTED",
      `osd.${osd} is running on ${host}, which has no agent; ${hint}`,
    );
  }
  await controller.execute({ type: "osdDown", osds: [osd] });
  // Revoke the credential first: after the purge, a joining host may get the same ID and name.
  const { session } = controller;
  const hasJoinedHosts = (await readJoinedHosts(session.client)).size > 0;
  if (hasJoinedHosts && (await readCredential(session.client, `osd.${osd}`)) !== undefined) {
    await new CredentialStore(session).revoke(`osd.${osd}`);
  }
  await controller.execute({ type: "osdPurge", osd, confirm: true });
}

/** Runs a safety check. Returns the reason that it failed, or undefined if it passed. */
export async function whyRejected(
  controller: ControllerSession,
  check: CommandOf<"osdSafeToDestroy" | "osdOkToStop">,
): Promise<string | undefined> {
  try {
    await controller.execute(check);
    return undefined;
  } catch (error) {
    if (isOperationError(error, "REJECTED")) return error.message;
    throw error;
  }
}

/** Marks the OSD out and waits until it is safe to destroy. */
async function drainOsd(controller: ControllerSession, osd: OsdId): Promise<void> {
  await controller.execute({ type: "osdOut", osds: [osd] });
  process.stderr.write(
    `marked osd.${osd} out and draining it; to cancel, run kelp osd in ${osd}\n`,
  );
  await waitUntilDrained(controller, [osd], `osd.${osd}`);
}

/** Shows progress until the OSDs, which must be out, are safe to destroy. */
export async function waitUntilDrained(
  controller: ControllerSession,
  osds: readonly OsdId[],
  title: string,
): Promise<void> {
  const progress = new Progress(title, process.stderr);
  let total = 0;
  while ((await whyRejected(controller, { type: "osdSafeToDestroy", osds })) !== undefined) {
    const { reweights } = await controller.map();
    const osd = osds.find((id) => reweights.get(id)?.weight !== 0);
    if (osd !== undefined) {
      progress.clear();
      throw new OperationError(
        "REJECTED",
        `osd.${osd} was marked in or removed by another command; drain cancelled`,
      );
    }
    const { status } = await controller.request({ type: "queryStatus" }, "status");
    const uncleanCount = status.pgCount - countPgKinds(status.pgStates).clean;
    total = Math.max(total, uncleanCount);
    const etasMs = status.progress.flatMap(({ unit, etaMs }) => (unit === "copies" ? [etaMs] : []));
    const eta = etasMs[0] === undefined ? "" : `, ${formatDuration(etasMs[0])} left`;
    const label = `${formatQuantity(uncleanCount, "PG")} to go${eta}`;
    if (total > 0) progress.show({ done: total - uncleanCount, total, label });
    await delay(POLL_INTERVAL_MS);
  }
  progress.clear();
}
