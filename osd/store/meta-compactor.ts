/**
 * Returns the space of deleted metadata to the file system, because LevelDB compacts only in
 * response to writes. After enough writes, the database is scanned one key range ("window") at a
 * time. A window is compacted only if enough of it is garbage. The scan's state is saved in a file,
 * so a restart neither starts nor repeats the scan of a large database.
 */

import { join } from "node:path";
import { toHex } from "../../cluster/base/bytes.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import {
  END_KEY,
  type LevelDatabase,
  TABLE_RECORD_OVERHEAD_BYTES,
} from "../../cluster/kv/level-store.ts";
import type { Vfs } from "../../cluster/kv/vfs.ts";
import { asReadError } from "../blob/file-reader.ts";
import type { ReclaimOptions } from "./object-store.ts";
import { MAX_INLINE_VALUE_BYTES } from "./omap-values.ts";

const MIB = 1 << 20;
const WINDOW_BYTES = 32 * MIB;
const MIN_GARBAGE_BYTES = MIB;
/** A window is compacted when this share of it is garbage. */
const GARBAGE_SHARE = 0.15;
const URGENT_GARBAGE_SHARE = 0.015;
/** Free space that a compaction needs in addition to its expected output. */
export const SPARE_BYTES = 16 * MIB;
/** Worst-case output of a metadata compaction: one 32 MiB table and the ten that it overlaps. */
const MAX_META_OUTPUT_BYTES = 384 * MIB;

/**
 * The metadata database is scanned again after this many writes per live record. This keeps the
 * cost of scans proportional to the writes, however large the database is.
 */
const META_WRITES_PER_RECORD = 0.5;

/** Keeps a long scan from delaying the cleaning of extents. */
const WINDOWS_PER_RUN = 4;
/** A hint in the database's directory. Without it, a scan starts from the first key. */
const STATE_FILE = "SCAN-STATE";

const ANCHORS_PER_WINDOW = 128;
/**
 * Compactions tried per window. A compaction can fail to free space if a concurrent write absorbs
 * LevelDB's flush request or a snapshot pins deleted records.
 */
const MAX_ATTEMPTS = 3;

export interface MetaCompactionTarget {
  readonly vfs: Vfs;
  readonly meta: LevelDatabase;
  /** Has the same keys as `meta`, and is compacted with it. */
  readonly guards: LevelDatabase;
  /** Free space on the databases' file system. May release its ballast file. */
  readonly metaFreeBytes: (neededBytes: number) => Promise<number>;
}

interface MetaWindow {
  readonly to: Uint8Array;
  readonly liveBytes: number;
  readonly recordCount: number;
  readonly anchors: readonly Uint8Array[];
}

interface ScanState {
  /** The next key of the scan in progress, in hexadecimal. */
  cursor: string | undefined;
  /** Live records that the latest scan has seen. */
  recordCount: number;
  /** Writes since the latest scan started. */
  writeCount: number;
}

const newScan = (): ScanState => ({ cursor: "", recordCount: 0, writeCount: 0 });

export class MetaCompactor {
  readonly #target: MetaCompactionTarget;
  readonly #windowBytes: number;
  readonly #statePath: string;
  #state: ScanState | undefined;
  #countedWrites = 0;
  #isMarkedDue = false;
  /** The free space that a postponed compaction needs. */
  #awaitedBytes: number | undefined;

  constructor(target: MetaCompactionTarget, windowBytes = WINDOW_BYTES) {
    this.#target = target;
    this.#windowBytes = windowBytes;
    this.#statePath = join(target.meta.directory, STATE_FILE);
  }

  /** Requests a scan even if the database has not changed. */
  markDue(): void {
    this.#isMarkedDue = true;
  }

