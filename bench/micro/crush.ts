/**
 * CRUSH mapping speed: scalar, SIMD, and a whole pool on all cores, compared with crushtool if it
 * is installed. Single-threaded figures use CPU time; the pool uses wall-clock time.
 */
import { spawnSync } from "node:child_process";
import { availableParallelism } from "node:os";
import { Tinypool } from "tinypool";
import { poolId } from "../../cluster/base/ids.ts";
import type { PlacementPool } from "../../cluster/map/pool.ts";
import { compileText } from "../../crush/format/text.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { compile } from "../../crush/mapper/compiled.ts";
import { type BulkMapper, scalarMapper, simdMapper } from "../../crush/simd/simd.ts";
import { createCluster } from "../placement/cluster.ts";
import { compareWithCrushtool } from "../placement/crushtool.ts";
import type { KelpTimings } from "../placement/report.ts";
import { type Bench, type Measurement, type Scale, summarize } from "../support/bench.ts";
import { type PoolMappingTask, work } from "./crush-worker.ts";

interface Topology {
  /** With 0 racks, hosts are directly below the root. */
  readonly racks: number;
  readonly hosts: number;
  readonly osds: number;
  /** Fraction of crushtool's time that is spent in libcrush. */
  readonly libraryFraction: number;
  /** Required speedup of the SIMD mapper over libcrush. */
  readonly minSimdSpeedup: number;
}

const TOPOLOGIES: readonly Topology[] = [
  { racks: 0, hosts: 3, osds: 4, libraryFraction: 0.96, minSimdSpeedup: 2 },
  { racks: 10, hosts: 10, osds: 10, libraryFraction: 0.88, minSimdSpeedup: 3 },
  { racks: 20, hosts: 25, osds: 20, libraryFraction: 0.67, minSimdSpeedup: 4 },
];

const LOADED_TOPOLOGIES = {
  full: { racks: 20, hosts: 25, osds: 20 },
  tiny: { racks: 2, hosts: 2, osds: 2 },
} as const;
const MAX_PARSE_MS = 500;
const MAX_COMPILE_MS = 100;

const POOL_TOPOLOGY = { racks: 10, hosts: 10, osds: 10 };

const SIZES = {
  full: { mappingCount: 200_000, roundCount: 7, pgCount: 100_000 },
  tiny: { mappingCount: 50, roundCount: 1, pgCount: 100 },
} as const;

/** Discarded rounds, in which the threads start and V8 optimises the mapper. */
const POOL_WARM_UP_COUNT = 4;
const POOL_ROUND_COUNT = 21;

const RULE_ID = 0;
const REPLICAS = 3;
const FULL_WEIGHT = 0x10000;

export const crushBench: Bench = {
  name: "crush",
  about: "CRUSH mapping speed: scalar, SIMD and multi-threaded; compared with crushtool",
  async run(scale, progress) {
    const hasCrushtool =
      scale === "full" && spawnSync("crushtool", ["--version"]).error === undefined;
    progress("loading a map");
    const results = measureLoading(scale);
    for (const topology of TOPOLOGIES) {
      progress(nameOf(topology));
      const map = compileText(mapText(topology));
      results.push(...measureMappers(topology, map, scale));
      if (hasCrushtool) results.push(...measureAgainstCrushtool(topology, map));
    }
    progress("mapping a whole pool");
    return [...results, ...(await measurePool(scale))];
  },
};

function nameOf({ racks, hosts, osds }: Pick<Topology, "racks" | "hosts" | "osds">): string {
  return `${racks === 0 ? "" : `${racks} x `}${hosts} x ${osds}`;
}

