/**
 * Returns the space of deleted metadata to the file system, because LevelDB compacts only in
 * response to writes. The database is measured at startup and after enough writes, one key range
 * ("window") at a time. A window is compacted only if enough of it is garbage.
 */

import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { Log } from "../../cluster/base/log.ts";
import {
  END_KEY,
  type LevelStore,
  TABLE_RECORD_OVERHEAD_BYTES,
} from "../../cluster/kv/level-store.ts";
import type { ReclaimOptions } from "./object-store.ts";
import { MAX_INLINE_VALUE_BYTES } from "./omap-values.ts";

const MIB = 1 << 20;
const WINDOW_BYTES = 32 * MIB;
const MIN_GARBAGE_BYTES = MIB;
/** A window is compacted when this share of it is garbage. */
const GARBAGE_SHARE = 0.15;
const URGENT_GARBAGE_SHARE = 0.015;
/** Worst-case output of a metadata compaction: one 32 MiB table and the ten that it overlaps. */
const MAX_META_OUTPUT_BYTES = 384 * MIB;

/**
 * The metadata database is scanned again after this many writes per live record. This keeps the
 * cost of scans proportional to the writes, however large the database is.
 */
const META_WRITES_PER_RECORD = 0.5;

const ANCHORS_PER_WINDOW = 128;
/**
 * Compactions tried per window. A compaction can fail to free space if a concurrent write absorbs
 * LevelDB's flush request or a snapshot pins deleted records.
 */
const MAX_ATTEMPTS = 3;

export interface MetaCompactionTarget {
  readonly meta: LevelStore;
  /** Has the same keys as `meta`, and is compacted with it. */
  readonly witness: LevelStore;
  /** Whether the disk has room for a compaction's output. */
  readonly hasSpaceFor: (outputBytes: number, options: ReclaimOptions) => Promise<boolean>;
}

interface MeasuredWindow {
  readonly liveBytes: number;
  /** Estimated temporary space for compacting the window. */
  readonly outputBytes: number;
  readonly diskBytes: () => Promise<number>;
  readonly compact: () => Promise<void>;
}

interface MetaWindow {
  readonly to: Uint8Array;
  readonly liveBytes: number;
  readonly recordCount: number;
  readonly anchors: readonly Uint8Array[];
}

export class MetaCompactor {
  readonly #target: MetaCompactionTarget;
  #recordsWrittenAtLastScan = Number.NEGATIVE_INFINITY;
  #metaBytes = 0;
  #metaRecordCount = 0;

  constructor(target: MetaCompactionTarget) {
    this.#target = target;
  }

  /** Makes the next run measure the database even if it has not changed. */
  markDue(): void {
    this.#recordsWrittenAtLastScan = Number.NEGATIVE_INFINITY;
  }

  async run(options: ReclaimOptions): Promise<void> {
    const { meta, witness } = this.#target;
    const writeCount = meta.recordsWritten - this.#recordsWrittenAtLastScan;
    if (!options.isUrgent && writeCount < META_WRITES_PER_RECORD * this.#metaRecordCount) return;
    // Each write makes at most one record obsolete, and large values are not in this database.
    const estimate = writeCount * MAX_INLINE_VALUE_BYTES;
    if (estimate < garbageThreshold(Math.max(this.#metaBytes, WINDOW_BYTES), options)) return;
    this.#recordsWrittenAtLastScan = meta.recordsWritten;
    this.#metaRecordCount = 0;
    await meta.flush();
    const totalBytes = await meta.tableBytes();
    for (let from: Uint8Array = EMPTY_BYTES; from !== END_KEY; ) {
      const start = from;
      const window = await skipIfUnreadable(measureMetaWindow(meta, start), options.log);
      if (window === undefined) break;
      const { to, liveBytes, anchors } = window;
      this.#metaRecordCount += window.recordCount;
      await options.throttle(liveBytes);
      const isOnlyWindow = start === EMPTY_BYTES && to === END_KEY;
      const outputBytes = isOnlyWindow ? liveBytes : Math.min(totalBytes, MAX_META_OUTPUT_BYTES);
      const diskBytes = () => meta.approximateSize(start, to);
      const compact = async () => {
        for (const database of [meta, witness]) {
          await database.compact(start, to, anchors);
          await database.flush();
        }
      };
      await this.#compact({ liveBytes, outputBytes, diskBytes, compact }, options);
      from = to;
    }
    this.#metaBytes = await meta.tableBytes();
  }

  /** Compacts a window if that is worthwhile and fits on the disk. Returns the garbage left. */
  async #compact(window: MeasuredWindow, options: ReclaimOptions): Promise<number> {
    const { liveBytes, outputBytes } = window;
    for (let attempt = 0; ; attempt++) {
      const size = await window.diskBytes();
      const garbage = Math.max(0, size - liveBytes);
      if (garbage < garbageThreshold(size, options) || attempt === MAX_ATTEMPTS) return garbage;
      await options.throttle(liveBytes);
      if (!(await this.#target.hasSpaceFor(outputBytes, options))) return garbage;
      await window.compact();
    }
  }
}

function garbageThreshold(windowBytes: number, { isUrgent }: ReclaimOptions): number {
  return Math.max(
    MIN_GARBAGE_BYTES,
    windowBytes * (isUrgent ? URGENT_GARBAGE_SHARE : GARBAGE_SHARE),
  );
}

/** Scans the metadata database from `from` until it has seen `WINDOW_BYTES` of live records. */
async function measureMetaWindow(meta: LevelStore, from: Uint8Array): Promise<MetaWindow> {
  let liveBytes = 0;
  let recordCount = 0;
  const anchors: Uint8Array[] = [];
  for await (const [key, value] of meta.iterate({ gte: from, lt: END_KEY })) {
    if (liveBytes >= WINDOW_BYTES) return { to: key, liveBytes, recordCount, anchors };
    if (liveBytes >= anchors.length * (WINDOW_BYTES / ANCHORS_PER_WINDOW)) anchors.push(key);
    liveBytes += key.byteLength + value.byteLength + TABLE_RECORD_OVERHEAD_BYTES;
    recordCount += 1;
  }
  return { to: END_KEY, liveBytes, recordCount, anchors };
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
