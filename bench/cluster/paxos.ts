/**
 * Compares three Kelp monitors with three Apache ZooKeeper servers. Both ensembles stay up and
 * receive the same load in alternating rounds, so the ratios are robust against drift in machine
 * speed. Both sync to KELP_BENCH_DIR.
 */

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { Ensemble } from "../../test/harness/cluster/ensemble.ts";
import {
  APACHE,
  APACHE_AS_SHIPPED,
  BENCH_SETTINGS,
  checkApacheInstalled,
  KELP,
  type ServerKind,
} from "../../test/harness/cluster/server-kind.ts";
import { compiledPath } from "../../test/harness/kelp-script.ts";
import { type FailoverResult, failoverLoad } from "../load/failover-load.ts";
import type { Address } from "../load/load-session.ts";
import type { LoadRequest } from "../load/main.ts";
import type { SteadyMode, SteadyResult } from "../load/steady-load.ts";
import type { WatchResult } from "../load/watch-load.ts";
import type { Bench, Measurement, Progress, Scale } from "../support/bench.ts";
import { type Comparison, compareRounds, toRatioMeasurement } from "../support/comparison.ts";

const run = promisify(execFile);

const SIZES = {
  full: {
    roundCount: 3,
    measuredMs: 4_000,
    warmUpMs: 1_500,
    sessionCount: 8,
    window: 64,
    keyCount: 1_000,
    watcherCount: 1_000,
    watchRounds: 10,
    failoverMs: { before: 3_000, down: 4_000, after: 3_000 },
  },
  tiny: {
    roundCount: 1,
    // Long enough for at least one operation on a busy machine.
    measuredMs: 600,
    warmUpMs: 20,
    sessionCount: 2,
    window: 4,
    keyCount: 10,
    watcherCount: 5,
    watchRounds: 2,
    failoverMs: { before: 50, down: 500, after: 50 },
  },
};
type Sizes = typeof SIZES.full;

const VALUE_BYTES = 100;
/** Targets, as ratios of Kelp to ZooKeeper. Above 1 means that Kelp is better. */
const MIN_THROUGHPUT_RATIO = 1.5;
const MIN_LATENCY_RATIO = 1;
const MIN_MEMORY_RATIO = 2;
const MIN_OUTAGE_RATIO = 1;
/** Upper bound on the load generator's output. */
const MAX_OUTPUT_BYTES = 1 << 20;

/** One ensemble's results in one round. */
interface Round {
  readonly create: SteadyResult;
  readonly set: SteadyResult;
  readonly get: SteadyResult;
  readonly createLatency: SteadyResult;
  readonly getLatency: SteadyResult;
  readonly watch: WatchResult;
  readonly failover: FailoverResult;
}

interface Metric {
  readonly what: string;
  readonly unit: string;
  readonly atLeast?: number;
  readonly getValue: (round: Round) => number;
}

const METRICS: readonly Metric[] = [
  ...(["create", "set", "get"] as const).map((mode) => ({
    what: `${mode}s of 100 B`,
    unit: "/s",
    atLeast: MIN_THROUGHPUT_RATIO,
    getValue: (round: Round) => round[mode].operationsPerSecond,
  })),
  ...(["create", "get"] as const).map((mode) => ({
    what: `${mode} latency, p50`,
    unit: "ms",
    atLeast: MIN_LATENCY_RATIO,
    getValue: (round: Round) => round[`${mode}Latency`].p50Ms,
  })),
  { what: "last watcher notified", unit: "ms", getValue: ({ watch }) => watch.lastNotifiedMs },
  { what: "memory per server", unit: "MiB", atLeast: MIN_MEMORY_RATIO, getValue: residentMiB },
  {
    what: "write outage after kill -9 of the leader",
    unit: "ms",
    atLeast: MIN_OUTAGE_RATIO,
    getValue: ({ failover }) => failover.outageMs,
  },
];

export const paxosBench: Bench = {
  name: "paxos",
  about: "three monitors compared with Apache ZooKeeper: throughput, latency, memory, failover",
  unavailable: checkApacheInstalled,
  async run(scale, progress) {
    const compared = await compareWithZooKeeper(scale, progress);
    const side = (name: "kelp" | "peer", title: string): Measurement[] =>
      compared.map(({ what, unit, [name]: { median: value, spread } }) => {
        return { what: `${title}: ${what}`, value, unit, spread };
      });
    return [
      ...side("peer", "Apache ZooKeeper"),
      ...side("kelp", "Kelp"),
      ...compared.map((each) => toRatioMeasurement(each, "Apache")),
    ];
  },
};

