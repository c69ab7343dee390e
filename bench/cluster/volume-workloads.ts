/** The cases of the `volumes` benchmark, by their names in BENCH_PARTS. */
import type { FioJob } from "../load/fio.ts";
import type { Comparison } from "../load/turns.ts";
import { describeRequests, nameCases, REQUEST_SIZES, type RequestSize } from "./write-cases.ts";

const MIB = 1 << 20;

export interface VolumeWorkload extends Comparison {
  readonly job: Pick<FioJob, "mode" | "blockSize" | "depth" | "stride">;
  /** Requests per turn. Without a count, a turn is timed and runs on a range that is filled. */
  readonly count?: number;
  /** Each turn writes to a range that has never been written. */
  readonly isFirstWrite?: boolean;
}

/** The counts make a turn last about a second. `minRatio` is the target of a first write. */
const WRITES: readonly { size: RequestSize; depth: number; count: number; minRatio?: number }[] = [
  { size: "4k", depth: 1, count: 256 },
  { size: "4k", depth: 16, count: 1_024 },
  { size: "64k", depth: 1, count: 192 },
  { size: "64k", depth: 16, count: 512 },
  { size: "64000", depth: 1, count: 192 },
  { size: "64000", depth: 16, count: 512 },
  { size: "1m", depth: 1, count: 48 },
  { size: "1m", depth: 16, count: 128, minRatio: 1.25 },
  { size: "1000k", depth: 1, count: 48 },
  { size: "1000k", depth: 16, count: 96 },
];

function listWrites(isFirstWrite: boolean): Record<string, VolumeWorkload> {
  const entries = WRITES.map(({ size, depth, count, minRatio }) => {
    const workload: VolumeWorkload = {
      title: describeRequests(size, isFirstWrite ? "first write" : "overwrite", depth),
      job: { mode: "write", blockSize: REQUEST_SIZES[size].bytes, depth },
      count,
      isFirstWrite,
      targets: { Ceph: 1, ...(isFirstWrite && minRatio && { Baseline: minRatio }) },
    };
    return [`${size}-${depth}`, workload];
  });
  return Object.fromEntries(entries);
}

/** Every request creates an object and leaves the next ones unwritten, as `mkfs` does. */
const SPARSE_WRITE: VolumeWorkload = {
  title: "4 KiB first write every 4 MiB",
  job: { mode: "write", blockSize: 4_096, stride: 4 * MIB },
  count: 512,
  isFirstWrite: true,
  targets: {},
};

export const VOLUME_PARTS: Record<string, readonly VolumeWorkload[]> = {
  read: [{ title: "1 MiB read", job: { mode: "read", blockSize: MIB }, targets: { Ceph: 1 } }],
  ...nameCases("random", {
    read: {
      title: "4 KiB random read",
      job: { mode: "randread", blockSize: 4_096 },
      targets: { Ceph: 1.2 },
    },
    write: {
      title: "4 KiB random write",
      job: { mode: "randwrite", blockSize: 4_096 },
      targets: { Ceph: 1.2 },
    },
  } satisfies Record<string, VolumeWorkload>),
  ...nameCases("first", { ...listWrites(true), sparse: SPARSE_WRITE }),
  ...nameCases("overwrite", listWrites(false)),
};
