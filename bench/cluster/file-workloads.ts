/** The cases of the `files` benchmark, by their names in BENCH_PARTS. */
import { randomBytes } from "node:crypto";
import { assert } from "../../cluster/base/assert.ts";
import { repeat } from "../load/closed-loop.ts";
import type { MountedDirectory, MountedFile, Stability } from "../load/nfs-mounts.ts";
import type { Comparison } from "../load/turns.ts";
import { describeRequests, nameCases, REQUEST_SIZES, type RequestSize } from "./write-cases.ts";

const KIB = 1 << 10;
const MIB = 1 << 20;
const DEPTH = 16;
export const SMALL_FILE_SIZE = 4_096;
/** Lookups are so fast that each file needs several for a stable measurement. */
export const LOOKUPS_PER_FILE = 10;

export const nameOf = (index: number) => `file-${index}.txt`;

interface Sizes {
  /** Number of small files. */
  readonly files: number;
  /** Size of the large file. */
  readonly mib: number;
  /** Scales the counts of the other cases. */
  readonly writeFraction: number;
}

export interface WrittenFile {
  readonly name: string;
  readonly size: number;
}

export interface FileWorkload extends Comparison {
  /** Also runs on Kelp over NFSv3, which must not be faster than NFSv4.1. */
  readonly comparesVersions?: boolean;
  /** Overwrites or deletes data. */
  readonly freesData?: boolean;
  /**
   * Returns the number of operations, and the files to verify once the clock has stopped. The
   * workloads of a round share the directory.
   */
  run(
    directory: MountedDirectory,
    sizes: Sizes,
  ): Promise<{ count: number; written?: readonly WrittenFile[] }>;
}

/** Files repeat a pattern with an odd period, so that misplaced pages and objects are detected. */
const PERIOD = MIB + 1;
const PATTERN = Buffer.alloc(PERIOD + MIB, randomBytes(PERIOD));

/** `length` must not exceed 1 MiB. */
function contentAt(offset: number, length: number): Buffer {
  return PATTERN.subarray(offset % PERIOD, (offset % PERIOD) + length);
}

function write(file: MountedFile, offset: number, length: number, stability: Stability) {
  return file.write(offset, contentAt(offset, length), stability);
}

/** Reads a whole file, and fails if its data or its size is wrong. Returns the number of reads. */
export async function verifyFile(
  directory: MountedDirectory,
  { name, size }: WrittenFile,
  readSize = MIB,
  depth = DEPTH,
): Promise<number> {
  const file = await directory.open(name, "read");
  const read = async (index: number) => {
    let offset = index * readSize;
    const end = Math.min(offset + readSize, size);
    for (const part of await file.read(offset, readSize)) {
      assert(contentAt(offset, part.length).equals(part), `${name} is wrong at offset ${offset}`);
      offset += part.length;
    }
    assert(offset === end, `a read of ${name} ended at offset ${offset} instead of ${end}`);
  };
  const count = await repeat(Math.ceil(size / readSize), read, depth);
  await file.close();
  return count;
}

const SMALL_FILE_TARGETS = { Ceph: 1.5 };
const SMALL_FILE_WORKLOADS: readonly FileWorkload[] = [
  {
    title: "create 4 KiB file",
    targets: SMALL_FILE_TARGETS,
    run: async (directory, { files }) => ({
      count: await repeat(files, async (index) => {
        const file = await directory.open(nameOf(index), "create");
        await file.write(0, randomBytes(SMALL_FILE_SIZE), "FILE_SYNC");
        await file.close();
      }),
    }),
  },
  {
    title: "stat",
    targets: SMALL_FILE_TARGETS,
    run: async (directory, { files }) => ({
      count: await repeat(files * LOOKUPS_PER_FILE, (at) => directory.stat(nameOf(at % files))),
    }),
  },
  {
    title: "delete",
    targets: SMALL_FILE_TARGETS,
    freesData: true,
    run: async (directory, { files }) => ({
      count: await repeat(files, (index) => directory.remove(nameOf(index))),
    }),
  },
];

interface SequentialWrite {
  readonly size: RequestSize;
  readonly depth: number;
  /** Requests per turn, enough for about a second. */
  readonly count: number;
  /** The target relative to the baseline. */
  readonly minRatio?: number;
}

