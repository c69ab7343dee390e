/**
 * Measures file systems over NFS, with a client that caches nothing.
 *
 * The cases of file-workloads.ts compare Kelp with its baseline and with CephFS behind NFS-Ganesha,
 * in alternating rounds. The part `directory` measures a very large directory over NFSv3, and
 * `snapshots` the cost of snapshots.
 */
import { randomBytes, randomInt } from "node:crypto";
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { type Handle, NfsClient } from "../../test/fs/nfs/nfs-client.ts";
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
import { repeat } from "../load/closed-loop.ts";
import { type JoinedKelp, waitUntilHealthy } from "../load/joined-kelp.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { type MountedDirectory, mountNfs3, mountNfs4, type NfsServer } from "../load/nfs-mounts.ts";
import { peakResidentMiB, processesWith, waitUntilIdle } from "../load/processes.ts";
import { isHostsProfile } from "../load/site.ts";
import { compareSides, orderTurns, ratesOf, ratioOf, type Turn } from "../load/turns.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  selectCases,
} from "../support/bench.ts";
import { debianVersion } from "../support/debian.ts";
import {
  FILE_PARTS,
  type FileWorkload,
  LOOKUPS_PER_FILE,
  nameOf,
  SMALL_FILE_SIZE,
  verifyFile,
} from "./file-workloads.ts";

const DEPTH = 16;
const CEPH_PACKAGES = [
  "ceph-mon",
  "ceph-mgr",
  "ceph-osd",
  "ceph-mds",
  "nfs-ganesha-ceph",
  "rpcbind",
];
const MAX_SERVER_MIB = 400;
const MIN_LARGE_DIRECTORY_RATIO = 0.8;
const MIN_SNAPSHOT_RATIO = 0.85;
const MAX_SNAPSHOT_PAUSE_MS = 1_000;

const { BENCH_FILES = 4_000, BENCH_MIB = 200, BENCH_NFS = "4.1" } = process.env;
const SIZES = {
  full: {
    parts: ["small", "large", "unstable", "sync", "linux"],
    files: Number(BENCH_FILES),
    writeFraction: 1,
    warmUpCount: 4_000,
    mib: Number(BENCH_MIB),
    entries: 200_000,
    snapshots: 100,
    rounds: 5,
    maxWaitMs: 60_000,
    usesCeph: true,
  },
  tiny: {
    parts: ["small", "large", "unstable-64000-16", "sync-4k-1", "linux"],
    files: 20,
    writeFraction: 1 / 32,
    warmUpCount: 16,
    mib: 2,
    entries: 100,
    snapshots: 2,
    rounds: 1,
    maxWaitMs: 0,
    usesCeph: false,
  },
};
type Sizes = typeof SIZES.full;

interface Server extends NfsServer {
  readonly pids: readonly number[];
}

const hasCeph = () => process.getuid?.() === 0 && CEPH_PACKAGES.every(debianVersion);

export const filesBench: Bench = {
  name: "files",
  about: "file systems over NFS, relative to CephFS; a large directory; snapshots",
  skippedParts: () =>
    hasCeph() ? [] : [`CephFS: run as root, after apt-get install ${CEPH_PACKAGES.join(" ")}`],
  async run(scale, progress) {
    const localParts = isHostsProfile() ? {} : { directory: [], snapshots: [] };
    const { BENCH_PARTS = [...SIZES[scale].parts, ...Object.keys(localParts)].join() } =
      process.env;
    const parts = { ...FILE_PARTS, ...localParts };
    const workloads = [...new Set(selectCases<readonly FileWorkload[]>(parts, BENCH_PARTS).flat())];
    const measurements: Measurement[] = [];
    if (workloads.length > 0)
      measurements.push(...(await compareWithCephFs(workloads, SIZES[scale], progress)));
    if (BENCH_PARTS.includes("directory"))
      measurements.push(...(await measureLargeDirectory(SIZES[scale], progress)));
    if (BENCH_PARTS.includes("snapshots"))
      measurements.push(...(await measureSnapshots(SIZES[scale], progress)));
    return measurements;
  },
};

