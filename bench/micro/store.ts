/**
 * What it costs to have objects instead of rows: durable transactions of 4 KiB objects with a row of a log beside them, against
 * batches of the same bytes on a bare LevelDB; objects of 4 MiB against the same bytes in ascending keys; and how much is written
 * to the disk for each byte of them. Both sides take turns, so that a disk that speeds up or slows down in between does so for
 * both. Data goes to KELP_BENCH_DIR, or where temporary files go.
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
const LOG_ROW_BYTES = 150;
/** Objects that are written again and again, as those of a busy PG are. */
const SMALL_OBJECTS = 1000;
const LANES = 16;
const LARGE_BYTES = 4 << 20;
const LARGE_IN_FLIGHT = 4;
const ROW_BYTES = 256 << 10;
const ROWS_PER_BATCH = 4;

const SMALL_MIN = 0.8;
const LARGE_MIN = 0.7;
const WRITTEN_MAX = 2.3;

const DURABLE = { durable: true };

interface Sizes {
  readonly turnCount: number;
  readonly pieceCount: number;
  readonly smallCount: number;
  readonly largeCount: number;
  readonly fillCount: number;
}
const SIZES: Readonly<Record<Scale, Sizes>> = {
  full: { turnCount: 7, pieceCount: 5, smallCount: 1280, largeCount: 8, fillCount: 512 },
  tiny: { turnCount: 1, pieceCount: 1, smallCount: 64, largeCount: 2, fillCount: 2 },
};

/** Objects to bare rows, of the same work. */
interface Turn {
  readonly small: number;
  readonly smallRatio: number;
  readonly large: number;
  readonly largeRatio: number;
}

export const storeBench: Bench = {
  name: "store",
  about: "an OSD's objects on LevelDB: small and large ones against bare rows, and bytes written",
  async run(scale, progress) {
    const { KELP_BENCH_DIR: parent = tmpdir() } = process.env;
    const directory = await mkdtemp(join(parent, "kelp-store-"));
    try {
      const sizes = SIZES[scale];
      const turns = await takeTurns(directory, sizes, progress);
      progress(`${sizes.fillCount} objects of 4 MiB`);
      const written = await bytesWrittenPerByte(join(directory, "filled"), sizes.fillCount);
      return [...report(turns), ...written];
    } finally {
      await rm(directory, { recursive: true });
    }
  },
};

async function takeTurns(
  directory: string,
  { turnCount, pieceCount, smallCount, largeCount }: Sizes,
  progress: (step: string) => void,
): Promise<Turn[]> {
  const objects = await openLevelObjectStore({ directory: join(directory, "objects") });
  const rows = await openLevelStore({ directory: join(directory, "rows") });
  const largeRows = await openLevelStore({
    ...EXTENT_STORE_OPTIONS,
    directory: join(directory, "large-rows"),
  });
  const turns: Turn[] = [];
  try {
    const work = new Work();
    for (let turn = 1; turn <= turnCount; turn++) {
      progress(`turn ${turn} of ${turnCount}`);
      const ms = { small: 0, smallRows: 0, large: 0, largeRows: 0 };
      const steps = [
        async () => {
          ms.smallRows += await elapsedMs(() => work.smallRows(rows, smallCount));
        },
        async () => {
          ms.small += await elapsedMs(() => work.smallObjects(objects, smallCount));
        },
        async () => {
          ms.largeRows += await elapsedMs(() => work.largeRows(largeRows, largeCount));
        },
        async () => {
          ms.large += await elapsedMs(() => work.largeObjects(objects, largeCount));
        },
      ];
      for (let piece = 0; piece < pieceCount; piece++) {
        // Backwards every other time: what one step leaves to the disk, the next one pays for.
        for (const step of steps.reverse()) await step();
      }
      turns.push({
        small: (pieceCount * smallCount * 1000) / ms.small,
        smallRatio: ms.smallRows / ms.small,
        large: (pieceCount * largeCount * LARGE_BYTES * 1000) / ms.large,
        largeRatio: ms.largeRows / ms.large,
      });
    }
  } finally {
    for (const store of [objects, rows, largeRows]) await store.close();
  }
  return turns;
}

