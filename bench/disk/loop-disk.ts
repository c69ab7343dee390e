/**
 * ext4 in a sparse image file. The kernel counts the reads of its loop device, which include those
 * that disk-model.c cannot intercept: page faults in mapped tables, directories and inodes. Reading
 * a hole causes none, so these counts add to the model's if the data is sparse.
 */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { basename } from "node:path";
import { promisify } from "node:util";

const SECTOR_BYTES = 512;
/** Linux's traditional default. A page fault reads this much around its address. */
const READAHEAD_BYTES = 128 << 10;

const execute = promisify(execFile);

export class LoopDisk {
  readonly #device: string;
  readonly #directory: string;

  private constructor(device: string, directory: string) {
    this.#device = device;
    this.#directory = directory;
  }

  static async format(image: string, bytes: number): Promise<void> {
    await execute("truncate", [`--size=${bytes}`, image]);
    // These options keep the image small.
    const options = ["-O", "sparse_super2,^resize_inode", "-J", "size=128"];
    await execute("mkfs.ext4", ["-q", "-m0", ...options, image]);
  }

  /** Nothing of the disk is cached afterwards. */
  static async mount(image: string, directory: string): Promise<LoopDisk> {
    await mkdir(directory, { recursive: true });
    const { stdout } = await execute("losetup", ["--find", "--show", "--direct-io=on", image]);
    const device = stdout.trim();
    try {
      await execute("blockdev", ["--setra", `${READAHEAD_BYTES / SECTOR_BYTES}`, device]);
      const options = "discard,noinit_itable,no_prefetch_block_bitmaps";
      await execute("mount", ["-o", options, device, directory]);
    } finally {
      // A mounted device is detached only when it is unmounted.
      await execute("losetup", ["--detach", device]);
    }
    return new LoopDisk(device, directory);
  }

  readCounters(): { reads: number; readBytes: number; writtenBytes: number } {
    const fields = readFileSync(`/sys/block/${basename(this.#device)}/stat`, "latin1");
    const [reads = 0, , read = 0, , , , written = 0] = fields.trim().split(/ +/).map(Number);
    return { reads, readBytes: read * SECTOR_BYTES, writtenBytes: written * SECTOR_BYTES };
  }

  async unmount(): Promise<void> {
    await execute("umount", [this.#directory]);
  }
}
