/**
 * `kelp disk replace` (invariant O14).
 *
 *   old disk   new disk      what happens
 *   dead       any path      The OSD gets an empty store and keeps its ID, so no other data moves.
 *   works      another path  A successor OSD takes over. The old one is purged once it is drained.
 *   works      same path     The OSD is drained if there is room, and stopped for the swap.
 *
 * No progress is stored. Each call derives the next step from the map and the agent, so it can be
 * repeated after any interruption. The old data disk of a joined host is never written to.
 *
 * The *agent* is the process that runs a host's daemons. A *joined* host was added with
 * `kelp join`; the hosts of `kelp up` are simulated, and have directories instead of disks. A
 * *store* is the contents of an OSD's disk, and is identified by its UUID. `OsdInfo.born` is the
 * epoch in which the store first booted, or 0 if it never has.
 */
import { createHash } from "node:crypto";
import { resolve } from "node:path";
import { assert } from "../../cluster/base/assert.ts";
import { formatBytes, formatPercent, shellQuote } from "../../cluster/base/format.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
  usageError,
} from "../../cluster/base/operation-error.ts";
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
import type { OsdInfo } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { Impact } from "../../cluster/message/command.ts";
import {
  adviseErasure,
  type DiskReport,
  describeDisk,
  isManagedPath,
  isWorking,
} from "../../cluster/message/disk.ts";
import { randomUuid } from "../../cluster/runtime/machine.ts";
import { itemNameOf, parentsOf } from "../../controller/edit/crush-ancestry.ts";
import { crushWeightForSize } from "../../controller/edit/crush-location.ts";
import { findOsdByUuid } from "../../controller/membership/boot.ts";
import { deviceWeights } from "../../controller/stats/osd-df.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { requireCli } from "../core/safeguards.ts";
import { count, json, optionalFlag, type Shape } from "../view/json-schema.ts";
import { type ReplacementView, replacementView } from "../view/schemas.ts";
import { queryAllDisks, queryDisks, whyWrongDisk } from "./disks.ts";
import { listUndersizedWithout, previewDrain, whyRejected } from "./drain.ts";
import { withReplaceLock } from "./map-change.ts";
import { destroyOsd, drainOf, guardNewDisks, requireOsd } from "./osds.ts";

const REPORT_TIMEOUT_MS = 30_000;

const newPath = json.optional(
  json.string({ maxLength: 1024, description: "A mount point. By default, the old one." }),
);
const replacementOptions = {
  disk: newPath,
  metadataDisk: newPath,
  /** In the CLI, accept a new disk that is too small, or that is not a separate mount point. */
  force: optionalFlag,
  /** Allow a disk that may still work to be taken out of service before it has a successor. */
  confirm: optionalFlag,
};

type Input = Shape<typeof replacementOptions> & { readonly osd: number };

/** The request, and the state of the OSD at the start of a step. */
interface Target extends Input {
  readonly context: OperationContext;
  readonly map: OsdMap;
  readonly osd: OsdId;
  readonly info: OsdInfo;
  readonly agent: AgentEndpoint | undefined;
  /** The data disk, followed by any metadata disk. Empty if no agent runs the OSD. */
  readonly disks: readonly DiskReport[];
  /** Whether the OSD's host has joined the cluster. The hosts of `kelp up` have not. */
  readonly isJoined: boolean;
  /** Whether the OSD is up, and none of its disks is known to have failed. */
  readonly isInService: boolean;
}

/** A mounted disk that the agent has accepted as the replacement. */
interface NewDisk {
  readonly agent: AgentEndpoint;
  readonly paths: { readonly disk: string; readonly metadataDisk: string | undefined };
  readonly store: {
    readonly uuid: string;
    readonly bytes: number;
    readonly deviceClass: string | undefined;
  };
  readonly impact: Impact;
}

