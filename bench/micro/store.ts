/**
 * Overhead of the object store over bare LevelDB for durable 4 KiB and 4 MiB writes, and its write
 * amplification. Cases alternate, so changes in disk speed affect both alike. Data goes to
 * KELP_BENCH_DIR or TMPDIR.
 */
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import { median, spread } from "../../cli/placement-bench/statistics.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { epoch, poolId } from "../../cluster/base/ids.ts";
import { createPrng, randomBytes, randomU32 } from "../../cluster/base/prng.ts";
import { openLevelStore } from "../../cluster/kv/level-store.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { EXTENT_STORE_OPTIONS, openLevelObjectStore } from "../../osd/store/level-object-store.ts";
import type { ObjectStore } from "../../osd/store/object-store.ts";
import type { Bench, Measurement, Scale } from "../support/bench.ts";

const SMALL_BYTES = 4096;
const SMALL_IN_FLIGHT = 64;
const LOG_ENTRY_BYTES = 150;
/** Number of objects that are overwritten repeatedly, as in a busy PG. */
const SMALL_OBJECTS = 1000;
const SEQUENCER_COUNT = 16;
const LARGE_BYTES = 4 << 20;
const LARGE_IN_FLIGHT = 4;
const EXTENT_BYTES = 256 << 10;
const EXTENTS_PER_BATCH = 4;

const MIN_SMALL_RATIO = 0.8;
const MIN_LARGE_RATIO = 0.7;
const MAX_WRITE_AMPLIFICATION = 2.3;

const DURABLE = { durable: true };

interface Sizes {
  readonly roundCount: number;
  /** Number of alternating slices in each round. */
  readonly pieceCount: number;
  readonly smallCount: number;
  readonly largeCount: number;
  readonly fillCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: { roundCount: 7, pieceCount: 5, smallCount: 1280, largeCount: 8, fillCount: 512 },
  tiny: { roundCount: 1, pieceCount: 1, smallCount: 64, largeCount: 2, fillCount: 2 },
};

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
  async run(scale, progress) {
    const { KELP_BENCH_DIR: parent = tmpdir() } = process.env;
    const directory = await mkdtemp(join(parent, "kelp-store-"));
    try {
      const sizes = SIZES[scale];
      const rounds = await runRounds(directory, sizes, progress);
      progress(`${sizes.fillCount} objects of 4 MiB`);
      const written = await bytesWrittenPerByte(join(directory, "filled"), sizes.fillCount);
      return [...report(rounds), ...written];
    } finally {
      await rm(directory, { recursive: true });
    }
  },
};

async function runRounds(
  directory: string,
  { roundCount, pieceCount, smallCount, largeCount }: Sizes,
  progress: (step: string) => void,
): Promise<Round[]> {
  const objects = await openLevelObjectStore({ directory: join(directory, "objects") });
  const bareStore = await openLevelStore({ directory: join(directory, "rows") });
  const bareExtentStore = await openLevelStore({
    ...EXTENT_STORE_OPTIONS,
    directory: join(directory, "large-rows"),
  });
  const rounds: Round[] = [];
  try {
    const work = new Workload();
    for (let round = 1; round <= roundCount; round++) {
      progress(`round ${round} of ${roundCount}`);
      // Elapsed times. The "Rows" entries are for bare LevelDB records.
      const ms = { small: 0, smallRows: 0, large: 0, largeRows: 0 };
      const steps = [
        async () => {
          ms.smallRows += await elapsedMs(() => work.writeSmallBare(bareStore, smallCount));
        },
        async () => {
          ms.small += await elapsedMs(() => work.writeSmallObjects(objects, smallCount));
        },
        async () => {
          ms.largeRows += await elapsedMs(() => work.writeLargeBare(bareExtentStore, largeCount));
        },
        async () => {
          ms.large += await elapsedMs(() => work.writeLargeObjects(objects, largeCount));
        },
      ];
      for (let slice = 0; slice < pieceCount; slice++) {
        // Reverse the order each time, because a step pays for the previous step's background I/O.
        for (const step of steps.reverse()) await step();
      }
      rounds.push({
        small: (pieceCount * smallCount * 1000) / ms.small,
        smallRatio: ms.smallRows / ms.small,
        large: (pieceCount * largeCount * LARGE_BYTES * 1000) / ms.large,
        largeRatio: ms.largeRows / ms.large,
      });
    }
  } finally {
    for (const store of [objects, bareStore, bareExtentStore]) await store.close();
  }
  return rounds;
}

