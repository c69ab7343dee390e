/** The guided scenes. Each is the first action on the default cluster, and returns what it measured. */
import { assertDefined } from "../../cluster/base/assert.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { formatBytes, formatDuration, formatQuantity } from "../../cluster/base/format.ts";
import { osdId } from "../../cluster/base/ids.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { formatProfile } from "../../cluster/erasure/profile.ts";
import { sumBy } from "../../cluster/plan/inventory.ts";
import { kill } from "./hosts.ts";
import type { SceneName } from "./run.ts";
import type { SampleCluster } from "./sample-cluster.ts";

const POLL_MS = 10;
const TIMEOUT_MS = 120_000;

export interface SceneResult {
  readonly isVerified: boolean;
  readonly sentences: readonly string[];
}

interface SceneContext {
  readonly cluster: SampleCluster;
  /** Aborts when the user changes the cluster, which would falsify the measurements. */
  readonly signal: AbortSignal;
}

const SCENES: Readonly<Record<SceneName, (scene: SceneContext) => Promise<string[]>>> = {
  loseDisk,
  addDisk,
  loseMonitor,
  compareLayouts,
};

export async function playScene(name: SceneName, scene: SceneContext): Promise<SceneResult> {
  const sentences = await SCENES[name](scene);
  const { count, badCount } = await scene.cluster.verify();
  scene.signal.throwIfAborted();
  const { requests, failed, wrong, longestWaitMs } = scene.cluster.load;
  const outcomes = `${failed} failed, ${wrong} returned wrong data, and the slowest took ${formatDuration(longestWaitMs)}`;
  const load = `By the end of the scene, the client had sent ${formatQuantity(requests, "request")}: ${outcomes}.`;
  const check =
    badCount === 0
      ? `Afterwards, all ${count} objects were read back and compared byte for byte, and a deep scrub checked every replica and fragment.`
      : `Afterwards, ${formatQuantity(badCount, "object")} could not be read back, or had a damaged replica or fragment.`;
  return { isVerified: badCount + wrong === 0, sentences: [...sentences, load, check] };
}

async function loseDisk(scene: SceneContext): Promise<string[]> {
  const { hosts, client } = scene.cluster.parts;
  const osd = osdId(3);
  await kill([hosts.requireOsd(osd).daemon]);
  const downMs = await waitUntil(scene, () => client.map?.osds.get(osd)?.up === false);
  const outMs = await waitUntil(scene, () => client.map?.reweights.get(osd)?.weight === 0);
  const { copiedBytes, copyingMs } = await waitForRecovery(scene);
  return [
    `The other OSDs reported osd.${osd} as down after ${formatDuration(downMs)}.`,
    `The cluster waited ${formatDuration(outMs)} for its return, and then marked it out.`,
    `The surviving disks rebuilt ${formatBytes(copiedBytes)} in ${formatDuration(copyingMs)}, from the other replicas and fragments.`,
  ];
}

async function addDisk(scene: SceneContext): Promise<string[]> {
  const { hosts } = scene.cluster.parts;
  await hosts.addOsd(hosts.count, hosts.requireOsd(0).bytes);
  const { copiedBytes, copyingMs } = await waitForRecovery(scene);
  // Files that the user has stored in the meantime have moved too, so the total must include them.
  const usedBytes = sumBy(await listPools(scene), (pool) => pool.usedBytes);
  const percent = (ratio: number) => `${Math.round(100 * ratio)}%`;
  return [
    `${formatBytes(copiedBytes)} moved in ${formatDuration(copyingMs)}, which is ${percent(copiedBytes / usedBytes)} of the data.`,
    `The new disk is ${percent(1 / hosts.osds.length)} of the cluster.`,
  ];
}

async function loseMonitor(scene: SceneContext): Promise<string[]> {
  const { hosts, observer } = scene.cluster.parts;
  const findLeader = () => hosts.describeMonitors().find(({ role }) => role === "leader");
  const { index, name } = assertDefined(findLeader(), "the leader");
  await kill(hosts.listMonitorDaemons(index));
  const electionMs = await waitUntil(scene, () => findLeader() !== undefined);
  const successor = findLeader()?.name;
  const countMembers = () =>
    observer.latest.topics.status?.monitors.filter(({ isInQuorum }) => isInQuorum).length;
  await waitUntil(
    scene,
    () => countMembers() === hosts.monitors.length - 1 && scene.cluster.isClean,
  );
  return [
    `${name} was the leader. The other two are a majority, and elected ${successor} after ${formatDuration(electionMs)}.`,
  ];
}

async function compareLayouts(scene: SceneContext): Promise<string[]> {
  const { hosts } = scene.cluster.parts;
  const costs = (await listPools(scene)).map(({ erasure, usedBytes, storedBytes }) => {
    const layout = erasure ? `${formatProfile(erasure)} erasure coding` : "replicas";
    const factor = (usedBytes / storedBytes).toFixed(1);
    return `With ${layout}, ${formatBytes(storedBytes)} of data take ${formatBytes(usedBytes)}, or ${factor} times their size.`;
  });
  await kill([hosts.requireOsd(4).daemon, hosts.requireOsd(6).daemon]);
  const { copiedBytes } = await waitForRecovery(scene);
  return [...costs, `After two disks died, ${formatBytes(copiedBytes)} were rebuilt.`];
}

async function listPools({ cluster }: SceneContext) {
  return (await cluster.parts.context.request({ type: "queryPoolDf" }, "poolDf")).rows;
}

/** Waits for the end of the recovery that is about to begin or has begun, and returns its report. */
async function waitForRecovery(scene: SceneContext) {
  const { cluster } = scene;
  await waitUntil(scene, () => !cluster.isSettled);
  await waitUntil(scene, () => cluster.isSettled);
  const episode = cluster.parts.observer.latest.topics.activity?.episode;
  return assertDefined(episode, "the report of the recovery");
}

/** Returns the time that has passed. */
async function waitUntil(
  { cluster, signal }: SceneContext,
  condition: () => boolean,
): Promise<number> {
  const { clock } = cluster.parts.hosts;
  const startMs = clock.nowMs();
  while (!condition()) {
    signal.throwIfAborted();
    if (clock.nowMs() - startMs > TIMEOUT_MS)
      throw new OperationError("TIMEOUT", "the cluster did not do what the scene expects");
    await sleep(clock, POLL_MS);
  }
  return clock.nowMs() - startMs;
}