export const replaceOsd = defineOperation({
  name: "osd.replace",
  summary: "Replace an OSD's disk, or continue its replacement",
  allow: ["apiAdmin"],
  input: { osd: count, ...replacementOptions },
  output: replacementView,
  async run(context, input): Promise<ReplacementView> {
    if (input.force) requireCli(context, "force a replacement");
    // Concurrent steps could each rely on the OSD that the other one is about to stop.
    return await withReplaceLock(context.session, () => runStep(context, input));
  },
  async dryRun(context, input) {
    const target = await inspectOsd(context, input);
    const { osd, info } = target;
    // The preview is only a check: it throws if a PG still needs the down OSD.
    if (!info.up) await context.preview({ commands: [{ type: "osdReplace", osd }] });
    const newDisk = await checkNewDisk(target);
    if (newDisk !== undefined) return newDisk.impact;
    return await context.preview({ commands: [{ type: "osdOut", osds: [osd] }], force: true });
  },
  audit: ({ osd }, { step }) => `replacement of osd.${osd}: ${step}`,
});

async function inspectOsd(context: OperationContext, input: Input): Promise<Target> {
  const { client, keyring, machine } = context.session;
  const map = await context.map();
  const { osd, info } = requireOsd(map, input.osd);
  const location = (await readAgents(client)).get(info.host);
  const agent = location && { ...location, keyring, machine };
  const disks = agent ? await queryDisks(agent, osd) : [];
  if (disks === undefined) {
    const hint = `Start it with kelp agent. If it is dead, run kelp host replace ${info.host}.`;
    throw errorWithHint("TIMEOUT", `no response from the agent of ${info.host}`, hint);
  }
  const isJoined = (await readJoinedHosts(client)).has(info.host);
  const namesNewDisk = input.disk !== undefined || input.metadataDisk !== undefined;
  if (namesNewDisk && !isJoined)
    throw usageError(`osd.${osd} is not on a joined host; omit the disk`);
  const isInService = info.up && disks.every(isWorking);
  return { ...input, context, map, osd, info, agent, disks, isJoined, isInService };
}

/** Performs the next step of the replacement, and describes it. Call under `withReplaceLock`. */
async function runStep(context: OperationContext, input: Input): Promise<ReplacementView> {
  const target = await inspectOsd(context, input);
  const { osd, info, agent, disks, isJoined, isInService } = target;
  if (isJoined) await requireNoRotation(context.session, "replace a disk");

  // An earlier call may have added a successor.
  const successor = await findInstalledSuccessor(target);
  if (successor !== undefined) return await handOver(target, successor);

  const newDisk = await checkNewDisk(target);
  if (newDisk !== undefined) {
    if (isInService) return await addSuccessor(target, newDisk);
    return await rebuild(target, newDisk);
  }

  // There is no new disk yet, so prepare the old one for the swap.
  if (isInService) {
    const outcome = await drain(target);
    // After "noRoom", the operator has agreed to stop the OSD without a drain.
    if (outcome === "draining") return drainingView(osd);
  }
  await takeOutOfService(target);
  const [data, metadata] = disks;
  if (agent === undefined || data === undefined) return await retireUnmanaged(target);
  // A managed path is a mount point that Kelp created for a device that it formatted.
  if (isManagedPath(data.path)) return deviceSwapView(info.host, data, metadata);
  if (isJoined)
    return swapView(osd, describeSwap(info.host, data, metadata), `${info.host}:${data.path}`);
  return await resetDirectory(target, agent);
}

/** Returns the OSD's successor if it is in the map and the agent reports its disk. */
async function findInstalledSuccessor({ map, info, agent }: Target): Promise<OsdId | undefined> {
  const successor = findOsdByUuid(map, successorUuidOf(info));
  if (agent === undefined || successor === undefined) return undefined;
  const disks = (await queryDisks(agent, successor)) ?? [];
  return disks.length > 0 ? successor : undefined;
}

/** Empties an OSD of `kelp up`, which has a directory instead of a disk to swap. */
async function resetDirectory(target: Target, agent: AgentEndpoint): Promise<ReplacementView> {
  const { context, osd } = target;
  assert(!target.isJoined, "the data disk of a joined host must not be reset");
  const uuid = randomUuid(context.session.machine);
  await context.execute({ type: "osdReplace", osd, store: { uuid } });
  await runAgentCommand(agent, { type: "resetOsd", osd, uuid });
  return rebuildingView(osd, "a new directory");
}

/**
 * Has the agent check the new disk, and throws if it is unusable. Returns undefined if the host has
 * not joined, or if the old disk has yet to be swapped.
 */
