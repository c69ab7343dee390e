/**
 * Measures the benefit of group commit (64 durable batches in flight against one, and against a
 * plain fdatasync) and the cost of checksums (a checksummed store against a bare one). Cases
 * alternate, so changes in disk speed affect all alike. Data goes to KELP_BENCH_DIR or TMPDIR,
 * which must not be a tmpfs.
 */
import { open } from "node:fs/promises";
import { join } from "node:path";
import { createPrng, randomBytes } from "../../cluster/base/prng.ts";
import { openChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { openLevelStore } from "../../cluster/kv/level-store.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  type Scale,
  summarize,
  withDirectory,
} from "../support/bench.ts";

const VALUE_BYTES = 4096;
const CONCURRENCY = 64;
/** Required speedup of 64 batches that share a sync. */
const MIN_SPEEDUP = 5;
/** Required throughput with checksums, relative to without. The margin is mostly disk noise. */
const MIN_CHECKSUMMED_RATIO = 0.8;
const SMALL_VALUE_BYTES = 100;
const SMALL_KEYS = 1000;

const WRITE_SLICES = 10;
const READ_SLICES = 16;

/** Reads per second. */
interface ReadRound {
  readonly reads: number;
  readonly checksummedReads: number;
}

/** Durable batches per second. */
interface GroupCommitRound {
  readonly concurrent: number;
  readonly checksummed: number;
}

/** Durable batches, or plain appends, per second. */
interface Round extends GroupCommitRound, ReadRound {
  readonly serial: number;
  readonly raw: number;
}

interface Stores {
  readonly bare: KvStore;
  readonly checksummed: KvStore;
}

export const kvBench: Bench = {
  name: "kv",
  about: "durable 4 KiB batches on LevelDB: group commit, checksums and plain fdatasync",
  run: (scale, progress) =>
    withDirectory("kelp-kv-", async (directory) => {
      const stores = await openStores(directory);
      try {
        return report(await runRounds(stores, join(directory, "raw"), scale, progress));
      } finally {
        await stores.bare.close();
        await stores.checksummed.close();
      }
    }),
};

async function openStores(directory: string): Promise<Stores> {
  const bare = await openLevelStore({ create: true, directory: join(directory, "bare") });
  const inner = await openLevelStore({ create: true, directory: join(directory, "checksummed") });
  const checksummed = await openChecksummedStore(inner, {
    name: "the checksummed store",
    remedy: "run again",
  });
  return { bare, checksummed };
}

async function runRounds(
  { bare, checksummed }: Stores,
  rawFile: string,
  scale: Scale,
  progress: Progress,
): Promise<Round[]> {
  const { roundCount, batchCount } =
    scale === "full" ? { roundCount: 7, batchCount: 3200 } : { roundCount: 1, batchCount: 64 };
  const value = randomBytes(createPrng(1), VALUE_BYTES);
  for (const store of [bare, checksummed]) await writeSmall(store);
  const rounds: Round[] = [];
  for (let round = 1; round <= roundCount; round++) {
    progress(`round ${round} of ${roundCount}`);
    rounds.push({
      ...(await measureGroupCommit({ bare, checksummed }, value, batchCount)),
      // Use fewer batches, because each needs its own sync.
      serial: await perSecond(batchCount / 8, () => writeBatches(bare, value, 1, batchCount / 8)),
      raw: await perSecond(batchCount / 8, () => appendSynced(rawFile, value, batchCount / 8)),
      ...(await measureReads({ bare, checksummed }, batchCount)),
    });
  }
  return rounds;
}

