/** The child process of store.ts. It opens a store, writes and reads blobs, and reports the costs. */
import { randomBytes, randomInt } from "node:crypto";
import { assertDefined } from "../../cluster/base/assert.ts";
import { closeLevelStores, openLevelStores } from "../../osd/store/level-object-store.ts";

const IN_FLIGHT = 4;

export interface ProbeRequest {
  readonly directory: string;
  /** The store holds all blobs below this number. */
  readonly blobCount: number;
  readonly writeCount: number;
  readonly readCount: number;
}

export interface ProbeResult {
  readonly startMs: number;
  readonly writeCpuMs: number;
  readonly readCpuMs: number;
  readonly residentBytes: number;
}

async function measureCpuMs(count: number, operation: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  let started = 0;
  const run = async () => {
    while (started++ < count) await operation();
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, run));
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000 / count;
}

const request: ProbeRequest = JSON.parse(process.argv[2] ?? "");
const stores = await openLevelStores(request.directory, { isLegacyFormat: false });
const { blobs } = stores;
const startMs = performance.now();
const bytes = randomBytes(256 << 10);
let next = request.blobCount;
const write = () => blobs.write(Array.from({ length: 4 }, () => ({ number: next++, bytes })));
// The first pass absorbs the garbage collection and compaction that follow a start.
await measureCpuMs(request.writeCount, write);
const writeCpuMs = await measureCpuMs(request.writeCount, write);
const readCpuMs = await measureCpuMs(request.readCount, async () =>
  assertDefined(await blobs.read(randomInt(request.blobCount)), "a stored blob"),
);
const residentBytes = process.memoryUsage.rss();
// The listener keeps this process alive until its parent kills it.
process.on("disconnect", () => void closeLevelStores(stores));
process.send?.({ startMs, writeCpuMs, readCpuMs, residentBytes } satisfies ProbeResult);