async function checkNewDisk(target: Target): Promise<NewDisk | undefined> {
  const { context, map, osd, info, agent, isInService: keepsOld, force = false } = target;
  if (agent === undefined || !target.isJoined) return undefined;
  const [old, oldMetadata] = target.disks;
  const disk = target.disk ?? old?.path;
  const metadataDisk = target.metadataDisk ?? oldMetadata?.path;
  const runsWithoutAgent = old === undefined && info.up;
  if (disk === undefined || runsWithoutAgent)
    throw usageError(`the agent of ${info.host} does not run osd.${osd}; stop it, and add --disk`);
  const reusesMountPoint = old !== undefined && old.path === resolve("/", disk);
  if (reusesMountPoint) {
    const problem = whyWrongDisk(map, old);
    if (problem !== undefined) throw new OperationError("REJECTED", problem);
    if (!mayBeSwapped(target, old)) return undefined;
  }
  await guardNewDisks(context, agent, { disk, metadataDisk });
  const allowedUuid = allowedUuidOf(target);
  const request = { osd, disk, metadataDisk, uuid: allowedUuid, keepsOld, force };
  const response = await requestAgent(agent, { type: "checkReplacement", ...request });
  if (response?.type !== "newDisk") throw agentFailure(response, agent);
  const { bytes, deviceClass } = response;
  // Keep the UUID that an interrupted attempt has left on the disk. On an empty disk, a successor
  // gets its derived UUID, and a rebuilt OSD gets a random one, so that no two stores share a UUID.
  let { uuid } = response;
  if (uuid === undefined) uuid = keepsOld ? allowedUuid : randomUuid(context.session.machine);
  const impact = await previewDisk(context, map, { osd, disk, bytes, force });
  return { agent, paths: { disk, metadataDisk }, store: { uuid, bytes, deviceClass }, impact };
}

/** Whether the OSD's own mount point may now hold a new disk. */
function mayBeSwapped({ info, disk: requestedPath }: Target, report: DiskReport): boolean {
  // Kelp gives a new device a mount point of its own, so the operator has to name the device.
  if (isManagedPath(report.path) && !isWorking(report) && requestedPath === undefined) return false;
  // The agent reports a mount point without the OSD's store as unmounted.
  if (report.state === "unmounted") return true;
  // A working disk whose store has never booted is the new one of an interrupted replacement.
  return info.born === 0 && isWorking(report);
}

/**
 * Returns the UUID of the store that an interrupted replacement may have left on the new disk, or
 * "" if the disk must be empty.
 */
function allowedUuidOf({ info, isInService }: Target): string {
  if (isInService) return successorUuidOf(info);
  const hasBooted = info.born !== 0;
  return hasBooted ? "" : info.uuid;
}

/**
 * Returns the effect of giving the OSD a disk of `bytes`. Unless `force` is set, throws if the disk
 * may be smaller than the old one, and some OSD would reach the backfillfull ratio.
 */
export async function previewDisk(
  context: OperationContext,
  map: OsdMap,
  { osd, disk, bytes, force }: { osd: OsdId; disk: string; bytes: number; force: boolean },
) {
  const impact = await context.preview({ commands: [], newDisk: { osd, bytes } });
  const { osd: fullest, utilization = 0 } = impact.fullest ?? {};
  // Refuse only a smaller disk: a nearly full cluster must still be able to replace a disk with an
  // equal one. With a weight of 0, the old size is unknown.
  const oldWeight = deviceWeights(map.crush).get(osd) ?? 0;
  const mayBeSmaller = oldWeight === 0 || crushWeightForSize(bytes) < oldWeight;
  const wouldBeTooFull = utilization >= map.ratios.backfillfull;
  if (mayBeSmaller && wouldBeTooFull && !force) {
    const problem = `${disk} has only ${formatBytes(bytes)}, so osd.${fullest} would be ${formatPercent(utilization)} full`;
    throw errorWithHint("REJECTED", problem, "Use a larger disk, or add --force in the CLI.");
  }
  return impact;
}

