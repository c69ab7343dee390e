/** Builds, checks and controls the disk model, which disk-model.c describes. */
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { mkdtemp, realpath } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { compiledPath, sourcePath } from "../../test/harness/kelp-script.ts";

export interface DiskTiming {
  /** Average between random positions, including rotation. */
  readonly seekUs: number;
  readonly bytesPerUs: number;
  /** Added to each read and sync, without holding up other operations. */
  readonly delayUs: number;
}

export const HARD_DISK: DiskTiming = { seekUs: 8_000, bytesPerUs: 150, delayUs: 0 };
export const COUNT_ONLY: DiskTiming = { seekUs: 0, bytesPerUs: Infinity, delayUs: 0 };

/** The state file consists of doubles: the timing, and then the counters of each disk. */
const TIMING = ["seekUs", "bytesPerUs", "delayUs"] as const;
const COUNTERS = ["reads", "syncs", "seeks", "readBytes", "writtenBytes", "busyUs"] as const;

export type DiskCounters = Record<(typeof COUNTERS)[number], number>;

const execute = promisify(execFile);

export class DiskModel {
  /** The environment of the processes that use the disks. */
  readonly env: Readonly<Record<string, string>>;
  readonly #stateFile: string;
  readonly #disks: readonly string[];

  private constructor(library: string, stateFile: string, disks: readonly string[]) {
    this.#stateFile = stateFile;
    this.#disks = disks;
    this.env = {
      LD_PRELOAD: library,
      DISK_MODEL_STATE: stateFile,
      DISK_MODEL_PATHS: disks.join(":"),
      // I/O through io_uring would bypass the library.
      UV_USE_IO_URING: "0",
    };
    writeFileSync(stateFile, new Float64Array(TIMING.length + disks.length * COUNTERS.length));
    this.setTiming(HARD_DISK);
  }

  /**
   * Models each directory of `disks` as a hard disk, and keeps the model's own files in `parent`.
   * Throws if the model misses any kind of read or write of the `node` binary.
   */
  static async create(parent: string, disks: readonly string[], node = process.execPath) {
    const directory = await realpath(await mkdtemp(join(parent, "disk-model-")));
    const library = join(directory, "disk-model.so");
    const source = sourcePath("bench/disk/disk-model.c");
    await execute("cc", ["-shared", "-fPIC", "-O2", "-o", library, source, "-ldl", "-lm"]);
    const { env } = new DiskModel(library, join(directory, "check"), [join(directory, "disk")]);
    const script = compiledPath("bench/disk/self-check.js");
    await execute(node, [script], { env: { ...process.env, ...env } });
    return new DiskModel(library, join(directory, "state"), disks);
  }

  /** Also applies to running processes. */
  setTiming(timing: DiskTiming): void {
    const values = Float64Array.from(TIMING, (name) => timing[name]);
    writeFileSync(this.#stateFile, values, { flag: "r+" });
  }

  /** Returns the totals of each disk, which survive restarts of its daemon. */
  readCounters(): DiskCounters[] {
    return this.#disks.map((_, index) => readDiskCounters(this.#stateFile, index));
  }

  /** Call this once the daemons have started, to prove that they run on the model. */
  requireActivity(): void {
    const unused = this.#disks[this.readCounters().findIndex(({ syncs }) => syncs === 0)];
    if (unused === undefined) return;
    throw new Error(`the disk model saw no sync in ${unused}; use a TMPDIR without symbolic links`);
  }
}

export function readDiskCounters(stateFile: string, disk: number): DiskCounters {
  const state = new Float64Array(Uint8Array.from(readFileSync(stateFile)).buffer);
  const values = state.subarray(TIMING.length + disk * COUNTERS.length);
  return Object.fromEntries(COUNTERS.map((name, at) => [name, values[at]])) as DiskCounters;
}
