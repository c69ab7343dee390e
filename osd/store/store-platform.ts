/** The files, databases, clock and sizes of the on-disk store. The simulator supplies its own. */
import { readFile, stat } from "node:fs/promises";
import { hostname } from "node:os";
import type { Clock } from "../../cluster/base/clock.ts";
import { type OpenDatabase, openLevelStore } from "../../cluster/kv/level-store.ts";
import { nodeVfs, type Vfs } from "../../cluster/kv/vfs.ts";
import { readMaxOpenFiles } from "../../cluster/runtime/open-files.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { type DeviceClass, detectDeviceClass } from "./device-class.ts";
import { probeDirectory } from "./disk-probe.ts";
import { JOURNAL_BYTES, MAX_PARTITION_BYTES } from "./disk-space.ts";

export interface StorePlatform {
  readonly vfs: Vfs;
  readonly clock: Clock;
  readonly openDatabase: OpenDatabase;
  readonly detectDeviceClass: (directory: string) => Promise<DeviceClass | undefined>;
  readonly probeDirectory: (directory: string) => Promise<number>;
  readonly identifyDisk: (directory: string) => Promise<string>;
  readonly readMaxOpenFiles?: () => Promise<number | undefined>;
  /** Size of a new journal. */
  readonly journalBytes: number;
  readonly maxPartitionBytes: number;
}

export const nodePlatform: StorePlatform = {
  vfs: nodeVfs,
  clock: realClock,
  openDatabase: openLevelStore,
  detectDeviceClass,
  probeDirectory,
  identifyDisk,
  readMaxOpenFiles,
  journalBytes: JOURNAL_BYTES,
  maxPartitionBytes: MAX_PARTITION_BYTES,
};

/** Identifies the file system by device number and kernel boot ID, which containers share. */
async function identifyDisk(directory: string): Promise<string> {
  const kernel = await readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => hostname());
  return `${kernel.trim()}:${(await stat(directory)).dev}`;
}
