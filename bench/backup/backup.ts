/** Off-site backups and full restores, beside `rclone sync` and restic. Times include a command's startup. */
import { execFile, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import type { ConnectionInfo } from "../../agent/local/local-cluster.ts";
import { listVersions } from "../../client/s3/listing.ts";
import { retryTimingOf, type S3Endpoint } from "../../client/s3/s3-client.ts";
import { assert } from "../../cluster/base/assert.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { connectRemote } from "../../gateway/remotes/remote.ts";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { compiledPath, KELP_SCRIPT } from "../../test/harness/kelp-script.ts";
import { type LocalKelp, withLocalKelp } from "../load/local-kelp.ts";
import {
  childCpuSeconds,
  peakResidentMiB,
  processesWith,
  sampleDuring,
  totalCpuSeconds,
  waitUntilIdle,
} from "../load/processes.ts";
import { SlowLink } from "../load/slow-link.ts";
import { Deployment, spawnMinio } from "../s3/servers.ts";
import {
  type Bench,
  type Measurement,
  type Progress,
  selectCases,
  withDirectory,
} from "../support/bench.ts";
import { canMountNfs, type DataSet, openBucket, openFiles, type Site } from "./data.ts";
import type { RunReport } from "./large-tree.ts";

const MIB = 1 << 20;
const SMALL_BYTES = 4 << 10;
const LARGE_MIB = 16;
const LAYOUT = ["--monitors=1", "--osds=1", "--hosts=1", "--no-nbd"];
const MAX_MEMORY_MIB = 400;
const MAX_EXTRACT_MEMORY_MIB = 300;
const SLICE_SECONDS = 900;
const MAX_OVERHEAD_PERCENT = 5;
const ROUND_TRIP_MS = 30;
/** The most time that Kelp may take, as a multiple of the peer's. */
const TARGETS = { "first backup": 1, "1 % changed": 0.2, "full restore": 1 };

const {
  BENCH_PARTS,
  BENCH_MBIT,
  BENCH_SIDES = "kelp,peer",
  BENCH_ITEMS = 100_000,
  BENCH_MIB = 2_048,
  BENCH_KEYS = 1_000_000,
  BENCH_TREE_ITEMS = 20_000_000,
} = process.env;
const SIZES = {
  full: {
    small: Number(BENCH_ITEMS),
    large: Math.ceil(Number(BENCH_MIB) / LARGE_MIB),
    keys: Number(BENCH_KEYS),
    treeItems: Number(BENCH_TREE_ITEMS),
  },
  tiny: { small: 100, large: 1, keys: 2_000, treeItems: 20_000 },
};

interface Setup extends Pick<Site, "remote" | "directory"> {
  readonly sizes: typeof SIZES.full;
  readonly progress: Progress;
}

const isInstalled = (program: string) => !spawnSync(program, ["--help"]).error;

export const backupBench: Bench = {
  name: "backup",
  about: "backups and restores, relative to rclone and restic; memory with a million objects",
  unavailable: () =>
    ["rclone", "restic"].every(isInstalled) ? undefined : "install rclone and restic",
  skippedParts: () => [
    ...(isInstalled("minio") ? [] : ["MinIO as the remote: put minio on PATH"]),
    ...(canMountNfs() ? [] : ["restic over NFS: run as root, after modprobe nfsv4"]),
  ],
  async run(scale, progress) {
    const isMounted = scale === "full" && canMountNfs();
    const parts = {
      buckets: (setup: Setup) => compare(setup, "bucket", openBucket),
      files: (setup: Setup) => compare(setup, "files", (site) => openFiles(site, isMounted)),
      memory: measureMemory,
      tree: measureLargeTree,
    };
    const results: Measurement[] = [];
    for (const part of selectCases(parts, BENCH_PARTS)) {
      const run = (directory: string) =>
        withRemote(directory, (server) =>
          withLink(server, (remote) => part({ remote, directory, sizes: SIZES[scale], progress })),
        );
      results.push(...(await withDirectory("kelp-backup-", run)));
    }
    return results;
  },
};

async function withRemote<T>(directory: string, body: (remote: S3Endpoint) => Promise<T>) {
  if (!isInstalled("minio"))
    return await withLocalKelp(async (kelp) => body(await kelp.up("--single")));
  const minio = new Deployment(join(directory, "minio"));
  return await spawnMinio(minio, "drive")
    .then(body)
    .finally(() => minio.close());
}

async function withLink<T>(server: S3Endpoint, body: (remote: S3Endpoint) => Promise<T>) {
  if (BENCH_MBIT === undefined) return await body(server);
  const link = new SlowLink();
  const port = await link.listen(server.port, ROUND_TRIP_MS, Number(BENCH_MBIT));
  return await body({ ...server, port }).finally(() => link.close());
}

function withSite<T>(setup: Setup, body: (site: Site) => Promise<T>): Promise<T> {
  return withLocalKelp(async (kelp) => {
    const info: ConnectionInfo = JSON.parse(
      await kelp.run("up", ...LAYOUT, "--detach", "--json", "--port=0"),
    );
    const { port, accessKey, secretKey } = setup.remote;
    const keys = [`--access-key=${accessKey}`, `--secret-key=${secretKey}`];
    await kelp.run("remote", "create", "vault", `http://127.0.0.1:${port}`, ...keys);
    return await body({ ...setup, kelp, info });
  });
}

function compare(setup: Setup, noun: string, open: (site: Site) => Promise<DataSet>) {
  return withSite(setup, async (site) => {
    const { kelp, remote, directory } = site;
    const keyFile = join(directory, "backup.key");
    await kelp.run("backup", "enable", "vault/kelp", "--yes");
    await writeFile(keyFile, /kelp-backup-\w{64}/.exec(await kelp.run("backup", "key"))?.[0] ?? "");
    // The first scheduled run must not find the data.
    await waitFor("a backup of the empty cluster", () =>
      kelp.run("backup", "run").then(
        () => true,
        () => false,
      ),
    );
    const data = await open(site);
    const results: Measurement[] = [];
    const measure = async (
      phase: keyof typeof TARGETS,
      bytes: number,
      cluster: LocalKelp,
      args: string[],
      peer: string[],
    ) => {
      const what = `${noun}, ${phase}`;
      setup.progress(what);
      const settle = () =>
        waitUntilIdle(
          [kelp, cluster].flatMap((each) => processesWith(each.directory)),
          5_000,
        );
      await settle();
      const own = await timeKelp(setup, cluster, args);
      results.push({ what: `${what}, Kelp, CPU time`, value: own.cpuSeconds, unit: "s" });
      results.push(...describe(`${what}, Kelp`, own, { atMost: MAX_MEMORY_MIB }));
      results.push(...describeLinkUse(`${what}, Kelp`, bytes, own.seconds));
      if (!BENCH_SIDES.includes("peer")) return own.seconds;
      await settle();
      const other = await time(setup, peer);
      const ratio = { value: own.seconds / other.seconds, unit: "x", atMost: TARGETS[phase] };
      results.push(...describe(`${what}, ${data.peer}`, other), {
        what: `${what}, ratio`,
        ...ratio,
      });
      results.push(...describeLinkUse(`${what}, ${data.peer}`, bytes, other.seconds));
      return own.seconds;
    };
    try {
      const { init, backUp, restore } = data.commands;
      const totalBytes = await fill(setup, data, 1);
      if (init && BENCH_SIDES.includes("peer")) await time(setup, init);
      const emptyBytes = await measureStored(remote);
      await measure("first backup", totalBytes, kelp, ["backup", "run"], backUp);
      const storedBytes = await measureStored(remote);
      assert(storedBytes - emptyBytes >= totalBytes, "the timed backup must upload all data");
      const changedBytes = await fill(setup, data, 100);
      await measure("1 % changed", changedBytes, kelp, ["backup", "run"], backUp);
      const uploaded = (await measureStored(remote)) - storedBytes;
      results.push(
        { what: `${noun}, 1 % changed, uploaded`, value: uploaded / MIB, unit: "MiB" },
        {
          what: `${noun}, uploaded vs changed`,
          value: uploaded / changedBytes,
          unit: "x",
          atMost: 2,
        },
      );
      const args = ["backup", "restore", "--from=vault/kelp", `--backup-key=${keyFile}`];
      const restoreSeconds = await withSite(setup, (fresh) =>
        measure("full restore", totalBytes, fresh.kelp, args, restore),
      );
      return [...results, ...(await measureExtract(setup, noun, keyFile, restoreSeconds))];
    } finally {
      await data.close();
    }
  });
}

/** The CPU time includes that of the cluster's daemons. */
async function timeKelp(setup: Setup, { directory }: LocalKelp, args: readonly string[]) {
  const daemons = processesWith(directory);
  const startSeconds = totalCpuSeconds(daemons);
  const run = await time(setup, [process.execPath, KELP_SCRIPT, ...args, "--dir", directory]);
  return { ...run, cpuSeconds: run.cpuSeconds + totalCpuSeconds(daemons) - startSeconds };
}

async function measureExtract(setup: Setup, noun: string, keyFile: string, restoreSeconds: number) {
  const what = `${noun}, extract`;
  setup.progress(what);
  const run = await time(setup, [
    ...[process.execPath, KELP_SCRIPT, "backup", "extract", `--backup-key=${keyFile}`],
    `--from=http://127.0.0.1:${setup.remote.port}/kelp`,
    `--to=${join(setup.directory, "extracted")}`,
  ]);
  return [
    ...describe(what, run, { atMost: MAX_EXTRACT_MEMORY_MIB }),
    { what: `${what}, CPU time`, value: run.cpuSeconds, unit: "s" },
    { what: `${what} vs full restore`, value: run.seconds / restoreSeconds, unit: "x", atMost: 1 },
  ];
}

/** Writes random data to every `stride`th item, and returns its size. */
async function fill({ sizes, progress }: Setup, data: DataSet, stride: number): Promise<number> {
  progress("writing");
  let total = 0;
  for (const [kind, bytes, depth] of [
    ["small", SMALL_BYTES, 64],
    ["large", LARGE_MIB * MIB, 4],
  ] as const) {
    const length = Math.ceil(sizes[kind] / stride);
    const numbers = Array.from({ length }, (_, at) => at * stride);
    await forEachConcurrently(numbers, new Semaphore(depth), (number) =>
      data.write(`${kind}-${Math.floor(number / 1_000)}/item-${number}`, randomBytes(bytes)),
    );
    total += length * bytes;
  }
  return total;
}

async function measureStored({ port, accessKey, secretKey }: S3Endpoint): Promise<number> {
  const keys = { accessKey, secretKey: new Secret(secretKey) };
  const url = `http://127.0.0.1:${port}`;
  const remote = { name: "", url, region: "us-east-1", grants: [], ...keys };
  const client = connectRemote(remote, retryTimingOf(REAL_MACHINE));
  let total = 0;
  for await (const page of listVersions(client, "kelp")) for (const { size } of page) total += size;
  client.close();
  return total;
}

async function measureMemory(setup: Setup): Promise<Measurement[]> {
  const { sizes, remote, progress } = setup;
  const results: Measurement[] = [];
  for (const [round, phase] of Object.keys(TARGETS).entries()) {
    const what = `${sizes.keys} generated objects, ${phase}`;
    progress(what);
    const args = [compiledPath("bench/backup/generated.js"), remote.port, sizes.keys, round];
    results.push(
      ...describe(what, await time(setup, [process.execPath, ...args.map(String)]), {
        atMost: MAX_MEMORY_MIB,
      }),
    );
  }
  return results;
}

async function measureLargeTree(setup: Setup): Promise<Measurement[]> {
  const { directory, sizes, progress } = setup;
  const what = `tree of ${sizes.treeItems} items`;
  progress(what);
  const args = [
    compiledPath("bench/backup/large-tree.js"),
    join(directory, "tree"),
    sizes.treeItems,
  ];
  const { peakMiB, stdout } = await time(setup, [process.execPath, ...args.map(String)]);
  const lines = stdout.trim().split("\n");
  const [first, ...later] = lines.map((line): RunReport => JSON.parse(line));
  assert(first?.read === sizes.treeItems, "the first backup must read each item once");
  const resumePercent = (100 * first.resumeSeconds) / SLICE_SECONDS;
  return [
    { what: `${what}, first backup`, value: first.seconds, unit: "s" },
    { what: `${what}, peak memory`, value: peakMiB, unit: "MiB", atMost: MAX_MEMORY_MIB },
    {
      what: `${what}, resuming vs a slice`,
      value: resumePercent,
      unit: "%",
      atMost: MAX_OVERHEAD_PERCENT,
    },
    ...later.flatMap((run, at) =>
      (["listed", "read", "requests", "seconds"] as const).map((figure) => ({
        what: `${what}, ${at === 0 ? "unchanged" : "100 changes"} vs first, ${figure}`,
        value: (100 * run[figure]) / first[figure],
        unit: "%",
        ...(at === 0 && figure === "read" && { atMost: 0 }),
      })),
    ),
  ];
}

async function time({ remote }: Setup, [program = "", ...args]: readonly string[]) {
  const env = {
    ...process.env,
    AWS_CA_BUNDLE: undefined,
    AWS_ACCESS_KEY_ID: remote.accessKey,
    AWS_SECRET_ACCESS_KEY: remote.secretKey,
    RESTIC_PASSWORD: "bench",
  };
  const [startMs, startCpuSeconds] = [performance.now(), childCpuSeconds()];
  const running = promisify(execFile)(program, args, { env });
  const samples = await sampleDuring(
    () => peakResidentMiB(running.child.pid ?? 0) || 0,
    () => running,
  );
  const seconds = (performance.now() - startMs) / 1_000;
  const cpuSeconds = childCpuSeconds() - startCpuSeconds;
  return { seconds, cpuSeconds, peakMiB: Math.max(...samples), stdout: (await running).stdout };
}

function describeLinkUse(what: string, bytes: number, seconds: number): Measurement[] {
  if (BENCH_MBIT === undefined) return [];
  const value = (100 * 8 * bytes) / (seconds * Number(BENCH_MBIT) * 1e6);
  return [{ what: `${what}, use of the link`, value, unit: "%" }];
}

function describe(
  what: string,
  { seconds, peakMiB }: Awaited<ReturnType<typeof time>>,
  memoryTarget = {},
): Measurement[] {
  return [
    { what, value: seconds, unit: "s" },
    { what: `${what}, peak memory`, value: peakMiB, unit: "MiB", ...memoryTarget },
  ];
}
