/**
 * Returns the space of deleted data to the file system. LevelDB compacts only in response to
 * writes, and extent keys ascend, so old tables would otherwise keep their deleted values forever.
 *
 * The compactor works on one window of about 32 MiB at a time. It measures the live bytes with a
 * scan and compacts the window only if enough of it is garbage, which bounds write amplification.
 * The garbage ledger says which windows of the extent database to measure. The metadata database
 * is much smaller and is measured as a whole, after a start and after enough writes.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { LevelStore } from "../../cluster/kv/level-store.ts";
import { type GarbageLedger, SEGMENT_EXTENTS } from "./garbage-ledger.ts";
import type { ExtentRange, Numbering } from "./id-allocator.ts";
import { extentKey } from "./meta-keys.ts";
import type { ReclaimOptions } from "./object-store.ts";
import { INLINE_VALUE_MAX } from "./row-values.ts";

const MIB = 1 << 20;
const WINDOW_BYTES = 32 * MIB;
const MIN_GARBAGE_BYTES = MIB;
/** A window is compacted when this share of it is garbage. */
const GARBAGE_SHARE = 0.15;
const URGENT_GARBAGE_SHARE = 0.015;
/** Estimates must exceed the threshold by this factor, or each delete near it would cause a scan. */
const SCAN_HYSTERESIS = 4 / 3;
/** Free space that a compaction needs in addition to its expected output. */
const SPARE_BYTES = 16 * MIB;
/** A metadata table can overlap ten 32 MiB tables on the next level, which are rewritten with it. */
const MAX_META_OUTPUT_BYTES = 384 * MIB;
/** Sequence number, lengths and filter bits that a table stores with each row. */
const ROW_OVERHEAD_BYTES = 16;
const ANCHORS_PER_WINDOW = 128;
/** Keeps a long audit from delaying the compaction of recent deletes. */
const AUDIT_WINDOWS_PER_ROUND = 32;
/** A concurrent write can absorb LevelDB's flush request, and a snapshot can pin deleted rows. */
const MAX_ATTEMPTS = 3;
/** Greater than every key of both databases. */
const END_KEY = Uint8Array.of(0xff);

export interface CompactionTarget {
  readonly meta: LevelStore;
  readonly extents: LevelStore;
  /** Free space on the file system, including the reserve. */
  readonly freeBytes: () => Promise<number>;
}

interface MeasuredWindow {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  readonly liveBytes: number;
  /** Estimated temporary space for compacting the window. */
  readonly outputBytes: number;
  readonly anchors: readonly Uint8Array[];
}

export class Compactor {
  readonly ledger: GarbageLedger;
  readonly #target: CompactionTarget;
  readonly #numbering: Numbering;
  /** `rowsWritten` of the metadata database at its last scan. */
  #metaScannedAt = Number.NEGATIVE_INFINITY;
  #metaBytes = 0;
  #wasUrgent = false;
  /** The least free space that a compaction postponed for lack of space needs. */
  #awaitedFreeBytes: number | undefined;

  constructor(target: CompactionTarget, ledger: GarbageLedger, numbering: Numbering) {
    this.#target = target;
    this.ledger = ledger;
    this.#numbering = numbering;
  }

