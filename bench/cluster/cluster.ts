/**
 * Three OSDs, each object on all of them, through the client: against three bare stores that take and give the same bytes without
 * any protocol (load/floor.ts), by turns. All are processes of their own on this machine and sync to the disk that KELP_BENCH_DIR is
 * on.
 */
import { performance } from "node:perf_hooks";
import { median, spread } from "../../cli/placement-bench/statistics.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import type { ClusterClient } from "../../cluster/client/cluster-client.ts";
import { OsdCluster } from "../../test/osd/process/osd-cluster.ts";
import { Floor } from "../load/floor.ts";
import { Latencies, type LatencySummary } from "../load/latencies.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";

const SMALL = 4 << 10;
const MIDDLE = 64 << 10;
const LARGE = 4 << 20;

interface Sizes {
  readonly turnCount: number;
  readonly measuredMs: number;
  readonly warmUpMs: number;
  /** Until the OSDs' code is compiled, which begins when they do. */
  readonly compileMs: number;
  readonly pgNum: number;
  readonly smallReadCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: {
    turnCount: 3,
    measuredMs: 4_000,
    warmUpMs: 1_000,
    compileMs: 10_000,
    pgNum: 32,
    smallReadCount: 1_000,
  },
  tiny: {
    turnCount: 1,
    measuredMs: 50,
    warmUpMs: 0,
    compileMs: 0,
    pgNum: 2,
    smallReadCount: 32,
  },
};

interface WriteCase {
  readonly what: string;
  readonly size: number;
  readonly inFlight: number;
  readonly ratioMin: number;
}
const WRITES: readonly WriteCase[] = [
  { what: "4 KiB writes, 16 in flight", size: SMALL, inFlight: 16, ratioMin: 0.5 },
  { what: "4 KiB writes, 32 in flight", size: SMALL, inFlight: 32, ratioMin: 0.5 },
  { what: "64 KiB writes, 16 in flight", size: MIDDLE, inFlight: 16, ratioMin: 0.7 },
  { what: "4 MiB writes, 4 in flight", size: LARGE, inFlight: 4, ratioMin: 0.7 },
];
const SMALL_P99_MS_MAX = 40;

interface ReadCase {
  readonly what: string;
  readonly size: number;
  readonly inFlight: number;
  readonly unit: "/s" | "MB/s";
  readonly atLeast: number;
}
const READS: readonly ReadCase[] = [
  { what: "4 KiB reads", size: SMALL, inFlight: 32, unit: "/s", atLeast: 15_000 },
  { what: "4 MiB reads", size: LARGE, inFlight: 4, unit: "MB/s", atLeast: 800 },
];
const LARGE_READ_COUNT = 16;
const WARM_UP_IN_FLIGHT = 32;

interface Rate extends LatencySummary {
  readonly perSecond: number;
}

interface Turn {
  readonly floor: Rate;
  readonly kelp: Rate;
}

export const clusterBench: Bench = {
  name: "cluster",
  about: "three OSDs through the client, against three bare stores that take the same bytes",
  async run(scale, progress) {
    const sizes = SIZES[scale];
    const cluster = await OsdCluster.start({ osds: 3 });
    try {
      const pool = await cluster.createPool({ name: "bench", size: 3, pgNum: sizes.pgNum });
      await cluster.activeAndClean();
      const objects = new Objects(await cluster.client(), pool);
      progress("warms up");
      const data = randomBytes(createPrng(0), SMALL);
      await busy(() => objects.write(data), WARM_UP_IN_FLIGHT, sizes.compileMs);
      const measured: Measurement[] = [];
      for (const each of WRITES) {
        measured.push(...(await writes(objects, each, sizes, progress)));
      }
      for (const each of READS) {
        measured.push(...(await reads(objects, each, sizes, progress)));
      }
      return measured;
    } finally {
      await cluster.close();
    }
  },
};

/** Objects with contents that do not compress. */
class Objects {
  readonly #client: ClusterClient;
  readonly #pool: PoolId;
  #count = 0;

  constructor(client: ClusterClient, pool: PoolId) {
    this.#client = client;
    this.#pool = pool;
  }

  /** A new one each time. */
  write(data: Uint8Array): Promise<void> {
    this.#count += 1;
    return this.put(`written-${this.#count}`, data);
  }

  async put(object: string, data: Uint8Array): Promise<void> {
    const steps = [{ type: "writeFull", length: data.byteLength }] as const;
    const result = await this.#client.operate({ pool: this.#pool, object }, steps, { data });
    if (result.type === "failed") throw new Error(result.failure.detail);
  }

