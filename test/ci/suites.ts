/** Everything that .ci/run can run, with estimates in seconds on two 2 GHz cores. */
import type { Mutant } from "../campaigns/mutants/mutant.ts";
import { estimateDuration } from "./durations.ts";
import type { Inventory } from "./inventory.ts";

/** The function `stage_NAME` of .ci/stages.sh. */
export interface Stage {
  readonly name: string;
  /** The smallest run that includes the stage. A release run includes the CI run. */
  readonly run: "ci" | "release" | "by name";
  /** How many suites one call runs in parallel. Without this, each suite needs its own call. */
  readonly workers?: number;
  /** The cost of a call besides its suites, mostly for installing packages. */
  readonly setupSeconds?: number;
  /** Whether the stage runs with KELP_LONG=1. By default, it does so only in a full run. */
  readonly isLong?: boolean;
}

/** A test file, a range of seeds, a mutant or a campaign. */
export interface Suite {
  readonly name: string;
  readonly stage: Stage;
  /** Arguments for the stage's function. */
  readonly args: readonly string[];
  readonly seconds: number;
  readonly testFile?: string;
}

const LINT: Stage = { name: "lint", run: "ci" };
const UNIT: Stage = { name: "unit", run: "ci" };
const SLOW: Stage = { name: "slow", run: "ci", workers: 3 };
const SIMULATIONS: Stage = { name: "simulations", run: "ci", workers: 2 };
const YEAR: Stage = { name: "year", run: "by name", workers: 2 };
const LONG: Stage = { name: "long", run: "release", workers: 3, setupSeconds: 15 };
const WORKFLOWS: Stage = { name: "workflows", run: "release" };
/** A killer must work without KELP_LONG, as it does in `npm run mutants`. */
const MUTANTS: Stage = {
  name: "mutants",
  run: "release",
  workers: 2,
  setupSeconds: 40,
  isLong: false,
};
const CINDER: Stage = { name: "cinder", run: "by name", workers: 2, setupSeconds: 240 };
/** The stage `cinder` repeats these files with a newer OpenStack release than Debian's. */
const CINDER_FILES = ["cinder", "cinder-attach", "cinder-client"];

