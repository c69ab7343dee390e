/**
 * Measures volumes through NBD with fio at queue depth 16.
 *
 * BENCH_PARTS=rbd,snapshots selects the parts. `rbd` compares both of Kelp's blob stores with Ceph
 * RBD behind qemu-nbd, in alternating rounds. `snapshots` measures snapshots, clones and trim.
 */
import { setTimeout as delay } from "node:timers/promises";
import { CephCluster } from "../load/ceph-cluster.ts";
import {
  type Comparison,
  compareRates,
  ratioOf,
  startKelp,
  withKelpPerStore,
} from "../load/ceph-comparison.ts";
import { type FioJob, runFio } from "../load/fio.ts";
import { withLocalKelp } from "../load/local-kelp.ts";
import { processesWith, residentMiB, sampleDuring, waitUntilIdle } from "../load/processes.ts";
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

const { BENCH_PARTS = "rbd,snapshots" } = process.env;
const SIZES = {
  full: {
    mib: 1_024,
    rounds: 3,
    seconds: 4,
    warmUpSeconds: 12,
    snapshots: 20,
    maxWaitMs: 120_000,
    usesCeph: true,
  },
  tiny: {
    mib: 8,
    rounds: 1,
    seconds: 0.2,
    warmUpSeconds: 0.1,
    snapshots: 1,
    maxWaitMs: 0,
    usesCeph: false,
  },
};
type Sizes = typeof SIZES.full;

type Workload = Comparison & Pick<FioJob, "mode" | "blockSize">;

const WORKLOADS: readonly Workload[] = [
  { title: "1 MiB read", mode: "read", blockSize: MIB, targets: { leveldb: 1, files: 1 } },
  { title: "1 MiB write", mode: "write", blockSize: MIB, targets: { files: 1 } },
  {
    title: "4 KiB random read",
    mode: "randread",
    blockSize: 4_096,
    targets: { leveldb: 1.2, files: 1.2 },
  },
  {
    title: "4 KiB random write",
    mode: "randwrite",
    blockSize: 4_096,
    targets: { leveldb: 1.2, files: 1.2 },
  },
];

interface Server {
  readonly uri: string;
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
    for (const measure of selectCases(
      { rbd: compareWithRbd, snapshots: measureSnapshots },
      BENCH_PARTS,
    ))
      measurements.push(...(await measure(SIZES[scale], progress)));
    return measurements;
  },
};

async function compareWithRbd(sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  progress("starting the clusters");
  const ceph =
    sizes.usesCeph && hasCeph()
      ? await CephCluster.start((cluster) => cluster.addImage(sizes.mib))
      : undefined;
  return await withKelpPerStore(
    sizes.usesCeph ? ["leveldb", "files"] : ["leveldb"],
    async (kelp, { nbd }) => {
      await kelp.run("volume", "create", "bench", `--size=${sizes.mib}M`);
      return { uri: `${nbd}/bench`, pids: processesWith(kelp.directory) };
    },
    (kelps) => runWorkloads(kelps, ceph, sizes, progress),
  ).finally(() => ceph?.close());
}

async function runWorkloads(
  kelps: ReadonlyMap<string, Server>,
  ceph: Server | undefined,
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  const servers = [...kelps.values(), ...(ceph === undefined ? [] : [ceph])];
  const size = sizes.mib * MIB;
  const measurements: Measurement[] = [];
  const measure = async (comparison: Comparison, job: FioJob, rounds: number) => {
    const rates = await alternate(servers, job, { ...sizes, rounds }, (step) =>
      progress(`${comparison.title}, ${step}`),
    );
    measurements.push(...compareRates(comparison, [...kelps.keys()], "RBD", rates));
  };
  const nbdPids = processesWith("nbd\0run").filter((pid) =>
    servers.some(({ pids }) => pids.includes(pid)),
  );
  const memory = await sampleDuring(
    () => Math.max(...nbdPids.map(residentMiB)),
    async () => {
      progress("filling the volumes");
      const fill = { mode: "write", blockSize: MIB, size } as const;
      for (const { uri, pids } of servers) {
        await runFio(uri, fill);
        // V8 optimizes code only after thousands of calls, which large requests would take minutes for.
        await runFio(uri, { ...fill, blockSize: 64 << 10, seconds: sizes.warmUpSeconds });
        await runFio(uri, { ...fill, mode: "trim" });
        await waitUntilIdle(pids, sizes.maxWaitMs);
      }
      await measure({ title: "1 MiB first write", targets: { files: 1 } }, fill, 1);
      for (const workload of WORKLOADS)
        await measure(workload, { ...workload, size, seconds: sizes.seconds }, sizes.rounds);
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

/** Returns each server's rate in each round. A timed job starts with a round that does not count. */
async function alternate(
  servers: readonly Server[],
  job: FioJob,
  { rounds, maxWaitMs }: Sizes,
  progress: Progress,
): Promise<number[][]> {
  const rates = servers.map((): number[] => []);
  for (let round = job.seconds === undefined ? 1 : 0; round <= rounds; round++) {
    progress(round === 0 ? "warming up" : `round ${round} of ${rounds}`);
    for (const [position, { uri, pids }] of servers.entries()) {
      const rate = await runFio(uri, job);
      if (round > 0) rates[position]?.push(rate);
      await waitUntilIdle(pids, maxWaitMs);
    }
  }
  return rates;
}

function measureSnapshots(sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  return withLocalKelp(async (kelp) => {
    const { nbd: url } = await startKelp(kelp, "leveldb");
    const volume = (line: string) => kelp.run("volume", ...line.split(" "));
    // Every snapshot contributes an equal slice of the data that is read.
    const slice = Math.ceil(sizes.mib / 4 / (sizes.snapshots + 1)) * MIB;
    const size = slice * (sizes.snapshots + 1);
    await volume("create plain --size=1T");
    await volume("create layered --size=1T");
    await runFio(`${url}/plain`, { mode: "write", blockSize: MIB, size });
    const snapshotMs: number[] = [];
    const cloneMs: number[] = [];
    for (let count = 0; count <= sizes.snapshots; count++) {
      progress(`writing layer ${count} of ${sizes.snapshots}`);
      if (count > 0) {
        snapshotMs.push(await elapsedMs(() => volume(`snapshot layered@${count}`)));
        cloneMs.push(await elapsedMs(() => volume(`clone layered@${count} clone${count}`)));
      }
      await runFio(`${url}/layered`, {
        mode: "write",
        blockSize: MIB,
        offset: count * slice,
        size: slice,
      });
    }
    const pids = processesWith(kelp.directory);
    const servers = ["layered", "plain"].map((name) => ({ uri: `${url}/${name}`, pids }));
    const job = { mode: "randread", blockSize: 4_096, size, seconds: sizes.seconds } as const;
    const [layered = [], plain = []] = await alternate(servers, job, sizes, progress);

    progress("trimming and removing");
    const peakBytes = kelp.osdBytes();
    await runFio(`${url}/plain`, { mode: "trim", blockSize: slice, size });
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
