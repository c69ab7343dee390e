/**
 * The time to rebuild a killed OSD and to fill a new one, idle and beside busy clients, in Kelp and
 * in Ceph. See bench/README.md for the method.
 */
import { setTimeout as delay } from "node:timers/promises";
import { findBaselineScript } from "../load/local-kelp.ts";
import { settle } from "../load/turns.ts";
import { Latencies } from "../s3-load/latencies.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  selectCases,
} from "../support/bench.ts";
import { debianVersion } from "../support/debian.ts";
import { CEPH_PACKAGES, CephSide } from "./ceph-side.ts";
import { KelpSide } from "./kelp-side.ts";
import type { Episode, RequestSample, Side, Topology } from "./side.ts";

const MIB = 1 << 20;
const CLIENT_COUNT = 8;
const CLIENT_OBJECTS = { prefix: "read-", count: 128, size: 64 << 10 };

const MAX_TIME_VS_CEPH = { idle: 0.75, busy: 1 };
const MIN_BUSY_RECOVERY_RATIO = 1 / 3;
const MIN_CLIENT_RATE_RATIO = 0.5;
const MAX_CLIENT_P99_RATIO = 3;

const SMALL = { title: "64 KiB", size: 64 << 10, mib: 384, inFlight: 32 };
const LARGE = { title: "4 MiB", size: 4 * MIB, mib: 1024, inFlight: 4 };
type DataSet = typeof SMALL;
type Load = "idle" | "busy";

const PARTS: Record<string, { readonly data: DataSet; readonly load: Load }> = {
  "64k-idle": { data: SMALL, load: "idle" },
  "64k-busy": { data: SMALL, load: "busy" },
  "4m-idle": { data: LARGE, load: "idle" },
  "4m-busy": { data: LARGE, load: "busy" },
};

const REPLICATED = { osds: 4 };
const CLUSTERS = { replicated: REPLICATED, erasure: { osds: 5, erasure: { k: 2, m: 2 } } };

const SCALES = {
  full: { pgNum: 32, warmUpMs: 15_000, normalMs: 6_000, maxSettleMs: 20_000 },
  tiny: { pgNum: 8, warmUpMs: 0, normalMs: 2_000, maxSettleMs: 0 },
};
const TINY_ENVIRONMENT = { BENCH_PARTS: "64k-busy", BENCH_MIB: "1" };

const ACTIONS = ["rebuild", "fill"] as const;

interface ClientFigures {
  readonly perSecond: number;
  readonly p99Ms: number;
}

interface Result extends Episode {
  readonly side: string;
  /** The object size and the action, such as "4 MiB rebuild". */
  readonly task: string;
  readonly load: Load;
  readonly clients?: { readonly normal: ClientFigures; readonly during: ClientFigures };
}

interface Run {
  readonly side: Side;
  readonly title: string;
  readonly data: DataSet;
  readonly scale: Scale;
  readonly progress: Progress;
}

const hasCeph = () => CEPH_PACKAGES.every(debianVersion);

export const healingBench: Bench = {
  name: "healing",
  about: "rebuilding a killed OSD and filling a new one, relative to Ceph",
  skippedParts: () => (hasCeph() ? [] : [`Ceph: apt-get install ${CEPH_PACKAGES.join(" ")}`]),
  async run(scale, progress) {
    const environment: NodeJS.ProcessEnv = {
      ...(scale === "tiny" && TINY_ENVIRONMENT),
      ...process.env,
    };
    const { BENCH_PARTS, BENCH_MIB, BENCH_CLUSTER } = environment;
    const parts = selectCases(PARTS, BENCH_PARTS);
    const [cluster = REPLICATED] = selectCases(CLUSTERS, BENCH_CLUSTER, "BENCH_CLUSTER");
    const sides = selectSides({ ...cluster, pgNum: SCALES[scale].pgNum });
    const results: Result[] = [];
    for (const data of new Set(parts.map((part) => part.data))) {
      const loads = new Set(parts.flatMap((part) => (part.data === data ? part.load : [])));
      const count = Math.ceil((Number(BENCH_MIB ?? data.mib) * MIB) / data.size);
      for (const { title, start } of sides) {
        progress(`${title}: storing ${count} objects of ${data.title}`);
        const side = await start();
        const run = { side, title, data, scale, progress };
        results.push(...(await measureSide(run, count, loads).finally(() => side.close())));
      }
    }
    return results.flatMap((result) => [...listFigures(result, results)]);
  },
};

function selectSides(topology: Topology) {
  const { BENCH_SIDES } = process.env;
  const baseline = findBaselineScript();
  const sides = {
    kelp: [{ title: "Kelp", start: () => KelpSide.start(topology) }],
    baseline: baseline
      ? [{ title: "Baseline", start: () => KelpSide.start(topology, baseline) }]
      : [],
    ceph: hasCeph() ? [{ title: "Ceph", start: () => CephSide.start(topology) }] : [],
  };
  return selectCases(sides, BENCH_SIDES, "BENCH_SIDES").flat();
}

