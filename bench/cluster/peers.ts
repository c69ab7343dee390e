/**
 * Compares Kelp with Ceph RGW, Apache ZooKeeper and crushtool (the "peers"), started from their
 * Debian packages. Peers that are not installed are skipped. A full run rewrites
 * docs/reference/benchmarks.md; a run limited by BENCH_PARTS=rgw,zookeeper,crushtool only prints.
 */
import { spawnSync } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { compareWithCrushtool } from "../../cli/commands/bench/crushtool.ts";
import { createCluster } from "../../cli/placement-bench/cluster.ts";
import type { KelpTimings, TimingSummary } from "../../cli/placement-bench/report.ts";
import { buildMap, RULE_ID } from "../../cli/placement-bench/topology.ts";
import { CephCluster } from "../load/ceph-cluster.ts";
import type { Bench, Progress, Scale } from "../support/bench.ts";
import { type Comparison, toRatioMeasurement } from "../support/comparison.ts";
import { thisMachine } from "../support/report.ts";
import { compareWithZooKeeper } from "./paxos.ts";
import { type PeerSection, peersDocument } from "./peers-document.ts";
import { compareWithS3Server } from "./s3.ts";

const { BENCH_PARTS, KELP_LONG } = process.env;
const DOCUMENT = "docs/reference/benchmarks.md";

interface PeerBench {
  readonly name: string;
  readonly peer: string;
  /** The first package determines the reported version. */
  readonly packages: readonly [string, ...string[]];
  readonly setUp: string;
  compare(scale: Scale, progress: Progress): Promise<Comparison[]>;
}

const PEER_BENCHES: readonly PeerBench[] = [
  {
    name: "rgw",
    peer: "Ceph RGW",
    packages: ["radosgw", "ceph-mon", "ceph-mgr", "ceph-osd"],
    setUp:
      "One gateway and three OSDs with three replicas and synced writes. Concurrency is 16, except 4 for 4 MiB objects\nand 1 for listings. CPU per request is summed over all daemons. Ceph runs with its defaults, except that cephx\nand request logging are off and `tcp_nodelay` is on.",
    async compare(scale, progress) {
      progress("starting");
      const ceph = await CephCluster.start();
      try {
        return await compareWithS3Server(ceph, scale, progress);
      } finally {
        await ceph.close();
      }
    },
  },
  {
    name: "zookeeper",
    peer: "Apache ZooKeeper",
    packages: ["zookeeper", "libslf4j-java"],
    setUp:
      "Three servers with default settings and synced writes. Eight sessions each keep 64 requests in flight, or one\nin the latency rows. The write outage is the longest interval without an acknowledged create.",
    compare: compareWithZooKeeper,
  },
  {
    name: "crushtool",
    peer: "crushtool",
    packages: ["ceph-base"],
    setUp:
      "One CRUSH map with 1,000 OSDs in 10 racks of 10 hosts, and three replicas on different hosts. Rates use the CPU\ntime of one thread, excluding process startup. crushtool's time includes its own bookkeeping.",
    compare: compareMappings,
  },
];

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
  about: `comparison with Ceph RGW, Apache ZooKeeper and crushtool; rewrites ${DOCUMENT}`,
  unavailable() {
    const peerBenches = selectedPeers();
    if (peerBenches.some((peerBench) => findMissingPackages(peerBench).length === 0))
      return undefined;
    return `no peer is installed; apt-get install ${peerBenches.flatMap(findMissingPackages).join(" ")}`;
  },
  skippedParts: () =>
    selectedPeers().flatMap((peerBench) => {
      const missing = findMissingPackages(peerBench);
      return missing.length === 0 ? [] : `${peerBench.peer}; apt-get install ${missing.join(" ")}`;
    }),
  async run(scale, progress) {
    const peerBenches = selectedPeers();
    const installed = peerBenches.filter(
      (peerBench) => findMissingPackages(peerBench).length === 0,
    );
    // The smoke test runs only the last peer, which is the quickest.
    const measured = scale === "full" || KELP_LONG ? installed : installed.slice(-1);
    const sections: (PeerBench & PeerSection)[] = [];
    for (const peerBench of peerBenches) {
      const comparisons = measured.includes(peerBench)
        ? await peerBench.compare(scale, (step) => progress(`${peerBench.peer}: ${step}`))
        : [];
      sections.push({ ...peerBench, version: versionOf(peerBench.packages[0]), comparisons });
    }
    if (scale === "full" && BENCH_PARTS === undefined) {
      const { version } = JSON.parse(await readFile("package.json", "utf8"));
      const date = new Date().toISOString().slice(0, "2000-01-01".length);
      await writeFile(DOCUMENT, peersDocument({ date, version, machine: thisMachine(), sections }));
    }
    return sections.flatMap(({ name, comparisons }) =>
      comparisons.map((comparison) => toRatioMeasurement(comparison, name)),
    );
  },
};

function selectedPeers(): readonly PeerBench[] {
  const names = BENCH_PARTS?.split(",");
  return names === undefined
    ? PEER_BENCHES
    : PEER_BENCHES.filter(({ name }) => names.includes(name));
}

function findMissingPackages({ packages }: PeerBench): readonly string[] {
  return packages.filter((name) => versionOf(name) === undefined);
}

/** Returns undefined if the package is not installed or the system has no dpkg. */
function versionOf(name: string): string | undefined {
  const { stdout } = spawnSync("dpkg-query", ["--status", name], { encoding: "utf8" });
  if (!/^Status: \w+ ok installed$/m.test(stdout ?? "")) return undefined;
  return /^Version: (.+)$/m.exec(stdout)?.[1];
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