function report(turns: readonly Turn[]): Measurement[] {
  const summary = (what: string, unit: string, figure: (turn: Turn) => number): Measurement => {
    const figures = turns.map(figure);
    return { what, unit, value: median(figures), spread: spread(figures) };
  };
  return [
    summary("4 KiB objects with a log row, 64 in flight", "transactions/s", (turn) => turn.small),
    {
      ...summary("the same to batches of bare rows", "x", (turn) => turn.smallRatio),
      atLeast: SMALL_MIN,
    },
    summary("4 MiB objects, 4 in flight", "B/s", (turn) => turn.large),
    {
      ...summary("the same to bare rows in ascending order", "x", (turn) => turn.largeRatio),
      atLeast: LARGE_MIN,
    },
  ];
}

class Work {
  readonly #prng = createPrng(1);
  readonly #small = randomBytes(this.#prng, SMALL_BYTES);
  readonly #logRow = randomBytes(this.#prng, LOG_ROW_BYTES);
  readonly #large = randomBytes(this.#prng, LARGE_BYTES);
  #count = 0;

  smallRows(store: KvStore, count: number): Promise<void> {
    return inFlight(SMALL_IN_FLIGHT, count, () => {
      const number = this.#next();
      const key = utf8(`object/${number % SMALL_OBJECTS}`);
      const object: Write = { type: "put", key, value: this.#small };
      return store.batch([object, this.#logEntry(number)], DURABLE);
    });
  }

  smallObjects(store: ObjectStore, count: number): Promise<void> {
    return inFlight(SMALL_IN_FLIGHT, count, () => {
      const number = this.#next();
      const name = `small/${number % SMALL_OBJECTS}`;
      return writeObject(store, number, name, this.#small, [this.#logEntry(number)]);
    });
  }

  largeRows(store: KvStore, count: number): Promise<void> {
    return inFlight(LARGE_IN_FLIGHT, count, async () => {
      const batches: Promise<void>[] = [];
      const batchBytes = ROW_BYTES * ROWS_PER_BATCH;
      for (let from = 0; from < LARGE_BYTES; from += batchBytes) {
        const writes = Array.from({ length: ROWS_PER_BATCH }, (_, index): Write => {
          const at = from + index * ROW_BYTES;
          const value = this.#large.subarray(at, at + ROW_BYTES);
          return { type: "put", key: ascendingKey(this.#next()), value };
        });
        batches.push(store.batch(writes, DURABLE));
      }
      await Promise.all(batches);
    });
  }

  largeObjects(store: ObjectStore, count: number): Promise<void> {
    return inFlight(LARGE_IN_FLIGHT, count, () => {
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
    return { type: "put", key: ascendingKey(number), value: this.#logRow };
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
    keeps: 0,
    size,
    writes: [{ offset: 0, length: size }],
    attributes: [],
    removedRanges: [],
    rows: [],
  };
  const lane = `1.${number % LANES}`;
  const durable = store.commit({ lane, changes: [{ object, change, payload }], rows });
  object.close();
  await durable;
}

/** From what Linux counts for this process; nothing elsewhere. */
async function bytesWrittenPerByte(directory: string, count: number): Promise<Measurement[]> {
  const before = await bytesWritten();
  if (before === undefined) return [];
  const store = await openLevelObjectStore({ directory });
  await new Work().largeObjects(store, count);
  await store.close();
  const value = (((await bytesWritten()) ?? 0) - before) / (count * LARGE_BYTES);
  const what = "bytes written for each byte of 4 MiB objects";
  return [{ what, unit: "x", value, atMost: WRITTEN_MAX }];
}

async function bytesWritten(): Promise<number | undefined> {
  const counts = await readFile("/proc/self/io", "utf8").catch(() => "");
  const [, bytes] = /^write_bytes: (\d+)$/m.exec(counts) ?? [];
  return bytes === undefined ? undefined : Number(bytes);
}

async function inFlight(
  concurrency: number,
  count: number,
  one: () => Promise<void>,
): Promise<void> {
  let left = count;
  const worker = async (): Promise<void> => {
    while (left > 0) {
      left -= 1;
      await one();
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
