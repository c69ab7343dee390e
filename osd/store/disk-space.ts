/**
 * Measures an OSD's disk and maintains its ballast file (invariant D10).
 *
 * LevelDB needs free space to open and to compact. The ballast holds a part of the reserve, so that
 * the OSD can do both on a disk that has filled up. It is released only for those two purposes,
 * because a program that is filling the disk would otherwise take that space too.
 */
import { join } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import { syncDirectory } from "../../cluster/kv/durable-directory.ts";
import { nodeVfs, type Vfs } from "../../cluster/kv/vfs.ts";
import type { StoreSpace } from "./object-store.ts";

/**
 * Space withheld from the reported capacity, so that deletes and compaction still work when the OSD
 * reaches the full ratio.
 */
const MAX_RESERVE_BYTES = 1 << 30;
const MAX_RESERVE_SHARE = 0.25;
/** The ballast covers the replay of the logs, plus a share of the store for compactions. */
const BALLAST_BASE_BYTES = 64 << 20;
const BALLAST_STORE_SHARE = 1 / 8;
/** A small store on a roomy disk has no ballast, so that short-lived clusters do not write one. */
const SMALL_STORE_BYTES = 2 ** 30;
const ROOMY_DISK_BYTES = 4 * 2 ** 30;
/** Node has no fallocate, so each measurement appends up to this much. */
const BALLAST_STEP_BYTES = 8 << 20;
/** Bounds the tables that LevelDB maps into memory, and those that a start has to read. */
export const MAX_PARTITION_BYTES = 64 << 20;
/** Much larger than the data that is normally waiting to be applied. */
export const JOURNAL_BYTES = 16 << 20;

interface DiskUsage {
  readonly totalBytes: number;
  readonly usedBytes: number;
  readonly freeBytes: number;
  readonly reserveBytes: number;
}

function computeBallastBytes(
  storeBytes: number,
  { freeBytes, reserveBytes }: Pick<DiskUsage, "freeBytes" | "reserveBytes">,
): number {
  if (storeBytes < SMALL_STORE_BYTES && freeBytes >= ROOMY_DISK_BYTES) return 0;
  return Math.min(BALLAST_BASE_BYTES + storeBytes * BALLAST_STORE_SHARE, reserveBytes / 2);
}

/** OSDs do not report their ballast. It grows gradually to this size, and keeps it after deletes. */
export function estimateBallast(totalBytes: number, usedBytes: number, storeBytes: number): number {
  const shareBytes = (totalBytes * MAX_RESERVE_SHARE) / (1 - MAX_RESERVE_SHARE);
  const reserveBytes = Math.min(MAX_RESERVE_BYTES, shareBytes);
  const freeBytes = totalBytes + reserveBytes - usedBytes;
  return Math.floor(computeBallastBytes(storeBytes, { freeBytes, reserveBytes }));
}

export class DiskSpace {
  readonly #directory: string;
  readonly #ballastPath: string;
  readonly #vfs: Vfs;
  #isGrowing = false;

  constructor(directory: string, vfs = nodeVfs) {
    this.#vfs = vfs;
    this.#directory = directory;
    this.#ballastPath = join(directory, "ballast");
  }

  /** Reports the ballast as unused space, and adjusts it to the size of the store. */
  async measure(storeBytes: number): Promise<StoreSpace> {
    const ballastBytes = await this.#ballastBytes();
    const usage = await this.readUsage();
    const { totalBytes, usedBytes } = usage;
    await this.#grow(computeBallastBytes(storeBytes, usage) - ballastBytes, usage);
    return { totalBytes, usedBytes: Math.max(0, usedBytes - ballastBytes), storeBytes };
  }

  /** Throws if the file system has shut down after an error. `statfs` would still succeed. */
  async requireOnline(file: string): Promise<void> {
    await this.#vfs.readFile(join(this.#directory, file)).catch((cause: NodeJS.ErrnoException) => {
      if (cause.code === "EIO") throw new ClusterError("STORE_FAILED", cause.message, { cause });
    });
  }

  /** Returns the free space, after releasing the ballast if that provides `neededBytes`. */
  async makeRoom(neededBytes: number): Promise<number> {
    const { freeBytes } = await this.readUsage();
    const shortfall = neededBytes - freeBytes;
    if (shortfall <= 0 || shortfall > (await this.#ballastBytes())) return freeBytes;
    await this.#release();
    return (await this.readUsage()).freeBytes;
  }

  /** Returns the size of a partition: small enough that the ballast has room for a copy. */
  async choosePartitionBytes(maxBytes: number): Promise<number> {
    return Math.min(maxBytes, Math.floor((await this.readUsage()).reserveBytes / 8));
  }

  /** Call this before opening the store. */
  async releaseBallastIfFull(): Promise<void> {
    if ((await this.#ballastBytes()) === 0) return;
    const { freeBytes, reserveBytes } = await this.readUsage();
    if (freeBytes < reserveBytes / 2) await this.#release();
  }

  async #grow(missingBytes: number, { freeBytes, reserveBytes }: DiskUsage): Promise<void> {
    const bytes = Math.floor(Math.min(missingBytes, BALLAST_STEP_BYTES));
    if (bytes <= 0 || freeBytes - bytes < reserveBytes || this.#isGrowing) return;
    this.#isGrowing = true;
    // The file system may compress zeros. After an error, the next measurement tries again.
    const filler = this.#vfs.randomBytes(bytes);
    await this.#vfs.writeFile(this.#ballastPath, filler, { flag: "a" }).catch(() => undefined);
    this.#isGrowing = false;
  }

  async #release(): Promise<void> {
    await this.#vfs.rm(this.#ballastPath, { force: true });
    // ext4 reuses the blocks only once the removal has been committed.
    await syncDirectory(this.#directory, this.#vfs);
  }

  async #ballastBytes(): Promise<number> {
    return (await this.#vfs.stat(this.#ballastPath).catch(() => undefined))?.size ?? 0;
  }

  async readUsage(): Promise<DiskUsage> {
    const stats = await this.#vfs.statfs(this.#directory).catch((cause: Error) => {
      throw new ClusterError("STORE_FAILED", cause.message, { cause });
    });
    const { blocks, bavail, bfree, bsize } = stats;
    const [usedBytes, freeBytes] = [(blocks - bfree) * bsize, bavail * bsize];
    const shareBytes = Math.floor((usedBytes + freeBytes) * MAX_RESERVE_SHARE);
    const reserveBytes = Math.min(MAX_RESERVE_BYTES, shareBytes);
    return { totalBytes: usedBytes + freeBytes - reserveBytes, usedBytes, freeBytes, reserveBytes };
  }
}
