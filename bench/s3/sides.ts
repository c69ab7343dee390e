/** The systems that the S3 comparison can measure. */
import { spawnSync } from "node:child_process";
import { assertDefined } from "../../cluster/base/assert.ts";
import { KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { CephCluster } from "../load/ceph-cluster.ts";
import { ERASURE } from "../load/cluster-kinds.ts";
import { findBaselineScript } from "../load/local-kelp.ts";
import type { S3Server } from "../load/s3-cluster.ts";
import { debianVersion } from "../support/debian.ts";
import {
  startGarage,
  startJoinedBuild,
  startKelpBuild,
  startLocalBuild,
  startMinio,
  startMinioCluster,
  startSeaweed,
} from "./servers.ts";

export interface Side {
  readonly title: string;
  /** A `reference` gives weaker guarantees than a `peer`. */
  readonly kind: "kelp" | "peer" | "reference";
  /** The processes and durability settings under BENCH_PROFILE=hosts, which is the published one. */
  readonly setUp: string;
  /** Absent for sides that are part of this repository. */
  readonly program?: {
    /** Returns undefined if the program is not installed. */
    findVersion(): string | undefined;
    readonly hint: string;
  };
  start(): Promise<S3Server>;
}

const CEPH_PACKAGES = ["radosgw", "ceph-mon", "ceph-mgr", "ceph-osd"];
const MINIO = {
  findVersion: () => readOutput("minio", "--version")?.match(/RELEASE\.[\d-]+/)?.[0],
  hint: "put minio on PATH (conda-forge package minio-server)",
};

export const SIDES = {
  kelp: {
    title: "Kelp",
    kind: "kelp",
    setUp:
      "3 hosts from `kelp bootstrap` and `kelp join` with all defaults: TLS to clients and between " +
      "hosts, 3 monitors, and 7 days of history. Responds after 3 copies are synced.",
    start: () => startKelpBuild(KELP_SCRIPT),
  },
  local: {
    title: "kelp up",
    kind: "kelp",
    setUp: "A gateway, a monitor and 3 OSDs, without history. Responds after 3 copies are synced.",
    start: () => startLocalBuild(KELP_SCRIPT),
  },
  kelp4: {
    title: "Kelp 2+2",
    kind: "kelp",
    setUp:
      "4 hosts from `kelp bootstrap --erasure 2+2` and `kelp join`, with TLS and 7 days of history. " +
      "The bucket index keeps 3 copies, and **so do the 4 KiB objects**, which are stored in it.",
    start: () => startJoinedBuild(KELP_SCRIPT, ERASURE),
  },
  baseline: {
    title: "Baseline",
    kind: "kelp",
    setUp: "Another build of Kelp, with the same daemons.",
    program: { findVersion: findBaselineScript, hint: "set BENCH_BASELINE to a built checkout" },
    start: () => startKelpBuild(assertDefined(findBaselineScript(), "BENCH_BASELINE")),
  },
  rgw: {
    title: "Ceph RGW",
    kind: "peer",
    setUp:
      "A gateway, a monitor, a manager and 3 BlueStore OSDs on files. Responds after 3 copies " +
      "are synced. cephx and request logging are off, and `tcp_nodelay` is on.",
    program: {
      findVersion: () =>
        CEPH_PACKAGES.every(debianVersion) ? debianVersion("radosgw") : undefined,
      hint: `apt-get install ${CEPH_PACKAGES.join(" ")}`,
    },
    start: () => CephCluster.start((cluster) => cluster.addGateway()),
  },
  minio: {
    title: "MinIO",
    kind: "peer",
    setUp: "One process with 2+2 on 4 drives, so there is no network between them.",
    program: MINIO,
    start: startMinio,
  },
  minio4: {
    title: "MinIO cluster",
    kind: "peer",
    setUp: "4 hosts with TLS and one drive each. Default sync settings, and the slowest scanner.",
    program: MINIO,
    start: startMinioCluster,
  },
  garage: {
    title: "Garage",
    kind: "peer",
    setUp:
      "3 processes with LMDB. Stores 3 copies and responds after 2. `metadata_fsync` and " +
      "`data_fsync` are on, which is not the default. Compression is off and `TCP_NODELAY` is on.",
    program: {
      findVersion: () =>
        readOutput("cc", "--version") && readOutput("garage", "--version")?.split(" ")[1],
      hint: "put garage (conda-forge package garage) and a C compiler on PATH",
    },
    start: startGarage,
  },
  seaweedfs: {
    title: "SeaweedFS",
    kind: "reference",
    setUp:
      "A master, 3 volume servers and a filer. Stores 3 copies of the data with `-fsync`, but " +
      "only one copy of the metadata.",
    program: {
      findVersion: () => readOutput("weed", "version")?.match(/ (\d+\.\d+) /)?.[1],
      hint: "put weed on PATH (conda-forge package seaweedfs)",
    },
    start: startSeaweed,
  },
} as const satisfies Record<string, Side>;

export function isInstalled({ program }: Side): boolean {
  return program === undefined || program.findVersion() !== undefined;
}

function readOutput(program: string, ...args: string[]): string | undefined {
  const { status, stdout } = spawnSync(program, args, { encoding: "utf8" });
  return status === 0 ? stdout : undefined;
}