  async get(object: string, length: number): Promise<void> {
    const steps = [{ type: "read", offset: 0, length }] as const;
    const result = await this.#client.operate({ pool: this.#pool, object }, steps);
    if (result.type === "failed") throw new Error(result.failure.detail);
    if (result.data.byteLength !== length) throw new Error(`${object} is shorter than written`);
  }
}

async function writes(
  objects: Objects,
  { what, size, inFlight, ratioMin }: WriteCase,
  sizes: Sizes,
  progress: (step: string) => void,
): Promise<Measurement[]> {
  const data = randomBytes(createPrng(size), size);
  const turns: Turn[] = [];
  const floor = await Floor.start(size);
  try {
    for (let turn = 1; turn <= sizes.turnCount; turn++) {
      progress(`${what}, turn ${turn} of ${sizes.turnCount}`);
      const bare = await rate(() => floor.write(data), inFlight, sizes);
      const kelp = await rate(() => objects.write(data), inFlight, sizes);
      turns.push({ floor: bare, kelp });
    }
  } finally {
    await floor.stop();
  }
  const ratios = turns.map(({ floor: bare, kelp }) => kelp.perSecond / bare.perSecond);
  const p99 = turns.map(({ kelp }) => kelp.p99Ms);
  return [
    { what, ...figure(turns.map(({ kelp }) => kelp.perSecond)), unit: "/s" },
    {
      what: `${what}, bare stores`,
      ...figure(turns.map((turn) => turn.floor.perSecond)),
      unit: "/s",
    },
    { what: `${what}, of bare stores`, ...figure(ratios), unit: "x", atLeast: ratioMin },
    {
      what: `${what}, bare stores, p99`,
      ...figure(turns.map((turn) => turn.floor.p99Ms)),
      unit: "ms",
    },
    {
      what: `${what}, p99`,
      ...figure(p99),
      unit: "ms",
      ...(size === SMALL && { atMost: SMALL_P99_MS_MAX }),
    },
  ];
}

async function reads(
  objects: Objects,
  { what, size, inFlight, unit, atLeast }: ReadCase,
  sizes: Sizes,
  progress: (step: string) => void,
): Promise<Measurement[]> {
  const count = size === SMALL ? sizes.smallReadCount : LARGE_READ_COUNT;
  const data = randomBytes(createPrng(size), size);
  const names = Array.from({ length: count }, (_, index) => `read-${size}-${index}`);
  for (let from = 0; from < count; from += inFlight) {
    await Promise.all(names.slice(from, from + inFlight).map((name) => objects.put(name, data)));
  }
  let next = 0;
  const read = (): Promise<void> => {
    next = (next + 7) % count;
    return objects.get(names[next] as string, size);
  };
  const turns: Turn[] = [];
  const floor = await Floor.start(size);
  try {
    for (let turn = 1; turn <= sizes.turnCount; turn++) {
      progress(`${what}, turn ${turn} of ${sizes.turnCount}`);
      const bare = await rate(() => floor.read(), inFlight, sizes);
      turns.push({ floor: bare, kelp: await rate(read, inFlight, sizes) });
    }
  } finally {
    await floor.stop();
  }
  const amount = ({ perSecond }: Rate): number =>
    unit === "/s" ? perSecond : (perSecond * size) / 1e6;
  const ratios = turns.map(({ floor: bare, kelp }) => kelp.perSecond / bare.perSecond);
  return [
    { what, ...figure(turns.map(({ kelp }) => amount(kelp))), unit, atLeast },
    { what: `${what}, bare stores`, ...figure(turns.map((turn) => amount(turn.floor))), unit },
    { what: `${what}, of bare stores`, ...figure(ratios), unit: "x" },
  ];
}

async function rate(act: () => Promise<void>, inFlight: number, sizes: Sizes): Promise<Rate> {
  await busy(act, inFlight, sizes.warmUpMs);
  const { latencies, seconds } = await busy(act, inFlight, sizes.measuredMs);
  const summary = latencies.summary();
  return { ...summary, perSecond: summary.count / seconds };
}

async function busy(act: () => Promise<void>, inFlight: number, durationMs: number) {
  const latencies = new Latencies();
  const startMs = performance.now();
  const endMs = startMs + durationMs;
  const work = async (): Promise<void> => {
    do {
      const beganMs = performance.now();
      await act();
      latencies.add(performance.now() - beganMs);
    } while (performance.now() < endMs);
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  return { latencies, seconds: (performance.now() - startMs) / 1_000 };
}

function figure(values: readonly number[]): Pick<Measurement, "value" | "spread"> {
  return { value: median(values), spread: spread(values) };
}