/** A file that is in neither list of file-lists.ts belongs to the first stage that matches. */
const FILE_STAGES: readonly (readonly [RegExp, Stage])[] = [
  // The files of these five stages skip all their tests without KELP_LONG.
  [/\/nova\.interop\./, { name: "nova", run: "by name", isLong: true, setupSeconds: 150 }],
  [/\/nodes\.interop\./, { name: "nodes", run: "by name", isLong: true, setupSeconds: 150 }],
  [
    /\/(?:doctor\/hosts|host\/(?:off-site|key-rotation)|osd\/(?:churn|disks|hosts))\.process\./,
    { name: "drills", run: "release", isLong: true, setupSeconds: 15 },
  ],
  [
    /\/(?:deploy\/deb|deploy\/packages|openstack\/baseline)\.interop\./,
    { name: "packages", run: "release", isLong: true, workers: 2, setupSeconds: 120 },
  ],
  [
    /\/(?:floating-address|spreader)\.interop\./,
    { name: "failover", run: "release", isLong: true, setupSeconds: 45 },
  ],

  [/^test\/smoke\.process\./, UNIT],
  [/\.process\./, { name: "process", run: "ci", workers: 3, setupSeconds: 15 }],
  [/\/(?:journey|playground\/page)\.browser\./, { name: "journey", run: "ci" }],
  [
    /\/(?:s3\/clients|zookeeper\/kazoo|csi\/disk)\.interop\./,
    { name: "clients", run: "ci", workers: 2, setupSeconds: 60 },
  ],

  [/\/site\.browser\./, { name: "site", run: "by name", setupSeconds: 15 }],
  [/\.browser\./, { name: "browser", run: "release", workers: 1, setupSeconds: 15 }],
  [/\/story\/devices\./, { name: "devices", run: "by name", setupSeconds: 60 }],
  [/\/story\/ansible\./, { name: "ansible", run: "by name", setupSeconds: 90 }],
  [/\/story\/growth\./, { name: "growth", run: "by name", setupSeconds: 60 }],
  [/\/story\/manual\./, { name: "manual", run: "by name", setupSeconds: 60 }],
  [/\/story\/.*\.interop\./, { name: "story", run: "release", setupSeconds: 60 }],
  [/\/upgrade\/packages\.interop\./, { name: "upgrade", run: "release", setupSeconds: 180 }],
  [
    /^test\/bench\/(?:smoke|hosts|disk-model)\.interop\./,
    { name: "benchmarks", run: "release", workers: 1, setupSeconds: 90 },
  ],
  [
    /\/interop\/zookeeper\/.*\.interop\./,
    { name: "zookeeper", run: "release", workers: 2, setupSeconds: 120 },
  ],
  [/\/minio-go\.interop\./, { name: "miniogo", run: "by name", setupSeconds: 90 }],
  [/\/cinder-services\.interop\./, CINDER],
  [/\/arm64\.interop\./, { name: "arm64", run: "by name", setupSeconds: 60 }],
  [
    /\/(?:openstack|deploy)\/.*\.interop\./,
    { name: "cloud", run: "release", workers: 2, setupSeconds: 150 },
  ],
  [
    /\/vm\/(?:nfs-locks|iscsi-failover)\.interop\./,
    { name: "locks", run: "release", workers: 1, setupSeconds: 45 },
  ],
  [/\/vm\/.*\.interop\./, { name: "vm", run: "release", workers: 2, setupSeconds: 60 }],
  [
    /\/applications\/.*\.interop\./,
    { name: "applications", run: "release", workers: 2, setupSeconds: 120 },
  ],
  [/\/java\/zookeeper-suite\./, { name: "zktests", run: "by name", setupSeconds: 90 }],
  [/\/java\/curator-suite\./, { name: "curator", run: "by name", setupSeconds: 90 }],
  [/\/java\/kafka\./, { name: "kafka", run: "by name", setupSeconds: 90 }],
  [/\/java\/.*\.interop\./, { name: "java", run: "release", workers: 1, setupSeconds: 180 }],
  [/\/explore\.interop\./, { name: "explore", run: "release", setupSeconds: 180 }],
  [/\/previous-backup\.interop\./, { name: "readers", run: "release", setupSeconds: 30 }],
  [/\.interop\./, { name: "interop", run: "release", workers: 2, setupSeconds: 90 }],
];

/** A run takes the cheap checks first. The other stages follow in the order of their files. */
const CI_ORDER = ["lint", "unit", "slow", "simulations", "process", "journey", "clients"];

/** The test files in test/sim run the seeds below `first`. */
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
  "fs-writes": { first: 101, sample: 6, full: 500, seedSeconds: 1 },
  "fs-writes-cluster": { first: 1, sample: 0, full: 50, seedSeconds: 10 },
  "fs-erasure": { first: 1, sample: 1, full: 100, seedSeconds: 8 },
  "fs-erasure-memory": { first: 7, sample: 0, full: 500, seedSeconds: 1 },
  backup: { first: 101, sample: 6, full: 1_000, seedSeconds: 1 },
  plans: { first: 1, sample: 1, full: 300, seedSeconds: 20 },
  controllers: { first: 1, sample: 1, full: 100, seedSeconds: 3 },
};
const MAX_SEED_RANGE_SECONDS = 300;
const KILLER_SEED_SECONDS = 4;
/** The events of the year that kill mutants take longer. */
const YEAR_EVENT_SECONDS = 30;
const YEAR_SEEDS = 20;
const SECONDS_PER_DAY = 3;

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
  "damage/erasure": "--faults 60 --erasure",
  chaos: "--minutes 10",
  "power/store": "--store-cuts 300 --cluster-cuts 0",
  "power/erasure": "--store-cuts 0 --cluster-cuts 10 --pools erasure-coded",
  "power/replicas": "--store-cuts 0 --cluster-cuts 10 --pools replicated",
  soak: "--minutes 60",
  "mutants/types": "--check-types",
};

