/** One run: a cluster, load on it, faults from a seed, and at the end the question what came of it. */
import { setTimeout as delay } from "node:timers/promises";
import { ActLog } from "./act-log.ts";
import type { ChaosCluster } from "./chaos-cluster.ts";
import { describeFault } from "./fault.ts";
import { HealthWatch } from "./health-watch.ts";
import { inject } from "./inject.ts";
import { Load } from "./load.ts";
import type { HappenedFault, History } from "./report.ts";
import { type Ground, Schedule } from "./schedule.ts";
import { within } from "./within.ts";

/** Generous: whoever is not well by then will not get well by itself. */
const HEAL_MS_MAX = 240_000;
const INJECT_MS_MAX = 300_000;
/** In front of the first fault, to see what is usual. */
const CALM_MS = 3_000;

export interface RunOptions {
  readonly cluster: ChaosCluster;
  readonly seed: number;
  readonly durationMs: number;
  /** See `Schedule`. Empty for all faults. */
  readonly selection: readonly string[];
  readonly tell: (text: string) => void;
}

export async function run(options: RunOptions): Promise<History> {
  const { cluster, seed, durationMs } = options;
  const startMs = performance.now();
  const nowMs = (): number => performance.now() - startMs;
  const log = new ActLog(nowMs);
  const health = new HealthWatch(cluster, nowMs);
  const load = await Load.start(cluster, { log, seed, nowMs });
  const { faults, isStuck } = await strike(options, { health, nowMs });
  const lastMs = faults.at(-1)?.endMs ?? 0;
  if (!isStuck) options.tell("no more faults: waits until all is well");
  const healedMs = isStuck ? undefined : await health.well(HEAL_MS_MAX);
  if (healedMs === undefined) options.tell(`still not well: ${health.why}`);
  await load.end();
  const isAudited = healedMs !== undefined && (await load.audit());
  const endMs = nowMs();
  await health.stop();
  await load.close();
  return {
    ...{ seed, durationMs, endMs, faults, isAudited },
    healMs: healedMs === undefined ? undefined : Math.max(0, healedMs - lastMs),
    acts: log.acts,
    failures: Object.fromEntries(log.failures),
    health: health.moments,
  };
}

/** Ends early if the cluster does not get well: the next fault might start again what is stuck, and that would be help. */
async function strike(
  { cluster, seed, durationMs, selection, tell }: RunOptions,
  { health, nowMs }: { readonly health: HealthWatch; readonly nowMs: () => number },
): Promise<{ readonly faults: readonly HappenedFault[]; readonly isStuck: boolean }> {
  const schedule = new Schedule(seed, selection);
  const faults: HappenedFault[] = [];
  await delay(CALM_MS);
  while (nowMs() < durationMs) {
    const ground: Ground = cluster.ground;
    const step = schedule.next(ground);
    if (step === undefined) break;
    const { fault, pauseMs, isAlone } = step;
    await delay(pauseMs);
    if (isAlone && (await health.well(HEAL_MS_MAX)) === undefined) return { faults, isStuck: true };
    if (nowMs() >= durationMs) break;
    const startMs = nowMs();
    const text = describeFault(fault);
    tell(`${(startMs / 1_000).toFixed(1).padStart(6)} s  ${text}${isAlone ? "" : " (on top)"}`);
    const outcome = await within(INJECT_MS_MAX, inject(cluster, fault)).then(
      (note) => ({ note }),
      (error: unknown) => ({ failure: String(error) }),
    );
    for (const said of Object.values(outcome)) if (said !== undefined) tell(`          ${said}`);
    faults.push({ fault, ...outcome, isAlone, startMs, endMs: nowMs() });
  }
  return { faults, isStuck: false };
}
