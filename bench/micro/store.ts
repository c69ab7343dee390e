/**
 * Overhead of the object store over bare LevelDB for durable 4 KiB and 4 MiB writes, and its write
 * amplification for new objects and small overwrites. Cases alternate, so changes in disk speed
 * affect both alike. Data goes to KELP_BENCH_DIR or TMPDIR.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { utf8 } from "../../cluster/base/bytes.ts";
import { epoch, poolId } from "../../cluster/base/ids.ts";
import { createPrng, randomBytes, randomInt, randomU32 } from "../../cluster/base/prng.ts";
import { openLevelStore } from "../../cluster/kv/level-store.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { EXTENT_STORE_OPTIONS } from "../../osd/blob/partition-files.ts";
import { openLevelObjectStore } from "../../osd/store/level-object-store.ts";
import type { ObjectStore } from "../../osd/store/object-store.ts";
import {
  type Bench,
  elapsedMs,
  type Measurement,
  type Progress,
  summarize,
  withDirectory,
} from "../support/bench.ts";

const SMALL_BYTES = 4096;
const SMALL_IN_FLIGHT = 64;
const LOG_ENTRY_BYTES = 150;
/** Number of objects that are overwritten repeatedly, as in a busy PG. */
const SMALL_OBJECTS = 1000;
const SEQUENCER_COUNT = 16;
const LARGE_BYTES = 4 << 20;
const LARGE_IN_FLIGHT = 4;
const EXTENT_BYTES = 256 << 10;
/** Number of 4 MiB objects that receive random 4 KiB writes, as in a block volume. */
const VOLUME_OBJECTS = 4;
const EXTENTS_PER_BATCH = 4;

const MIN_SMALL_RATIO = 0.8;
const MIN_LARGE_RATIO = 0.7;
const MAX_WRITE_AMPLIFICATION = 2.3;

const DURABLE = { durable: true };

const SIZES = {
  full: {
    roundCount: 7,
    // Number of alternating slices in each round.
    sliceCount: 5,
    smallCount: 1280,
    largeCount: 8,
    fillCount: 512,
    overwriteCount: 8000,
  },
  tiny: {
    roundCount: 1,
    sliceCount: 1,
    smallCount: 64,
    largeCount: 2,
    fillCount: 2,
    overwriteCount: 32,
  },
};
type Sizes = typeof SIZES.full;

/** Object store throughput, and its ratio to bare LevelDB. */
interface Round {
  readonly small: number;
  readonly smallRatio: number;
  readonly large: number;
  readonly largeRatio: number;
}

export const storeBench: Bench = {
  name: "store",
  about: "the object store compared with bare LevelDB, and its write amplification",
  run: (scale, progress) =>
    withDirectory("kelp-store-", async (directory) => {
      const sizes = SIZES[scale];
      const rounds = await runRounds(directory, sizes, progress);
      progress(`${sizes.fillCount} objects of 4 MiB`);
      const written = await bytesWrittenPerByte(join(directory, "filled"), sizes.fillCount);
      progress(`${sizes.overwriteCount} overwrites of 4 KiB`);
      const overwrites = await measureOverwrites(join(directory, "volume"), sizes.overwriteCount);
      return [...report(rounds), ...written, ...overwrites];
    }),
};

