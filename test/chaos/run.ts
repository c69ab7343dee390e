/**
 * Runs one chaos test: starts the workload, injects faults, waits for recovery and reads all keys.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { ChaosCluster } from "./cluster.ts";
import { describeFault } from "./fault.ts";
import { HealthMonitor } from "./health-monitor.ts";
import { OperationLog } from "./history.ts";
import { inject } from "./nemesis.ts";
import type { InjectedFault, RunResult } from "./report.ts";
import { Schedule, type Topology } from "./schedule.ts";
import { withTimeout } from "./timeout.ts";
import { Workload } from "./workload.ts";

/** A cluster that is not healthy after this long is considered stuck. */
const RECOVERY_TIMEOUT_MS = 240_000;
const INJECT_TIMEOUT_MS = 300_000;
/** Fault-free time at the start, which gives the charts a baseline. */
const WARM_UP_MS = 3_000;

export interface RunOptions {
  readonly cluster: ChaosCluster;
  readonly seed: number;
  readonly durationMs: number;
  /** See `Schedule`. Empty for all faults. */
  readonly selection: readonly string[];
  readonly print: (text: string) => void;
}

export async function run(options: RunOptions): Promise<RunResult> {
  const { cluster, seed, durationMs } = options;
  const startMs = performance.now();
  const nowMs = (): number => performance.now() - startMs;
  const log = new OperationLog(nowMs);
  const health = new HealthMonitor(cluster, nowMs);
  const workload = await Workload.start(cluster, { log, seed, nowMs });
  const { faults, isStuck } = await runNemesis(options, { health, nowMs });
  const lastMs = faults.at(-1)?.endMs ?? 0;
  if (!isStuck) options.print("faults finished; waiting for HEALTH_OK");
  const healedMs = isStuck ? undefined : await health.waitUntilHealthy(RECOVERY_TIMEOUT_MS);
  if (healedMs === undefined) options.print(`cluster did not recover: ${health.why}`);
  await workload.end();
  const isAudited = healedMs !== undefined && (await workload.audit());
  const endMs = nowMs();
  await health.stop();
  await workload.close();
  return {
    ...{ seed, durationMs, endMs, faults, isAudited },
    healMs: healedMs === undefined ? undefined : Math.max(0, healedMs - lastMs),
    records: log.records,
    failures: Object.fromEntries(log.failures),
    health: health.changes,
  };
}

/**
 * Stops early if the cluster does not recover, because the next fault could restart a stuck daemon
 * and hide the bug.
 */
async function runNemesis(
  { cluster, seed, durationMs, selection, print }: RunOptions,
  { health, nowMs }: { readonly health: HealthMonitor; readonly nowMs: () => number },
): Promise<{ readonly faults: readonly InjectedFault[]; readonly isStuck: boolean }> {
  const schedule = new Schedule(seed, selection);
  const faults: InjectedFault[] = [];
  await delay(WARM_UP_MS);
  while (nowMs() < durationMs) {
    const topology: Topology = cluster.topology;
    const step = schedule.next(topology);
    if (step === undefined) break;
    const { fault, pauseMs, isAlone } = step;
    await delay(pauseMs);
    if (isAlone && (await health.waitUntilHealthy(RECOVERY_TIMEOUT_MS)) === undefined)
      return { faults, isStuck: true };
    if (nowMs() >= durationMs) break;
    const startMs = nowMs();
    const text = describeFault(fault);
    print(
      `${(startMs / 1_000).toFixed(1).padStart(6)} s  ${text}${isAlone ? "" : " (overlapping)"}`,
    );
    const outcome = await withTimeout(INJECT_TIMEOUT_MS, inject(cluster, fault)).then(
      (note) => ({ note }),
      (error: unknown) => ({ failure: String(error) }),
    );
    for (const message of Object.values(outcome))
      if (message !== undefined) print(`          ${message}`);
    faults.push({ fault, ...outcome, isAlone, startMs, endMs: nowMs() });
  }
  return { faults, isStuck: false };
}