const UNSTABLE_WRITES: readonly SequentialWrite[] = [
  { size: "4k", depth: 1, count: 256 },
  { size: "4k", depth: 16, count: 512 },
  { size: "64k", depth: 1, count: 256 },
  { size: "64k", depth: 16, count: 512, minRatio: 4 },
  { size: "64000", depth: 1, count: 256 },
  { size: "64000", depth: 16, count: 512 },
  { size: "1m", depth: 1, count: 64, minRatio: 1.5 },
  { size: "1m", depth: 16, count: 96 },
  { size: "1000k", depth: 1, count: 48 },
  { size: "1000k", depth: 16, count: 48 },
];

const SYNC_WRITES: readonly SequentialWrite[] = [
  { size: "4k", depth: 1, count: 128 },
  { size: "4k", depth: 16, count: 256 },
  { size: "64k", depth: 1, count: 128 },
  { size: "64k", depth: 16, count: 256 },
  { size: "64000", depth: 1, count: 128 },
  { size: "64000", depth: 16, count: 256 },
  { size: "1m", depth: 1, count: 48 },
  { size: "1m", depth: 16, count: 96 },
];

/** Fills a new file. The time includes its OPEN, the final COMMIT and the CLOSE. */
async function writeSequentially(
  directory: MountedDirectory,
  name: string,
  { size, depth, count }: SequentialWrite,
  stability: Stability,
) {
  const { bytes } = REQUEST_SIZES[size];
  const file = await directory.open(name, "create");
  await repeat(count, (index) => write(file, index * bytes, bytes, stability), depth);
  if (stability === "UNSTABLE") await file.commit();
  await file.close();
  return { count, written: [{ name, size: count * bytes }] };
}

function listWrites(writes: readonly SequentialWrite[], stability: Stability) {
  const entries = writes.map((each): [string, FileWorkload] => {
    const { size, depth, minRatio } = each;
    const name = `${size}-${depth}`;
    const run: FileWorkload["run"] = (directory, { writeFraction }) => {
      const count = Math.ceil(each.count * writeFraction);
      return writeSequentially(directory, `${stability}-${name}`, { ...each, count }, stability);
    };
    const title = describeRequests(size, `${stability} write`, depth);
    return [name, { title, targets: { Ceph: 1, ...(minRatio && { Baseline: minRatio }) }, run }];
  });
  return Object.fromEntries(entries);
}

function readLargeFile(title: string, readSize: number, depth: number): FileWorkload {
  const run: FileWorkload["run"] = async (directory, { mib }) => ({
    count: await verifyFile(directory, { name: "large", size: mib * MIB }, readSize, depth),
  });
  return { title, targets: { Ceph: 1 }, run };
}

const LARGE_FILE_WORKLOADS: readonly FileWorkload[] = [
  {
    title: "1 MiB write",
    targets: { Ceph: 1 },
    comparesVersions: true,
    run: (directory, { mib }) =>
      writeSequentially(directory, "large", { size: "1m", depth: DEPTH, count: mib }, "UNSTABLE"),
  },
  readLargeFile("1 MiB read", MIB, DEPTH),
  readLargeFile("1 MiB read, 1 in flight", MIB, 1),
  // Linux's default read-ahead for NFS mounts produces this pattern.
  readLargeFile("128 KiB read, 2 in flight", 128 * KIB, 2),
];

/** Stores a range as Linux does: FILE_SYNC if one WRITE holds it, or else UNSTABLE and a COMMIT. */
export async function flushRange(file: MountedFile, start: number, length: number): Promise<void> {
  if (length <= MIB) return await write(file, start, length, "FILE_SYNC");
  await repeat(Math.ceil(length / MIB), (index) =>
    write(file, start + index * MIB, Math.min(MIB, length - index * MIB), "UNSTABLE"),
  );
  await file.commit();
}

/** Sets the times too, because Linux does so after an exclusive create. */
async function createFile(directory: MountedDirectory, name: string): Promise<MountedFile> {
  const file = await directory.open(name, "create");
  await file.setAttribute("mtime");
  return file;
}

const TREE_FILE_SIZES = [700, 4_096, 9_000, 70_001, 300_000, 3_000_000];

