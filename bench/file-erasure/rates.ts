/** The speed of an erasure-coded file system, relative to a replicated one on the same OSDs. */
import { randomBytes, randomInt } from "node:crypto";
import { osdId } from "../../cluster/base/ids.ts";
import { FILE_PARTS, verifyFile } from "../cluster/file-workloads.ts";
import { COUNT_ONLY, type DiskCounters, HARD_DISK } from "../disk/disk-model.ts";
import { repeat } from "../load/closed-loop.ts";
import type { MountedFile } from "../load/nfs-mounts.ts";
import { ObjectSet } from "../load/recovery-objects.ts";
import { orderTurns, ratioOf, settle } from "../load/turns.ts";
import { elapsedMs, type Measurement, type Scale, summarize } from "../support/bench.ts";
import {
  BLOCK_SIZE,
  CODED_POOL,
  convert,
  copyFile,
  createShare,
  MIB,
  REPLICATED_POOL,
  type Share,
  type Site,
  withSite,
} from "./site.ts";

const SIZES = {
  full: { mib: 192, busyMib: 8, operations: 1_000, rounds: 3, maxWaitMs: 10_000 },
  tiny: { mib: 4, busyMib: 1, operations: 20, rounds: 1, maxWaitMs: 0 },
};
type Sizes = typeof SIZES.full;
const BLOCKS_PER_MIB = MIB / BLOCK_SIZE;
const BLOCK = randomBytes(BLOCK_SIZE);
const MIN_SMALL_RATIO = 0.95;

interface Case {
  readonly title: string;
  readonly unit: string;
  readonly atLeast?: number;
  /** Returns the amount of work, in the unit's terms. */
  run(share: Share, round: number): Promise<number>;
}

interface Pair extends Site, Sizes {
  readonly shares: readonly [replicas: Share, coded: Share];
}

function withPair(scale: Scale, body: (pair: Pair) => Promise<Measurement[]>) {
  return withSite(async (site) => {
    const replicas = await createShare(site, "replicas", REPLICATED_POOL);
    const coded = await createShare(site, "coded", CODED_POOL);
    return await body({ ...site, ...SIZES[scale], shares: [replicas, coded] });
  });
}

async function measureRate({ pids, maxWaitMs }: Pair, run: () => Promise<number>) {
  await settle(pids, maxWaitMs);
  const startMs = performance.now();
  return (1_000 * (await run())) / (performance.now() - startMs);
}

/** Runs a case on both file systems, in alternating rounds. */
async function compare(pair: Pair, { title, unit, atLeast, run }: Case): Promise<Measurement[]> {
  const rates = new Map(pair.shares.map((share): [Share, number[]] => [share, []]));
  for (let round = 0; round < pair.rounds; round++)
    for (const share of orderTurns(pair.shares, round))
      rates.get(share)?.push(await measureRate(pair, () => run(share, round)));
  const [replicas = [], coded = []] = rates.values();
  return [
    { what: `${title}, replicas`, ...summarize(replicas), unit },
    { ...ratioOf(`${title}, 4+2 vs replicas`, coded, replicas), ...(atLeast && { atLeast }) },
  ];
}

async function copyToBoth({ shares }: Pair, name: string, mib: number) {
  const file = { name, size: mib * MIB };
  for (const share of shares) await copyFile(share, file);
  return file;
}

/** Compares the two ways into the erasure-coded pool: directly, and through replicas. */
export function measureImportRates(scale: Scale): Promise<Measurement[]> {
  return withPair(scale, async (pair) => {
    await copyToBoth(pair, "warm-up", pair.mib);
    pair.model.setTiming(HARD_DISK);
    const copy = async (share: Share, round: number) => {
      await copyFile(share, { name: `file-${round}`, size: pair.mib * MIB });
      return pair.mib;
    };
    const direct = await compare(pair, { title: "import", unit: "MiB/s", atLeast: 0.5, run: copy });
    const share = await createShare(pair, "converted", REPLICATED_POOL);
    const mib = pair.rounds * pair.mib;
    const copyMs = await elapsedMs(() => repeat(pair.rounds, (round) => copy(share, round), 1));
    const convertMs = await elapsedMs(() => convert(pair, share));
    const value = copyMs / (copyMs + convertMs);
    return [
      ...direct,
      { what: "conversion on hard disks", value: (1_000 * mib) / convertMs, unit: "MiB/s" },
      { what: "import and later conversion, vs replicas", value, unit: "x" },
    ];
  });
}

export function measureReads(scale: Scale): Promise<Measurement[]> {
  return withPair(scale, async (pair) => {
    const file = await copyToBoth(pair, "file", pair.mib / 2);
    for (const { directory } of pair.shares) await verifyFile(directory, file);
    const compareReads = async (state: string, atLeast: number) => {
      const reads = (title: string, readSize: number, depth: number): Case => ({
        title: `${title}${state}`,
        unit: "MiB/s",
        atLeast,
        async run({ directory }) {
          await verifyFile(directory, file, readSize, depth);
          return file.size / MIB;
        },
      });
      return [
        ...(await compare(pair, reads("1 MiB read", MIB, 16))),
        ...(await compare(pair, reads("128 KiB read, 2 in flight", MIB / 8, 2))),
      ];
    };
    pair.model.setTiming(HARD_DISK);
    const healthy = await compareReads("", 0.4);
    await pair.cluster.osd(0).kill();
    await pair.cluster.until("osd.0 is down", ({ osds }) => osds.get(osdId(0))?.up === false);
    // This waits for the PGs to peer.
    for (const { directory } of pair.shares) await verifyFile(directory, file);
    return [...healthy, ...(await compareReads(", one OSD down", 0.3))];
  });
}

