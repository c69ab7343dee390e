/**
 * Measures file systems over NFSv3, with a client that caches nothing and keeps 16 calls in flight.
 *
 * BENCH_PARTS=cephfs,directory selects the parts. `cephfs` compares both of Kelp's blob stores with
 * CephFS behind NFS-Ganesha, in alternating rounds. `directory` measures a very large directory.
 */
import { randomBytes, randomInt } from "node:crypto";
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { type Handle, NfsClient } from "../../test/fs/nfs/nfs-client.ts";
import { CephCluster } from "../load/ceph-cluster.ts";
import {
  type Comparison,
  compareRates,
  ratioOf,
  startKelp,
  withKelpPerStore,
} from "../load/ceph-comparison.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import { peakResidentMiB, processesWith, waitUntilIdle } from "../load/processes.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  selectCases,
} from "../support/bench.ts";
import { debianVersion } from "../support/debian.ts";

const MIB = 1 << 20;
const DEPTH = 16;
const SMALL_FILE_SIZE = 4_096;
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
/** Lookups are so fast that each file needs several for a stable measurement. */
const LOOKUPS_PER_FILE = 10;

const { BENCH_PARTS = "cephfs,directory" } = process.env;
const SIZES = {
  full: { files: 4_000, mib: 512, entries: 200_000, rounds: 3, maxWaitMs: 60_000, usesCeph: true },
  tiny: { files: 20, mib: 2, entries: 100, rounds: 1, maxWaitMs: 0, usesCeph: false },
};
type Sizes = typeof SIZES.full;

interface Server {
  readonly address: string;
  readonly mountAddress?: string;
  readonly pids: readonly number[];
}

interface Workload extends Comparison {
  /** Returns the number of operations. The workloads of a round share the directory. */
  run(client: NfsClient, directory: Handle, sizes: Sizes): Promise<number>;
}

const SMALL_FILE_TARGETS = { leveldb: 1.5, files: 1.5 };
const WORKLOADS: readonly Workload[] = [
  {
    title: "create 4 KiB file",
    targets: SMALL_FILE_TARGETS,
    run: (client, directory, { files }) =>
      repeat(files, async (index) => {
        const file = await client.create(directory, nameOf(index));
        await client.write(file, 0, randomBytes(SMALL_FILE_SIZE));
      }),
  },
  {
    title: "stat",
    targets: SMALL_FILE_TARGETS,
    run: (client, directory, { files }) =>
      repeat(files * LOOKUPS_PER_FILE, async (index) =>
        client.getAttributes(await client.lookup(directory, nameOf(index % files))),
      ),
  },
  {
    title: "delete",
    targets: SMALL_FILE_TARGETS,
    run: (client, directory, { files }) =>
      repeat(files, (index) => client.remove(directory, nameOf(index))),
  },
  {
    title: "1 MiB write",
    targets: { files: 1 },
    async run(client, directory, { mib }) {
      const handle = await client.create(directory, "large");
      const data = randomBytes(MIB);
      await repeat(mib, (index) => client.write(handle, index * MIB, data, "UNSTABLE"));
      await client.call("commit", { handle, offset: 0, count: 0 });
      return mib;
    },
  },
  {
    title: "1 MiB read",
    targets: { leveldb: 1, files: 1 },
    async run(client, directory, { mib }) {
      const handle = await client.lookup(directory, "large");
      return await repeat(mib, async (index) => {
        const { count } = await client.call("read", { handle, offset: index * MIB, count: MIB });
        assert(count === MIB, `a read returned only ${count} bytes`);
      });
    },
  },
];

const hasCeph = () => process.getuid?.() === 0 && CEPH_PACKAGES.every(debianVersion);
const nameOf = (index: number) => `file-${index}.txt`;

export const filesBench: Bench = {
  name: "files",
  about: "file systems over NFS, relative to CephFS; a large directory",
  skippedParts: () =>
    hasCeph() ? [] : [`CephFS: run as root, after apt-get install ${CEPH_PACKAGES.join(" ")}`],
  async run(scale, progress) {
    const parts = { cephfs: compareWithCephFs, directory: measureLargeDirectory };
    const measurements: Measurement[] = [];
    for (const measure of selectCases(parts, BENCH_PARTS))
      measurements.push(...(await measure(SIZES[scale], progress)));
    return measurements;
  },
};

