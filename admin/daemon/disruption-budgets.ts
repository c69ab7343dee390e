/**
 * Maintains the PodDisruptionBudgets of a Helm release's OSDs and monitors (invariant K3).
 *
 * A fixed budget counts ready pods. It would stop a drain at the Node's second OSD, and would count
 * the pods of a lost or isolated Node as ready. These budgets name only the pods that the cluster
 * depends on, so any other pod can be evicted.
 */
import { hostname } from "node:os";
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "../../cluster/base/clock.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { Job } from "../../cluster/jobs/job-runner.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { MonitorStatus } from "../../cluster/message/query.ts";
import { type DisruptionBudget, setDisruptionBudget } from "../../cluster/runtime/kubernetes.ts";
import type { PgReport, PgReports } from "../../controller/commands/command-context.ts";
import { assessReports, collectCurrentReports } from "../../controller/commands/osd-safety.ts";
import { listPgReports } from "../../controller/core/operator-messages.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";

const INTERVAL_MS = 2_000;
/** An unchanged budget is written this often, in case it was recreated or a former controller wrote it. */
const REWRITE_MS = 30_000;

export interface Release {
  readonly namespace: string;
  /** The prefix of the names of its objects. */
  readonly name: string;
  /** The label `app.kubernetes.io/instance` of its pods. */
  readonly instance: string;
}

export function createBudgetJob(
  { client: { clock }, controller }: LeaderJobContext,
  release: Release,
): Job {
  const createWriter = (suffix: string) => {
    const name = { namespace: release.namespace, name: `${release.name}-${suffix}` };
    return skipRepeatedWrites(clock, (budget) => setDisruptionBudget(name, budget));
  };
  const writeData = createWriter("data");
  const writeQuorum = createWriter("quorum");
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
        writeData(planOsdBudget(release, leader.pipeline.published, stats, podOf)),
        writeQuorum(planMonitorBudget(release, monitors, hostname())),
      ]);
    },
  };
}

type WriteBudget = (budget: DisruptionBudget) => Promise<void>;

/** Wraps `write`, so that an unchanged budget is written only every REWRITE_MS. */
export function skipRepeatedWrites(clock: Pick<Clock, "nowMs">, write: WriteBudget): WriteBudget {
  let last: { budget: DisruptionBudget; atMs: number } | undefined;
  return async (budget) => {
    const atMs = clock.nowMs();
    if (last && isDeepStrictEqual(last.budget, budget) && atMs - last.atMs < REWRITE_MS) return;
    // Forget the previous budget first, because a request that fails may still take effect.
    last = undefined;
    await write(budget);
    last = { budget, atMs };
  };
}

/**
 * Allows one eviction while the PGs can spare any one host. Once an OSD is down, only the other
 * OSDs of its host may follow. `podOf` returns undefined until the OSD has reported.
 */
export function planOsdBudget(
  release: Release,
  map: OsdMap,
  stats: PgReports,
  podOf: (osd: OsdId) => string | undefined,
): DisruptionBudget {
  /** The OSDs that are up, by host. */
  const running = new Map<string, OsdId[]>();
  /** The hosts that have an OSD that is down but still in. */
  const disrupted = new Set<string>();
  for (const [osd, { up, host }] of map.osds) {
    if (!up) {
      const isIn = Boolean(map.reweights.get(osd)?.weight);
      if (isIn) disrupted.add(host);
      continue;
    }
    if (podOf(osd) === undefined) return forbidEvictions(release, "osd");
    running.set(host, [...(running.get(host) ?? []), osd]);
  }
  const spare = findSpareHosts(map, running, stats);
  // A disrupted host whose remaining OSDs may stop counts as being drained. Its pods are left out
  // of the budget, so they can be evicted.
  const draining = [...disrupted].find((host) => spare.has(host));
  const needed = [...running].flatMap(([host, osds]) => (host === draining ? [] : osds));
  const pods = selectPods(`${release.name}-osd-`, needed.map(podOf));
  if (pods.length === 0 && needed.length > 0) return forbidEvictions(release, "osd");
  // Allow one eviction only if no host is disrupted, and any one host could stop.
  const hasSpare = pods.length > 0 && disrupted.size === 0 && spare.size === running.size;
  return { pods, minAvailable: hasSpare ? pods.length - 1 : pods.length };
}

/** Returns the hosts that could each stop alone. The cost is linear in the number of PGs. */
function findSpareHosts(
  map: OsdMap,
  running: ReadonlyMap<string, readonly OsdId[]>,
  stats: PgReports,
): Set<string> {
  const spare = new Set<string>();
  const reports = collectCurrentReports(map, [...running.values()].flat(), stats);
  // Both checks return a string, the reason, if the OSDs must not stop.
  if (typeof reports === "string") return spare;
  const byHost = new Map(Array.from(running.keys(), (host) => [host, [] as PgReport[]]));
  for (const report of reports) {
    for (const osd of report.acting) {
      const host = map.osds.get(osd)?.host ?? "";
      byHost.get(host)?.push(report);
    }
  }
  for (const [host, osds] of running) {
    // `false` refuses a stop that would leave an erasure-coded pool read-only. Maintenance allows
    // that with a warning, but a drain of a Node cannot show one.
    const assessment = assessReports(map, osds, byHost.get(host) ?? [], false);
    if (typeof assessment !== "string") spare.add(host);
  }
  return spare;
}

/** Allows one eviction if a majority would remain. */
export function planMonitorBudget(
  release: Release,
  monitors: readonly MonitorStatus[],
  ownPod: string,
): DisruptionBudget {
  const members = monitors.filter(({ isInQuorum }) => isInQuorum);
  const majority = Math.floor(monitors.length / 2) + 1;
  // An active controller has a quorum, so too few members mean that its poll of the monitors is
  // missing or has timed out. The pods to protect are then unknown.
  if (members.length < majority) return forbidEvictions(release, "monitor");
  // A controller polls its own monitor on loopback, and the others by their pods' DNS names.
  const names = members.map(({ name }) =>
    name.startsWith("127.0.0.1:") ? ownPod : name.split(".")[0],
  );
  const pods = selectPods(`${release.name}-monitor-`, names);
  const neededForQuorum = Math.min(pods.length, majority);
  return { pods, minAvailable: Math.max(pods.length - 1, neededForQuorum) };
}

/** Returns a budget that protects every pod of the component, for when their names are unknown. */
function forbidEvictions({ instance }: Release, component: string): DisruptionBudget {
  const labels = {
    "app.kubernetes.io/name": "kelp",
    "app.kubernetes.io/instance": instance,
    "app.kubernetes.io/component": component,
  };
  return { labels, minAvailable: "100%" };
}

/** Returns the sorted names that are pods of the StatefulSet, and omits any other daemon. */
function selectPods(prefix: string, names: readonly (string | undefined)[]): string[] {
  const isPod = (name?: string): name is string =>
    name?.startsWith(prefix) === true && /^\d{1,5}$/.test(name.slice(prefix.length));
  return [...new Set(names.filter(isPod))].sort();
}