function report(rounds: readonly Round[]): Measurement[] {
  const summary = (what: string, unit: string, figure: (round: Round) => number): Measurement => {
    const figures = rounds.map(figure);
    return { what, unit, value: median(figures), spread: spread(figures) };
  };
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
      const number = this.#next();
      const key = utf8(`object/${number % SMALL_OBJECTS}`);
      const object: Write = { type: "put", key, value: this.#small };
      return store.batch([object, this.#logEntry(number)], DURABLE);
    });
  }

  writeSmallObjects(store: ObjectStore, count: number): Promise<void> {
    return runConcurrently(SMALL_IN_FLIGHT, count, () => {
      const number = this.#next();
      const name = `small/${number % SMALL_OBJECTS}`;
      return writeObject(store, number, name, this.#small, [this.#logEntry(number)]);
    });
  }

  writeLargeBare(store: KvStore, count: number): Promise<void> {
    return runConcurrently(LARGE_IN_FLIGHT, count, async () => {
      const batches: Promise<void>[] = [];
      const batchBytes = EXTENT_BYTES * EXTENTS_PER_BATCH;
      for (let from = 0; from < LARGE_BYTES; from += batchBytes) {
        const writes = Array.from({ length: EXTENTS_PER_BATCH }, (_, index): Write => {
          const at = from + index * EXTENT_BYTES;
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
      const number = this.#next();
      const name = `large/${randomU32(this.#prng).toString(16)}`;
      return writeObject(store, number, name, this.#large, [this.#logEntry(number)]);
    });
  }

  #next(): number {
    this.#count += 1;
    return this.#count;
  }

  #logEntry(number: number): Write {
    return { type: "put", key: ascendingKey(number), value: this.#logValue };
  }
}

async function writeObject(
  store: ObjectStore,
  number: number,
  name: string,
  payload: Uint8Array,
  rows: readonly Write[],
): Promise<void> {
  const hash = Math.imul(number % SMALL_OBJECTS, 0x9e3779b1) >>> 0;
  const object = await store.open({ pool: poolId(1), hash, name });
  const size = payload.byteLength;
  const change = {
    version: { epoch: epoch(1), number },
    exists: true,
    isFresh: false,
    keepBytes: 0,
    size,
    writes: [{ offset: 0, length: size }],
    attributes: [],
    removedRanges: [],
    rows: [],
  };
  const sequencer = `1.${number % SEQUENCER_COUNT}`;
  const durable = store.commit({ sequencer, changes: [{ object, change, payload }], rows });
  object.close();
  await durable;
}

/** Write amplification according to /proc/self/io. Linux only. */
async function bytesWrittenPerByte(directory: string, count: number): Promise<Measurement[]> {
  const before = await bytesWritten();
  if (before === undefined) return [];
  const store = await openLevelObjectStore({ directory });
  await new Workload().writeLargeObjects(store, count);
  await store.close();
  const value = (((await bytesWritten()) ?? 0) - before) / (count * LARGE_BYTES);
  const what = "write amplification of 4 MiB objects";
  return [{ what, unit: "x", value, atMost: MAX_WRITE_AMPLIFICATION }];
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
  let left = count;
  const worker = async (): Promise<void> => {
    while (left > 0) {
      left -= 1;
      await operation();
    }
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
}

function ascendingKey(number: number): Uint8Array {
  return utf8(String(number).padStart(12, "0"));
}

async function elapsedMs(work: () => Promise<void>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}