async function compareWithCephFs(sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  progress("starting the clusters");
  const stores = sizes.usesCeph ? ["leveldb", "files"] : ["leveldb"];
  const ceph =
    sizes.usesCeph && hasCeph()
      ? await CephCluster.start((cluster) => cluster.addFileSystem())
      : undefined;
  return await withKelpPerStore(stores, createFileSystem, async (kelps) => {
    const servers = [...kelps.values(), ...(ceph === undefined ? [] : [ceph])];
    const results = WORKLOADS.map((workload) => ({
      workload,
      rates: servers.map((): number[] => []),
    }));
    for (let round = 0; round <= sizes.rounds; round++) {
      for (const [position, server] of servers.entries()) {
        const client = await NfsClient.mount(server.address, "/bench", server);
        const directory = await client.mkdir(client.root, `round-${round}`);
        for (const { workload, rates } of results) {
          progress(
            `${round === 0 ? "warm-up" : `round ${round}`}, ${stores[position] ?? "CephFS"}: ${workload.title}`,
          );
          const rate = await measureRate(() => workload.run(client, directory, sizes));
          if (round > 0) rates[position]?.push(rate);
          await waitUntilIdle(server.pids, sizes.maxWaitMs);
        }
        client.close();
      }
    }
    return [
      ...results.flatMap(({ workload, rates }) => compareRates(workload, stores, "CephFS", rates)),
      measureMemory("NFS server, peak memory", servers),
    ];
  }).finally(() => ceph?.close());
}

function measureLargeDirectory(sizes: Sizes, progress: Progress): Promise<Measurement[]> {
  return withLocalKelp(async (kelp) => {
    const server = await createFileSystem(kelp, await startKelp(kelp, "leveldb"));
    const client = await NfsClient.mount(server.address, "/bench");
    const { files, entries } = sizes;
    const fill = (directory: Handle, start: number, count: number) =>
      repeat(count, (index) => client.create(directory, nameOf(start + index)));
    const newRates = (): Record<"create" | "lookup", number[]> => ({ create: [], lookup: [] });
    const [small, large] = [newRates(), newRates()];
    const measure = async (rates: typeof small, directory: Handle, size: number) => {
      await waitUntilIdle(server.pids, sizes.maxWaitMs);
      rates.create.push(await measureRate(() => fill(directory, size, files)));
      const lookUp = () => client.lookup(directory, nameOf(randomInt(size + files)));
      rates.lookup.push(await measureRate(() => repeat(files * LOOKUPS_PER_FILE, lookUp)));
    };
    progress(`creating ${entries} files`);
    const largeDirectory = await client.mkdir(client.root, "large");
    await fill(largeDirectory, 0, entries);
    // The rounds are short, so more of them are needed.
    for (let round = 0; round < 3 * sizes.rounds; round++) {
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
      measureMemory("NFS server, peak memory with a large directory", [server]),
    ];
  });
}

async function createFileSystem(kelp: LocalKelp, { nfs }: ConnectionInfo): Promise<Server> {
  await kelp.run("fs", "create", "bench");
  return { address: assertDefined(nfs, "the NFS address"), pids: processesWith(kelp.directory) };
}

function measureMemory(what: string, servers: readonly Server[]): Measurement {
  const pids = processesWith("nfs\0run").filter((pid) =>
    servers.some(({ pids }) => pids.includes(pid)),
  );
  return {
    what,
    value: Math.max(...pids.map(peakResidentMiB)),
    unit: "MiB",
    atMost: MAX_SERVER_MIB,
  };
}

async function measureRate(run: () => Promise<number>): Promise<number> {
  let count = 0;
  const durationMs = await elapsedMs(async () => {
    count = await run();
  });
  return (count * 1_000) / durationMs;
}

async function repeat(count: number, task: (index: number) => Promise<unknown>): Promise<number> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await task(next++);
  };
  await Promise.all(Array.from({ length: DEPTH }, work));
  return count;
}