function report(rounds: readonly Round[]): Measurement[] {
  const summary = (what: string, unit: string, figure: (round: Round) => number): Measurement => ({
    what,
    unit,
    ...summarize(rounds.map(figure)),
  });
  return [
    summary("durable 4 KiB batches, 64 in flight", "batches/s", (round) => round.concurrent),
    summary("durable 4 KiB batches, one at a time", "batches/s", (round) => round.serial),
    summary("4 KiB append and fdatasync", "syncs/s", (round) => round.raw),
    {
      ...summary("64 in flight / one at a time", "x", (round) => round.concurrent / round.serial),
      atLeast: MIN_SPEEDUP,
    },
    summary("one at a time / plain fdatasync", "x", (round) => round.serial / round.raw),
    {
      ...summary(
        "64 in flight, checksummed / bare",
        "x",
        (round) => round.checksummed / round.concurrent,
      ),
      atLeast: MIN_CHECKSUMMED_RATIO,
    },
    summary("gets of 100 B", "gets/s", (round) => round.reads),
    {
      ...summary(
        "gets of 100 B, checksummed / bare",
        "x",
        (round) => round.checksummedReads / round.reads,
      ),
      atLeast: MIN_CHECKSUMMED_RATIO,
    },
  ];
}

async function writeBatches(
  store: KvStore,
  value: Uint8Array,
  writerCount: number,
  batchCount: number,
): Promise<void> {
  const writeAll = async (writer: number): Promise<void> => {
    for (let index = 0; index < batchCount; index++) {
      const key = Buffer.from(`${writer}/${index}`);
      await store.batch([{ type: "put", key, value }], { durable: true });
    }
  };
  await Promise.all(Array.from({ length: writerCount }, (_, writer) => writeAll(writer)));
}

async function writeSmall(store: KvStore): Promise<void> {
  const value = randomBytes(createPrng(2), SMALL_VALUE_BYTES);
  const writes = Array.from({ length: SMALL_KEYS }, (_, index) => {
    return { type: "put", key: smallKey(index), value } as const;
  });
  await store.batch(writes, { durable: true });
}

async function measureGroupCommit(
  { bare, checksummed }: Stores,
  value: Uint8Array,
  batchCount: number,
): Promise<GroupCommitRound> {
  const sliceCount = Math.min(WRITE_SLICES, batchCount / CONCURRENCY);
  const batchesPerWriter = batchCount / CONCURRENCY / sliceCount;
  const ms = { bare: 0, checksummed: 0 };
  for (let slice = 0; slice < sliceCount; slice++) {
    ms.bare += await elapsedMs(() => writeBatches(bare, value, CONCURRENCY, batchesPerWriter));
    ms.checksummed += await elapsedMs(() =>
      writeBatches(checksummed, value, CONCURRENCY, batchesPerWriter),
    );
  }
  return {
    concurrent: (batchCount * 1000) / ms.bare,
    checksummed: (batchCount * 1000) / ms.checksummed,
  };
}

/**
 * Alternates in short slices: a get mostly waits for the thread pool, whose latency varies quickly.
 */
async function measureReads({ bare, checksummed }: Stores, count: number): Promise<ReadRound> {
  const ms = { bare: 0, checksummed: 0 };
  for (let slice = 0; slice < READ_SLICES; slice++) {
    ms.bare += await elapsedMs(() => readSmall(bare, count / READ_SLICES));
    ms.checksummed += await elapsedMs(() => readSmall(checksummed, count / READ_SLICES));
  }
  return { reads: (count * 1000) / ms.bare, checksummedReads: (count * 1000) / ms.checksummed };
}

async function readSmall(store: KvStore, count: number): Promise<void> {
  for (let index = 0; index < count; index++) await store.get(smallKey(index % SMALL_KEYS));
}

function smallKey(index: number): Uint8Array {
  return Buffer.from(`small/${String(index).padStart(6, "0")}`);
}

async function appendSynced(file: string, value: Uint8Array, count: number): Promise<void> {
  const handle = await open(file, "a");
  try {
    for (let index = 0; index < count; index++) {
      await handle.appendFile(value);
      await handle.datasync();
    }
  } finally {
    await handle.close();
  }
}

async function perSecond(count: number, work: () => Promise<void>): Promise<number> {
  return (count * 1000) / (await elapsedMs(work));
}
