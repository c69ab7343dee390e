/**
 * Diagnoses the disks of a host's OSDs. It only reads those disks, and never stops an OSD.
 *
 * A disk is a mount point that holds an OSD's data or metadata, and its drives are the physical
 * devices behind it. A probe reads one file on the disk from a child process.
 *
 * A dead or unmounted disk cannot be asked for its serial number, so the drives of each working
 * disk are saved in a file. That file is a cache: without it, a report only lacks the drives.
 */
import { readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { withDeadline } from "../../cluster/base/clock.ts";
import { type OsdId, osdId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { SerialQueue } from "../../cluster/base/waiters.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { type DiskReport, type DiskState, driveList } from "../../cluster/message/disk.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { encode, map, str, tryDecode } from "../../cluster/wire/codec.ts";
import { IDENTITY_FILE, parseObject } from "../../osd/daemon/data-directory.ts";
import { findMount, listDrives } from "../../osd/store/block-devices.ts";
import { GENERATION_FILE } from "../../osd/store/metadata-device.ts";
import { readSmart } from "./helper.ts";
import { probeFile, SMART_PASSED, SMART_TIMEOUT_MS, supportsSmart } from "./probe.ts";

const PROBE_INTERVAL_MS = 4_000;
const HUNG_AFTER_MS = 15_000;
const SMART_INTERVAL_MS = 30 * 60_000;
/** The format of the cache file: the drives of each disk, by `WatchedDisk.file`. */
const drivesByFile = map(str, driveList, { max: 8_192 });

export const drivesPath = (directory: string): string => join(directory, "drives");

export interface DiskMonitorOptions {
  /** The host's directory, which holds the cache file. */
  readonly directory: string;
  readonly cluster: string;
  readonly listOsds: () => readonly {
    readonly id: number;
    readonly disk?: string | undefined;
    readonly metadata?: string | undefined;
  }[];
  readonly log: Log;
  readonly hungAfterMs?: number;
  /** The directory that holds proc and sys. Defaults to "/". */
  readonly root?: string;
}

interface WatchedDisk {
  /** The file whose presence shows that the right disk is mounted. */
  readonly file: string;
  report: DiskReport;
  /** At most one probe runs per disk, even if it never ends. */
  isProbing?: boolean;
  /** Resolves when the latest probe has ended or counts as hung. */
  verdict?: Promise<void>;
  /**
   * Set on a data disk until its OSD's first start, which creates the file on the metadata disk.
   */
  isNew?: boolean;
  /** When SMART is to be read next. Undefined or 0 means at the next successful probe. */
  smartDueMs?: number;
}

export class DiskMonitor {
  readonly #options: DiskMonitorOptions;
  readonly #saves = new SerialQueue();
  readonly #smartReads = new SerialQueue();
  #disks: WatchedDisk[] = [];
  /** The drives from the cache file. Only the first `#refreshDisks` after `start` uses them. */
  #cache: ReadonlyMap<string, DiskReport["drives"]> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(options: DiskMonitorOptions) {
    this.#options = options;
  }

  /** Starts the periodic probes, and waits up to a second for their first results. */
  async start(): Promise<void> {
    const data = await readFile(drivesPath(this.#options.directory)).catch(() => undefined);
    this.#cache = data && tryDecode(drivesByFile, data);
    const probeAll = () => this.#refreshDisks().map((disk) => this.#probe(disk));
    this.#timer = setInterval(probeAll, PROBE_INTERVAL_MS).unref();
    await withDeadline(Promise.all(probeAll()), 1_000, realClock);
  }

  /**
   * Resolves once the cache file is no longer written. It does not wait for probes, which can hang.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearInterval(this.#timer);
    await this.#saves.drained;
  }

  /**
   * Returns the latest results without waiting. A disk is "ok" until its first probe has a result.
   */
  list(): DiskReport[] {
    return this.#refreshDisks().map(({ report }) => report);
  }

  /** Probes the OSD's disks now, or waits for a probe that is already running. */
  async inspect(osd: OsdId): Promise<DiskReport[]> {
    const disks = this.#refreshDisks().filter(({ report }) => report.osd === osd);
    for (const disk of disks) await this.#probe(disk);
    return disks.map(({ report }) => report);
  }

  /** Discards the results for the OSD's disks. Call this once the OSD has another disk. */
  forget(osd: OsdId): void {
    this.#disks = this.#disks.filter(({ report }) => report.osd !== osd);
  }

  /** Brings the watched disks up to date with the host's OSDs, and returns them. */
  #refreshDisks(): WatchedDisk[] {
    const watch = (id: number, role: DiskReport["role"], path: string, file: string) => {
      const known = this.#disks.find((disk) => disk.file === file && disk.report.osd === id);
      const drives = this.#cache?.get(file) ?? [];
      const report = { osd: osdId(id), role, path, drives, isSystemDisk: false };
      return known ?? { file, report: { ...report, state: "ok" as const } };
    };
    const disks: WatchedDisk[] = [];
    for (const { id, disk, metadata } of this.#options.listOsds()) {
      if (disk) disks.push(watch(id, "data", disk, join(disk, IDENTITY_FILE)));
      if (metadata)
        disks.push(watch(id, "metadata", dirname(metadata), join(metadata, GENERATION_FILE)));
    }
    this.#disks = disks;
    this.#cache = undefined;
    return this.#disks;
  }

  async #probe(disk: WatchedDisk): Promise<void> {
    if (disk.isProbing) return await disk.verdict;
    const { hungAfterMs = HUNG_AFTER_MS, log } = this.#options;
    disk.isProbing = true;
    // The disk counts as hung after `hungAfterMs`. The probe is killed after twice that time, so
    // that it does not keep the mount busy.
    const diagnosis = this.#diagnose(disk, 2 * hungAfterMs).finally(() => (disk.isProbing = false));
    // `withDeadline` yields undefined on a timeout, which selects the default "hung".
    disk.verdict = withDeadline(diagnosis, hungAfterMs, realClock).then((state = "hung") => {
      const { osd, path, state: previous } = disk.report;
      if (state !== previous) log.warn(`disk ${path} of osd.${osd} is now ${state}`);
      disk.report = { ...disk.report, state };
    });
    await disk.verdict;
  }

  /**
   * Probes the disk and returns its state. Also updates the other fields of its report, and
   * `isNew`.
   */
  async #diagnose(disk: WatchedDisk, timeoutMs: number): Promise<DiskState> {
    const { osd, role, path } = disk.report;
    const { cluster, root } = this.#options;
    // Read the mount before the probe. If it were read afterwards, an unmount in between would make
    // a working disk appear to be on the system disk.
    const mount = await findMount(path, root);
    const result = await probeFile(disk.file, timeoutMs);
    // The probe was killed or could not start, so keep the previous state.
    if (result === undefined) return disk.report.state;
    const isNew = this.#disks.some((each) => each.report.osd === osd && each.isNew);
    if (result.state === "unmounted" && role === "metadata" && isNew) return "ok";
    // Only a data disk's file names a cluster and an OSD. A missing field counts as a match.
    const { cluster: foundCluster = cluster, osd: foundOsd, uuid } = parseObject(result.text);
    disk.report = { ...disk.report, uuid: typeof uuid === "string" ? uuid : undefined };
    if (result.state !== "ok") return result.state;
    const isOtherDisk = foundCluster !== cluster || (foundOsd ?? osd) !== osd;
    if (isOtherDisk) return "unmounted";
    disk.isNew = role === "data" && foundOsd === undefined;
    const drives = await listDrives(path, root);
    const mountAfter = await findMount(path, root);
    // If the mount has changed meanwhile, the drives may be those of another file system.
    if (mount?.id === mountAfter?.id) this.#recordDrives(disk, drives);
    disk.report = { ...disk.report, isSystemDisk: mount?.isSystemDisk === true };
    if (mount?.isReadOnly) return "read-only";
    if (performance.now() >= (disk.smartDueMs ?? 0)) void this.#updateSmart(disk);
    return (disk.report.smart ?? SMART_PASSED) === SMART_PASSED ? "ok" : "failing";
  }

  /**
   * If the drives have changed, resets the SMART result and saves the cache file in the background.
   */
  #recordDrives(disk: WatchedDisk, drives: DiskReport["drives"]): void {
    const { directory, log } = this.#options;
    const isSame = JSON.stringify(drives) === JSON.stringify(disk.report.drives);
    if (isSame || drives.length === 0) return;
    disk.report = { ...disk.report, drives, smart: undefined };
    disk.smartDueMs = 0;
    if (this.#isClosed) return;
    const cache = new Map(this.#disks.map(({ file, report }) => [file, report.drives]));
    this.#saves
      .run(() => writeDurableFile(drivesPath(directory), encode(drivesByFile, cache)))
      .catch((error: unknown) => log.warn("cannot save the drives' serial numbers", { error }));
  }

  /**
   * Reads SMART for the disk's drives. A problem on any drive takes precedence over a pass. If no
   * drive responds, the report keeps its last result.
   */
  async #updateSmart(disk: WatchedDisk): Promise<void> {
    disk.smartDueMs = performance.now() + SMART_INTERVAL_MS;
    const { drives } = disk.report;
    let smart: string | undefined;
    for (const { device } of drives.filter((drive) => supportsSmart(drive.device))) {
      const read = () => withDeadline(readSmart(device), SMART_TIMEOUT_MS, realClock);
      const result = await this.#smartReads.run(read);
      if (result === SMART_PASSED) smart ??= result;
      else if (result) smart = drives.length > 1 ? `${device}: ${result}` : result;
    }
    if (smart !== undefined) disk.report = { ...disk.report, smart };
  }
}
