/** How rates, amplification, memory and restart time change as a store fills and is overwritten. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { assertDefined } from "../../cluster/base/assert.ts";
import { isInstalled, SIDES } from "../s3/sides.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  selectCases,
} from "../support/bench.ts";
import { drawAgingChart } from "./chart.ts";
import { canEvictPageCache, type Plan, recordHistory, type Step, sum } from "./history.ts";
import { SYSTEMS, type SystemKind } from "./systems.ts";

const { BENCH_PARTS, BENCH_SIDES, BENCH_FRACTION = "1", BENCH_CHARTS = "aging" } = process.env;
const KIB = 2 ** 10;
const GIB = 2 ** 30;

type Target = Pick<Measurement, "atLeast" | "atMost">;
type FigureName = keyof ReturnType<typeof computeFigures>;

interface Case {
  readonly name: string;
  readonly objectBytes: number;
  readonly totalBytes: number;
  readonly concurrency: number;
  /** The amount to overwrite, as a multiple of `totalBytes`. */
  readonly overwrites?: number;
  readonly isRedundant?: boolean;
  readonly targets: Partial<Record<FigureName, Target>>;
}

const COMMON_TARGETS: Case["targets"] = {
  "store memory": { atMost: 400 },
  "gateway memory": { atMost: 300 },
  "restart when full": { atMost: 10 },
};

const CASES: readonly Case[] = [
  {
    name: "1m",
    objectBytes: 1024 * KIB,
    totalBytes: 20 * GIB,
    concurrency: 4,
    overwrites: 2,
    targets: {
      "PUT, last step to first": { atLeast: 0.9 },
      "slowest overwrite pass to first step": { atLeast: 0.5 },
      "slowest PUT": { atMost: 2 },
      "peak space in overwrites": { atMost: 1.6 },
    },
  },
  {
    name: "60k",
    objectBytes: 60 * KIB,
    totalBytes: 10 * GIB,
    concurrency: 16,
    targets: {
      "disk writes in the fill": { atMost: 2.6 },
      "space when full": { atMost: 1.15 },
    },
  },
  {
    name: "4k",
    objectBytes: 4 * KIB,
    totalBytes: 3_000_000 * 4 * KIB,
    concurrency: 64,
    targets: {
      "PUT, last step to first": { atLeast: 0.7 },
      "GET, last step to first": { atLeast: 0.8 },
      "cold GET, last step to first": { atLeast: 0.8 },
    },
  },
  {
    name: "64k-redundant",
    objectBytes: 64 * KIB,
    totalBytes: 3 * GIB,
    concurrency: 16,
    isRedundant: true,
    targets: {
      "PUT to MinIO": { atLeast: 1 },
      "GET to MinIO": { atLeast: 1 },
      "cold GET to MinIO": { atLeast: 1 },
    },
  },
];

export const agingBench: Bench = {
  name: "aging",
  about: "rates, amplification, memory and restart time against the amount stored, beside MinIO",
  skippedParts: () => [
    ...(isInstalled(SIDES.minio) ? [] : [`MinIO: ${SIDES.minio.program.hint}`]),
    ...(canEvictPageCache() ? [] : ["reads with a cold page cache: apt-get install vmtouch"]),
  ],
  async run(scale, progress) {
    if (!(Number(BENCH_FRACTION) > 0)) {
      throw new Error(`BENCH_FRACTION must be a positive number, got "${BENCH_FRACTION}"`);
    }
    const cases = Object.fromEntries(CASES.map((each) => [each.name, each]));
    const measurements: Measurement[] = [];
    for (const each of selectCases(cases, scale === "tiny" ? "1m" : BENCH_PARTS)) {
      measurements.push(...(await measureCase(each, scale, progress)));
    }
    return measurements;
  },
};

