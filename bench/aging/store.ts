/**
 * Compares an empty blob store with one that has as many partitions or segments as 4 TiB need.
 * BENCH_TIB sets another size, and BENCH_PARTS selects the blob stores.
 *
 * The old units are synthetic: each is one file of 4 KiB, to which all its index entries point. The
 * partition index has its real size, and the segment index a 32nd of it. New units have their real
 * size. Files stay in the page cache, so the figures include no seeks.
 */
import { fork } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { openChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import { openLevelStore } from "../../cluster/kv/level-store.ts";
import type { BlobStoreKind } from "../../osd/blob/blob-store.ts";
import { createPartitionName, tableName } from "../../osd/blob/partition-files.ts";
import { PartitionIndex } from "../../osd/blob/partition-index.ts";
import { SegmentIndex } from "../../osd/blob/segment-index.ts";
import { SEGMENT_BYTES } from "../../osd/blob/segment-log.ts";
import { MAX_PARTITION_BYTES } from "../../osd/store/disk-space.ts";
import { closeLevelStores, openLevelStores } from "../../osd/store/level-object-store.ts";
import { compiledPath } from "../../test/harness/kelp-script.ts";
import { type Bench, type Measurement, selectCases, withDirectory } from "../support/bench.ts";
import type { ProbeRequest, ProbeResult } from "./store-probe.ts";

const PROBE = compiledPath("bench/aging/store-probe.js");
const CONTENT = Buffer.alloc(4096, "kelp");
const POSITION = { offset: 0, length: CONTENT.length };
const BLOBS_PER_PARTITION = 256;
const BLOBS_PER_SEGMENT = 4;
const UNITS_PER_BATCH = 256;
const SIZES = {
  full: { tebibytes: 4, writeCount: 560, readCount: 20_000 },
  tiny: { tebibytes: 0.001, writeCount: 4, readCount: 100 },
};
const CASES = {
  leveldb: { blobStore: "leveldb", unitBytes: MAX_PARTITION_BYTES, addUnits: addPartitions },
  files: { blobStore: "files", unitBytes: SEGMENT_BYTES, addUnits: addSegments },
} as const;

export const agingStoreBench: Bench = {
  name: "aging-store",
  about: "the blob stores with the partition or segment count of 4 TiB",
  async run(scale, progress) {
    const { BENCH_TIB = SIZES[scale].tebibytes, BENCH_PARTS } = process.env;
    const measurements: Measurement[] = [];
    for (const { blobStore, unitBytes, addUnits } of selectCases<(typeof CASES)[BlobStoreKind]>(
      CASES,
      BENCH_PARTS,
    )) {
      const count = Math.ceil((Number(BENCH_TIB) * 2 ** 40) / unitBytes);
      progress(`${blobStore}: ${count} units`);
      await withDirectory("kelp-aging-", async (root) => {
        const prepare = async (name: string, unitCount: number): Promise<ProbeRequest> => {
          const directory = join(root, name);
          await closeLevelStores(await openLevelStores(directory, { blobStore, create: true }));
          return {
            directory,
            blobStore,
            blobCount: await addUnits(directory, unitCount),
            ...SIZES[scale],
          };
        };
        const [small, large] = [await prepare("empty", 1), await prepare("aged", count)];
        const [empty, aged] = [await probe(small), await probe(large)];
        const killed = await probe({ ...large, writeCount: 0, readCount: 0 });
        for (const each of report(empty, aged, killed)) {
          measurements.push({ ...each, what: `${blobStore}: ${each.what}` });
        }
      });
    }
    return measurements;
  },
};

function report(empty: ProbeResult, aged: ProbeResult, killed: ProbeResult): Measurement[] {
  return [
    { what: "CPU per write of 1 MiB", value: aged.writeCpuMs, unit: "ms" },
    {
      what: "CPU per write / empty store",
      value: aged.writeCpuMs / empty.writeCpuMs,
      unit: "x",
      atMost: 1.5,
    },
    { what: "CPU per read of 4 KiB, one unit", value: empty.readCpuMs, unit: "ms" },
    { what: "CPU per read of 4 KiB, random unit", value: aged.readCpuMs, unit: "ms" },
    { what: "start", value: aged.startMs, unit: "ms", atMost: 10_000 },
    { what: "start after kill -9", value: killed.startMs, unit: "ms", atMost: 10_000 },
    { what: "resident memory, empty store", value: empty.residentBytes, unit: "B" },
    { what: "resident memory", value: aged.residentBytes, unit: "B", atMost: 400 << 20 },
  ];
}

/** Measures a store in a new process, and kills that process while the store is open. */
function probe(request: ProbeRequest): Promise<ProbeResult> {
  return new Promise((resolve, reject) => {
    const child = fork(PROBE, [JSON.stringify(request)]);
    let result: ProbeResult | undefined;
    child.on("error", reject);
    child.on("message", (message: ProbeResult) => {
      result = message;
      child.kill("SIGKILL");
    });
    child.on("exit", (code) =>
      result ? resolve(result) : reject(new Error(`the probe exited with code ${code}`)),
    );
  });
}

/** Returns the number of blobs. */
async function addPartitions(store: string, count: number): Promise<number> {
  const directory = join(store, "partitions");
  const index = await PartitionIndex.open(
    await openLevelStore({ directory: join(directory, "index"), compression: false }),
  );
  const add = (unit: number) => {
    const name = createPartitionName(unit);
    mkdirSync(join(directory, name));
    writeFileSync(join(directory, name, tableName(1)), CONTENT);
    const numbers = sequence(unit * BLOBS_PER_PARTITION, BLOBS_PER_PARTITION);
    const entries = numbers.map((number) => ({
      number,
      table: 1,
      offset: 0,
      length: CONTENT.length,
    }));
    return index.replace([], name, { entries, hiddenBytes: 0 }, new Set());
  };
  for (const units of batches(count)) await Promise.all(units.map(add));
  await index.close();
  return count * BLOBS_PER_PARTITION;
}

/** Returns the number of blobs. */
async function addSegments(store: string, count: number): Promise<number> {
  const database = await openLevelStore({
    directory: join(store, "segment-index"),
    compression: false,
  });
  const index = new SegmentIndex(
    await openChecksummedStore(database, { name: store, remedy: "run it again" }),
  );
  for (const units of batches(count)) {
    const changes = units.flatMap((segment) => {
      writeFileSync(join(store, "segments", `${String(segment).padStart(10, "0")}.seg`), CONTENT);
      const numbers = sequence(segment * BLOBS_PER_SEGMENT, BLOBS_PER_SEGMENT);
      return numbers.map((number) => [number, { segment, ...POSITION }] as const);
    });
    const sizes = new Map(units.map((segment) => [segment, CONTENT.length]));
    await index.update(changes, sizes, { segment: count, offset: 0 });
  }
  await index.close();
  return count * BLOBS_PER_SEGMENT;
}

function* batches(count: number): Generator<number[]> {
  for (let first = 0; first < count; first += UNITS_PER_BATCH) {
    yield sequence(first, Math.min(UNITS_PER_BATCH, count - first));
  }
}

function sequence(first: number, length: number): number[] {
  return Array.from({ length }, (_, index) => first + index);
}