export async function compareWithZooKeeper(
  scale: Scale,
  progress: Progress,
): Promise<Comparison[]> {
  const kinds = [KELP, scale === "full" ? APACHE_AS_SHIPPED : APACHE];
  const starts = await Promise.allSettled(kinds.map(start));
  const ensembles = starts.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
  try {
    for (const each of starts) if (each.status === "rejected") throw each.reason;
    const [kelpRounds = [], apacheRounds = []] = await runRounds(ensembles, SIZES[scale], progress);
    return METRICS.map(({ getValue, ...metric }) => {
      const kelpValues = kelpRounds.map(getValue);
      const peerValues = apacheRounds.map(getValue);
      const rounds = peerValues.map((peer, at) => [kelpValues[at] as number, peer] as const);
      return compareRounds({ ...metric, rounds });
    });
  } finally {
    for (const ensemble of ensembles) await ensemble.close();
  }
}

function start(kind: ServerKind): Promise<Ensemble> {
  const { KELP_BENCH_DIR: parent } = process.env;
  return Ensemble.start({ kind, size: 3, settings: BENCH_SETTINGS, parent });
}

/** Returns the rounds of each ensemble. Rounds with the same index were measured back to back. */
async function runRounds(
  ensembles: readonly Ensemble[],
  size: Sizes,
  progress: Progress,
): Promise<Round[][]> {
  const rounds: Round[][] = ensembles.map(() => []);
  for (let round = 1; round <= size.roundCount; round++) {
    const results = ensembles.map(() => ({}) as Record<keyof Round, unknown>);
    for (const name of Object.keys(WORKLOADS) as (keyof Round)[]) {
      for (const [index, ensemble] of ensembles.entries()) {
        progress(`round ${round} of ${size.roundCount}, ${name}, ${ensemble.kind.name}`);
        const result = results[index];
        if (result !== undefined) result[name] = await WORKLOADS[name](ensemble, size);
      }
    }
    for (const [index, result] of results.entries())
      rounds[index]?.push(result as unknown as Round);
  }
  return rounds;
}

const WORKLOADS: {
  readonly [N in keyof Round]: (ensemble: Ensemble, size: Sizes) => Promise<Round[N]>;
} = {
  create: (ensemble, size) => runSteadyLoad(ensemble, size, "create", size.window),
  set: (ensemble, size) => runSteadyLoad(ensemble, size, "set", size.window),
  get: (ensemble, size) => runSteadyLoad(ensemble, size, "get", size.window),
  createLatency: (ensemble, size) => runSteadyLoad(ensemble, size, "create", 1),
  getLatency: (ensemble, size) => runSteadyLoad(ensemble, size, "get", 1),
  watch: (ensemble, { watcherCount, watchRounds: roundCount }) =>
    runLoadGenerator({ load: "watch", servers: serversOf(ensemble), watcherCount, roundCount }),
  failover: runFailoverLoad,
};

async function runSteadyLoad(
  ensemble: Ensemble,
  { sessionCount, keyCount, measuredMs, warmUpMs }: Sizes,
  mode: SteadyMode,
  window: number,
): Promise<SteadyResult> {
  const result = await runLoadGenerator<SteadyResult>({
    load: "steady",
    mode,
    window,
    sessionCount,
    keyCount,
    measuredMs,
    warmUpMs,
    servers: serversOf(ensemble),
    dataBytes: VALUE_BYTES,
    pids: ensemble.members.map(({ daemon }) => daemon.pid),
  });
  if (result.errorCount === 0) return result;
  throw new Error(`${ensemble.kind.name}: ${result.errorCount} ${mode} requests failed`);
}

async function runFailoverLoad(ensemble: Ensemble, size: Sizes): Promise<FailoverResult> {
  const leader = await ensemble.leader();
  const result = await failoverLoad({
    servers: serversOf(ensemble),
    sessionCount: size.sessionCount,
    window: 1,
    beforeMs: size.failoverMs.before,
    downMs: size.failoverMs.down,
    afterMs: size.failoverMs.after,
    kill: () => leader.kill(),
    async start() {
      leader.start();
      await leader.untilServing();
    },
  });
  if (result.missingCount === 0) return result;
  throw new Error(
    `${ensemble.kind.name}: failover lost ${result.missingCount} acknowledged creates`,
  );
}

function serversOf({ members }: Ensemble): Address[] {
  return members.map(({ host, port }) => ({ host, port }));
}

/** Runs the load generator in a fresh process, so that it costs the same for both sides. */
async function runLoadGenerator<T>(request: LoadRequest): Promise<T> {
  const args = [LOAD_MAIN, JSON.stringify(request)];
  const { stdout } = await run(process.execPath, args, { maxBuffer: MAX_OUTPUT_BYTES });
  return JSON.parse(stdout);
}

const LOAD_MAIN = compiledPath("bench/load/main.js");

/** Resident memory of the largest server after the read load. */
function residentMiB({ get }: Round): number {
  return Math.max(...get.residentMiBOfServers);
}