/** Runs one system at a time, so that the disk needs room for only one. */
async function measureCase(each: Case, scale: Scale, progress: Progress): Promise<Measurement[]> {
  const plan = planCase(each, scale);
  const selected = selectCases<SystemKind>(SYSTEMS, BENCH_SIDES, "BENCH_SIDES");
  const kinds = selected.filter(({ side }) => isInstalled(side));
  const histories = new Map<string, Step[]>();
  for (const { side, create } of kinds) {
    const system = await create(each.isRedundant ?? false);
    const report: Progress = (step) => progress(`${each.name}, ${side.title}: ${step}`);
    const steps = await recordHistory(system, plan, report).finally(() => system.close());
    histories.set(side.title, steps);
    if (scale === "full") await saveHistories(each, histories);
  }
  return kinds.flatMap(({ side }) => {
    const isKelp = side.kind === "kelp";
    const steps = assertDefined(histories.get(side.title), "the history");
    const minio = isKelp ? histories.get(SIDES.minio.title) : undefined;
    const targets = isKelp ? { ...COMMON_TARGETS, ...each.targets } : {};
    return Object.entries(computeFigures(plan, steps, minio))
      .filter(([, [value]]) => Number.isFinite(value) && value > 0)
      .map(([name, [value, unit]]) => {
        const what = `${each.name}, ${side.title}: ${name}`;
        return { what, value, unit, ...targets[name as FigureName] };
      });
  });
}

function planCase({ objectBytes, totalBytes, concurrency, overwrites = 0 }: Case, scale: Scale) {
  const fillSteps = scale === "full" ? 10 : 1;
  const objectCount = scale === "full" ? (totalBytes * Number(BENCH_FRACTION)) / objectBytes : 8;
  const objectsPerStep = Math.ceil(objectCount / fillSteps);
  const overwriteSteps = overwrites * fillSteps;
  return { objectBytes, objectsPerStep, fillSteps, overwriteSteps, concurrency };
}

async function saveHistories({ name, objectBytes }: Case, histories: Map<string, Step[]>) {
  const path = join(BENCH_CHARTS, `aging-${name}`);
  await mkdir(BENCH_CHARTS, { recursive: true });
  await writeFile(`${path}.svg`, drawAgingChart(`Objects of ${objectBytes / KIB} KiB`, histories));
  await writeFile(`${path}.json`, JSON.stringify(Object.fromEntries(histories), undefined, 2));
}

/** A figure that does not apply to the case or the system is zero or not finite. */
function computeFigures({ fillSteps }: Plan, steps: readonly Step[], minio?: readonly Step[]) {
  const fill = steps.slice(0, fillSteps);
  const overwrites = steps.slice(fillSteps);
  const [first, full, minioFull] = [fill[0], fill.at(-1), minio?.[fillSteps - 1]];
  const rate = (load: "put" | "get" | "coldGet", step = full) => Number(step?.[load]?.perSecond);
  const ratio = (load: "put" | "get" | "coldGet", other: Step | undefined) =>
    [rate(load) / Number(other?.[load]?.perSecond), "x"] as const;
  const passRates = Array.from({ length: overwrites.length / fillSteps }, (_, pass) => {
    const passSteps = overwrites.slice(pass * fillSteps, (pass + 1) * fillSteps);
    return fillSteps / sum(passSteps.map(({ put }) => 1 / put.perSecond));
  });
  const peak = (all: readonly Step[], select: (step: Step) => number) =>
    Math.max(...all.map(select));
  const meanWrites = (all: readonly Step[]) =>
    [sum(all.map((step) => step.writeAmplification)) / all.length, "x"] as const;
  return {
    "PUT when full": [rate("put"), "/s"],
    "PUT, last step to first": ratio("put", first),
    "PUT to MinIO": ratio("put", minioFull),
    "GET when full": [rate("get"), "/s"],
    "GET, last step to first": ratio("get", first),
    "GET to MinIO": ratio("get", minioFull),
    "cold GET when full": [rate("coldGet"), "/s"],
    "cold GET, last step to first": ratio("coldGet", first),
    "cold GET to MinIO": ratio("coldGet", minioFull),
    "slowest overwrite pass to first step": [Math.min(...passRates) / rate("put", first), "x"],
    "slowest PUT": [peak(steps, ({ put }) => put.maxMs / 1_000), "s"],
    "disk writes in the fill": meanWrites(fill),
    "disk writes in overwrites": meanWrites(overwrites),
    "space when full": [Number(full?.spaceAmplification), "x"],
    "peak space in overwrites": [peak(overwrites, (step) => step.spaceAmplification), "x"],
    "store memory": [peak(steps, (step) => step.storeMiB), "MiB"],
    "gateway memory": [peak(steps, (step) => step.gatewayMiB), "MiB"],
    "restart when full": [Number(full?.restartSeconds), "s"],
  } as const;
}
