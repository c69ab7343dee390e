/** The background jobs of a gateway, and their intervals. */
import type { ClusterClient } from "../../client/cluster-client.ts";
import { assert } from "../../cluster/base/assert.ts";
import { sleep } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { readHistoryClock } from "../../cluster/coordination/history-clock.ts";
import type { Metrics } from "../../cluster/runtime/metrics.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { expireHistory } from "../history/expiry.ts";
import type { HistoryStore } from "../history/retention.ts";
import { updateCatalog } from "../jobs/catalog-update.ts";
import type { GatewayJob } from "../jobs/gateway-jobs.ts";
import { continueAudit } from "../jobs/index-audit.ts";
import { type LifecycleOptions, runExpiry, runLifecycle } from "../jobs/lifecycle-run.ts";
import { PlanConversion } from "../jobs/plan-conversion.ts";
import { RESERVATION_SWEEP_INTERVAL_MS, sweepReservations } from "../jobs/reservation-sweep.ts";
import { runTransitions, type TransitionRunOptions } from "../jobs/transition-run.ts";
import { UsageReporter } from "../jobs/usage-reporter.ts";
import type { Gateway } from "../s3/handlers/gateway.ts";
import {
  type CollectorOptions,
  collectStripes,
  maintainShards,
  measureGarbage,
} from "../store/collector.ts";
import { WHOLE_POOL } from "../store/marks.ts";
import { withRequestTimeout } from "../store/operation.ts";
import { findPoolProblem } from "../store/pool-problem.ts";
import type { GatewayPools } from "../store/pools.ts";
import type { RootedPool } from "../store/roots.ts";
import { UsageReader } from "../store/usage-ledger.ts";
import type { GatewayConfig } from "./gateway-config.ts";
import { HISTORY_BYTES } from "./gateway-metrics.ts";
import { readPlanPools } from "./watch-config.ts";

const HEALTH_TIMEOUT_MS = 10_000;
const MAX_GC_INTERVAL_MS = 60_000;
const GC_RUNS_PER_GRACE_PERIOD = 10;
const CATALOG_UPDATE_INTERVAL_MS = 60_000;
const USAGE_INTERVAL_MS = 5_000;
const DRIFT_INTERVAL_MS = 30_000;
/** Pause between two batches of the index audit, or of usage reports for the mark "drift". */
const BATCH_PAUSE_MS = 5_000;
const EXPIRY_INTERVAL_MS = 60_000;
const TRANSITION_INTERVAL_MS = 5_000;
/** An idle cluster is still polled, for work that becomes due with time and for lost wakeups. */
const IDLE_INTERVAL_MS = 60_000;
const LIFECYCLE_SHARD_PAUSE_MS = 100;
const LIFECYCLE_INTERVAL_MS = 3_600_000;
/** Minimum number of lifecycle runs per day. It matters only when tests shorten the day. */
const MIN_LIFECYCLE_RUNS_PER_DAY = 10;

const GC_JOB = { deletesData: true, failureCode: "GC_FAILED" } as const;
const LIFECYCLE_JOB = { deletesData: true, failureCode: "LIFECYCLE_FAILED" } as const;
const USAGE_JOB = { deletesData: false, failureCode: "USAGE_UPDATE_FAILED" } as const;

interface JobContext {
  readonly gateway: Gateway;
  readonly storage: TransitionRunOptions["gateway"];
  readonly controller: Pick<ControllerClient, "request">;
  readonly config: { readonly values: { readonly gcGracePeriod: number } };
}

