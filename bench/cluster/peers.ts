/**
 * Kelp beside what it can stand in for, each started here from its Debian package: Ceph's S3 gateway, Apache ZooKeeper, and crushtool.
 * What is not installed is left out. A whole run writes docs/benchmarks.md; one of some parts only, BENCH_PARTS=rgw,zookeeper,crushtool,
 * leaves it as it is.
 */
import { spawnSync } from "node:child_process";
import { readFile, writeFile } from "node:fs/promises";
import { compareWithCrushtool } from "../../cli/commands/bench/crushtool.ts";
import { clusterOf } from "../../cli/placement-bench/cluster.ts";
import type { OwnFigures, PeerFigure } from "../../cli/placement-bench/peer.ts";
import { buildMap, RULE_ID } from "../../cli/placement-bench/topology.ts";
import { CephCluster } from "../load/ceph-cluster.ts";
import type { Bench, Scale } from "../support/bench.ts";
import { type Comparison, timesOf } from "../support/comparison.ts";
import { thisMachine } from "../support/machine.ts";
import { compareWithZooKeeper } from "./paxos.ts";
import { type PeerSection, peersDocument } from "./peers-document.ts";
import { compareWithS3Server } from "./s3.ts";

const { BENCH_PARTS, KELP_LONG } = process.env;
const DOCUMENT = "docs/benchmarks.md";

interface Part {
  readonly name: string;
  readonly peer: string;
  /** The first one's version is the peer's. */
  readonly packages: readonly [string, ...string[]];
  readonly setUp: string;
  compare(scale: Scale, progress: (step: string) => void): Promise<Comparison[]>;
}

const PARTS: readonly Part[] = [
  {
    name: "rgw",
    peer: "Ceph RGW",
    packages: ["radosgw", "ceph-mon", "ceph-mgr", "ceph-osd"],
    setUp: `A gateway before three OSDs, each object on all of them and on the disk before it is acknowledged. 16 requests are under way at a
time, 4 of those for 4 MiB, and one listing. "CPU each" is the processor time of all daemons for one request. Ceph is as shipped, but for
what would slow it down here: no keys among its daemons, no log of requests, and \`tcp_nodelay\`.`,
    async compare(scale, progress) {
      progress("starts");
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
    setUp: `Three servers, as shipped, on the disk before they acknowledge. 8 sessions have 64 requests under way each, or one where it says
"alone". The gap is the longest time in which none of them had a create acknowledged.`,
    compare: compareWithZooKeeper,
  },
  {
    name: "crushtool",
    peer: "crushtool",
    packages: ["ceph-base"],
    setUp: `The same CRUSH map: 1,000 OSDs in 10 racks of 10 hosts, 3 replicas in different hosts. Counted is the processor time of one thread,
without the start of the program. The little that crushtool does besides mapping counts for it.`,
    compare: compareMappings,
  },
];

const SITE = { racks: 10, hosts: 10, osds: 10, weights: "equal", domain: "host", seed: 1 } as const;
const REPLICAS = 3;
const MAPPINGS = {
  full: { mappingCount: 200_000, turnCount: 7 },
  // Fewer would be lost in the start of crushtool.
  tiny: { mappingCount: 50_000, turnCount: 1 },
} as const;

export const peersBench: Bench = {
  name: "peers",
  about: `beside Ceph RGW, Apache ZooKeeper and crushtool; a whole run writes ${DOCUMENT}`,
  unavailable() {
    const parts = wantedParts();
    if (parts.some((part) => missingOf(part).length === 0)) return undefined;
    return `no peer is installed; apt-get install ${parts.flatMap(missingOf).join(" ")}`;
  },
  leavesOut: () =>
    wantedParts().flatMap((part) => {
      const missing = missingOf(part);
      return missing.length === 0 ? [] : `${part.peer}; apt-get install ${missing.join(" ")}`;
    }),
  async run(scale, progress) {
    const parts = wantedParts();
    const installed = parts.filter((part) => missingOf(part).length === 0);
    // One is enough for a test, and the last is the quickest.
    const measured = scale === "full" || KELP_LONG ? installed : installed.slice(-1);
    const sections: (Part & PeerSection)[] = [];
    for (const part of parts) {
      const comparisons = measured.includes(part)
        ? await part.compare(scale, (step) => progress(`${part.peer}: ${step}`))
        : [];
      sections.push({ ...part, version: versionOf(part.packages[0]), comparisons });
    }
    if (scale === "full" && BENCH_PARTS === undefined) {
      const { version } = JSON.parse(await readFile("package.json", "utf8"));
      const date = new Date().toISOString().slice(0, "2000-01-01".length);
      await writeFile(DOCUMENT, peersDocument({ date, version, machine: thisMachine(), sections }));
    }
    return sections.flatMap(({ name, comparisons }) =>
      comparisons.map((comparison) => timesOf(comparison, name)),
    );
  },
};

function wantedParts(): readonly Part[] {
  const names = BENCH_PARTS?.split(",");
  return names === undefined ? PARTS : PARTS.filter(({ name }) => names.includes(name));
}

function missingOf({ packages }: Part): readonly string[] {
  return packages.filter((name) => versionOf(name) === undefined);
}

/** Undefined for a package that is not installed, and where there are none of Debian's. */
function versionOf(name: string): string | undefined {
  const { stdout } = spawnSync("dpkg-query", ["--status", name], { encoding: "utf8" });
  if (!/^Status: \w+ ok installed$/m.test(stdout ?? "")) return undefined;
  return /^Version: (.+)$/m.exec(stdout)?.[1];
}

async function compareMappings(
  scale: Scale,
  progress: (step: string) => void,
): Promise<Comparison[]> {
  const cluster = clusterOf(buildMap(SITE), { ruleId: RULE_ID, replicas: REPLICAS });
  const run = MAPPINGS[scale];
  const { peerNs, scalar, simd } = compareWithCrushtool(cluster, run, (turn) =>
    progress(`turn ${turn + 1} of ${run.turnCount}`),
  );
  const comparison = (what: string, { ns, speedup }: OwnFigures): Comparison => {
    return { what, unit: "/s", kelp: perSecond(ns), peer: perSecond(peerNs), times: speedup };
  };
  return [
    comparison("mappings", scalar),
    ...(simd === undefined ? [] : [comparison("mappings, SIMD", simd)]),
  ];
}

function perSecond({ median, spread: [least, most] }: PeerFigure): PeerFigure {
  return { median: 1e9 / median, spread: [1e9 / most, 1e9 / least] };
}
