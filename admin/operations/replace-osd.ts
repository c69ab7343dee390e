/**
 * `kelp osd replace` (invariant O14).
 *
 *   old disk   new disk      what happens
 *   dead       any path      The OSD gets an empty store and keeps its ID, so no other data moves.
 *   works      another path  A successor OSD takes over. The old one is purged once it is drained.
 *   works      same path     The OSD is drained if there is room, and stopped for the swap.
 *
 * No progress is stored. Each call derives the next step from the map and the agent, so it can be
 * repeated after any interruption. The old data disk of a joined host is never written to.
 */
import { createHash, randomUUID } from "node:crypto";
import { resolve } from "node:path";
import type { OsdId } from "../../cluster/base/ids.ts";
import { errorWithHint, OperationError, usageError } from "../../cluster/base/operation-error.ts";
import {
  type AgentEndpoint,
  agentFailure,
  readAgents,
  requestAgent,
  runAgentCommand,
} from "../../cluster/coordination/agent-requests.ts";
import { CredentialStore } from "../../cluster/coordination/credential-store.ts";
import { enrollOsd, issueDaemonCredential } from "../../cluster/coordination/host-osds.ts";
import { readJoinedHosts } from "../../cluster/coordination/host-store.ts";
import { requireNoRotation } from "../../cluster/coordination/key-rotation.ts";
import { DEFAULT_REWEIGHT, type OsdInfo } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { type DiskReport, isWorking } from "../../cluster/message/disk.ts";
import { itemNameOf, parentsOf } from "../../monitor/controller/edit/crush-ancestry.ts";
import { findOsdByUuid } from "../../monitor/controller/membership/boot.ts";
import { count, json, optionalFlag, type Shape } from "../view/json-schema.ts";
import { type ReplacementView, replacementView } from "../view/schemas.ts";
import { type OperationContext, waitUntil } from "./context.ts";
import { describeDrives, queryDisks } from "./disks.ts";
import { defineOperation } from "./operation.ts";
import { countUndersizedWithout, destroyOsd, locateOsd, requireOsd, whyRejected } from "./osds.ts";

const REPORT_TIMEOUT_MS = 30_000;

const newPath = json.optional(
  json.string({ maxLength: 1024, description: "A mount point. By default, the old one." }),
);
export const replacementOptions = {
  disk: newPath,
  metadataDisk: newPath,
  /** Accept a directory that is not the mount point of a separate disk. */
  force: optionalFlag,
  /** Allow a working disk to be taken out of service before it has a successor. */
  confirm: optionalFlag,
};

interface Target extends Shape<typeof replacementOptions> {
  readonly context: OperationContext;
  readonly map: OsdMap;
  readonly osd: OsdId;
  readonly info: OsdInfo;
}
type HostTarget = Target & { readonly agent: AgentEndpoint; readonly disk: string };

export const replaceOsd = defineOperation({
  name: "osd.replace",
  summary: "Replace an OSD's disk, or continue its replacement",
  allow: ["apiAdmin"],
  input: { osd: count, ...replacementOptions },
  output: replacementView,
  async run(context, input): Promise<ReplacementView> {
    const { client, keyring } = context.session;
    const map = await context.map();
    const { osd, info } = requireOsd(map, input.osd);
    const target = { ...input, context, map, osd, info };
    const location = (await readAgents(client)).get(info.host);
    const agent = location && { ...location, keyring };
    const disks = agent ? await queryDisks(agent, osd) : [];
    if (disks === undefined) {
      const hint = "Start it with kelp agent. If the host is dead, see kelp host rm.";
      throw errorWithHint("TIMEOUT", `no response from the agent of ${info.host}`, hint);
    }
    if (agent && (await readJoinedHosts(client)).has(info.host))
      return await replaceOnHost(target, agent, disks);
    if ((input.disk ?? input.metadataDisk) !== undefined)
      throw usageError(`osd.${osd} is not on a joined host; omit the disk`);
    return await (agent && disks[0] ? replaceLocal(target, agent) : replaceUnmanaged(target));
  },
  async dryRun(context, input) {
    const { osd, info } = requireOsd(await context.map(), input.osd);
    const check = info.up ? [] : [{ type: "osdReplace", osd } as const];
    return await context.preview({ commands: [...check, { type: "osdOut", osds: [osd] }] });
  },
  audit: ({ osd }, { step }) => `replacement of osd.${osd}: ${step}`,
});