/** Gives the OSD an empty store on the new disk. Recovery then copies its data from other OSDs. */
async function rebuild(target: Target, { agent, paths, store }: NewDisk): Promise<ReplacementView> {
  const { context, osd, info, force } = target;
  assert(!target.isInService, "a working OSD must keep its store until a successor has the data");
  await takeOutOfService(target);
  await context.execute({ type: "osdReplace", osd, store }, { force });
  const credential = await issueDaemonCredential(context.session, "osd", `${osd}`);
  const { uuid } = store;
  await runAgentCommand(agent, { type: "replaceDisk", osd, uuid, credential, ...paths });
  const result = rebuildingView(osd, `${paths.disk} on ${info.host}`);
  const oldPath = target.disks[0]?.path;
  if (oldPath === paths.disk) return result;
  return { ...result, text: result.text + adviseErasure(oldPath) };
}

function describeSwap(host: string, data: DiskReport, metadata: DiskReport | undefined): string {
  const swap = `osd.${data.osd} is stopped (kelp osd start ${data.osd} undoes that), and no PG needs it. On ${host}, unmount ${describeDisk(data)}, and mount an empty file system there.`;
  if (metadata === undefined || isWorking(metadata)) return swap;
  // A metadata disk that only lacks this OSD's files may be new, and already serve other OSDs.
  if (metadata.state === "unmounted") return swap;
  return `${swap} Swap its metadata disk ${describeDisk(metadata)} once this command has stopped every OSD that shares it.`;
}

/**
 * Handles an OSD that no agent runs, as on Kubernetes. While it is up, this only tells the operator
 * what to do. Once it is down, this purges it, which frees the ID for an OSD that the operator
 * starts.
 */
async function retireUnmanaged({ context, osd, info, confirm }: Target): Promise<ReplacementView> {
  const swap = "Start its process on an empty disk; on Kubernetes, delete its claims and its pod.";
  const isEmpty = await isDrained(context, osd);
  if (info.up && isEmpty) return swapView(osd, `Stop osd.${osd}. ${swap}`);
  // Refuse a running OSD that holds data. Its PGs show whether they need it only once it is down.
  if (info.up) {
    const hint = "Add another OSD, or stop this one and keep its disk. Then repeat this command.";
    throw errorWithHint("REJECTED", `no other OSD can take the data of osd.${osd}`, hint);
  }
  if (!confirm && !isEmpty)
    throw new OperationError("UNCONFIRMED", `osd.${osd} would be purged, even if its disk works`);
  // Retire the old store before the purge, by assigning a UUID that no disk has. Unlike the purge,
  // osdReplace checks atomically that no PG needs the store.
  await context.execute({
    type: "osdReplace",
    osd,
    store: { uuid: randomUuid(context.session.machine) },
  });
  await destroyOsd(context, osd, info, undefined);
  return {
    osd,
    step: "done",
    text: `osd.${osd} is purged. An OSD on an empty disk can take its place and its ID, so do not repeat this command.`,
  };
}

function drainingView(osd: OsdId): ReplacementView {
  const text = `Moving the data of osd.${osd} to the other OSDs. To cancel, run kelp osd in ${osd}.`;
  return { osd, step: "draining", text };
}

function swapView(osd: OsdId, instructions: string, name = `${osd}`): ReplacementView {
  const text = `${instructions}\nThen run: kelp disk replace ${shellQuote(name)}`;
  return { osd, step: "swap", text };
}

function deviceSwapView(host: string, data: DiskReport, metadata?: DiskReport): ReplacementView {
  const { osd } = data;
  const option = metadata && !isWorking(metadata) ? " --metadata-disk /dev/SSD" : "";
  const text = `osd.${osd} is stopped (kelp osd start ${osd} undoes that), and no PG needs it. Swap ${describeDisk(data)} for a blank drive.\nThen run on ${host}: kelp disk replace ${osd} --disk /dev/NEW${option}`;
  return { osd, step: "swap", text };
}

function rebuildingView(osd: OsdId, place: string): ReplacementView {
  const text = `osd.${osd} now uses ${place}.\nIts data is being rebuilt; follow that with kelp status.`;
  return { osd, step: "done", text };
}

/** Whether the OSD is safe to destroy, which means that no PG needs its data. */
async function isDrained(context: OperationContext, osd: OsdId): Promise<boolean> {
  return (await whyRejected(context, { type: "osdSafeToDestroy", osds: [osd] })) === undefined;
}

