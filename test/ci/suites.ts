/** Everything that .ci/run can run, with estimates in seconds on two 2 GHz cores. */
import type { Mutant } from "../campaigns/mutants/mutant.ts";
import { type Durations, estimateDuration } from "./durations.ts";

/** The function `stage_NAME` of .ci/stages.sh. */
export interface Stage {
  readonly name: string;
  readonly isGate?: boolean;
  /** How many suites one call runs in parallel. Without this, each suite needs its own call. */
  readonly workers?: number;
  /** The cost of a call besides its suites, mostly for installing packages. */
  readonly setupSeconds?: number;
  /** Whether the stage runs with KELP_LONG=1. By default, it does so only in a full run. */
  readonly isLong?: boolean;
  /** Whether only a full run or a name on the command line selects the stage. */
  readonly isOnRequest?: boolean;
}

/** The unit of planning: a test file or a part of one, a mutant, or a campaign's sample. */
export interface Suite {
  readonly name: string;
  readonly stage: Stage;
  /** Arguments for the stage's function. */
  readonly args: readonly string[];
  readonly seconds: number;
  readonly testFile?: string;
  /** Regular expression for the full names of the tests, if the suite is a part of `testFile`. */
  readonly titlePattern?: string;
  /** A change of one of these files selects the suite. */
  readonly sources?: readonly string[];
}

export interface Inventory {
  readonly testFiles: readonly string[];
  readonly mutants: readonly Mutant[];
  readonly durations: Durations;
}

/** This many shards keep each under an hour on a machine that takes twice the estimates. */
export const FULL_SHARDS = 39;

interface FileStage extends Stage {
  readonly files: RegExp;
  /** Title patterns that split a long file. The part "rest" has the tests that match none. */
  readonly parts?: Readonly<Record<string, string>>;
}

/** These run for 120 days. The part "rest" of their file is one more seed, which runs for a year. */
export const YEAR_SEEDS = Array.from({ length: 10 }, (_, index) => index + 1);

/** A test file belongs to the first stage that matches. The gate runs the files that match none. */
const FILE_STAGES: readonly FileStage[] = [
  { name: "property", files: /\.(?:prop|crash)\./, isGate: true, workers: 3 },
  { name: "critical", files: /\.critical\./, isGate: true, workers: 3, setupSeconds: 15 },
  { name: "journey", files: /\/journey\.browser\./, isGate: true },
  { name: "browser", files: /\.browser\./, workers: 1, setupSeconds: 15 },
  // The files of these six stages skip all their tests without KELP_LONG.
  { name: "nova", files: /\/nova\.interop\./, isLong: true, isOnRequest: true, setupSeconds: 150 },
  {
    name: "nodes",
    files: /\/deploy\/nodes\.interop\./,
    isLong: true,
    isOnRequest: true,
    setupSeconds: 150,
  },
  {
    name: "drills",
    files:
      /\/(?:(?:doctor\/hosts|host\/off-site|osd\/churn|osd\/disks|osd\/hosts)\.cluster|host\/key-rotation\.long)\./,
    isLong: true,
    setupSeconds: 15,
  },
  {
    name: "packages",
    files: /\/(?:deploy\/deb|deploy\/packages|openstack\/baseline)\.interop\./,
    isLong: true,
    workers: 2,
    setupSeconds: 120,
  },
  {
    name: "failover",
    files: /\/(?:floating-address|spreader)\.interop\./,
    isLong: true,
    setupSeconds: 45,
  },
  {
    name: "year",
    files: /\/year\/year\.long\./,
    parts: Object.fromEntries(YEAR_SEEDS.map((seed) => [seed, `seed ${seed} lives`])),
    isLong: true,
    isOnRequest: true,
    setupSeconds: 15,
  },
  { name: "cluster", files: /\.cluster\./, workers: 3, setupSeconds: 15 },
  { name: "long", files: /\.long\./, workers: 3, setupSeconds: 15 },
  {
    name: "story",
    files: /\/story\/story\.interop\./,
    parts: { growth: "one server grows" },
    setupSeconds: 60,
  },
  {
    name: "devices",
    files: /\/story\/devices\./,
    parts: { recovery: "encrypted disks outlive", damage: "the only disk outlives" },
    isOnRequest: true,
    setupSeconds: 60,
  },
  { name: "story", files: /\/story\/.*\.interop\./, setupSeconds: 60 },
  {
    name: "upgrade",
    files: /\/upgrade\/packages\.interop\./,
    parts: { "0.2.0": "from 0.2.0" },
    isOnRequest: true,
    setupSeconds: 180,
  },
  {
    name: "benchmarks",
    files: /\/bench\/smoke\.interop\./,
    parts: { "a-b": "bench '?[a-b]", "c-f": "bench '?[c-f]", "g-r": "bench '?[g-r]" },
    setupSeconds: 90,
  },
  { name: "benchmarks", files: /\/bench\/(?:hosts|disk-model)\.interop\./, setupSeconds: 90 },
  {
    name: "zookeeper",
    files: /\/interop\/zookeeper\/.*\.interop\./,
    workers: 2,
    setupSeconds: 120,
  },
  {
    name: "cinder",
    files: /\/cinder-services\.interop\./,
    parts: { tempest: "Tempest's volume tests", "tempest-admin": "Tempest's volume.admin tests" },
    isOnRequest: true,
    setupSeconds: 240,
  },
  { name: "arm64", files: /\/arm64\.interop\./, isOnRequest: true, setupSeconds: 60 },
  { name: "cloud", files: /\/(?:openstack|deploy)\/.*\.interop\./, workers: 2, setupSeconds: 150 },
  {
    name: "locks",
    files: /\/vm\/(?:nfs-locks|iscsi-failover)\.interop\./,
    workers: 1,
    setupSeconds: 45,
  },
  { name: "vm", files: /\/vm\/.*\.interop\./, workers: 2, setupSeconds: 60 },
  { name: "applications", files: /\/applications\/.*\.interop\./, workers: 2, setupSeconds: 120 },
  { name: "java", files: /\/java\/.*\.interop\./, isOnRequest: true, setupSeconds: 180 },
  { name: "interop", files: /\.interop\./, workers: 2, setupSeconds: 90 },
];

