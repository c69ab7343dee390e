/**
 * Maintains the PodDisruptionBudgets of a Helm release's OSDs and monitors (invariant K3).
 *
 * A fixed budget counts ready pods. It would stop a drain at the Node's second OSD, and would count
 * the pods of a lost or isolated Node as ready. These budgets name only the pods that the cluster
 * depends on, so any other pod can be evicted.
 */
import { hostname } from "node:os";
import { isDeepStrictEqual } from "node:util";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { Job } from "../../cluster/jobs/job-runner.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { MonitorStatus } from "../../cluster/message/query.ts";
import {
  type DisruptionBudget,
  type ObjectName,
  setDisruptionBudget,
} from "../../cluster/runtime/kubernetes.ts";
import type { PgReports } from "../../controller/commands/command-context.ts";
import { assessStop } from "../../controller/commands/osd-safety.ts";
import { listPgReports } from "../../controller/core/operator-messages.ts";
import type { LeaderJobContext } from "../../controller/daemon/controller-process.ts";

const INTERVAL_MS = 2_000;
/** An unchanged budget is written this often, in case it was recreated or a former controller wrote it. */
const REWRITE_MS = 30_000;
/** Keeps the previous selector. */
const NO_EVICTIONS: DisruptionBudget = { minAvailable: "100%" };

export function createBudgetJob(
  { client: { clock }, controller }: LeaderJobContext,
  { namespace, name: release }: ObjectName,
): Job {
  const written = new Map<string, { budget: DisruptionBudget; atMs: number }>();
  const write = async (name: string, budget: DisruptionBudget): Promise<void> => {
    const last = written.get(name);
    const atMs = clock.nowMs();
    if (last && isDeepStrictEqual(last.budget, budget) && atMs - last.atMs < REWRITE_MS) return;
    // A request that fails may still take effect.
    written.delete(name);
    await setDisruptionBudget({ namespace, name }, budget);
    written.set(name, { budget, atMs });
  };
  return {
    name: "update of the Kubernetes disruption budgets",
    deletesData: false,
    intervalMs: INTERVAL_MS,
    async run() {
      const { leader, monitors } = controller.state;
      if (leader === undefined) return;
      const reports = [...listPgReports(leader, clock.nowMs())];
      const stats = { reports: () => reports, remappedAt: leader.pgs.remappedAt };
      // A disk's name starts with the name of its machine, which here is the pod.
      const podOf = (osd: OsdId) => leader.osds.entries.get(osd)?.stat.diskName?.split(":")[0];
      await Promise.all([
        write(`${release}-data`, planOsdBudget(release, leader.pipeline.published, stats, podOf)),
        write(`${release}-quorum`, planMonitorBudget(release, monitors, hostname())),
      ]);
    },
  };
}

/**
 * Allows one eviction while the PGs can spare any one host. Once an OSD is down, only the other
 * OSDs of its host may follow. `podOf` returns undefined until the OSD has reported.
 */
export function planOsdBudget(
  release: string,
  map: OsdMap,
  stats: PgReports,
  podOf: (osd: OsdId) => string | undefined,
): DisruptionBudget {
  const running = new Map<string, OsdId[]>();
  const disrupted = new Set<string>();
  for (const [osd, { up, host }] of map.osds) {
    if (up && podOf(osd) === undefined) return NO_EVICTIONS;
    if (up) running.set(host, [...(running.get(host) ?? []), osd]);
    else if (map.reweights.get(osd)?.weight) disrupted.add(host);
  }
  // Unlike maintenance, a drain cannot warn that erasure-coded pools would refuse writes.
  const canStop = (host: string) =>
    typeof assessStop(map, running.get(host) ?? [], stats, false) !== "string";
  const draining = [...disrupted].find((host) => running.has(host) && canStop(host));
  const needed = [...running].flatMap(([host, osds]) => (host === draining ? [] : osds));
  const pods = selectPods(`${release}-osd-`, needed.map(podOf));
  const hasSpare = pods.length > 0 && disrupted.size === 0 && [...running.keys()].every(canStop);
  return { pods, minAvailable: hasSpare ? pods.length - 1 : pods.length };
}

/** Allows one eviction if a majority would remain. */
export function planMonitorBudget(
  release: string,
  monitors: readonly MonitorStatus[],
  ownPod: string,
): DisruptionBudget {
  const members = monitors.filter(({ isInQuorum }) => isInQuorum);
  const majority = Math.floor(monitors.length / 2) + 1;
  // An active controller has a quorum, so the poll is missing or has timed out.
  if (members.length < majority) return NO_EVICTIONS;
  // A controller polls its own monitor on loopback, and the others by their pods' DNS names.
  const names = members.map(({ name }) =>
    name.startsWith("127.0.0.1:") ? ownPod : name.split(".")[0],
  );
  const pods = selectPods(`${release}-monitor-`, names);
  return { pods, minAvailable: Math.max(pods.length - 1, Math.min(pods.length, majority)) };
}

/** Omits the daemons that run outside the StatefulSet. */
function selectPods(prefix: string, names: readonly (string | undefined)[]): string[] {
  const isPod = (name?: string): name is string =>
    name?.startsWith(prefix) === true && /^\d{1,5}$/.test(name.slice(prefix.length));
  return [...new Set(names.filter(isPod))].sort();
}