/**
 * Starts or continues to drain a working OSD. Returns "noRoom", and changes nothing, if the other
 * OSDs cannot take its data. Without `confirm`, throws UNCONFIRMED unless the OSD is already
 * drained or draining.
 */
async function drain(target: Target): Promise<"drained" | "draining" | "noRoom"> {
  const { context, map, osd, confirm } = target;
  const isOut = map.reweights.get(osd)?.weight === 0;
  if (isOut && (await isDrained(context, osd))) return "drained";
  // A disk that is only being replaced must not change the layout of any pool.
  const keepsAllReplicas = listUndersizedWithout(map, [osd]).length === 0;
  const markOut = keepsAllReplicas ? await findDrainCommand(context, osd) : undefined;
  const hasRoom = markOut !== undefined;
  const isAlreadyDraining = isOut && hasRoom;
  if (!confirm && !isAlreadyDraining) {
    const effect = hasRoom
      ? "its data would move to the other OSDs, and then it would be stopped"
      : "no other OSD can take its data, so redundancy would be reduced until the new disk is filled";
    throw new OperationError("UNCONFIRMED", `osd.${osd} still works; ${effect}`);
  }
  if (!hasRoom) return "noRoom";
  await context.execute(markOut);
  return "draining";
}

/** Returns undefined if the drain would be refused, or would change a pool. */
async function findDrainCommand(context: OperationContext, osd: OsdId) {
  try {
    const { command, impact } = await previewDrain(context, drainOf(osd));
    return impact.confirmation === undefined ? command : undefined;
  } catch (error) {
    const isRefused = isOperationError(error, "REJECTED") && error.reason !== "LATER";
    if (isRefused || isOperationError(error, "DENIED")) return undefined;
    throw error;
  }
}

/** Throws unless the disks of the other running OSDs are known to work. */
export async function requireSoundPeers(context: OperationContext, map: OsdMap, osd: OsdId) {
  // Ask the agents, because the map is not enough: an idle OSD stays up for a while after its disk
  // has failed, and its PGs still count its copies.
  const { reports, silentHosts } = await queryAllDisks(context, map);
  for (const disk of reports) {
    const isRunningPeer = disk.osd !== osd && map.osds.get(disk.osd)?.up === true;
    if (!isRunningPeer || isWorking(disk)) continue;
    const hint = `Run kelp osd kill ${disk.osd}, and repeat this command.`;
    throw errorWithHint("REJECTED", `osd.${disk.osd} is up, but its disk does not work`, hint);
  }
  const unchecked = [...map.osds.values()].find(({ up, host }) => up && silentHosts.has(host));
  if (unchecked === undefined) return;
  // The state of the peers does not matter once no PG depends on this OSD.
  if (await isDrained(context, osd)) return;
  const problem = `cannot check the disks of ${unchecked.host}: no response from its agent`;
  const hint = "Find the cause with kelp doctor, and repeat this command.";
  throw errorWithHint("REJECTED", problem, hint);
}

/** Stops the OSD if an agent runs it. Throws if a PG needs it, and then leaves it as it was. */
async function takeOutOfService({ context, map, osd, info, agent, disks }: Target): Promise<void> {
  await requireSoundPeers(context, map, osd);
  // Without a store, osdReplace changes nothing. It only checks that no PG needs the down OSD.
  const checkNotNeeded = { type: "osdReplace", osd } as const;
  if (info.up) {
    const { text } = await context.execute({ type: "osdOkToStop", osds: [osd] });
    context.caller.progress?.printLine(text);
  } else {
    await context.execute(checkNotNeeded);
  }
  if (agent === undefined || disks.length === 0) return;
  await runAgentCommand(agent, { type: "killOsd", osd });
  await context.execute({ type: "osdDown", osds: [osd] });
  // Only once the OSD is down do its PGs show whether they need it. If one does, restart the OSD.
  try {
    await context.execute(checkNotNeeded);
  } catch (error) {
    if (info.up) await requestAgent(agent, { type: "startOsd", osd });
    throw error;
  }
}

