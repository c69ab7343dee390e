/**
 * Makes files durable in batches. Node runs only four `fsync` calls at a time, so many small files
 * would need a commit of the file system for every four. One `syncfs` commits a whole batch.
 */
import { execFile } from "node:child_process";
import { fsync, statfsSync } from "node:fs";
import { promisify } from "node:util";
import { coalesce, waitForAll } from "../../../cluster/base/concurrency.ts";

/** A smaller batch is not worth a process, or the wait for the data of other programs. */
export const MIN_SYNCFS_FILES = 32;
/** The types of ext4, XFS and Btrfs on Linux. On others, such as FUSE, `syncfs` may sync nothing. */
const SYNCFS_TYPES = [0xef53, 0x58465342, 0x9123683e];

export class FileSyncer {
  readonly #directory: string;
  readonly #hasSyncfs: boolean;
  readonly #waiting: number[] = [];
  readonly #syncWaiting = coalesce(() => this.#syncBatch(this.#waiting.splice(0)));

  /** The files must be on the file system of `directory`, which is an absolute path. */
  constructor(directory: string) {
    this.#directory = directory;
    this.#hasSyncfs = SYNCFS_TYPES.includes(statfsSync(directory).type);
  }

  /** Resolves once all that has been written to the descriptor is durable. */
  sync(file: number): Promise<void> {
    this.#waiting.push(file);
    return this.#syncWaiting();
  }

  async #syncBatch(files: readonly number[]): Promise<void> {
    if (this.#hasSyncfs && files.length >= MIN_SYNCFS_FILES && (await this.#trySyncfs())) return;
    await waitForAll(files.map((file) => promisify(fsync)(file)));
  }

  /** Returns false after any error. `fsync` then reports it, if it concerns one of the files. */
  #trySyncfs(): Promise<boolean> {
    return new Promise((resolve) => {
      execFile("sync", ["-f", this.#directory], (error) => resolve(error === null));
    });
  }
}