async function compareWithCephFs(
  workloads: readonly FileWorkload[],
  sizes: Sizes,
  progress: Progress,
): Promise<Measurement[]> {
  progress("starting the clusters");
  const [mount = mountNfs4] = selectCases({ 3: mountNfs3, 4.1: mountNfs4 }, BENCH_NFS, "BENCH_NFS");
  const startCeph = () => CephCluster.start((cluster) => cluster.addFileSystem());
  const usesCeph = sizes.usesCeph && hasCeph();
  const compare = async (servers: readonly Titled<Server>[]) => {
    const kelp = servers.find(({ title }) => title === "Kelp");
    const results = workloads.map((workload) => ({
      workload,
      rounds: new Map(servers.map((server): [Titled<Server>, Turn[]] => [server, []])),
      nfs3Turns: [] as Turn[],
    }));
    for (let round = 0; round <= sizes.rounds; round++) {
      const step = round === 0 ? "warm-up" : `round ${round}`;
      progress(step);
      const mounts = await Promise.all(
        servers.map(async (server) => ({
          server,
          directory: await mount(server, `round-${round}`),
        })),
      );
      const nfs3 =
        kelp && mount !== mountNfs3
          ? { server: kelp, directory: await mountNfs3(kelp, `nfs3-${round}`) }
          : undefined;
      for (const { server, directory } of mounts)
        if (round === 0 && runsOnNode(server)) await warmUp(server, directory, sizes);
      for (const { workload, rounds, nfs3Turns } of results) {
        const runs = mounts.map((each) => ({ ...each, turns: rounds.get(each.server) }));
        if (nfs3 && workload.comparesVersions) runs.push({ ...nfs3, turns: nfs3Turns });
        for (const { server, directory, turns } of orderTurns(runs, round)) {
          progress(`${step}, ${server.title}: ${workload.title}`);
          const turn = await measureWorkload(server, directory, workload, sizes);
          if (round > 0) turns?.push(turn);
        }
      }
      for (const { directory } of mounts) directory.unmount();
      nfs3?.directory.unmount();
    }
    const measurements = results.flatMap(({ workload, rounds, nfs3Turns }) => {
      const compared = compareSides(withBaselineTarget(workload), rounds);
      if (kelp === undefined || nfs3Turns.length === 0) return compared;
      const what = `${workload.title}, Kelp, NFSv4.1 vs NFSv3`;
      const ratio = ratioOf(what, ratesOf(rounds.get(kelp)), ratesOf(nfs3Turns));
      return [...compared, { ...ratio, atLeast: 1 }];
    });
    return kelp ? [...measurements, measureMemory("NFS server, peak memory", kelp)] : measurements;
  };
  if (isHostsProfile()) return await withJoinedSides(createJoinedFileSystem, compare);
  return await withSides(createFileSystem, usesCeph ? startCeph : undefined, compare);
}

/** The verification counts towards neither the rate nor the CPU time. */
async function measureWorkload(
  { pids }: Server,
  directory: MountedDirectory,
  { run, freesData = false }: FileWorkload,
  sizes: Sizes,
): Promise<Turn> {
  const { written = [], ...turn } = await measureTurn(pids, { ...sizes, freesData }, async () => {
    const startMs = performance.now();
    const result = await run(directory, sizes);
    return { ...result, perSecond: (1_000 * result.count) / (performance.now() - startMs) };
  });
  for (const file of written) await verifyFile(directory, file);
  return turn;
}

/** Uses small writes, because enough large ones for V8 to optimize would fill the disk. */
async function warmUp({ pids }: Server, directory: MountedDirectory, sizes: Sizes): Promise<void> {
  const data = randomBytes(SMALL_FILE_SIZE);
  await repeat(DEPTH, async (index) => {
    const file = await directory.open(`warm-up-${index}`, "create");
    await repeat(sizes.warmUpCount / DEPTH, () => file.write(0, data, "FILE_SYNC"), 1);
    await file.close();
  });
  await waitUntilIdle(pids, sizes.maxWaitMs);
}

function measureLargeDirectory(sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  return withLocalKelp(async (kelp) => {
    const server = await createFileSystem(kelp, await startKelp(kelp));
    const client = await NfsClient.mount(server.address, "/bench");
    const { files, entries } = sizes;
    const fill = (directory: Handle, start: number, count: number) =>
      repeat(count, (index) => client.create(directory, nameOf(start + index)));
    const newRates = (): Record<"create" | "lookup", number[]> => ({ create: [], lookup: [] });
    const [small, large] = [newRates(), newRates()];
    const measure = async (rates: typeof small, directory: Handle, size: number) => {
      await waitUntilIdle(server.pids, sizes.maxWaitMs);
      rates.create.push((await measureRate(() => fill(directory, size, files))).perSecond);
      const lookUp = () => client.lookup(directory, nameOf(randomInt(size + files)));
      rates.lookup.push(
        (await measureRate(() => repeat(files * LOOKUPS_PER_FILE, lookUp))).perSecond,
      );
    };
    progress(`creating ${entries} files`);
    const largeDirectory = await client.mkdir(client.root, "large");
    await fill(largeDirectory, 0, entries);
    // The rounds are short, so more of them are needed.
    for (let round = 0; round < 2 * sizes.rounds; round++) {
      progress(`round ${round + 1}`);
      await measure(small, await client.mkdir(client.root, `small-${round}`), 0);
      await measure(large, largeDirectory, entries + round * files);
    }
    client.close();
    return [
      ...(["create", "lookup"] as const).map((operation) => ({
        ...ratioOf(`${operation}, large vs new directory`, large[operation], small[operation]),
        atLeast: MIN_LARGE_DIRECTORY_RATIO,
      })),
      measureMemory("NFS server, peak memory with a large directory", server),
    ];
  });
}