/** A successor's UUID is derived from the old one, so that the map itself records the pair. */
function successorUuidOf({ uuid }: OsdInfo): string {
  const hex = createHash("sha256").update(`successor of ${uuid}`).digest("hex");
  return hex.slice(0, 32).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

/** Creates a second OSD on the new disk, in the same CRUSH bucket, and starts the hand-over. */
async function addSuccessor(target: Target, { agent, paths, store }: NewDisk) {
  const { context, map, osd, info } = target;
  const earlier = findOsdByUuid(map, store.uuid);
  const hasBootedBefore = earlier !== undefined && map.osds.get(earlier)?.born !== 0;
  if (hasBootedBefore)
    throw usageError(`osd.${earlier} already replaces osd.${osd}, but no agent reports it`);
  const enrolled = await enrollOsd(context.session, info.host, store.uuid);
  const [bucket] = parentsOf(map.crush, osd);
  const parent = bucket === undefined ? info.host : itemNameOf(map.crush, bucket);
  // Weight 0 keeps data off the successor until `handOver` gives it the weight of its disk.
  await context.execute({ type: "crushAdd", osd: enrolled.osd, weight: 0, parent });
  await runAgentCommand(agent, { type: "addDisk", ...paths, ...enrolled });
  return await handOver(target, enrolled.osd);
}

/** Starts to drain the OSD into its successor. `finishReplacements` purges it afterwards. */
async function handOver(target: Target, successor: OsdId): Promise<ReplacementView> {
  const { context, osd, force } = target;
  const bytes = await waitForSuccessorSize(target, successor);
  await context.execute({ type: "osdHandOver", osd, successor, bytes }, { force });
  const text = `Copying osd.${osd} to osd.${successor} in the background. osd.${osd} is removed afterwards.`;
  return { osd, step: "copying", successor, text };
}

/** Waits until the successor is up and has reported the size of its disk, and returns that size. */
async function waitForSuccessorSize({ context, osd }: Target, successor: OsdId): Promise<number> {
  let bytes = 0;
  const readSize = async () => {
    const { df } = await context.request({ type: "queryOsdDf" }, "osdDf");
    bytes = df.rows.find((row) => row.osd === successor && row.isUp)?.totalBytes ?? 0;
    return bytes > 0 ? undefined : `osd.${successor}, the successor of osd.${osd}, is not up`;
  };
  const hint = `Start it, or remove it with kelp disk rm ${successor} --no-drain, and repeat this command.`;
  await context.waitUntil(readSize, { timeoutMs: REPORT_TIMEOUT_MS, hint });
  return bytes;
}

/** Purges the drained OSDs that have a successor. The active controller calls this periodically. */
export async function finishReplacements(context: OperationContext, map: OsdMap): Promise<void> {
  for (const [osd, info] of map.osds) {
    const isOut = map.reweights.get(osd)?.weight === 0;
    if (!isOut) continue;
    const successor = findOsdByUuid(map, successorUuidOf(info));
    if (successor === undefined || map.osds.get(successor)?.host !== info.host) continue;
    if (!(await isDrained(context, osd))) continue;
    const target = await inspectIfReachable(context, osd);
    if (target?.agent === undefined) continue;
    // The ID may belong to another store by now.
    if (target.info.uuid !== info.uuid) continue;
    await purgeReplacedOsd(target, target.agent);
    const [data] = target.disks;
    const old = data ? describeDisk(data) : "its disk";
    await context.audit(`osd.${successor} replaced osd.${osd}; remove ${old} from ${info.host}`);
  }
}

/** Returns undefined after a timeout, so that one agent cannot block the other replacements. */
async function inspectIfReachable(context: OperationContext, osd: OsdId) {
  try {
    return await inspectOsd(context, { osd });
  } catch (error) {
    if (isOperationError(error, "TIMEOUT")) return undefined;
    throw error;
  }
}

async function purgeReplacedOsd(target: Target, agent: AgentEndpoint): Promise<void> {
  const { context, osd } = target;
  await takeOutOfService(target);
  await runAgentCommand(agent, { type: "forgetOsd", osd });
  await new CredentialStore(context.session).revoke(`osd.${osd}`);
  // The purge comes last, because it removes the record of the replacement.
  await context.execute({ type: "osdPurge", osd, confirm: true });
}
