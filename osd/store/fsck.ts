/**
 * Reads everything that an object store holds, compares what belongs together, and says what is wrong. Nobody else may have the
 * store open. It needs some bytes of memory for each object.
 *
 * What a crash leaves is no finding: extents that nobody came to name, and what removed objects left. The next start of the OSD
 * removes both. What an object had whose head was damaged and replaced stays, for nothing says what it was: only here, where
 * everything is read, it shows that it belongs to nobody. That alone can be removed; objects are repaired from peers.
 */
import { lossyTextOf, utf8 } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import {
  batchRowsFlaw,
  openSealedStore,
  SealedStore,
  type SurveyedRow,
} from "../../cluster/kv/checksummed-store.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { ExtentStore } from "../blob/extent-store.ts";
import { decodeLeftover, type Leftover, leftoverOf } from "./deferred-deletes.ts";
import { decodeHead, NO_OMAP, type StoredHead } from "./head-row.ts";
import { markOf } from "./id-allocator.ts";
import type { JournalFile } from "./journal-file.ts";
import {
  extentKey,
  keyInOmap,
  kindRange,
  numberedKey,
  poolOfKey,
  positionOfKey,
} from "./meta-keys.ts";
import { NumberRuns } from "./number-runs.ts";
import { EXTENT_BYTES } from "./object-data.ts";
import { objectAt } from "./position.ts";
import { extentOf } from "./row-values.ts";
import { recoverJournal } from "./write-ahead-log.ts";

/** Of one object, and of one key; who has more of them knows enough. */
const FLAWS_MAX = 1000;
const SHOWN_KEY_SIZE = 200;
const ROWS_PER_BATCH = 1000;
const NAMES = { name: "the object store", remedy: "scrub its PGs" };

export interface Finding {
  readonly kind: "store" | "object" | "row" | "unnamed";
  /** What and where, in words. */
  readonly text: string;
  readonly isRepaired: boolean;
}

export interface FsckProgress {
  /** Looked at so far. */
  readonly objects: number;
  readonly bytes: number;
}

export interface FsckOptions {
  readonly meta: KvStore;
  readonly extents: KvStore;
  readonly journal: JournalFile;
  /** Removes what belongs to nobody. Otherwise nothing is changed. */
  readonly repairs?: boolean;
  readonly onProgress?: (progress: FsckProgress) => void;
}

export async function* fsck(options: FsckOptions): AsyncGenerator<Finding> {
  const flaw = await recovered(options);
  if (flaw !== undefined) yield found("store", flaw);
  // What the stores lack could name what nobody else names.
  const check = new Check(flaw === undefined ? options : { ...options, repairs: false });
  yield* check.numbering();
  yield* check.leftovers();
  yield* check.temporaryObjects();
  yield* check.objects();
  yield* check.callerRows();
  yield* check.unnamedExtents();
  yield* check.omapsOfNobody();
}

/** The stores first get what they lack of the journal, as at a start. If that cannot be: why. */
async function recovered({ meta, extents, journal }: FsckOptions): Promise<string | undefined> {
  const flaw = await batchRowsFlaw(meta);
  if (flaw !== undefined) return flaw;
  try {
    const sealed = await openSealedStore(meta, NAMES);
    await recoverJournal(journal, { meta: sealed, extents });
    return undefined;
  } catch (error) {
    if (isClusterError(error, "STORE_CORRUPT")) return error.message;
    throw error;
  }
}

class Check {
  readonly #meta: SealedStore;
  readonly #extentRows: KvStore;
  readonly #extents: ExtentStore;
  readonly #onProgress: (progress: FsckProgress) => void;
  readonly #knownExtents = new NumberRuns();
  readonly #knownOmaps = new NumberRuns();
  /** False as soon as something is damaged that could name what nobody else names. */
  #repairs: boolean;
  #mark = 0;
  #objects = 0;
  #bytes = 0;

  constructor({ meta, extents, repairs = false, onProgress = () => {} }: FsckOptions) {
    this.#meta = new SealedStore(meta, NAMES, 0);
    this.#extentRows = extents;
    this.#extents = new ExtentStore(extents);
    this.#repairs = repairs;
    this.#onProgress = onProgress;
  }

  async *numbering(): AsyncGenerator<Finding> {
    try {
      this.#mark = await markOf(this.#meta);
    } catch (error) {
      yield found("store", `what it knows of its numbers: ${String(error)}`);
    }
  }

  async *leftovers(): AsyncGenerator<Finding> {
    for await (const [key, row] of this.#meta.survey(kindRange("l"))) {
      if (row === undefined) {
        this.#repairs = false;
        yield found("row", `a list of what removed objects left is damaged: ${shown(key)}`);
        continue;
      }
      await this.#know(decodeLeftover(row));
    }
  }

  /** The next start removes them, or has begun to. */
  async *temporaryObjects(): AsyncGenerator<Finding> {
    for await (const [, row] of this.#meta.survey(kindRange("t"))) {
      if (row === undefined) {
        this.#repairs = false;
        yield found("object", "the head of a temporary object is damaged");
        continue;
      }
      await this.#know(leftoverOf(decodeHead(row)));
    }
  }

