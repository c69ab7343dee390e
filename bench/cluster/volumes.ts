/**
 * Measures volumes through NBD with fio at queue depth 16.
 *
 * The parts `write`, `read` and `random` compare Kelp with its baseline and with Ceph RBD behind
 * qemu-nbd, in alternating rounds. `snapshots` measures snapshots, clones and trim.
 */
import { setTimeout as delay } from "node:timers/promises";
import { CephCluster } from "../load/ceph-cluster.ts";
import {
  measureTurn,
  type ProfileComparison,
  SEQUENTIAL_WRITE_TARGETS,
  selectTargets,
  startKelp,
  type Titled,
  withJoinedSides,
  withSides,
} from "../load/ceph-comparison.ts";
import { type FioExport, type FioJob, runFio } from "../load/fio.ts";
import { type JoinedKelp, waitUntilHealthy } from "../load/joined-kelp.ts";
import { withLocalKelp } from "../load/local-kelp.ts";
import { processesWith, residentMiB, sampleDuring } from "../load/processes.ts";
import { isHostsProfile } from "../load/site.ts";
import { compareSides, orderTurns, ratesOf, ratioOf, settle, type Turn } from "../load/turns.ts";
import { LARGE, SMALL } from "../s3/workloads.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  selectCases,
  summarize,
} from "../support/bench.ts";
import { debianVersion } from "../support/debian.ts";

const MIB = 1 << 20;
const CEPH_PACKAGES = ["ceph-mon", "ceph-mgr", "ceph-osd", "qemu-utils", "qemu-block-extra"];
const MAX_SERVER_MIB = 300;
const MIN_SNAPSHOT_READ_RATIO = 0.8;
const MAX_SNAPSHOT_MS = 1_000;
const MAX_PERCENT_OF_PEAK = 10;
const POLL_MS = 500;

const { BENCH_MIB = 1_000, BENCH_SECONDS = 3 } = process.env;
const SIZES = {
  full: {
    mib: Number(BENCH_MIB),
    rounds: 5,
    seconds: Number(BENCH_SECONDS),
    warmUpCounts: { small: SMALL.warmUpCount, large: LARGE.warmUpCount },
    snapshots: 20,
    maxWaitMs: 120_000,
    usesCeph: true,
  },
  tiny: {
    mib: 8,
    rounds: 1,
    seconds: 0.2,
    warmUpCounts: { small: 16, large: 1 },
    snapshots: 1,
    maxWaitMs: 0,
    usesCeph: false,
  },
};
type Sizes = typeof SIZES.full;

type Workload = ProfileComparison & Pick<FioJob, "mode" | "blockSize">;

const RANDOM_READ: Workload = {
  title: "4 KiB random read",
  mode: "randread",
  blockSize: 4_096,
  targets: { Ceph: 1.2 },
  hostsTarget: 1.3,
};

const PARTS: Record<string, readonly Workload[]> = {
  read: [{ title: "1 MiB read", mode: "read", blockSize: MIB, targets: { Ceph: 1 } }],
  write: [
    { title: "1 MiB overwrite", mode: "write", blockSize: MIB, targets: SEQUENTIAL_WRITE_TARGETS },
  ],
  random: [
    RANDOM_READ,
    { title: "4 KiB random write", mode: "randwrite", blockSize: 4_096, targets: { Ceph: 1.2 } },
  ],
  "random-read": [RANDOM_READ],
};

interface Server extends FioExport {
  readonly pids: readonly number[];
}

const hasCeph = () => CEPH_PACKAGES.every(debianVersion);