function measureMappers(topology: Topology, map: CrushMap, scale: Scale): Measurement[] {
  const { mappingCount, roundCount } = SIZES[scale];
  const deviceWeights = new Uint32Array(map.maxDevices).fill(FULL_WEIGHT);
  const request = { map, ruleId: RULE_ID, maxResults: REPLICAS, deviceWeights };
  const compiled = compile(map);
  const mappers: [string, BulkMapper | undefined][] = [
    ["scalar", scalarMapper(request, compiled)],
    ["SIMD", simdMapper(request, compiled)],
  ];
  return mappers.flatMap(([mapperName, mapper]) => {
    if (mapper === undefined) return [];
    const times = Array.from({ length: roundCount }, (_, round) => {
      const { ms } = timedCpu(() => mapper.mapRange(round * mappingCount, mappingCount));
      return (ms * 1e6) / mappingCount;
    });
    const what = `${nameOf(topology)}, ${mapperName}`;
    return [{ what, ...summarize(times), unit: "ns/mapping" }];
  });
}

function timedCpu<T>(work: () => T): { result: T; ms: number } {
  const start = process.cpuUsage();
  const result = work();
  const { user, system } = process.cpuUsage(start);
  return { result, ms: (user + system) / 1000 };
}

function measureAgainstCrushtool(topology: Topology, map: CrushMap): Measurement[] {
  const cluster = createCluster(map, { ruleId: RULE_ID, replicas: REPLICAS });
  const { mappingCount, roundCount } = SIZES.full;
  const run = { mappingCount, roundCount };
  const { peerNs, scalar, simd } = compareWithCrushtool(cluster, run, () => undefined);
  const { libraryFraction, minSimdSpeedup } = topology;
  const speedup = (
    mapperName: string,
    { speedup: times }: KelpTimings,
    atLeast: number,
  ): Measurement => {
    const [min, max] = times.spread;
    return {
      what: `${nameOf(topology)}, ${mapperName} / libcrush`,
      value: times.median * libraryFraction,
      unit: "x",
      atLeast,
      spread: [min * libraryFraction, max * libraryFraction],
    };
  };
  const what = `${nameOf(topology)}, crushtool`;
  return [
    { what, value: peerNs.median, unit: "ns/mapping", spread: peerNs.spread },
    speedup("scalar", scalar, 1),
    ...(simd === undefined ? [] : [speedup("SIMD", simd, minSimdSpeedup)]),
  ];
}

/** Includes the first, cold round, because maps are loaded at process start. */
function measureLoading(scale: Scale): Measurement[] {
  const topology = LOADED_TOPOLOGIES[scale];
  const text = mapText(topology);
  const parseTimes: number[] = [];
  const compileTimes: number[] = [];
  for (let round = 0; round < SIZES[scale].roundCount; round++) {
    const parsed = timedCpu(() => compileText(text));
    parseTimes.push(parsed.ms);
    compileTimes.push(timedCpu(() => compile(parsed.result)).ms);
  }
  const loading = (what: string, times: readonly number[], atMost: number): Measurement => ({
    what: `${what} a map of ${topology.racks * topology.hosts * topology.osds} OSDs`,
    ...summarize(times),
    unit: "ms",
    atMost,
  });
  return [
    loading("parsing", parseTimes, MAX_PARSE_MS),
    loading("compiling", compileTimes, MAX_COMPILE_MS),
  ];
}

interface PoolMapper {
  readonly threadCount: number;
  run(task: PoolMappingTask): Int32Array | Promise<Int32Array>;
}

