/**
 * Compares Kelp with other S3 servers, Apache ZooKeeper and crushtool (the "peers"). Peers that are
 * not installed are skipped. Each part that runs rewrites its own section of
 * docs/reference/benchmarks.md; BENCH_PARTS=s3,zookeeper,crushtool selects the parts.
 */
import { execFileSync } from "node:child_process";
import { mkdtempDisposable, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { selectCluster } from "../load/cluster-kinds.ts";
import { findNode } from "../load/local-kelp.ts";
import { isHostsProfile } from "../load/site.ts";
import { createCluster } from "../placement/cluster.ts";
import { compareWithCrushtool } from "../placement/crushtool.ts";
import type { KelpTimings, TimingSummary } from "../placement/report.ts";
import { buildMap, RULE_ID } from "../placement/topology.ts";
import { drawS3Charts, formatS3Section, PUBLISHED_SIDES } from "../s3/report.ts";
import { WORKLOADS } from "../s3/workloads.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  type Scale,
  selectCases,
} from "../support/bench.ts";
import { type Comparison, formatComparisons, toRatioMeasurement } from "../support/comparison.ts";
import { debianVersion } from "../support/debian.ts";
import { replaceSection } from "../support/markdown.ts";
import { machineLine, thisMachine } from "../support/report.ts";
import { compareWithZooKeeper } from "./paxos.ts";
import { listMissingSides, measureS3, selectWorkloads, toMeasurements } from "./s3.ts";

const { BENCH_PARTS, KELP_LONG } = process.env;
const DOCUMENT = "docs/reference/benchmarks.md";

interface Part {
  isAvailable(): boolean;
  /** Returns the peers that are not installed, each with a hint. */
  listMissing(): string[];
  run(scale: Scale, progress: Progress): Promise<Measurement[]>;
}

interface DebianPeer {
  readonly title: string;
  /** The first package determines the reported version. */
  readonly packages: readonly [string, ...string[]];
  readonly setUp: string;
  compare(scale: Scale, progress: Progress): Promise<Comparison[]>;
}

const PARTS: Readonly<Record<string, Part>> = {
  s3: {
    isAvailable: () => true,
    listMissing: () => listMissingSides(isS3Published() ? PUBLISHED_SIDES : undefined),
    async run(scale, progress) {
      if (!isS3Published()) return toMeasurements(await measureS3(scale, progress));
      await using directory = await mkdtempDisposable(join(tmpdir(), "kelp-disk-"));
      const results = await measureS3(scale, progress, PUBLISHED_SIDES, directory.path);
      if (scale === "full") {
        for (const [file, chart] of drawS3Charts(results))
          await writeFile(join(dirname(DOCUMENT), file), chart);
        const node = findNode(KELP_SCRIPT);
        const version = execFileSync(node, ["-p", "process.versions.node"], { encoding: "utf8" });
        const note = `Kelp's daemons ran on Node ${version.trim()}.`;
        await writeSection("S3", `${note}\n\n${formatS3Section(results)}`);
      }
      return toMeasurements(results);
    },
  },
  zookeeper: createDebianPart({
    title: "Apache ZooKeeper",
    packages: ["zookeeper", "libslf4j-java"],
    setUp:
      "Three servers with default settings and synced writes. Eight sessions each keep 64 requests in flight, or one\nin the latency rows. The write outage is the longest interval without an acknowledged create.",
    compare: compareWithZooKeeper,
  }),
  crushtool: createDebianPart({
    title: "crushtool",
    packages: ["ceph-base"],
    setUp:
      "One CRUSH map with 1,000 OSDs in 10 racks of 10 hosts, and three replicas on different hosts. Rates use the CPU\ntime of one thread, excluding process startup. crushtool's time includes its own bookkeeping.",
    compare: compareMappings,
  }),
};

const TOPOLOGY = {
  racks: 10,
  hosts: 10,
  osds: 10,
  weights: "equal",
  domain: "host",
  seed: 1,
} as const;
const REPLICAS = 3;
const MAPPINGS = {
  full: { mappingCount: 200_000, roundCount: 7 },
  // With fewer mappings, crushtool's startup time would dominate.
  tiny: { mappingCount: 50_000, roundCount: 1 },
} as const;

export const peersBench: Bench = {
  name: "peers",
  about: `comparison with other S3 servers, Apache ZooKeeper and crushtool; updates ${DOCUMENT}`,
  skippedParts: () => selectCases(PARTS, BENCH_PARTS).flatMap((part) => part.listMissing()),
  async run(scale, progress) {
    const available = selectCases(PARTS, BENCH_PARTS).filter((part) => part.isAvailable());
    // The smoke test runs only the last part, which is the quickest.
    const parts = scale === "full" || KELP_LONG ? available : available.slice(-1);
    const measurements: Measurement[] = [];
    for (const part of parts) measurements.push(...(await part.run(scale, progress)));
    return measurements;
  },
};

function isS3Published(): boolean {
  const selected = selectWorkloads();
  const isComplete = Object.values(WORKLOADS).every((workload) => selected.includes(workload));
  return isComplete && isHostsProfile() && selectCluster().name === "replicated";
}

function createDebianPart({ title, packages, setUp, compare }: DebianPeer): Part {
  const isAvailable = () => packages.every(debianVersion);
  return {
    isAvailable,
    listMissing: () => (isAvailable() ? [] : [`${title}; apt-get install ${packages.join(" ")}`]),
    async run(scale, progress) {
      const comparisons = await compare(scale, (step) => progress(`${title}: ${step}`));
      if (scale === "full") {
        const version = `The peer is Debian's ${packages[0]} ${debianVersion(packages[0])}.`;
        await writeSection(
          title,
          `${version}\n${setUp}\n\n${formatComparisons(title, comparisons)}`,
        );
      }
      return comparisons.map((comparison) => toRatioMeasurement(comparison, title));
    },
  };
}

async function writeSection(title: string, text: string): Promise<void> {
  const { version } = JSON.parse(await readFile("package.json", "utf8"));
  const date = new Date().toISOString().slice(0, "2000-01-01".length);
  const origin = `Measured on ${date} with Kelp ${version} on ${machineLine(thisMachine())}.`;
  const page = await readFile(DOCUMENT, "utf8");
  await writeFile(DOCUMENT, replaceSection(page, title, `${origin}\n\n${text}`));
}

async function compareMappings(scale: Scale, progress: Progress): Promise<Comparison[]> {
  const cluster = createCluster(buildMap(TOPOLOGY), { ruleId: RULE_ID, replicas: REPLICAS });
  const run = MAPPINGS[scale];
  const { peerNs, scalar, simd } = compareWithCrushtool(cluster, run, (round) =>
    progress(`round ${round + 1} of ${run.roundCount}`),
  );
  const comparison = (what: string, { ns, speedup }: KelpTimings): Comparison => {
    return { what, unit: "/s", kelp: perSecond(ns), peer: perSecond(peerNs), ratio: speedup };
  };
  return [
    comparison("mappings", scalar),
    ...(simd === undefined ? [] : [comparison("mappings, SIMD", simd)]),
  ];
}

function perSecond({ median, spread: [min, max] }: TimingSummary): TimingSummary {
  return { median: 1e9 / median, spread: [1e9 / max, 1e9 / min] };
}
