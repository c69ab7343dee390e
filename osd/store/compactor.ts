/**
 * Returns the space of deleted data to the file system. LevelDB compacts only in response to
 * writes, and extent keys ascend, so old tables would otherwise keep their deleted values forever.
 *
 * The compactor works on one key range ("window") of about 32 MiB at a time. It measures the live
 * bytes with a scan and compacts the window only if enough of it is garbage, which bounds write
 * amplification. The garbage ledger says which windows of the extent database to measure. The
 * metadata database is much smaller and is measured as a whole, at startup and after enough writes.
 * Segment files need no scan, because the segment index tracks the live bytes of each file.
 */

import { isClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { LevelStore } from "../../cluster/kv/level-store.ts";
import type { CompactableBlobStore } from "../blob/blob-store.ts";
import type { SegmentBlobStore, SegmentUsage } from "../blob/segment-blob-store.ts";
import { type GarbageLedger, SEGMENT_EXTENTS } from "./garbage-ledger.ts";
import type { ExtentRange, IdAllocator } from "./id-allocator.ts";
import { MetaCompactor } from "./meta-compactor.ts";
import type { ReclaimOptions } from "./object-store.ts";

const MIB = 1 << 20;
const WINDOW_BYTES = 32 * MIB;
const MIN_GARBAGE_BYTES = MIB;
/** A window is compacted when this share of it is garbage. */
const GARBAGE_SHARE = 0.15;
const URGENT_GARBAGE_SHARE = 0.015;
/** Factor by which an estimate must exceed the threshold, so not every delete causes a scan. */
const SCAN_HYSTERESIS = 4 / 3;
/** Free space that a compaction needs in addition to its expected output. */
const SPARE_BYTES = 16 * MIB;
/**
 * Windows scanned per pass for garbage that the ledger does not list. The limit keeps this audit
 * from delaying the reclamation of recent deletes.
 */
const AUDIT_WINDOWS_PER_PASS = 32;
/**
 * Compactions tried per window. A compaction can fail to free space if a concurrent write absorbs
 * LevelDB's flush request or a snapshot pins deleted records.
 */
const MAX_ATTEMPTS = 3;

export interface CompactionTarget {
  readonly meta: LevelStore;
  /** Has the same keys as `meta`, and is compacted with it. */
  readonly witness: LevelStore;
  /** Replaces `freeBytes` for `meta` and `witness`, which may be on another device. */
  readonly metaFreeBytes?: (neededBytes: number) => Promise<number>;
  readonly extents: CompactableBlobStore;
  readonly segments?: SegmentBlobStore | undefined;
  /** Free space on the file system, including the reserve. May release the ballast file. */
  readonly freeBytes: (neededBytes: number) => Promise<number>;
}

/** A measured range of either database. */
interface MeasuredWindow {
  readonly liveBytes: number;
  /** Estimated temporary space for compacting the window. */
  readonly outputBytes: number;
  readonly diskBytes: () => Promise<number>;
  readonly compact: () => Promise<void>;
}

export class Compactor {
  readonly ledger: GarbageLedger;
  readonly #target: CompactionTarget;
  readonly #allocator: IdAllocator;
  readonly #meta: MetaCompactor;
  #wasUrgent = false;
  /** Smallest amount of free space that a postponed compaction is waiting for. */
  #awaitedFreeBytes: number | undefined;
  /** Live bytes of each segment that could not be read. It is tried again when they change. */
  readonly #unreadableSegments = new Map<number, number>();

  constructor(target: CompactionTarget, ledger: GarbageLedger, allocator: IdAllocator) {
    this.#target = target;
    this.#meta = new MetaCompactor({ metaFreeBytes: target.freeBytes, ...target });
    this.ledger = ledger;
    this.#allocator = allocator;
  }

  /** Upper estimate of the deleted data that still takes up disk space. */
  async estimateGarbage(): Promise<number> {
    const { extents, segments } = this.#target;
    // The ledger also counts deleted extents that were in segment files, not in the database.
    let bytes = Math.min(this.ledger.totalBytes, await extents.diskBytes());
    for (const { diskBytes, liveBytes } of segments?.usage() ?? []) bytes += diskBytes - liveBytes;
    return bytes;
  }

  /** Runs one pass. Does not touch the databases if nothing has changed since the last pass. */
  async run(options: ReclaimOptions): Promise<void> {
    const { ledger } = this;
    if ((options.isUrgent && !this.#wasUrgent) || (await this.#hasAwaitedSpace())) {
      ledger.markAllDue();
      this.#meta.markDue();
      this.#awaitedFreeBytes = undefined;
    }
    this.#wasUrgent = options.isUrgent;
    const { segments } = this.#target;
    if (segments !== undefined) await this.#reclaimSegments(segments, options);
    // Visit windows in descending order, because a scan runs past its upper bound until it finds a
    // live key. In ascending order, each window would read all the deleted data after it.
    let visitedFrom = Number.POSITIVE_INFINITY;
    for (const extent of ledger.takeDue()) {
      if (extent >= visitedFrom) continue;
      if (this.#mustYield(options)) return ledger.markAllDue();
      const window = await this.#findWindow(extent);
      if (await this.#isWorthScanning(window, options)) await this.#reclaimExtents(window, options);
      visitedFrom = window.first;
    }
    for (let count = 0; count < AUDIT_WINDOWS_PER_PASS && ledger.auditEnd > 0; count++) {
      if (this.#mustYield(options)) return;
      const window = await this.#findWindow(ledger.auditEnd - 1);
      await this.#reclaimExtents(window, options);
      await ledger.setAuditEnd(window.first);
    }
    // Metadata keys are written in random order, so under load LevelDB compacts them by itself.
    if (options.isIdle()) await this.#meta.run(options);
  }

  /** Manual compactions share LevelDB's one compaction thread, so they would worsen a backlog. */
  #mustYield({ isIdle, isUrgent }: ReclaimOptions): boolean {
    return !isIdle() && !isUrgent && this.#target.extents.isBacklogged;
  }

  async #hasAwaitedSpace(): Promise<boolean> {
    const awaitedBytes = this.#awaitedFreeBytes;
    return (
      awaitedBytes !== undefined && (await this.#target.freeBytes(awaitedBytes)) >= awaitedBytes
    );
  }

  /** Returns the largest aligned run of segments around an extent that fits in `WINDOW_BYTES`. */
  async #findWindow(extent: number): Promise<ExtentRange> {
    const aligned = (count: number): ExtentRange => {
      const first = extent - (extent % count);
      return { first, end: first + count };
    };
    let count = SEGMENT_EXTENTS;
    while (count < this.#allocator.nextExtent) {
      if ((await this.#target.extents.diskBytes(aligned(2 * count))) > WINDOW_BYTES) break;
      count *= 2;
    }
    return aligned(count);
  }

  async #isWorthScanning(window: ExtentRange, options: ReclaimOptions): Promise<boolean> {
    const estimate = this.ledger.entriesIn(window).reduce((sum, [, bytes]) => sum + bytes, 0);
    return (
      estimate >=
      SCAN_HYSTERESIS * garbageThreshold(await this.#target.extents.diskBytes(window), options)
    );
  }

  async #reclaimExtents(window: ExtentRange, options: ReclaimOptions): Promise<void> {
    const { extents } = this.#target;
    await options.throttle(await extents.diskBytes(window));
    const { first } = window;
    const end = Math.min(window.end, this.#allocator.nextExtent);
    const estimates = this.ledger.entriesIn(window);
    const range = { first, end };
    const liveBytes = await skipIfUnreadable(extents.liveBytes(range), options.log);
    // The ledger keeps its estimates, so an unreadable window is tried again after a restart.
    if (liveBytes === undefined) return;
    const diskBytes = () => extents.diskBytes(range);
    const compact = () => extents.compact(range);
    const left = await this.#compact(
      { liveBytes, outputBytes: liveBytes, diskBytes, compact },
      options,
    );
    await this.ledger.replace(estimates, [first, left]);
  }

  async #reclaimSegments(segments: SegmentBlobStore, options: ReclaimOptions): Promise<void> {
    const isWorthCleaning = ({ segment, diskBytes, liveBytes }: SegmentUsage): boolean => {
      if (this.#unreadableSegments.get(segment) === liveBytes) return false;
      return liveBytes === 0 || diskBytes - liveBytes >= garbageThreshold(diskBytes, options);
    };
    const candidates = segments.usage().filter(isWorthCleaning);
    // The cheapest segments come first, so that they make room for relocating the others.
    candidates.sort((left, right) => left.liveBytes - right.liveBytes);
    for (const { segment, liveBytes } of candidates) {
      await options.throttle(liveBytes);
      // Measure again, because the newest segment may have grown.
      const [usage] = segments.usage([segment]).filter(isWorthCleaning);
      if (usage === undefined) continue;
      if (usage.liveBytes > 0 && !(await this.#hasSpaceFor(usage.liveBytes, options))) continue;
      const error = await segments.clean(segment);
      this.#unreadableSegments.delete(segment);
      if (error === undefined) continue;
      this.#unreadableSegments.set(segment, usage.liveBytes);
      options.log.warn("compaction skipped an unreadable segment; run kelp osd fsck", { error });
    }
  }

  /** Compacts a window if that is worthwhile and fits on the disk. Returns the garbage left. */
  async #compact(window: MeasuredWindow, options: ReclaimOptions): Promise<number> {
    const { liveBytes, outputBytes } = window;
    for (let attempt = 0; ; attempt++) {
      const size = await window.diskBytes();
      const garbage = Math.max(0, size - liveBytes);
      if (garbage < garbageThreshold(size, options) || attempt === MAX_ATTEMPTS) return garbage;
      await options.throttle(liveBytes);
      if (!(await this.#hasSpaceFor(outputBytes, options))) return garbage;
      await window.compact();
    }
  }

  /** A compaction that runs out of space makes the store refuse all further writes. */
  async #hasSpaceFor(outputBytes: number, { log }: ReclaimOptions): Promise<boolean> {
    const neededBytes = outputBytes + SPARE_BYTES;
    if ((await this.#target.freeBytes(neededBytes)) >= neededBytes) return true;
    if (this.#awaitedFreeBytes === undefined) {
      log.warn(`compaction postponed until ${neededBytes} bytes are free on the disk`);
    }
    this.#awaitedFreeBytes = Math.min(this.#awaitedFreeBytes ?? neededBytes, neededBytes);
    return false;
  }
}

function garbageThreshold(windowBytes: number, { isUrgent }: ReclaimOptions): number {
  return Math.max(
    MIN_GARBAGE_BYTES,
    windowBytes * (isUrgent ? URGENT_GARBAGE_SHARE : GARBAGE_SHARE),
  );
}

/**
 * Returns undefined if the measured range is unreadable. The caller must then skip the range:
 * compacting a corrupt table would make LevelDB refuse all further writes.
 */
async function skipIfUnreadable<T>(measurement: Promise<T>, log: Log): Promise<T | undefined> {
  try {
    return await measurement;
  } catch (error) {
    if (!isClusterError(error, "STORE_CORRUPT") && !isClusterError(error, "STORE_FAILED")) {
      throw error;
    }
    log.warn("compaction skipped an unreadable key range", { error });
    return undefined;
  }
}