export const volumesBench: Bench = {
  name: "volumes",
  about: "volumes over NBD, relative to Ceph RBD; snapshots, clones and trim",
  unavailable: () => (debianVersion("fio") ? undefined : "apt-get install fio"),
  skippedParts: () => (hasCeph() ? [] : [`Ceph RBD: apt-get install ${CEPH_PACKAGES.join(" ")}`]),
  async run(scale, progress) {
    const measurements: Measurement[] = [];
    const localParts = isHostsProfile() ? {} : { snapshots: [] };
    const { BENCH_PARTS = ["read", "write", "random", ...Object.keys(localParts)].join() } =
      process.env;
    const workloads = selectCases<readonly Workload[]>(
      { ...PARTS, ...localParts },
      BENCH_PARTS,
    ).flat();
    if (workloads.length > 0)
      measurements.push(...(await compareWithRbd(workloads, SIZES[scale], progress)));
    if (BENCH_PARTS.includes("snapshots"))
      measurements.push(...(await measureSnapshots(SIZES[scale], progress)));
    return measurements;
  },
};

function compareWithRbd(workloads: readonly Workload[], sizes: Sizes, progress: Progress) {
  progress("starting the clusters");
  // The warm-up has its own range at the end, so that the rest is still unwritten afterwards.
  const mib = sizes.mib + sizes.warmUpCounts.large;
  const run = (servers: readonly Titled<Server>[]) =>
    runWorkloads(servers, workloads, sizes, progress);
  if (isHostsProfile()) return withJoinedSides((kelp) => createJoinedVolume(kelp, mib), run);
  const startCeph = () => CephCluster.start((cluster) => cluster.addImage(mib));
  return withSides(
    async (kelp, { nbd }): Promise<Server> => {
      await kelp.run("volume", "create", "bench", `--size=${mib}M`);
      return { uri: `${nbd}/bench`, pids: processesWith(kelp.directory) };
    },
    sizes.usesCeph && hasCeph() ? startCeph : undefined,
    run,
  );
}

async function createJoinedVolume({ site, first, info }: JoinedKelp, mib: number): Promise<Server> {
  await first.run(`kelp volume create bench --size=${mib}M`);
  await first.run("mkdir /mnt/.pki; kelp nbd credential fio --out /mnt/.pki/libnbd");
  await first.run("kelp volume grant bench fio");
  await waitUntilHealthy(first);
  const home = first.pathOf("mnt");
  return { uri: `${info.nbd}/bench`, home, verifiesData: true, pids: site.listPids() };
}

async function runWorkloads(
  servers: readonly Titled<Server>[],
  workloads: readonly Workload[],
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const slice = Math.floor(sizes.mib / sizes.rounds) * MIB;
  const size = slice * sizes.rounds;
  const measurements: Measurement[] = [];
  const measure = async (comparison: ProfileComparison, jobOf: (round: number) => FioJob) => {
    const report: Progress = (step) => progress(`${comparison.title}, ${step}`);
    const rounds = await alternate(servers, jobOf, sizes, report);
    measurements.push(...compareSides(selectTargets(comparison), rounds));
  };
  const nbdPids = processesWith("nbd\0run").filter((pid) =>
    servers.some(({ title, pids }) => title === "Kelp" && pids.includes(pid)),
  );
  const memory = await sampleDuring(
    () => Math.max(...nbdPids.map(residentMiB)),
    async () => {
      progress("warming up");
      const hasReads = workloads.some(({ mode }) => mode !== "write");
      for (const server of servers) {
        await warmUp(server, "write", size, sizes);
        if (hasReads) await warmUp(server, "read", size, sizes);
      }
      const fill = { mode: "write", blockSize: MIB, size: slice } as const;
      const firstWrite = { title: "1 MiB first write", targets: SEQUENTIAL_WRITE_TARGETS };
      await measure(firstWrite, (round) => ({ ...fill, offset: round * slice }));
      for (const workload of workloads)
        await measure(workload, () => ({ ...workload, size, seconds: sizes.seconds }));
    },
  );
  return [
    ...measurements,
    {
      what: "block server, peak memory",
      value: Math.max(...memory),
      unit: "MiB",
      atMost: MAX_SERVER_MIB,
    },
  ];
}