export function findFileStage(testFile: string, { slowFiles, longFiles }: Inventory): Stage {
  if (longFiles.includes(testFile)) return LONG;
  if (slowFiles.includes(testFile)) return SLOW;
  return FILE_STAGES.find(([pattern]) => pattern.test(testFile))?.[1] ?? UNIT;
}

/** Returns all suites, starting with those of the CI run. */
export function listSuites(inventory: Inventory, isFull: boolean): Suite[] {
  const { testFiles, mutants, durations } = inventory;
  const createSuite = (name: string, stage: Stage, args: readonly string[] = []): Suite => ({
    name,
    stage,
    args,
    seconds: estimateDuration(durations, name, stage.isLong ?? isFull),
  });
  const files = testFiles
    .map((path) => ({
      ...createSuite(path, findFileStage(path, inventory), [path]),
      testFile: path,
    }))
    // The stage `unit` is one suite, because it must run the README's command as it is.
    .filter(({ stage }) => stage !== UNIT);
  const campaigns = Object.entries(isFull ? FULL_CAMPAIGNS : SAMPLED_CAMPAIGNS).map(
    ([name, args]) =>
      createSuite(name, { name: name.replace(/\/.*/, ""), run: "release" }, args.split(" ")),
  );
  const all = [
    ...[LINT, UNIT, WORKFLOWS].map((stage) => createSuite(stage.name, stage)),
    ...listSeedRanges(isFull),
    ...listKillerSeeds(mutants),
    ...listYears(),
    ...files,
    ...CINDER_FILES.map((name) =>
      createSuite(`cinder/${name}`, CINDER, [`test/interop/openstack/${name}.interop.test.ts`]),
    ),
    ...campaigns,
    ...mutants.map(toSuite),
  ];
  return [
    ...CI_ORDER.flatMap((name) => all.filter(({ stage }) => stage.name === name)),
    ...all.filter(({ stage }) => !CI_ORDER.includes(stage.name)),
  ];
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
    const seconds = /^(year|plan)-/.test(scenario) ? YEAR_EVENT_SECONDS : KILLER_SEED_SECONDS;
    suites.set(name, { name, stage: SIMULATIONS, args, seconds });
  }
  return [...suites.values()];
}

function listYears(): Suite[] {
  const createSuite = (scenario: string, seed: number, days: number): Suite => ({
    name: `year/${seed}`,
    stage: YEAR,
    args: [`--scenario ${scenario} --seed ${seed}`],
    seconds: days * SECONDS_PER_DAY,
  });
  const seeds = Array.from({ length: YEAR_SEEDS }, (_, index) => index + 1);
  return [
    createSuite("year-365", YEAR_SEEDS + 1, 365),
    ...seeds.map((seed) => createSuite("year", seed, 120)),
  ];
}

function toSuite({ name, killedBy }: Mutant): Suite {
  const isSlow = "scenario" in killedBy || /\.(?:process|interop)\./.test(killedBy.test);
  return { name: `mutants/${name}`, stage: MUTANTS, args: [name], seconds: isSlow ? 30 : 6 };
}

/**
 * Returns the suites that `names` select: "release", a stage, or the start of a suite's name.
 * Without names, returns those of the CI run.
 */
export function selectSuites(suites: readonly Suite[], names: readonly string[]): Suite[] {
  if (names.length === 0) return suites.filter(({ stage }) => stage.run === "ci");
  const matches = ({ name, stage }: Suite, wanted: string) =>
    wanted === "release"
      ? stage.run !== "by name"
      : stage.name === wanted || name.startsWith(wanted);
  const unknown = names.find((name) => !suites.some((suite) => matches(suite, name)));
  if (unknown !== undefined) {
    const stages = [...new Set(suites.map(({ stage }) => stage.name))].join(", ");
    throw new Error(
      `no suite matches "${unknown}"; use a path in test/, release or any of: ${stages}`,
    );
  }
  return suites.filter((suite) => names.some((name) => matches(suite, name)));
}
