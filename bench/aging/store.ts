/**
 * Compares an empty blob store with one that has as many partitions as 4 TiB need.
 * BENCH_TIB sets another size.
 *
 * The old units are synthetic: each is one file of 4 KiB, to which all its index entries point. The
 * index and new units have their real size.
 * Files stay in the page cache, so the figures include no seeks.
 */
import { fork } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { openLevelStore } from "../../cluster/kv/level-store.ts";
import { nodeVfs } from "../../cluster/kv/vfs.ts";
import { createPartitionName, tableName } from "../../osd/blob/partition-files.ts";
import { PartitionIndex } from "../../osd/blob/partition-index.ts";
import { MAX_PARTITION_BYTES } from "../../osd/store/disk-space.ts";
import { closeLevelStores, openLevelStores } from "../../osd/store/level-object-store.ts";
import { compiledPath } from "../../test/harness/kelp-script.ts";
import { type Bench, type Measurement, withDirectory } from "../support/bench.ts";
import type { ProbeRequest, ProbeResult } from "./store-probe.ts";

const PROBE = compiledPath("bench/aging/store-probe.js");
const CONTENT = Buffer.alloc(4096, "kelp");
const BLOBS_PER_PARTITION = 256;
const UNITS_PER_BATCH = 256;
const SIZES = {
  full: { tebibytes: 4, writeCount: 560, readCount: 20_000 },
  tiny: { tebibytes: 0.001, writeCount: 4, readCount: 100 },
};

export const agingStoreBench: Bench = {
  name: "aging-store",
  about: "the blob store with the partition count of 4 TiB",
  async run(scale, progress) {
    const { BENCH_TIB = SIZES[scale].tebibytes } = process.env;
    const count = Math.ceil((Number(BENCH_TIB) * 2 ** 40) / MAX_PARTITION_BYTES);
    progress(`${count} partitions`);
    return await withDirectory("kelp-aging-", async (root) => {
      const prepare = async (name: string, unitCount: number): Promise<ProbeRequest> => {
        const directory = join(root, name);
        await closeLevelStores(
          await openLevelStores(directory, { create: true, isLegacyFormat: false }),
        );
        return { directory, blobCount: await addPartitions(directory, unitCount), ...SIZES[scale] };
      };
      const [small, large] = [await prepare("empty", 1), await prepare("aged", count)];
      const [empty, aged] = [await probe(small), await probe(large)];
      return report(empty, aged, await probe({ ...large, writeCount: 0, readCount: 0 }));
    });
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
    const name = createPartitionName(unit, nodeVfs);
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

function* batches(count: number): Generator<number[]> {
  for (let first = 0; first < count; first += UNITS_PER_BATCH) {
    yield sequence(first, Math.min(UNITS_PER_BATCH, count - first));
  }
}

function sequence(first: number, length: number): number[] {
  return Array.from({ length }, (_, index) => first + index);
}
