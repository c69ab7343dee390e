/**
 * Monitors against Apache ZooKeeper: three servers of each on this machine, both up all the time,
 * under the same load by turns. Every figure is a ratio of two sides measured within seconds of each
 * other; absolute ones drift with the machine and are there for orientation. Both sync to the disk
 * that KELP_BENCH_DIR is on.
 */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { present } from "../../cluster/base/assert.ts";
import { type Ensemble, startEnsemble } from "../../test/interop/zookeeper/reference-ensemble.ts";
import {
  APACHE,
  APACHE_AS_SHIPPED,
  KELP,
  type ServerKind,
  whyNot,
} from "../../test/interop/zookeeper/server-kind.ts";
import { type FailoverResult, failoverLoad } from "../load/failover-load.ts";
import type { Address } from "../load/load-session.ts";
import type { LoadRequest } from "../load/main.ts";
import type { SteadyMode, SteadyResult } from "../load/steady-load.ts";
import type { WatchResult } from "../load/watch-load.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";
import { type Comparison, compareTurns, timesOf } from "../support/comparison.ts";

const run = promisify(execFile);

interface Size {
  readonly turnCount: number;
  readonly measuredMs: number;
  readonly warmUpMs: number;
  readonly sessionCount: number;
  readonly window: number;
  readonly keyCount: number;
  readonly watcherCount: number;
  readonly watchRounds: number;
  readonly failoverMs: { readonly before: number; readonly down: number; readonly after: number };
}