async function replaceOnHost(
  request: Target,
  agent: AgentEndpoint,
  disks: readonly DiskReport[],
): Promise<ReplacementView> {
  const { context, map, osd, info } = request;
  await requireNoRotation(context.session, "replace a disk");
  const successor = findSuccessor(map, osd);
  if (successor !== undefined && (await queryDisks(agent, successor))?.length)
    return await handOver(request, successor);
  const [old, metadata] = disks;
  const { disk = old?.path, metadataDisk = metadata?.path } = request;
  if (disk === undefined || (old === undefined && info.up))
    throw usageError(
      `the agent of ${info.host} does not run osd.${osd}; stop it if it runs, and specify --disk`,
    );
  const target = { ...request, agent, disk, metadataDisk };
  const isInService = info.up && disks.every(isWorking);
  // A working disk whose store has never booted is the new one of an interrupted replacement.
  const isOccupied =
    old?.path === resolve("/", disk) &&
    old.state !== "unmounted" &&
    !(info.born === 0 && isWorking(old));
  if (isOccupied) {
    const copying = isInService ? await drain(target) : undefined;
    if (copying) return copying;
    await takeOutOfService(target, agent);
    const broken = isWorking(old) && metadata && !isWorking(metadata) ? metadata : old;
    const format = broken === old ? "" : ` Format ${old.path} too.`;
    const swap = `On ${info.host}, unmount ${broken.path}${describeDrives(broken.drives)}, and mount an empty disk there.${format}`;
    return awaitSwap(osd, `osd.${osd} is stopped, and no PG needs it. ${swap}`);
  }
  if (isInService) return await addSuccessor(target);
  // Reusing a UUID only where it already is ensures that no two stores get the same one.
  const found = await checkNewDisk(target, info.born === 0 ? info.uuid : "", false);
  const { uuid = randomUUID(), bytes, deviceClass } = found;
  await takeOutOfService(target, old && agent);
  await context.execute({ type: "osdReplace", osd, store: { uuid, bytes, deviceClass } });
  const credential = await issueDaemonCredential(context.session, "osd", `${osd}`);
  await runAgentCommand(agent, { type: "replaceDisk", osd, uuid, credential, disk, metadataDisk });
  return rebuilding(osd, `${disk} on ${info.host}`);
}

/** An OSD of `kelp up` has a directory instead of a disk, so there is nothing to swap. */
async function replaceLocal(target: Target, agent: AgentEndpoint): Promise<ReplacementView> {
  const { context, osd, info } = target;
  const copying = info.up ? await drain(target) : undefined;
  if (copying) return copying;
  await takeOutOfService(target, agent);
  const uuid = randomUUID();
  await context.execute({ type: "osdReplace", osd, store: { uuid } });
  await runAgentCommand(agent, { type: "resetOsd", osd, uuid });
  return rebuilding(osd, "a new directory");
}

/** Without an agent, as on Kubernetes, the operator starts a new OSD, and this retires the old one. */
async function replaceUnmanaged(target: Target): Promise<ReplacementView> {
  const { context, osd, info } = target;
  const swap = "Start its process on an empty disk; on Kubernetes, delete its claims and its pod.";
  if (info.up) {
    const copying = await drain(target);
    if (copying) return copying;
    return awaitSwap(
      osd,
      `${(await context.execute({ type: "osdOkToStop", osds: [osd] })).text}. ${swap}`,
    );
  }
  await context.execute({ type: "osdReplace", osd });
  await context.execute({ type: "osdOut", osds: [osd] });
  if (!(await isDrained(context, osd)))
    return awaitSwap(osd, `osd.${osd} is out, and no PG needs it. ${swap} Wait for recovery.`);
  await destroyOsd(context, osd, info, undefined);
  return { osd, step: "done", text: `osd.${osd} is purged. An empty disk joins as a new OSD.` };
}

function awaitSwap(osd: OsdId, instructions: string): ReplacementView {
  return { osd, step: "swap", text: `${instructions}\nThen run: kelp osd replace ${osd}` };
}

function rebuilding(osd: OsdId, place: string): ReplacementView {
  const text = `osd.${osd} now uses ${place}.\nIts data is being rebuilt; follow that with kelp status.`;
  return { osd, step: "done", text };
}

async function isDrained(context: OperationContext, osd: OsdId): Promise<boolean> {
  return (await whyRejected(context, { type: "osdSafeToDestroy", osds: [osd] })) === undefined;
}

/** Returns undefined once the OSD is drained, or if the other OSDs cannot take its data. */
async function drain({ context, map, osd, confirm }: Target): Promise<ReplacementView | undefined> {
  const isOut = map.reweights.get(osd)?.weight === 0;
  if (isOut && (await isDrained(context, osd))) return undefined;
  const out = { type: "osdOut", osds: [osd] } as const;
  const { fullest, bytes } = await context.preview({ commands: [out] });
  const reweights = new Map(map.reweights).set(osd, DEFAULT_REWEIGHT);
  const hasRoom =
    countUndersizedWithout({ ...map, reweights }, osd) === 0 &&
    (bytes === 0 || (fullest?.utilization ?? 0) < map.ratios.backfillfull);
  if (!confirm && !(isOut && hasRoom)) {
    const effect = hasRoom
      ? "its data would move to the other OSDs, and then it would be stopped"
      : "no other OSD can take its data, so redundancy would be reduced until the new disk is filled";
    throw new OperationError("UNCONFIRMED", `osd.${osd} still works; ${effect}`);
  }
  if (!hasRoom) return undefined;
  await context.execute(out);
  const text = `Moving the data of osd.${osd} to the other OSDs. To cancel, run kelp osd in ${osd}.`;
  return { osd, step: "draining", text };
}