  async *objects(): AsyncGenerator<Finding> {
    for await (const [key, row] of this.#meta.survey(kindRange("o"))) {
      if (row === undefined) this.#repairs = false;
      const flaws =
        row === undefined ? ["its head is damaged"] : await this.#flaws(decodeHead(row));
      if (flaws.length > 0) yield found("object", `${objectName(key)}: ${flaws.join("; ")}`);
      this.#objects += 1;
      this.#onProgress({ objects: this.#objects, bytes: this.#bytes });
    }
  }

  async *callerRows(): AsyncGenerator<Finding> {
    for await (const [key, row] of this.#meta.survey(kindRange("c"))) {
      if (row === undefined) yield found("row", `a row of a PG is damaged: ${shown(key)}`);
    }
  }

  async *unnamedExtents(): AsyncGenerator<Finding> {
    let count = 0;
    let end = 0;
    const countUntil = async (first: number): Promise<void> => {
      if (first <= end) return;
      const range = { gte: extentKey(end), lt: extentKey(Math.min(first, this.#mark)) };
      count += await this.#unnamed(this.#extentRows, this.#extentRows.iterate(range));
    };
    for (const run of this.#knownExtents.entries()) {
      if (run.first < end) {
        yield found("store", `extent ${run.first} belongs to two objects`);
      }
      await countUntil(run.first);
      end = Math.max(end, run.end);
    }
    await countUntil(this.#mark);
    if (count > 0) yield this.#ofNobody(`${count} extents`);
  }

  async *omapsOfNobody(): AsyncGenerator<Finding> {
    let count = 0;
    let gte = kindRange("r").gte;
    const countUntil = async (lt: Uint8Array): Promise<void> => {
      count += await this.#unnamed(this.#meta, this.#meta.survey({ gte, lt }));
    };
    for (const { first, end } of this.#knownOmaps.entries()) {
      await countUntil(numberedKey("r", first));
      gte = numberedKey("r", end);
    }
    await countUntil(kindRange("r").lt);
    if (count > 0) yield this.#ofNobody(`${count} omap rows`);
  }

  #ofNobody(what: string): Finding {
    const isRepaired = this.#repairs;
    const text = `${what} belong to no object${isRepaired ? ", and are removed" : ""}`;
    return { kind: "unnamed", text, isRepaired };
  }

  /** How many rows nobody names, which go if that is wanted. */
  async #unnamed(store: KvStore, rows: AsyncIterable<SurveyedRow>): Promise<number> {
    let count = 0;
    let writes: Write[] = [];
    const flush = async (): Promise<void> => {
      // Nothing is lost if it does not last, and a synced batch would have to be known to the next start.
      if (this.#repairs) await store.batch(writes, { durable: false });
      writes = [];
    };
    for await (const [key] of rows) {
      count += 1;
      writes.push({ type: "delete", key });
      if (writes.length === ROWS_PER_BATCH) await flush();
    }
    await flush();
    return count;
  }

  /** What is left over belongs to somebody until it is removed. */
  async #know({ extents, omaps }: Leftover): Promise<void> {
    for (const number of extents) this.#knownExtents.add(number);
    for (const number of omaps) {
      this.#knownOmaps.add(number);
      for await (const [, value] of this.#omapRows(number)) {
        const extent = value && extentOf(value);
        if (extent !== undefined) this.#knownExtents.add(extent.number);
      }
    }
  }

  async #flaws({ data, omap }: StoredHead): Promise<string[]> {
    const flaws: string[] = [];
    if ("inline" in data) this.#bytes += data.inline.byteLength;
    else {
      for (const [index, piece] of data.pieces.entries()) {
        if (piece === undefined) continue;
        this.#knownExtents.add(piece.extent.number);
        this.#bytes += piece.length;
        if ((await this.#extents.read(piece.extent)) !== undefined) continue;
        flaws.push(`${piece.length} bytes from ${index * EXTENT_BYTES} on are missing or damaged`);
      }
    }
    if (omap === NO_OMAP) return flaws;
    this.#knownOmaps.add(omap);
    for await (const [key, stored] of this.#omapRows(omap)) {
      if (stored === undefined) this.#repairs = false;
      const value = stored && (await this.#valueOf(stored));
      if (value !== undefined) this.#bytes += value.byteLength;
      else if (flaws.length < FLAWS_MAX) flaws.push(`its row ${shown(keyInOmap(key))} is damaged`);
    }
    return flaws;
  }

  #omapRows(omap: number): AsyncIterable<SurveyedRow> {
    return this.#meta.survey({ gte: numberedKey("r", omap), lt: numberedKey("r", omap + 1) });
  }

  async #valueOf(stored: Uint8Array): Promise<Uint8Array | undefined> {
    const extent = extentOf(stored);
    if (extent === undefined) return stored.subarray(1);
    this.#knownExtents.add(extent.number);
    return await this.#extents.read(extent);
  }
}

function found(kind: Finding["kind"], text: string): Finding {
  return { kind, text, isRepaired: false };
}

function objectName(key: Uint8Array): string {
  return `object ${shown(utf8(objectAt(positionOfKey(key)).name))} of pool ${poolOfKey(key)}`;
}

function shown(key: Uint8Array): string {
  return JSON.stringify(lossyTextOf(key.subarray(0, SHOWN_KEY_SIZE)));
}