/** `copy` stores one file of a tree. The files are stored one after another. */
function copyTree(
  program: string,
  copy: (directory: MountedDirectory, file: WrittenFile) => Promise<void>,
): FileWorkload {
  const run: FileWorkload["run"] = async (directory, { writeFraction }) => {
    const copies = Array.from({ length: Math.ceil(6 * writeFraction) }, () => TREE_FILE_SIZES);
    const written = copies.flat().map((size, at) => ({ name: `${program}-${at}`, size }));
    for (const file of written) await copy(directory, file);
    return { count: written.length, written };
  };
  return { title: `${program}, files`, targets: {}, run };
}

const CLUSTER_SIZE = 64 * KIB;
/** Offsets of the refcount block, of the L2 table, and of the first data cluster of a qcow2 image. */
const QCOW2 = { refcounts: 128 * KIB, table: 256 * KIB, data: 320 * KIB };

/** Appends what a guest writes between two flushes, and returns the new size of the image. */
async function growImage(file: MountedFile, size: number): Promise<number> {
  const appends: Promise<void>[] = [];
  let end = size;
  for (const clusters of [20, 20, 20, 4]) {
    appends.push(flushRange(file, end, clusters * CLUSTER_SIZE));
    end += clusters * CLUSTER_SIZE;
  }
  await Promise.all(appends);
  await flushRange(file, QCOW2.refcounts, CLUSTER_SIZE);
  await flushRange(file, QCOW2.table, CLUSTER_SIZE);
  // The guest's file system updates its own metadata in place.
  await repeat(4, (index) => flushRange(file, QCOW2.data + index * CLUSTER_SIZE, 4 * KIB));
  return end;
}

/** The writes that Linux 6.1 sends for these programs. Lookups, reads and locks are omitted. */
const PROGRAMS: Record<string, FileWorkload> = {
  cp: {
    title: "cp, MiB",
    targets: {},
    async run(directory, { writeFraction }) {
      const size = Math.ceil(100_000_123 * writeFraction);
      const file = await createFile(directory, "cp");
      await flushRange(file, 0, size);
      await file.close();
      return { count: size / MIB, written: [{ name: "cp", size }] };
    },
  },
  rsync: copyTree("rsync", async (directory, { name, size }) => {
    const file = await createFile(directory, `.${name}`);
    await file.setAttribute("mode");
    await flushRange(file, 0, size);
    await file.close();
    await file.setAttribute("mtime");
    await file.setAttribute("mode");
    await directory.rename(`.${name}`, name);
  }),
  tar: copyTree("tar", async (directory, { name, size }) => {
    const file = await createFile(directory, name);
    await flushRange(file, 0, size);
    for (const attribute of ["mtime", "owner", "mode"] as const) await file.setAttribute(attribute);
    await file.close();
  }),
  dd: {
    title: "dd bs=4M oflag=direct, MiB",
    targets: {},
    async run(directory, { writeFraction }) {
      const blockSize = 4 * MIB;
      const size = Math.ceil(16 * writeFraction) * blockSize;
      const file = await directory.open("dd", "create");
      for (let at = 0; at < size; at += blockSize) await flushRange(file, at, blockSize);
      await file.close();
      return { count: size / MIB, written: [{ name: "dd", size }] };
    },
  },
  qcow2: {
    title: "growing qcow2 image, MiB",
    targets: {},
    freesData: true,
    async run(directory, { writeFraction }) {
      const file = await directory.open("qcow2", "create");
      let size = QCOW2.data;
      await flushRange(file, 0, size);
      while (size < 32 * MIB * writeFraction) size = await growImage(file, size);
      await file.close();
      return { count: size / MIB, written: [{ name: "qcow2", size }] };
    },
  },
};

export const FILE_PARTS: Record<string, readonly FileWorkload[]> = {
  small: SMALL_FILE_WORKLOADS,
  large: LARGE_FILE_WORKLOADS,
  ...nameCases("unstable", listWrites(UNSTABLE_WRITES, "UNSTABLE")),
  ...nameCases("sync", listWrites(SYNC_WRITES, "FILE_SYNC")),
  ...nameCases("linux", PROGRAMS),
};