/** Compares a large file system that has many snapshots with one that has none. */
function measureSnapshots(sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  return withLocalKelp(async (kelp) => {
    const server = await createFileSystem(kelp, await startKelp(kelp));
    for (const name of ["plain", "small"]) await kelp.run("fs", "create", name);
    progress(`creating ${sizes.entries} files`);
    const small = await fillDirectory(server, "small", 10);
    const plain = await fillDirectory(server, "plain", sizes.files);
    const large = await fillDirectory(server, "bench", sizes.files);
    await repeat(sizes.entries, (index) => large.client.create(large.client.root, nameOf(index)));
    for (let index = 0; index < sizes.snapshots; index++) {
      progress(`snapshot ${index + 1}`);
      for (const side of index % 10 === 0 ? [small, large] : [large])
        await side.snapshotWhileWriting(kelp, `s${index}`);
    }
    const measurements: Measurement[] = [];
    for (const operation of ["read", "list", "create"] as const) {
      progress(operation);
      const [withSnapshots, without]: [number[], number[]] = [[], []];
      const turns = [
        { side: large, rates: withSnapshots },
        { side: plain, rates: without },
      ];
      for (let round = 0; round < 2 * sizes.rounds; round++) {
        for (const { side, rates } of orderTurns(turns, round)) {
          await waitUntilIdle(server.pids, sizes.maxWaitMs);
          rates.push((await measureRate(() => side[operation](round))).perSecond);
        }
      }
      const what = `${operation}, ${sizes.snapshots} snapshots vs none`;
      measurements.push({ ...ratioOf(what, withSnapshots, without), atLeast: MIN_SNAPSHOT_RATIO });
    }
    for (const { client } of [small, plain, large]) client.close();
    const pairedMs = large.snapshotsMs.filter((_, index) => index % 10 === 0);
    const value = Math.max(...large.longestWritesMs);
    return [
      ratioOf("kelp fs snapshot, time with many files vs ten", pairedMs, small.snapshotsMs),
      { what: "longest write during a snapshot", value, unit: "ms", atMost: MAX_SNAPSHOT_PAUSE_MS },
      ...measurements,
      measureMemory("NFS server, peak memory with snapshots", server),
    ];
  });
}

/** Creates a directory of small files, and returns the workloads that use it. */
async function fillDirectory({ address }: Server, fileSystem: string, count: number) {
  const client = await NfsClient.mount(address, `/${fileSystem}`);
  const directory = await client.mkdir(client.root, "files");
  const data = randomBytes(SMALL_FILE_SIZE);
  const files: Handle[] = [];
  await repeat(count, async (index) => {
    const file = await client.create(directory, nameOf(index));
    await client.write(file, 0, data);
    files.push(file);
  });
  const pickFile = () => files[randomInt(count)] as Handle;
  const snapshotsMs: number[] = [];
  const longestWritesMs: number[] = [];
  return {
    client,
    snapshotsMs,
    longestWritesMs,
    read: () => repeat(count, () => client.read(pickFile(), 0, SMALL_FILE_SIZE)),
    list: () => repeat(DEPTH, () => client.list(directory)),
    create: (round: number) =>
      repeat(count, (index) => client.create(directory, `${round}-${nameOf(index)}`)),
    async snapshotWhileWriting(kelp: LocalKelp, name: string): Promise<void> {
      let isRunning = true;
      let longestMs = 0;
      const snapshot = elapsedMs(() => kelp.run("fs", "snapshot", `${fileSystem}@${name}`)).finally(
        () => {
          isRunning = false;
        },
      );
      const write = async (): Promise<void> => {
        while (isRunning) {
          const durationMs = await elapsedMs(() => client.write(pickFile(), 0, data));
          longestMs = Math.max(longestMs, durationMs);
        }
      };
      const [durationMs] = await Promise.all([snapshot, repeat(4, write)]);
      snapshotsMs.push(durationMs);
      longestWritesMs.push(longestMs);
    },
  };
}

async function createFileSystem(kelp: LocalKelp, { nfs }: ConnectionInfo): Promise<Server> {
  await kelp.run("fs", "create", "bench");
  return { address: assertDefined(nfs, "the NFS address"), pids: processesWith(kelp.directory) };
}

async function createJoinedFileSystem({ site, first, info }: JoinedKelp): Promise<Server> {
  const access = `--clients ${site.net.ipOf(0)}/24 --no-privileged-port --no-root-squash`;
  await first.run(`kelp fs create bench ${access}`);
  await waitUntilHealthy(first);
  return { address: assertDefined(info.nfs, "the NFS address"), pids: site.listPids() };
}

function measureMemory(what: string, server: Server): Measurement {
  const pids = processesWith("nfs\0run").filter((pid) => server.pids.includes(pid));
  return {
    what,
    value: Math.max(...pids.map(peakResidentMiB)),
    unit: "MiB",
    atMost: MAX_SERVER_MIB,
  };
}

async function measureRate(run: () => Promise<number>) {
  let count = 0;
  const durationMs = await elapsedMs(async () => {
    count = await run();
  });
  return { count, perSecond: (count * 1_000) / durationMs };
}