async function runRounds(
  directory: string,
  { roundCount, sliceCount, smallCount, largeCount }: Sizes,
  progress: Progress,
): Promise<Round[]> {
  const objects = await openLevelObjectStore({
    create: true,
    directory: join(directory, "objects"),
  });
  const bareStore = await openLevelStore({ create: true, directory: join(directory, "bare") });
  const bareExtentStore = await openLevelStore({
    create: true,
    ...EXTENT_STORE_OPTIONS,
    directory: join(directory, "bare-extents"),
  });
  const rounds: Round[] = [];
  try {
    const work = new Workload();
    for (let round = 1; round <= roundCount; round++) {
      progress(`round ${round} of ${roundCount}`);
      const ms = { small: 0, smallBare: 0, large: 0, largeBare: 0 };
      const steps = [
        async () => {
          ms.smallBare += await elapsedMs(() => work.writeSmallBare(bareStore, smallCount));
        },
        async () => {
          ms.small += await elapsedMs(() => work.writeSmallObjects(objects, smallCount));
        },
        async () => {
          ms.largeBare += await elapsedMs(() => work.writeLargeBare(bareExtentStore, largeCount));
        },
        async () => {
          ms.large += await elapsedMs(() => work.writeLargeObjects(objects, largeCount));
        },
      ];
      for (let slice = 0; slice < sliceCount; slice++) {
        // Reverse the order each time, because a step pays for the previous step's background I/O.
        for (const step of steps.reverse()) await step();
      }
      rounds.push({
        small: (sliceCount * smallCount * 1000) / ms.small,
        smallRatio: ms.smallBare / ms.small,
        large: (sliceCount * largeCount * LARGE_BYTES * 1000) / ms.large,
        largeRatio: ms.largeBare / ms.large,
      });
    }
  } finally {
    for (const store of [objects, bareStore, bareExtentStore]) await store.close();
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
    summary(
      "4 KiB objects with a log entry, 64 in flight",
      "transactions/s",
      (round) => round.small,
    ),
    {
      ...summary("4 KiB objects / bare LevelDB", "x", (round) => round.smallRatio),
      atLeast: MIN_SMALL_RATIO,
    },
    summary("4 MiB objects, 4 in flight", "B/s", (round) => round.large),
    {
      ...summary("4 MiB objects / bare LevelDB", "x", (round) => round.largeRatio),
      atLeast: MIN_LARGE_RATIO,
    },
  ];
}

class Workload {
  readonly #prng = createPrng(1);
  readonly #small = randomBytes(this.#prng, SMALL_BYTES);
  readonly #logValue = randomBytes(this.#prng, LOG_ENTRY_BYTES);
  readonly #large = randomBytes(this.#prng, LARGE_BYTES);
  #count = 0;