const SIZES: Readonly<Record<Scale, Size>> = {
  full: {
    turnCount: 3,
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
    turnCount: 1,
    // Long enough for one operation at least, on a machine that does much else.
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

const VALUE_BYTES = 100;
/** Targets, Kelp's side over or under the other's so that more is better. */
const THROUGHPUT_MIN = 1.5;
const LATENCY_MIN = 1;
const MEMORY_MIN = 2;
const GAP_MIN = 1;
/** Larger than an ensemble's load generator ever says in one line. */
const OUTPUT_BYTES_MAX = 1 << 20;

/** What one side did in one turn. */
interface Turn {
  readonly create: SteadyResult;
  readonly set: SteadyResult;
  readonly get: SteadyResult;
  readonly createAlone: SteadyResult;
  readonly getAlone: SteadyResult;
  readonly watch: WatchResult;
  readonly failover: FailoverResult;
}

/** What of a turn is compared. */
const FIGURES: readonly {
  readonly what: string;
  readonly unit: string;
  readonly atLeast?: number;
  readonly of: (turn: Turn) => number;
}[] = [
  {
    what: "creates of 100 B",
    unit: "/s",
    atLeast: THROUGHPUT_MIN,
    of: ({ create }) => create.operationsPerSecond,
  },
  {
    what: "sets of 100 B",
    unit: "/s",
    atLeast: THROUGHPUT_MIN,
    of: ({ set }) => set.operationsPerSecond,
  },
  {
    what: "gets of 100 B",
    unit: "/s",
    atLeast: THROUGHPUT_MIN,
    of: ({ get }) => get.operationsPerSecond,
  },
  {
    what: "a create alone, p50",
    unit: "ms",
    atLeast: LATENCY_MIN,
    of: ({ createAlone }) => createAlone.p50Ms,
  },
  {
    what: "a get alone, p50",
    unit: "ms",
    atLeast: LATENCY_MIN,
    of: ({ getAlone }) => getAlone.p50Ms,
  },
  { what: "last watcher told", unit: "ms", of: ({ watch }) => watch.lastToldMs },
  { what: "memory of a server", unit: "MiB", atLeast: MEMORY_MIN, of: residentMiB },
  {
    what: "gap after kill -9 of the leader",
    unit: "ms",
    atLeast: GAP_MIN,
    of: ({ failover: { killGapMs } }) => killGapMs,
  },
];

export const paxosBench: Bench = {
  name: "paxos",
  about:
    "three monitors against three of Apache ZooKeeper: writes, reads, latency, memory, failover",
  unavailable: () => whyNot(APACHE_AS_SHIPPED),
  async run(scale, progress) {
    const compared = await compareWithZooKeeper(scale, progress);
    const side = (name: "kelp" | "peer", title: string): Measurement[] =>
      compared.map(({ what, unit, [name]: { median: value, spread } }) => {
        return { what: `${title}: ${what}`, value, unit, spread };
      });
    return [
      ...side("peer", "Apache ZooKeeper"),
      ...side("kelp", "Kelp"),
      ...compared.map((each) => timesOf(each, "Apache")),
    ];
  },
};

export async function compareWithZooKeeper(
  scale: Scale,
  progress: (step: string) => void,
): Promise<Comparison[]> {
  const kinds = [KELP, scale === "full" ? APACHE_AS_SHIPPED : APACHE];
  const starts = await Promise.allSettled(kinds.map(start));
  const ensembles = starts.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
  try {
    for (const each of starts) if (each.status === "rejected") throw each.reason;
    const [ours = [], theirs = []] = await takeTurns(ensembles, SIZES[scale], progress);
    return FIGURES.map(({ of, ...named }) => {
      const turns = ours.map((turn, at) => [of(turn), of(present(theirs[at], "a turn"))] as const);
      return compareTurns({ ...named, turns });
    });
  } finally {
    for (const ensemble of ensembles) await ensemble.stop();
  }
}

function start(kind: ServerKind): Promise<Ensemble> {
  const { KELP_BENCH_DIR: parent } = process.env;
  return startEnsemble({ kind, size: 3, fsync: true, ...(parent !== undefined && { parent }) });
}

/** For each ensemble its turns, of which those with the same index were taken together. */
async function takeTurns(
  ensembles: readonly Ensemble[],
  size: Size,
  progress: (step: string) => void,
): Promise<Turn[][]> {
  const turns: Turn[][] = ensembles.map(() => []);
  for (let turn = 1; turn <= size.turnCount; turn++) {
    const cells = ensembles.map(() => ({}) as Record<keyof Turn, unknown>);
    for (const name of Object.keys(CELLS) as (keyof Turn)[]) {
      for (const [index, ensemble] of ensembles.entries()) {
        progress(`turn ${turn} of ${size.turnCount}, ${name}, ${ensemble.kind.name}`);
        const cell = cells[index];
        if (cell !== undefined) cell[name] = await CELLS[name](ensemble, size);
      }
    }
    for (const [index, cell] of cells.entries()) turns[index]?.push(cell as unknown as Turn);
  }
  return turns;
}

const CELLS: { readonly [N in keyof Turn]: (ensemble: Ensemble, size: Size) => Promise<Turn[N]> } =
  {
    create: (ensemble, size) => steady(ensemble, size, "create", size.window),
    set: (ensemble, size) => steady(ensemble, size, "set", size.window),
    get: (ensemble, size) => steady(ensemble, size, "get", size.window),
    createAlone: (ensemble, size) => steady(ensemble, size, "create", 1),
    getAlone: (ensemble, size) => steady(ensemble, size, "get", 1),
    watch: (ensemble, { watcherCount, watchRounds: roundCount }) =>
      load({ load: "watch", servers: serversOf(ensemble), watcherCount, roundCount }),
    failover,
  };

function steady(
  ensemble: Ensemble,
  { sessionCount, keyCount, measuredMs, warmUpMs }: Size,
  mode: SteadyMode,
  window: number,
): Promise<SteadyResult> {
  return load({
    load: "steady",
    mode,
    window,
    sessionCount,
    keyCount,
    measuredMs,
    warmUpMs,
    servers: serversOf(ensemble),
    dataBytes: VALUE_BYTES,
    readShare: 0,
    pids: ensemble.members.map(({ pid }) => pid),
  });
}

async function failover(ensemble: Ensemble, size: Size): Promise<FailoverResult> {
  const leader = await ensemble.leader();
  return failoverLoad({
    servers: serversOf(ensemble),
    sessionCount: size.sessionCount,
    window: 1,
    beforeMs: size.failoverMs.before,
    downMs: size.failoverMs.down,
    afterMs: size.failoverMs.after,
    kill: () => leader.kill(),
    start: () => {
      leader.start();
      return leader.untilServing();
    },
  });
}

function serversOf({ members }: Ensemble): Address[] {
  return members.map(({ clientPort: port }) => ({ host: "127.0.0.1", port }));
}

/** In a process of its own, so that what it costs is the same for both sides and not ours. */
async function load<T>(request: LoadRequest): Promise<T> {
  const words = [LOAD_MAIN, JSON.stringify(request)];
  const { stdout } = await run(process.execPath, words, { maxBuffer: OUTPUT_BYTES_MAX });
  return JSON.parse(stdout);
}

/** This file runs from the sources in a test, and compiled as a command. */
const LOAD_MAIN = ["../load/main.js", "../../dist/bench/load/main.js"]
  .map((path) => fileURLToPath(new URL(path, import.meta.url)))
  .reduce((first, second) => (existsSync(first) ? first : second));

/** The largest of the three, after the heaviest load. */
function residentMiB({ get }: Turn): number {
  return Math.max(...get.residentMiBOfServers);
}
