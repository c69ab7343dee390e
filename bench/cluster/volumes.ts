/**
 * Measures volumes through NBD with fio.
 *
 * The cases of volume-workloads.ts compare Kelp with its baseline and with Ceph RBD behind qemu-nbd,
 * in alternating rounds. The part `snapshots` measures snapshots, clones and trim.
 */
import { setTimeout as delay } from "node:timers/promises";
import { CephCluster } from "../load/ceph-cluster.ts";
import {
  measureTurn,
  runsOnNode,
  startKelp,
  type Titled,
  withBaselineTarget,
  withJoinedSides,
  withSides,
} from "../load/ceph-comparison.ts";
import { type FioExport, type FioJob, runFio } from "../load/fio.ts";
import { type JoinedKelp, waitUntilHealthy } from "../load/joined-kelp.ts";
import { withLocalKelp } from "../load/local-kelp.ts";
import { processesWith, residentMiB, sampleDuring } from "../load/processes.ts";
import { isHostsProfile } from "../load/site.ts";
import { compareSides, orderTurns, ratesOf, ratioOf, settle, type Turn } from "../load/turns.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  selectCases,
  summarize,
} from "../support/bench.ts";
import { debianVersion } from "../support/debian.ts";
import { VOLUME_PARTS, type VolumeWorkload } from "./volume-workloads.ts";

const MIB = 1 << 20;
const CEPH_PACKAGES = ["ceph-mon", "ceph-mgr", "ceph-osd", "qemu-utils", "qemu-block-extra"];
const MAX_SERVER_MIB = 300;
const MIN_SNAPSHOT_READ_RATIO = 0.8;
const MAX_SNAPSHOT_MS = 1_000;
const MAX_PERCENT_OF_PEAK = 10;
const POLL_MS = 500;
/** Ranges start at multiples of this, so that no turn finds metadata that another one created. */
const RANGE_ALIGNMENT = 2 ** 30;

const { BENCH_MIB = 1_000, BENCH_SECONDS = 3 } = process.env;
const SIZES = {
  full: {
    parts: ["read", "random", "first", "overwrite"],
    mib: Number(BENCH_MIB),
    rounds: 5,
    seconds: Number(BENCH_SECONDS),
    writeFraction: 1,
    warmUpCount: 5_000,
    snapshots: 20,
    maxWaitMs: 120_000,
    usesCeph: true,
  },
  tiny: {
    parts: ["read", "random", "first-64000-16", "first-sparse", "overwrite-1m-1"],
    mib: 8,
    rounds: 1,
    seconds: 0.2,
    writeFraction: 1 / 64,
    warmUpCount: 16,
    snapshots: 1,
    maxWaitMs: 0,
    usesCeph: false,
  },
};
type Sizes = typeof SIZES.full;

/** `jobs` has the warm-up and then one job for each round. */
interface PlannedWorkload extends VolumeWorkload {
  readonly jobs: readonly FioJob[];
}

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
    const { BENCH_PARTS = [...SIZES[scale].parts, ...Object.keys(localParts)].join() } =
      process.env;
    const parts = { ...VOLUME_PARTS, ...localParts };
    const workloads = [
      ...new Set(selectCases<readonly VolumeWorkload[]>(parts, BENCH_PARTS).flat()),
    ];
    if (workloads.length > 0)
      measurements.push(...(await compareWithRbd(workloads, SIZES[scale], progress)));
    if (BENCH_PARTS.includes("snapshots"))
      measurements.push(...(await measureSnapshots(SIZES[scale], progress)));
    return measurements;
  },
};

/** Timed workloads share the start of the volume. The others get ranges of their own behind it. */
function planWorkloads(workloads: readonly VolumeWorkload[], sizes: Sizes) {
  let end = 0;
  const allocate = (size: number) => {
    const offset = end;
    end += Math.ceil(size / RANGE_ALIGNMENT) * RANGE_ALIGNMENT;
    return { offset, size };
  };
  const shared = { ...allocate(sizes.mib * MIB), seconds: sizes.seconds };
  const planned = workloads.map((workload): PlannedWorkload => {
    const { job, count, isFirstWrite } = workload;
    const listJobs = (rangeOf: () => Pick<FioJob, "offset" | "size" | "seconds">) =>
      Array.from({ length: 1 + sizes.rounds }, () => ({ ...job, ...rangeOf() }));
    if (count === undefined) return { ...workload, jobs: listJobs(() => shared) };
    const size = Math.ceil(count * sizes.writeFraction) * (job.stride ?? job.blockSize);
    if (isFirstWrite) return { ...workload, jobs: listJobs(() => allocate(size)) };
    const range = allocate(size);
    return { ...workload, jobs: listJobs(() => range) };
  });
  return { planned, mib: end / MIB };
}

function compareWithRbd(workloads: readonly VolumeWorkload[], sizes: Sizes, progress: Progress) {
  progress("starting the clusters");
  const { planned, mib } = planWorkloads(workloads, sizes);
  const run = (servers: readonly Titled<Server>[]) =>
    runWorkloads(servers, planned, sizes, progress);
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
  workloads: readonly PlannedWorkload[],
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const measurements: Measurement[] = [];
  const nbdPids = processesWith("nbd\0run").filter((pid) =>
    servers.some(({ title, pids }) => title === "Kelp" && pids.includes(pid)),
  );
  const memory = await sampleDuring(
    () => Math.max(...nbdPids.map(residentMiB)),
    async () => {
      progress("warming up");
      const usesSharedRange = workloads.some(({ count }) => count === undefined);
      for (const server of servers) {
        if (runsOnNode(server)) await warmUp(server, "write", sizes);
        if (!usesSharedRange) continue;
        await runFio(server, { mode: "write", blockSize: MIB, size: sizes.mib * MIB });
        await warmUp(server, "read", sizes);
      }
      for (const workload of workloads) {
        const report: Progress = (step) => progress(`${workload.title}, ${step}`);
        const rounds = await alternate(servers, workload, sizes, report);
        measurements.push(...compareSides(withBaselineTarget(workload), rounds));
      }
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

async function warmUp(server: Server, mode: "read" | "write", { warmUpCount, maxWaitMs }: Sizes) {
  await runFio(server, { mode: `rand${mode}`, blockSize: 4_096, size: warmUpCount * 4_096 });
  await settle(server.pids, maxWaitMs);
}

/** The first job is not measured. It warms up the servers, and fills the range of an overwrite. */
async function alternate<Side extends Server>(
  servers: readonly Side[],
  { jobs, isFirstWrite }: Pick<PlannedWorkload, "jobs" | "isFirstWrite">,
  { maxWaitMs }: Sizes,
  progress: Progress,
): Promise<Map<Side, Turn[]>> {
  const results = new Map(servers.map((server): [Side, Turn[]] => [server, []]));
  for (const [round, job] of jobs.entries()) {
    progress(round === 0 ? "warm-up" : `round ${round}`);
    const freesData = job.mode.endsWith("write") && !isFirstWrite;
    for (const [server, turns] of orderTurns([...results], round)) {
      const turn = await measureTurn(server.pids, { maxWaitMs, freesData }, () =>
        runFio(server, job),
      );
      if (round > 0) turns.push(turn);
      if (server.verifiesData && job.mode === "write")
        await runFio(server, { ...job, mode: "read" });
    }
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
    const jobs = Array.from({ length: 1 + sizes.rounds }, () => job);
    const results = await alternate(servers, { jobs }, sizes, progress);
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