async function measureSide(run: Run, count: number, loads: ReadonlySet<Load>): Promise<Result[]> {
  const { side, data } = run;
  await side.store({ prefix: "data-", count, size: data.size }, data.inFlight);
  await side.store(CLIENT_OBJECTS, CLIENT_COUNT);
  return [
    ...(loads.has("idle") ? await measureIdle(run) : []),
    ...(loads.has("busy") ? await measureBusy(run) : []),
  ];
}

async function measureIdle(run: Run): Promise<Result[]> {
  const results: Result[] = [];
  for (const action of ACTIONS) {
    await settle(run.side.pids, SCALES[run.scale].maxSettleMs);
    results.push(await runEpisode(run, action, "idle"));
  }
  return results;
}

/** Compares the clients during each episode with the clean period just before it. */
async function measureBusy(run: Run): Promise<Result[]> {
  const { warmUpMs, normalMs, maxSettleMs } = SCALES[run.scale];
  await settle(run.side.pids, maxSettleMs);
  const stopClients = await run.side.startClients(CLIENT_OBJECTS, CLIENT_COUNT);
  await delay(warmUpMs);
  const episodes: { readonly normalFromMs: number; readonly result: Result }[] = [];
  for (const action of ACTIONS) {
    const normalFromMs = Date.now();
    await delay(normalMs);
    episodes.push({ normalFromMs, result: await runEpisode(run, action, "busy") });
  }
  const samples = await stopClients();
  return episodes.map(({ normalFromMs, result }) => {
    const normal = summarizeRequests(samples, normalFromMs, normalFromMs + normalMs);
    const during = summarizeRequests(samples, result.startMs, result.endMs);
    return { ...result, clients: { normal, during } };
  });
}

async function runEpisode(run: Run, action: (typeof ACTIONS)[number], load: Load): Promise<Result> {
  const { side, title, data, progress } = run;
  const task = `${data.title} ${action}`;
  progress(`${title}: ${task}, ${load}`);
  const victim = load === "idle" ? 0 : 1;
  const episode = await (action === "rebuild" ? side.rebuildOsd(victim) : side.fillNewOsd());
  return { ...episode, side: title, task, load };
}

/** Counts every request that overlaps the period, including one that is blocked until its end. */
function summarizeRequests(
  samples: readonly RequestSample[],
  fromMs: number,
  toMs: number,
): ClientFigures {
  const latencies = new Latencies();
  for (const [endMs, latencyMs] of samples)
    if (endMs >= fromMs && endMs - latencyMs <= toMs) latencies.add(latencyMs);
  const { count, p99Ms } = latencies.summary();
  return { perSecond: (1_000 * count) / (toMs - fromMs), p99Ms };
}

const secondsOf = ({ startMs, endMs }: Episode): number => (endMs - startMs) / 1_000;
const rateOf = (episode: Episode): number => episode.movedBytes / secondsOf(episode);

function* listFigures(result: Result, all: readonly Result[]): Generator<Measurement> {
  const { side, task, load, clients } = result;
  const what = `${task}, ${load}, ${side}`;
  const ratio = (name: string, value: number, target: Pick<Measurement, "atLeast" | "atMost">) => {
    return { what: `${what}, ${name}`, value, unit: "x", ...(side === "Kelp" && target) };
  };
  yield { what, value: secondsOf(result), unit: "s" };
  yield { what: `${what}, moved`, value: result.movedBytes / MIB, unit: "MiB" };
  for (const other of all.filter((each) => each.task === task && each !== result)) {
    if (side === "Kelp" && other.load === load) {
      const target = other.side === "Ceph" ? { atMost: MAX_TIME_VS_CEPH[load] } : {};
      yield ratio(`time vs ${other.side}`, secondsOf(result) / secondsOf(other), target);
      yield ratio(`time per byte vs ${other.side}`, rateOf(other) / rateOf(result), {});
    } else if (other.side === side && other.load === "idle") {
      yield ratio("rate vs idle", rateOf(result) / rateOf(other), {
        atLeast: MIN_BUSY_RECOVERY_RATIO,
      });
    }
  }
  if (clients === undefined) return;
  const { normal, during } = clients;
  yield { what: `${what}, clients`, value: during.perSecond, unit: "/s" };
  yield ratio("clients vs normal", during.perSecond / normal.perSecond, {
    atLeast: MIN_CLIENT_RATE_RATIO,
  });
  yield { what: `${what}, p99`, value: during.p99Ms, unit: "ms" };
  yield ratio("p99 vs normal", during.p99Ms / normal.p99Ms, { atMost: MAX_CLIENT_P99_RATIO });
}