/** Repeats these files of test/interop/openstack with a newer OpenStack release than Debian's. */
const CINDER: Stage = { name: "cinder", isOnRequest: true, workers: 2, setupSeconds: 240 };
const CINDER_FILES = ["cinder", "cinder-attach", "cinder-client"];

const SIMULATIONS: Stage = { name: "simulations", isGate: true, workers: 2 };
/** A killer must work without KELP_LONG, as it does in `npm run mutants`. */
const MUTANTS: Stage = { name: "mutants", workers: 2, setupSeconds: 40, isLong: false };

/** The `long` stage runs the seeds below `first`. The gate adds those that kill a mutant. */
const SCENARIOS = {
  cluster: { first: 13, sample: 5, full: 200, seedSeconds: 8 },
  splits: { first: 13, sample: 4, full: 100, seedSeconds: 10 },
  erasure: { first: 1, sample: 1, full: 100, seedSeconds: 25 },
  "erasure-memory": { first: 1, sample: 10, full: 1_000, seedSeconds: 2.5 },
  listings: { first: 1, sample: 8, full: 500, seedSeconds: 1 },
  capacity: { first: 15, sample: 5, full: 500, seedSeconds: 3 },
  "gateway-memory": { first: 101, sample: 2, full: 100, seedSeconds: 5 },
  "gateway-access": { first: 1, sample: 0, full: 100, seedSeconds: 5 },
  history: { first: 101, sample: 6, full: 500, seedSeconds: 1 },
  sites: { first: 101, sample: 1, full: 500, seedSeconds: 5 },
  "sites-plain": { first: 101, sample: 1, full: 200, seedSeconds: 8 },
  "volume-history": { first: 101, sample: 2, full: 100, seedSeconds: 1.5 },
  "volumes-memory": { first: 101, sample: 4, full: 100, seedSeconds: 4 },
  "fs-snapshots": { first: 1, sample: 4, full: 500, seedSeconds: 3 },
  "fs-memory": { first: 101, sample: 4, full: 100, seedSeconds: 6 },
  "fs-locks": { first: 101, sample: 2, full: 500, seedSeconds: 2 },
  backup: { first: 101, sample: 6, full: 1_000, seedSeconds: 1 },
  controllers: { first: 1, sample: 1, full: 100, seedSeconds: 3 },
};
const MAX_SEED_RANGE_SECONDS = 300;
const KILLER_SEED_SECONDS = 4;

/** Each campaign's suite name, which starts with its stage, and its arguments. */
const SAMPLED_CAMPAIGNS = {
  fuzz: "--requests 12000 --seed 1",
  damage: "--faults 12 --clusters 2",
  chaos: "--minutes 1 --seed 1",
  power: "--store-cuts 30 --cluster-cuts 2",
  soak: "--minutes 6",
};
const FULL_CAMPAIGNS = {
  fuzz: "--minutes 10",
  "damage/1": "--faults 250 --seed 1",
  "damage/2": "--faults 250 --seed 2",
  "damage/3": "--faults 250 --seed 3",
  "damage/4": "--faults 250 --seed 4",
  chaos: "--minutes 10",
  "power/store": "--store-cuts 300 --cluster-cuts 0",
  "power/erasure": "--store-cuts 0 --cluster-cuts 10 --pools erasure-coded",
  "power/replicas": "--store-cuts 0 --cluster-cuts 10 --pools replicated",
  // The default of an hour does not fit in a shard.
  soak: "--minutes 15",
  "mutants/types": "--check-types",
};