  /** Runs one round. Does not touch the databases if nothing has changed since the last round. */
  async run(options: ReclaimOptions): Promise<void> {
    const { ledger } = this;
    if ((options.isUrgent && !this.#wasUrgent) || (await this.#hasAwaitedSpace())) {
      ledger.markAllDue();
      this.#metaScannedAt = Number.NEGATIVE_INFINITY;
      this.#awaitedFreeBytes = undefined;
    }
    this.#wasUrgent = options.isUrgent;
    // Descending, because a scan runs past its upper bound until it finds a live key. In ascending
    // order, each window would read all the deleted data after it.
    let visitedFrom = Number.POSITIVE_INFINITY;
    for (const extent of ledger.takeDue()) {
      if (extent >= visitedFrom) continue;
      const window = await this.#findWindow(extent);
      if (await this.#isWorthScanning(window, options)) await this.#reclaimExtents(window, options);
      visitedFrom = window.first;
    }
    for (let count = 0; count < AUDIT_WINDOWS_PER_ROUND && ledger.auditEnd > 0; count++) {
      const window = await this.#findWindow(ledger.auditEnd - 1);
      await this.#reclaimExtents(window, options);
      await ledger.setAuditEnd(window.first);
    }
    // Metadata keys are written in no order, so under load LevelDB compacts them by itself.
    if (options.isIdle) await this.#reclaimMeta(options);
  }

  async #hasAwaitedSpace(): Promise<boolean> {
    const awaited = this.#awaitedFreeBytes;
    return awaited !== undefined && (await this.#target.freeBytes()) >= awaited;
  }

  /** The largest aligned run of segments around an extent that fits in `WINDOW_BYTES`. */
  async #findWindow(extent: number): Promise<ExtentRange> {
    const aligned = (count: number): ExtentRange => {
      const first = extent - (extent % count);
      return { first, end: first + count };
    };
    let count = SEGMENT_EXTENTS;
    while (count < this.#numbering.nextExtent) {
      if ((await this.#sizeOf(aligned(2 * count))) > WINDOW_BYTES) break;
      count *= 2;
    }
    return aligned(count);
  }

  #sizeOf({ first, end }: ExtentRange): Promise<number> {
    return this.#target.extents.approximateSize(extentKey(first), extentKey(end));
  }

  async #isWorthScanning(window: ExtentRange, options: ReclaimOptions): Promise<boolean> {
    const estimate = this.ledger.entriesIn(window).reduce((sum, [, bytes]) => sum + bytes, 0);
    return estimate >= SCAN_HYSTERESIS * garbageThreshold(await this.#sizeOf(window), options);
  }

  async #reclaimExtents(window: ExtentRange, options: ReclaimOptions): Promise<void> {
    const { extents } = this.#target;
    await options.throttle(await this.#sizeOf(window));
    const { first } = window;
    const end = Math.min(window.end, this.#numbering.nextExtent);
    const estimates = this.ledger.entriesIn(window);
    await extents.flush();
    const range = { from: extentKey(first), to: extentKey(end) };
    const measured = await measure(extents, range, options);
    // The ledger keeps its estimates, so an unreadable window is tried again after a restart.
    if (measured === undefined) return;
    // Spread by number, not taken from live keys: a table may hold no live key at all.
    const anchors = Array.from({ length: ANCHORS_PER_WINDOW }, (_, index) =>
      extentKey(first + Math.floor(((end - first) * index) / ANCHORS_PER_WINDOW)),
    );
    const left = await this.#compact(extents, { ...measured, anchors }, options);
    await this.ledger.replace(estimates, [first, left]);
  }

  async #reclaimMeta(options: ReclaimOptions): Promise<void> {
    const { meta } = this.#target;
    // Each write makes at most one row obsolete, and large values are not in this database.
    const estimate = (meta.rowsWritten - this.#metaScannedAt) * INLINE_VALUE_MAX;
    if (estimate < garbageThreshold(Math.max(this.#metaBytes, WINDOW_BYTES), options)) return;
    this.#metaScannedAt = meta.rowsWritten;
    await meta.flush();
    const totalBytes = await tableBytes(meta);
    for (let from: Uint8Array = EMPTY_BYTES; from !== END_KEY; ) {
      const measured = await measure(meta, { from, to: END_KEY, maxBytes: WINDOW_BYTES }, options);
      if (measured === undefined) break;
      await options.throttle(measured.liveBytes);
      const isWhole = from === EMPTY_BYTES && measured.to === END_KEY;
      const outputBytes = isWhole
        ? measured.liveBytes
        : Math.min(totalBytes, MAX_META_OUTPUT_BYTES);
      await this.#compact(meta, { ...measured, outputBytes }, options);
      from = measured.to;
    }
    this.#metaBytes = await tableBytes(meta);
  }

  /** Compacts a window if that is worthwhile and fits on the disk. Returns the garbage left. */
  async #compact(
    store: LevelStore,
    window: MeasuredWindow,
    options: ReclaimOptions,
  ): Promise<number> {
    const { from, to, liveBytes, outputBytes, anchors } = window;
    for (let attempt = 0; ; attempt++) {
      const size = await store.approximateSize(from, to);
      const garbage = Math.max(0, size - liveBytes);
      if (garbage < garbageThreshold(size, options) || attempt === MAX_ATTEMPTS) return garbage;
      await options.throttle(liveBytes);
      // A compaction that runs out of space makes LevelDB refuse all further writes.
      const needed = outputBytes + SPARE_BYTES;
      if ((await this.#target.freeBytes()) < needed) {
        if (this.#awaitedFreeBytes === undefined) {
          options.log.warn(`compaction postponed until ${needed} bytes are free on the disk`);
        }
        this.#awaitedFreeBytes = Math.min(this.#awaitedFreeBytes ?? needed, needed);
        return garbage;
      }
      await store.compact(from, to, anchors);
      await store.flush();
    }
  }
}

/** Size of all tables of a database. Its log is not included. */
export function tableBytes(store: LevelStore): Promise<number> {
  return store.approximateSize(EMPTY_BYTES, END_KEY);
}

function garbageThreshold(windowBytes: number, { isUrgent }: ReclaimOptions): number {
  return Math.max(
    MIN_GARBAGE_BYTES,
    windowBytes * (isUrgent ? URGENT_GARBAGE_SHARE : GARBAGE_SHARE),
  );
}

/**
 * Sums the live rows of a range, ending the window early at `maxBytes`. Returns undefined if the
 * range is unreadable: compacting a corrupt table would make LevelDB refuse all further writes.
 */
async function measure(
  store: LevelStore,
  range: { readonly from: Uint8Array; readonly to: Uint8Array; readonly maxBytes?: number },
  { log }: ReclaimOptions,
): Promise<MeasuredWindow | undefined> {
  const { from, maxBytes = Number.POSITIVE_INFINITY } = range;
  let { to } = range;
  let liveBytes = 0;
  const anchors: Uint8Array[] = [];
  try {
    for await (const [key, value] of store.iterate({ gte: from, lt: to })) {
      if (liveBytes >= maxBytes) {
        to = key;
        break;
      }
      if (liveBytes >= anchors.length * (WINDOW_BYTES / ANCHORS_PER_WINDOW)) anchors.push(key);
      liveBytes += key.byteLength + value.byteLength + ROW_OVERHEAD_BYTES;
    }
  } catch (error) {
    if (!isClusterError(error, "STORE_CORRUPT") && !isClusterError(error, "STORE_FAILED"))
      throw error;
    log.warn("compaction skipped an unreadable key range; run kelp osd fsck", { error });
    return undefined;
  }
  return { from, to, liveBytes, outputBytes: liveBytes, anchors };
}