/** Reads raw objects of the 4+2 pool, with the same number of bytes in flight for each size. */
export function measureObjectSizes(scale: Scale): Promise<Measurement[]> {
  return withPair(scale, async (pair) => {
    const client = await pair.cluster.client();
    const rows: Measurement[] = [];
    for (const mib of [1, 4]) {
      const objects = new ObjectSet(client, pair.codedPool, `${mib}-`, mib * MIB);
      const count = pair.mib / mib;
      pair.model.setTiming(COUNT_ONLY);
      await objects.fill(count, 4, () => {});
      pair.model.setTiming(HARD_DISK);
      const read = async () => mib * (await repeat(count, (at) => objects.read(at + 1), 16 / mib));
      const rates: number[] = [];
      while (rates.length < pair.rounds) rates.push(await measureRate(pair, read));
      rows.push({ what: `read of ${mib} MiB objects in 4+2`, ...summarize(rates), unit: "MiB/s" });
    }
    return rows;
  });
}

export function measureSmallFiles(scale: Scale): Promise<Measurement[]> {
  return withPair(scale, async (pair) => {
    const { small: workloads = [] } = FILE_PARTS;
    const sizes = { files: pair.operations, mib: 0, writeFraction: 0 };
    const run: Case["run"] = async ({ directory }) => {
      for (const workload of workloads) await workload.run(directory, sizes);
      return sizes.files;
    };
    for (const share of pair.shares) await run(share, 0);
    const title = "create, stat and delete 4 KiB files";
    const rounds = 3 * pair.rounds;
    return await compare({ ...pair, rounds }, { title, unit: "/s", atLeast: MIN_SMALL_RATIO, run });
  });
}

/** Returns `count`. `pickBlock` maps the number of a write to its block. */
async function writeBlocks(
  { directory }: Share,
  name: string,
  count: number,
  pickBlock: (index: number) => number,
  depth?: number,
): Promise<number> {
  const file: MountedFile = await directory.open(name, "create");
  const write = (index: number) => file.write(pickBlock(index) * BLOCK_SIZE, BLOCK, "FILE_SYNC");
  await repeat(count, write, depth);
  await file.close();
  return count;
}

const pickBlockIn = (extent: number) => extent * BLOCKS_PER_MIB + randomInt(BLOCKS_PER_MIB);

/** Covers the three stages of a patch: its creation, its growth, and overwrites within it. */
export function measureRandomWrites(scale: Scale): Promise<Measurement[]> {
  return withPair(scale, async (pair) => {
    const { mib, busyMib, operations, rounds } = pair;
    const busyBlocks = busyMib * BLOCKS_PER_MIB;
    await copyToBoth(pair, "busy", busyMib);
    for (const share of pair.shares) await writeBlocks(share, "busy", busyBlocks, (at) => at);
    for (let round = 0; round < rounds; round++) await copyToBoth(pair, `new-${round}`, mib);
    const stages: Record<string, Case["run"]> = {
      "first in each MiB": (share, round) => writeBlocks(share, `new-${round}`, mib, pickBlockIn),
      "first of each block": (share, round) =>
        writeBlocks(share, `new-${round}`, 2 * operations, () => randomInt(mib * BLOCKS_PER_MIB)),
      "steady state": (share) =>
        writeBlocks(share, "busy", 2 * operations, () => randomInt(busyBlocks)),
    };
    const rows: Measurement[] = [];
    for (const [stage, run] of Object.entries(stages)) {
      const title = `random 4 KiB write, ${stage}`;
      rows.push(...(await compare(pair, { title, unit: "/s", atLeast: MIN_SMALL_RATIO, run })));
    }
    return rows;
  });
}

/** Writes one block to each extent, one at a time, after a snapshot. */
export function measureFirstWrites(scale: Scale): Promise<Measurement[]> {
  return withPair(scale, async (pair) => {
    const count = pair.mib / 2;
    await copyToBoth(pair, "file", count);
    const total = (name: keyof DiskCounters) =>
      pair.model.readCounters().reduce((sum, counters) => sum + counters[name], 0);
    const rows: Measurement[] = [];
    for (const share of pair.shares) {
      await pair.cluster.kelp("fs", "snapshot", `${share.fileSystem}@before`);
      pair.model.setTiming(HARD_DISK);
      await settle(pair.pids, pair.maxWaitMs, pair.maxWaitMs / 4);
      const before = total("writtenBytes");
      const durationMs = await elapsedMs(() => writeBlocks(share, "file", count, pickBlockIn, 1));
      await settle(pair.pids, pair.maxWaitMs, pair.maxWaitMs / 4);
      const kib = (total("writtenBytes") - before) / count / 1_024;
      const what = `first 4 KiB write, ${share === pair.shares[0] ? "replicas" : "4+2"}`;
      rows.push(
        { what: `${what}, latency`, value: durationMs / count, unit: "ms" },
        { what: `${what}, written to disks`, value: kib, unit: "KiB" },
      );
    }
    return rows;
  });
}