  async run(options: ReclaimOptions): Promise<void> {
    const { meta, vfs } = this.#target;
    this.#state ??= await this.#loadState();
    const state = this.#state;
    const before = JSON.stringify(state);
    state.writeCount += meta.recordsWritten - this.#countedWrites;
    this.#countedWrites = meta.recordsWritten;
    if (
      state.cursor === "" ||
      (state.cursor === undefined && (await this.#isDue(state, options)))
    ) {
      Object.assign(state, newScan());
      this.#isMarkedDue = false;
      this.#awaitedBytes = undefined;
      await meta.flush();
    }
    for (let count = 0; count < WINDOWS_PER_RUN && state.cursor !== undefined; count++) {
      const window = await this.#reclaimWindow(Buffer.from(state.cursor, "hex"), options);
      state.recordCount += window?.recordCount ?? 0;
      state.cursor = window && window.to !== END_KEY ? toHex(window.to) : undefined;
    }
    const after = JSON.stringify(state);
    if (after !== before)
      await writeDurableFile(this.#statePath, after, { vfs }).catch(() => undefined);
  }

  /** The saved write count may be too low, so a database that takes one run is always scanned. */
  async #loadState(): Promise<ScanState> {
    if ((await this.#target.meta.tableBytes()) <= WINDOWS_PER_RUN * this.#windowBytes)
      return newScan();
    try {
      const { cursor, recordCount, writeCount } = JSON.parse(
        String(await this.#target.vfs.readFile(this.#statePath)),
      );
      const hasCounts = [recordCount, writeCount].every(Number.isSafeInteger);
      const hasCursor = cursor === undefined || typeof cursor === "string";
      return hasCounts && hasCursor ? { cursor, recordCount, writeCount } : newScan();
    } catch {
      return newScan();
    }
  }

  async #isDue({ writeCount, recordCount }: ScanState, options: ReclaimOptions): Promise<boolean> {
    if (this.#isMarkedDue) return true;
    const awaited = this.#awaitedBytes;
    if (awaited !== undefined && (await this.#target.metaFreeBytes(awaited)) >= awaited)
      return true;
    if (!options.isUrgent() && writeCount < META_WRITES_PER_RECORD * recordCount) return false;
    // Each write makes at most one record obsolete, and large values are not in this database.
    const estimate = writeCount * MAX_INLINE_VALUE_BYTES;
    if (estimate < garbageThreshold(this.#windowBytes, options)) return false;
    return estimate >= garbageThreshold(await this.#target.meta.tableBytes(), options);
  }

  /** Compacts a window if that is worthwhile and fits. Returns undefined if it is unreadable. */
  async #reclaimWindow(from: Uint8Array, options: ReclaimOptions): Promise<MetaWindow | undefined> {
    const { meta, guards } = this.#target;
    const window = await measureMetaWindow(meta, from, this.#windowBytes).catch(asReadError);
    // Compacting a corrupt table would make LevelDB refuse all further writes.
    if (window instanceof ClusterError) {
      options.log.warn("compaction skipped an unreadable key range", { error: window });
      return undefined;
    }
    const { to, liveBytes, anchors } = window;
    await options.throttle();
    const isOnlyWindow = from.byteLength === 0 && to === END_KEY;
    const outputBytes = isOnlyWindow
      ? liveBytes
      : Math.min(await meta.tableBytes(), MAX_META_OUTPUT_BYTES);
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const size = await meta.approximateSize(from, to);
      if (size - liveBytes < garbageThreshold(size, options)) break;
      await options.throttle();
      if (!(await this.#hasSpaceFor(outputBytes + SPARE_BYTES, options))) break;
      for (const database of [meta, guards]) {
        await database.compact(from, to, anchors);
        await database.flush();
      }
    }
    return window;
  }

  /** A compaction that runs out of space makes the store refuse all further writes. */
  async #hasSpaceFor(bytes: number, { log }: ReclaimOptions): Promise<boolean> {
    if ((await this.#target.metaFreeBytes(bytes)) >= bytes) return true;
    if (this.#awaitedBytes === undefined)
      log.warn(`metadata compaction postponed until ${bytes} bytes are free on the disk`);
    this.#awaitedBytes = bytes;
    return false;
  }
}

function garbageThreshold(windowBytes: number, { isUrgent }: ReclaimOptions): number {
  return Math.max(
    MIN_GARBAGE_BYTES,
    windowBytes * (isUrgent() ? URGENT_GARBAGE_SHARE : GARBAGE_SHARE),
  );
}

/** Scans the metadata database from `from` until it has seen `windowBytes` of live records. */
async function measureMetaWindow(
  meta: LevelDatabase,
  from: Uint8Array,
  windowBytes: number,
): Promise<MetaWindow> {
  let liveBytes = 0;
  let recordCount = 0;
  const anchors: Uint8Array[] = [];
  for await (const [key, value] of meta.iterate({ gte: from, lt: END_KEY })) {
    if (liveBytes >= windowBytes) return { to: key, liveBytes, recordCount, anchors };
    if (liveBytes >= anchors.length * (windowBytes / ANCHORS_PER_WINDOW)) anchors.push(key);
    liveBytes += key.byteLength + value.byteLength + TABLE_RECORD_OVERHEAD_BYTES;
    recordCount += 1;
  }
  return { to: END_KEY, liveBytes, recordCount, anchors };
}