/** Uses wall-clock time. Ratios compare adjacent rounds, which see the same background load. */
async function measurePool(scale: Scale): Promise<Measurement[]> {
  const { pgCount, roundCount } = SIZES[scale];
  const mainThread: PoolMapper = { threadCount: 1, run: work };
  const what = `a pool of ${pgCount} PGs on ${nameOf(POOL_TOPOLOGY)}`;
  const map = compileText(mapText(POOL_TOPOLOGY));
  // Worker threads need compiled files, and the tiny scale runs from source.
  if (scale === "tiny") {
    const [rates = []] = await poolRates(map, [mainThread], { pgCount, roundCount });
    return [rate(`${what}, on this thread`, rates)];
  }
  const threadCount = availableParallelism();
  const module = new URL("./crush-worker.js", import.meta.url);
  const threads = new Tinypool({
    filename: module.href,
    name: "work",
    minThreads: threadCount,
    maxThreads: threadCount,
  });
  const workerThreads: PoolMapper = { threadCount, run: (task) => threads.run(task) };
  const [serial = [], concurrent = []] = await poolRates(map, [mainThread, workerThreads], {
    pgCount,
    roundCount: POOL_ROUND_COUNT,
  });
  await threads.destroy();
  const ratios = concurrent.map((value, round) => value / (serial[round] ?? Number.NaN));
  return [
    rate(`${what}, on this thread`, serial),
    rate(`${what}, on ${threadCount} threads`, concurrent),
    { what: `speedup of ${threadCount} threads`, ...summarize(ratios), unit: "x" },
  ];
}

async function poolRates(
  map: CrushMap,
  mappers: readonly PoolMapper[],
  { pgCount, roundCount }: { pgCount: number; roundCount: number },
): Promise<number[][]> {
  const pool: PlacementPool = {
    id: poolId(1),
    type: "replicated",
    size: REPLICAS,
    pgNum: pgCount,
    pgpNum: pgCount,
    rule: RULE_ID,
    hashpspool: true,
    objectHash: 2,
  };
  const deviceWeights = new Uint32Array(map.maxDevices).fill(FULL_WEIGHT);
  // Each thread gets a copy of the map, and names make up most of its size.
  const nameless = { ...map, typeNames: new Map(), itemNames: new Map(), ruleNames: new Map() };
  const request = { map: nameless, pool, ruleId: RULE_ID, maxResults: REPLICAS, deviceWeights };
  const rates: number[][] = mappers.map(() => []);
  for (let round = -POOL_WARM_UP_COUNT; round < roundCount; round++) {
    for (const [index, { threadCount, run }] of mappers.entries()) {
      const startMs = performance.now();
      const seedCount = Math.ceil(pgCount / threadCount);
      await Promise.all(
        range(threadCount).map((i) => run({ ...request, firstSeed: i * seedCount, seedCount })),
      );
      if (round >= 0) rates[index]?.push((pgCount * 1000) / (performance.now() - startMs));
    }
  }
  return rates;
}

function rate(what: string, values: readonly number[]): Measurement {
  return { what, ...summarize(values), unit: "PGs/s" };
}

function mapText({ racks, hosts, osds }: Pick<Topology, "racks" | "hosts" | "osds">): string {
  const hostCount = Math.max(racks, 1) * hosts;
  const items = (first: number, count: number, name: string, weight: number) =>
    range(count).map((i) => `item ${name}${first + i} weight ${weight}.0`);
  const bucket = (type: string, name: string, content: readonly string[]) =>
    `${type} ${name} { alg straw2 hash 0 ${content.join(" ")} }`;
  const top = racks === 0 ? items(0, hosts, "host", osds) : items(0, racks, "rack", hosts * osds);
  return [
    "tunable choose_local_tries 0",
    "tunable choose_local_fallback_tries 0",
    "tunable choose_total_tries 50",
    "tunable chooseleaf_descend_once 1",
    "tunable chooseleaf_vary_r 1",
    "tunable chooseleaf_stable 1",
    ...range(hostCount * osds).map((osd) => `device ${osd} osd.${osd}`),
    ...["osd", "host", "rack", "root"].map((name, id) => `type ${id} ${name}`),
    ...range(hostCount).map((i) => bucket("host", `host${i}`, items(i * osds, osds, "osd.", 1))),
    ...range(racks).map((i) => bucket("rack", `rack${i}`, items(i * hosts, hosts, "host", osds))),
    bucket("root", "default", top),
    "rule replicated { id 0 type replicated min_size 1 max_size 10",
    "step take default step chooseleaf firstn 0 type host step emit }",
    "",
  ].join("\n");
}

function range(count: number): number[] {
  return Array.from({ length: count }, (_, i) => i);
}