export function findFileStage(testFile: string): FileStage | undefined {
  return FILE_STAGES.find(({ files }) => files.test(testFile));
}

/** Returns all suites, starting with the gate. */
export function listSuites({ testFiles, mutants, durations }: Inventory, isFull: boolean): Suite[] {
  const createSuite = (name: string, stage: Stage, args: readonly string[]): Suite => ({
    name,
    stage,
    args,
    seconds: estimateDuration(durations, name, stage.isLong ?? isFull),
  });
  const checks = ["lint", "generated", "unit", "slow"].map((name) =>
    createSuite(name, { name, isGate: true }, []),
  );
  const files = testFiles.flatMap((testFile): Suite[] => {
    const stage = findFileStage(testFile);
    if (stage === undefined) return [];
    const suite = { ...createSuite(testFile, stage, [testFile]), testFile, sources: [testFile] };
    if (stage.parts === undefined) return [suite];
    const rest = `^(?!.*(?:${Object.values(stage.parts).join("|")}))`;
    return Object.entries({ ...stage.parts, rest }).map(([part, titlePattern]) => ({
      ...suite,
      ...createSuite(`${testFile}:${part}`, stage, [testFile, "-t", titlePattern]),
      titlePattern,
    }));
  });
  const campaigns = Object.entries(isFull ? FULL_CAMPAIGNS : SAMPLED_CAMPAIGNS).map(
    ([name, args]) => {
      const stage = { name: name.replace(/\/.*/, ""), isOnRequest: name === "soak" };
      return createSuite(name, stage, args.split(" "));
    },
  );
  const all = [
    ...checks,
    ...listSeedRanges(isFull),
    ...listKillerSeeds(mutants),
    ...files,
    ...CINDER_FILES.map((name) =>
      createSuite(`cinder/${name}`, CINDER, [`test/interop/openstack/${name}.interop.test.ts`]),
    ),
    createSuite("workflows", { name: "workflows" }, []),
    ...campaigns,
    ...mutants.map(toSuite),
  ];
  return [...all.filter(({ stage }) => stage.isGate), ...all.filter(({ stage }) => !stage.isGate)];
}

function listSeedRanges(isFull: boolean): Suite[] {
  return Object.entries(SCENARIOS).flatMap(([scenario, { first, sample, full, seedSeconds }]) => {
    const total = isFull ? full : sample;
    const size = Math.floor(MAX_SEED_RANGE_SECONDS / seedSeconds);
    return Array.from({ length: Math.ceil(total / size) }, (_, index) => {
      const seed = first + index * size;
      const count = Math.min(size, total - index * size);
      return {
        name: `simulations/${scenario}/${seed}-${seed + count - 1}`,
        stage: SIMULATIONS,
        args: [`--scenario ${scenario} --seed ${seed} --seeds ${count}`],
        seconds: count * seedSeconds,
      };
    });
  });
}

/** Returns a suite for each distinct seed that kills a mutant. */
function listKillerSeeds(mutants: readonly Mutant[]): Suite[] {
  const suites = new Map<string, Suite>();
  for (const { killedBy } of mutants) {
    if ("test" in killedBy) continue;
    const { scenario, seed } = killedBy;
    const name = `simulations/${scenario}/${seed}`;
    const args = [`--scenario ${scenario} --seed ${seed}`];
    suites.set(name, { name, stage: SIMULATIONS, args, seconds: KILLER_SEED_SECONDS });
  }
  return [...suites.values()];
}

function toSuite({ name, file, killedBy }: Mutant): Suite {
  const suite = { name: `mutants/${name}`, stage: MUTANTS, args: [name] };
  if ("scenario" in killedBy) return { ...suite, seconds: 30, sources: [file] };
  const seconds = /\.(?:critical|cluster|interop)\./.test(killedBy.test) ? 40 : 6;
  return { ...suite, seconds, sources: [file, killedBy.test] };
}

/** Returns the suites that `names` select: "gate", a stage, or the start of a suite's name. */
export function selectSuites(
  suites: readonly Suite[],
  names: readonly string[],
  isFull = false,
): Suite[] {
  if (names.length === 0) return suites.filter(({ stage }) => isFull || !stage.isOnRequest);
  const matches = ({ name, stage }: Suite, wanted: string) =>
    wanted === "gate" ? stage.isGate : stage.name === wanted || name.startsWith(wanted);
  const unknown = names.find((name) => !suites.some((suite) => matches(suite, name)));
  if (unknown !== undefined) {
    const stages = [...new Set(suites.map(({ stage }) => stage.name))].join(", ");
    throw new Error(
      `no suite matches "${unknown}"; use a path in test/, gate or any of: ${stages}`,
    );
  }
  return suites.filter((suite) => names.some((name) => matches(suite, name)));
}