export function createJobs(
  { gateway, storage, controller, config }: JobContext,
  index: RootedPool & Pick<CollectorOptions, "stripes"> & { readonly client: ClusterClient },
): readonly GatewayJob[] {
  const { clock, dayMs, newId, buckets } = gateway;
  const { client, pool, stripes } = index;
  const timed = { ...withRequestTimeout(client), list: client.list.bind(client) };
  const collector = { client, clock, pool, stripes };
  const lifecycle = { gateway, client, pool, hasClockSkew: () => hasClockSkew(controller) };
  const scanIntervalMs = Math.min(dayMs / MIN_LIFECYCLE_RUNS_PER_DAY, LIFECYCLE_INTERVAL_MS);
  const rest = (durationMs: number) => sleep(clock, durationMs);
  const pace = () => rest(LIFECYCLE_SHARD_PAUSE_MS);
  const transitions = { gateway: storage, client: timed, pool, dayMs, scanIntervalMs, rest };
  const findProblem = (target: PoolId) => client.map && findPoolProblem(client.map, target);
  const reporter = new UsageReporter({ client: timed, pool, share: WHOLE_POOL });
  return [
    {
      name: "bucket catalog update",
      deletesData: true,
      intervalMs: CATALOG_UPDATE_INTERVAL_MS,
      failureCode: "CATALOG_UPDATE_FAILED",
      run: (signal, alerts, share) => updateCatalog({ ...index, newId, alerts, share }, signal),
    },
    {
      name: "garbage collection",
      ...GC_JOB,
      intervalMs: () => gcIntervalOf(config),
      runsOnEveryGateway: true,
      run(signal, alerts, share) {
        const gracePeriodMs = config.values.gcGracePeriod;
        return collectStripes({ ...collector, alerts, share, gracePeriodMs }, signal);
      },
    },
    {
      name: "reservation sweep",
      ...GC_JOB,
      intervalMs: RESERVATION_SWEEP_INTERVAL_MS,
      run: (signal, alerts) => sweepReservations({ ...collector, buckets, alerts }, signal),
    },
    {
      name: "shard maintenance",
      ...GC_JOB,
      intervalMs: MAX_GC_INTERVAL_MS,
      runsOnEveryGateway: true,
      run: (signal, alerts, share) => maintainShards({ ...collector, alerts, share }, signal),
    },
    createLifecycleJob({ ...lifecycle, pace }, scanIntervalMs),
    {
      name: "expiry",
      ...LIFECYCLE_JOB,
      intervalMs: EXPIRY_INTERVAL_MS,
      runsOnEveryGateway: true,
      run: (signal, alerts, share) => runExpiry({ ...lifecycle, alerts, share }, signal),
    },
    {
      name: "transitions",
      deletesData: true,
      intervalMs: Math.min(TRANSITION_INTERVAL_MS, scanIntervalMs),
      idleIntervalMs: Math.min(IDLE_INTERVAL_MS, scanIntervalMs),
      failureCode: "TRANSITION_FAILED",
      runsOnEveryGateway: true,
      run: (signal, alerts, share) =>
        runTransitions({ ...transitions, findPoolProblem: findProblem, alerts, share }, signal),
    },
    // The ledger is one object, so the remaining jobs run on one gateway.
    {
      name: "usage",
      ...USAGE_JOB,
      intervalMs: USAGE_INTERVAL_MS,
      idleIntervalMs: IDLE_INTERVAL_MS,
      run: (signal, alerts) => reporter.reportMarked("usage", alerts, async () => !signal.aborted),
    },
    {
      name: "usage drift",
      ...USAGE_JOB,
      intervalMs: DRIFT_INTERVAL_MS,
      run: (signal, alerts) =>
        reporter.reportMarked("drift", alerts, () =>
          rest(BATCH_PAUSE_MS).then(() => !signal.aborted),
        ),
    },
    {
      name: "index audit",
      ...USAGE_JOB,
      intervalMs: BATCH_PAUSE_MS,
      idleIntervalMs: IDLE_INTERVAL_MS,
      run: (_, alerts) => continueAudit({ ...index, clock, newId, reporter, alerts }),
    },
  ];
}

/** A run that had work counts towards the interval, so the job never rests while it is behind. */
function createLifecycleJob(options: Omit<LifecycleOptions, "alerts">, restMs: number): GatewayJob {
  let expiringMs = 0;
  return {
    name: "lifecycle",
    ...LIFECYCLE_JOB,
    intervalMs: () => Math.max(0, restMs - expiringMs),
    runsOnEveryGateway: true,
    async run(signal, alerts, share) {
      const startMs = options.gateway.clock.nowMs();
      expiringMs = 0;
      const expiredCount = await runLifecycle({ ...options, alerts, share }, signal);
      if (expiredCount > 0) expiringMs = options.gateway.clock.nowMs() - startMs;
    },
  };
}

export function createHistoryJob(
  store: HistoryStore,
  zookeeper: ZooKeeperClient,
  { config, metrics }: Pick<JobContext, "config"> & { readonly metrics: Metrics },
): GatewayJob {
  const { size } = metrics.add({ size: HISTORY_BYTES });
  const { clock } = zookeeper;
  const reader = new UsageReader(store, clock);
  return {
    name: "history expiry",
    ...GC_JOB,
    intervalMs: () => gcIntervalOf(config),
    runsOnEveryGateway: true,
    async run(signal, alerts, share) {
      const historyClock = await readHistoryClock(zookeeper);
      await expireHistory({ ...store, clock, historyClock, alerts, share }, signal);
      const ledger = await reader.tryReadTotal({ type: "cluster", name: "" });
      size.read((set) => ledger?.total && set(ledger.total.historyBytes ?? 0));
    },
  };
}

export function createPlanJob(
  gateway: JobContext["storage"],
  store: HistoryStore,
  { client, config, pools }: { client: ClusterClient; config: GatewayConfig; pools: GatewayPools },
): GatewayJob {
  const conversion = new PlanConversion({
    gateway,
    store,
    map: () => client.map,
    readPlanPools: () => readPlanPools({ config, map: client.map, pools }),
    measureGarbage: () => measureGarbage({ ...gateway, client, pool: pools.index }),
  });
  return {
    name: "plan conversion",
    deletesData: true,
    intervalMs: TRANSITION_INTERVAL_MS,
    idleIntervalMs: IDLE_INTERVAL_MS,
    failureCode: "TRANSITION_FAILED",
    runsOnEveryGateway: true,
    run: (signal, alerts, share) => conversion.run(signal, alerts, share),
  };
}

function gcIntervalOf({ values }: JobContext["config"]): number {
  return Math.min(values.gcGracePeriod / GC_RUNS_PER_GRACE_PERIOD, MAX_GC_INTERVAL_MS);
}

async function hasClockSkew(controller: JobContext["controller"]): Promise<boolean> {
  const options = { timeoutMs: HEALTH_TIMEOUT_MS };
  const response = await controller.request({ type: "queryHealth" }, options);
  assert(response.type === "health", "the controller must respond with a health report");
  return response.health.checks.some(({ code }) => code === "CLOCK_SKEW");
}