  writeSmallBare(store: KvStore, count: number): Promise<void> {
    return runConcurrently(SMALL_IN_FLIGHT, count, () => {
      const index = this.#next();
      const key = utf8(`object/${index % SMALL_OBJECTS}`);
      const object: Write = { type: "put", key, value: this.#small };
      return store.batch([object, this.#logEntry(index)], DURABLE);
    });
  }

  writeSmallObjects(store: ObjectStore, count: number): Promise<void> {
    return runConcurrently(SMALL_IN_FLIGHT, count, () => {
      const index = this.#next();
      const name = `small/${index % SMALL_OBJECTS}`;
      return writeObject(store, index, name, this.#small, [this.#logEntry(index)]);
    });
  }

  writeLargeBare(store: KvStore, count: number): Promise<void> {
    return runConcurrently(LARGE_IN_FLIGHT, count, async () => {
      const batches: Promise<void>[] = [];
      const batchBytes = EXTENT_BYTES * EXTENTS_PER_BATCH;
      for (let from = 0; from < LARGE_BYTES; from += batchBytes) {
        const writes = Array.from({ length: EXTENTS_PER_BATCH }, (_, extent): Write => {
          const at = from + extent * EXTENT_BYTES;
          const value = this.#large.subarray(at, at + EXTENT_BYTES);
          return { type: "put", key: ascendingKey(this.#next()), value };
        });
        batches.push(store.batch(writes, DURABLE));
      }
      await Promise.all(batches);
    });
  }

  writeLargeObjects(store: ObjectStore, count: number): Promise<void> {
    return runConcurrently(LARGE_IN_FLIGHT, count, () => {
      const index = this.#next();
      const name = `large/${randomU32(this.#prng).toString(16)}`;
      return writeObject(store, index, name, this.#large, [this.#logEntry(index)]);
    });
  }

  async createVolume(store: ObjectStore): Promise<void> {
    for (let index = 0; index < VOLUME_OBJECTS; index++) {
      await writeObject(store, index, "volume", this.#large, []);
    }
  }

  overwriteVolume(store: ObjectStore, count: number): Promise<void> {
    return runConcurrently(1, count, () => {
      const index = randomInt(this.#prng, VOLUME_OBJECTS);
      const offset = SMALL_BYTES * randomInt(this.#prng, LARGE_BYTES / SMALL_BYTES);
      return writeObject(
        store,
        index,
        "volume",
        this.#small,
        [this.#logEntry(this.#next())],
        offset,
      );
    });
  }

  #next(): number {
    this.#count += 1;
    return this.#count;
  }

  #logEntry(index: number): Write {
    return { type: "put", key: ascendingKey(index), value: this.#logValue };
  }
}

/** Replaces the object, or overwrites part of it if `offset` is given. */
async function writeObject(
  store: ObjectStore,
  index: number,
  name: string,
  payload: Uint8Array,
  records: readonly Write[],
  offset?: number,
): Promise<void> {
  const hash = Math.imul(index % SMALL_OBJECTS, 0x9e3779b1) >>> 0;
  const object = await store.open({ pool: poolId(1), hash, name });
  const keepBytes = offset === undefined ? 0 : (object.head?.size ?? 0);
  const change = {
    version: { epoch: epoch(1), number: index },
    exists: true,
    resetsObject: false,
    keepBytes,
    omapBytes: 0,
    size: Math.max(keepBytes, payload.byteLength),
    writes: [{ offset: offset ?? 0, length: payload.byteLength }],
    attributes: [],
    removedRanges: [],
    omapEntries: [],
  };
  const sequencer = `1.${index % SEQUENCER_COUNT}`;
  const durable = store.commit({ sequencer, changes: [{ object, change, payload }], records });
  object.close();
  await durable;
}

/** Write amplification according to /proc/self/io. Linux only. */
async function bytesWrittenPerByte(directory: string, count: number): Promise<Measurement[]> {
  const before = await bytesWritten();
  if (before === undefined) return [];
  const store = await openLevelObjectStore({ create: true, directory });
  await new Workload().writeLargeObjects(store, count);
  await store.close();
  const value = (((await bytesWritten()) ?? 0) - before) / (count * LARGE_BYTES);
  const what = "write amplification of 4 MiB objects";
  return [{ what, unit: "x", value, atMost: MAX_WRITE_AMPLIFICATION }];
}

async function measureOverwrites(directory: string, count: number): Promise<Measurement[]> {
  const store = await openLevelObjectStore({ create: true, directory });
  const work = new Workload();
  await work.createVolume(store);
  const before = await bytesWritten();
  const ms = await elapsedMs(() => work.overwriteVolume(store, count));
  await store.close();
  const what = "random 4 KiB overwrites of 4 MiB objects, 1 in flight";
  const rate = { what, unit: "transactions/s", value: (count * 1000) / ms };
  if (before === undefined) return [rate];
  const value = (((await bytesWritten()) ?? 0) - before) / (count * SMALL_BYTES);
  return [rate, { what: "write amplification of 4 KiB overwrites", unit: "x", value }];
}

async function bytesWritten(): Promise<number | undefined> {
  const counts = await readFile("/proc/self/io", "utf8").catch(() => "");
  const [, bytes] = /^write_bytes: (\d+)$/m.exec(counts) ?? [];
  return bytes === undefined ? undefined : Number(bytes);
}

async function runConcurrently(
  concurrency: number,
  count: number,
  operation: () => Promise<void>,
): Promise<void> {
  let remainingCount = count;
  const worker = async (): Promise<void> => {
    while (remainingCount > 0) {
      remainingCount -= 1;
      await operation();
    }
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
}

function ascendingKey(index: number): Uint8Array {
  return utf8(String(index).padStart(12, "0"));
}