/** Stops the OSD for good. Throws if a PG needs it, and then leaves it as it was. */
async function takeOutOfService({ context, osd, info }: Target, agent: AgentEndpoint | undefined) {
  const check = { type: "osdReplace", osd } as const;
  const { text } = await context.execute(info.up ? { type: "osdOkToStop", osds: [osd] } : check);
  if (info.up) context.caller.progress?.printLine(text);
  if (agent === undefined) return;
  await runAgentCommand(agent, { type: "killOsd", osd });
  await context.execute({ type: "osdDown", osds: [osd] });
  await context.execute(check).catch(async (error: unknown) => {
    if (info.up) await requestAgent(agent, { type: "startOsd", osd });
    throw error;
  });
}

async function checkNewDisk(target: HostTarget, uuid: string, keepsOld: boolean) {
  const { agent, osd, disk, metadataDisk, force = false } = target;
  const request = { osd, disk, metadataDisk, uuid, keepsOld, force };
  const response = await requestAgent(agent, { type: "checkReplacement", ...request });
  if (response?.type === "newDisk") return response;
  throw agentFailure(response, agent);
}

/** A successor's UUID is derived from the old one, so that the map itself records the pair. */
function successorUuidOf({ uuid }: OsdInfo): string {
  const hex = createHash("sha256").update(`successor of ${uuid}`).digest("hex");
  return hex.slice(0, 32).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

function findSuccessor(map: OsdMap, osd: OsdId): OsdId | undefined {
  const info = map.osds.get(osd);
  return info && findOsdByUuid(map, successorUuidOf(info));
}

async function addSuccessor(target: HostTarget): Promise<ReplacementView> {
  const { context, map, osd, info, agent, disk, metadataDisk } = target;
  const earlier = findSuccessor(map, osd);
  if (earlier !== undefined && map.osds.get(earlier)?.born !== 0)
    throw usageError(
      `osd.${earlier} already replaces osd.${osd}, but its agent does not report it`,
    );
  await checkNewDisk(target, successorUuidOf(info), true);
  const enrolled = await enrollOsd(context.session, info.host, successorUuidOf(info));
  const [bucket] = parentsOf(map.crush, osd);
  const parent = bucket === undefined ? info.host : itemNameOf(map.crush, bucket);
  await context.execute({ type: "crushAdd", osd: enrolled.osd, weight: 0, parent });
  await runAgentCommand(agent, { type: "addDisk", disk, metadataDisk, ...enrolled });
  return await handOver(target, enrolled.osd);
}

async function handOver({ context, osd }: Target, successor: OsdId): Promise<ReplacementView> {
  let bytes = 0;
  const readSize = async () => {
    const { df } = await context.request({ type: "queryOsdDf" }, "osdDf");
    bytes = df.rows.find((row) => row.osd === successor && row.isUp)?.totalBytes ?? 0;
    return bytes > 0 ? undefined : `osd.${successor}, the successor of osd.${osd}, is not up`;
  };
  const hint = `Start it, or remove it with kelp osd rm ${successor}, and repeat this command.`;
  await waitUntil(readSize, { ...context.caller, timeoutMs: REPORT_TIMEOUT_MS, hint });
  await context.execute({ type: "osdHandOver", osd, successor, bytes });
  const text = `Copying osd.${osd} to osd.${successor} in the background. osd.${osd} is removed afterwards.`;
  return { osd, step: "copying", successor, text };
}

/** Purges the drained OSDs that have a successor. The active controller calls this periodically. */
export async function finishReplacements(context: OperationContext, map: OsdMap): Promise<void> {
  for (const [osd, info] of map.osds) {
    const successor = map.reweights.get(osd)?.weight === 0 ? findSuccessor(map, osd) : undefined;
    if (successor === undefined || map.osds.get(successor)?.host !== info.host) continue;
    if (!(await isDrained(context, osd))) continue;
    const { agent } = await locateOsd(context, osd);
    const disks = await queryDisks(agent, osd);
    if (disks === undefined) continue;
    await takeOutOfService({ context, map, osd, info }, disks[0] && agent);
    await runAgentCommand(agent, { type: "forgetOsd", osd });
    await new CredentialStore(context.session).revoke(`osd.${osd}`);
    // The purge comes last, because it removes the record of the replacement.
    await context.execute({ type: "osdPurge", osd, confirm: true });
    const old = disks[0] ? `${disks[0].path}${describeDrives(disks[0].drives)}` : "its disk";
    await context.audit(
      `osd.${successor} has replaced osd.${osd}; remove ${old} from ${info.host}`,
    );
  }
}