async function warmUp(server: Server, mode: "read" | "write", offset: number, sizes: Sizes) {
  const { small, large } = sizes.warmUpCounts;
  await runFio(server, { mode: `rand${mode}`, blockSize: 4_096, offset, size: small * 4_096 });
  await runFio(server, { mode, blockSize: MIB, offset, size: large * MIB });
  await settle(server.pids, sizes.maxWaitMs);
}

async function alternate<Side extends Server>(
  servers: readonly Side[],
  jobOf: (round: number) => FioJob,
  { rounds, maxWaitMs }: Sizes,
  progress: Progress,
): Promise<Map<Side, Turn[]>> {
  const results = new Map(servers.map((server): [Side, Turn[]] => [server, []]));
  for (let round = 0; round < rounds; round++) {
    progress(`round ${round + 1} of ${rounds}`);
    for (const [server, turns] of orderTurns([...results], round))
      turns.push(await measureTurn(server.pids, maxWaitMs, () => runFio(server, jobOf(round))));
  }
  return results;
}

function measureSnapshots(sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  return withLocalKelp(async (kelp) => {
    const { nbd: url } = await startKelp(kelp);
    const volume = (line: string) => kelp.run("volume", ...line.split(" "));
    const exportOf = (name: string) => ({ uri: `${url}/${name}` });
    // Every snapshot contributes an equal slice of the data that is read.
    const slice = Math.ceil(sizes.mib / 4 / (sizes.snapshots + 1)) * MIB;
    const size = slice * (sizes.snapshots + 1);
    await volume("create plain --size=1T");
    await volume("create layered --size=1T");
    await runFio(exportOf("plain"), { mode: "write", blockSize: MIB, size });
    const snapshotMs: number[] = [];
    const cloneMs: number[] = [];
    for (let count = 0; count <= sizes.snapshots; count++) {
      progress(`writing layer ${count} of ${sizes.snapshots}`);
      if (count > 0) {
        snapshotMs.push(await elapsedMs(() => volume(`snapshot layered@${count}`)));
        cloneMs.push(await elapsedMs(() => volume(`clone layered@${count} clone${count}`)));
      }
      await runFio(exportOf("layered"), {
        mode: "write",
        blockSize: MIB,
        offset: count * slice,
        size: slice,
      });
    }
    const pids = processesWith(kelp.directory);
    const servers = ["layered", "plain"].map((name) => ({ ...exportOf(name), pids }));
    const job = { mode: "randread", blockSize: 4_096, size, seconds: sizes.seconds } as const;
    for (const server of servers) await warmUp(server, "read", 0, sizes);
    const results = await alternate(servers, () => job, sizes, progress);
    const [layered = [], plain = []] = [...results.values()].map(ratesOf);

    progress("trimming and removing");
    const peakBytes = kelp.osdBytes();
    await runFio(exportOf("plain"), { mode: "trim", blockSize: slice, size });
    for (let count = 1; count <= sizes.snapshots; count++) await volume(`rm clone${count} --yes`);
    await volume("rm layered --yes");
    const percentOfPeak = () => (100 * kelp.osdBytes()) / peakBytes;
    for (
      let waitedMs = 0;
      waitedMs < sizes.maxWaitMs && percentOfPeak() > MAX_PERCENT_OF_PEAK;
      waitedMs += POLL_MS
    )
      await delay(POLL_MS);
    return [
      {
        what: "kelp volume snapshot, 1 TiB",
        ...summarize(snapshotMs),
        unit: "ms",
        atMost: MAX_SNAPSHOT_MS,
      },
      {
        what: "kelp volume clone, 1 TiB",
        ...summarize(cloneMs),
        unit: "ms",
        atMost: MAX_SNAPSHOT_MS,
      },
      {
        ...ratioOf("4 KiB random read through snapshots vs none", layered, plain),
        atLeast: MIN_SNAPSHOT_READ_RATIO,
      },
      {
        what: "disk usage after trim and rm / peak",
        value: percentOfPeak(),
        unit: "%",
        atMost: MAX_PERCENT_OF_PEAK,
      },
    ];
  });
}
