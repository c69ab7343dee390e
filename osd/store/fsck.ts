/**
 * Offline consistency check of an object store, like `ceph-bluestore-tool fsck --deep`. It verifies
 * every checksum and reference, and needs exclusive access and a few bytes of memory per object.
 *
 * The normal effects of a crash are not reported: the next start cleans up uncommitted extents and
 * pending delete lists. However, replacing a corrupt object head orphans the extents and omap
 * entries that it referenced, and only a full scan can find those. Deleting orphans is the only
 * repair that fsck performs; corrupt objects are repaired from peers.
 */

import { assert } from "../../cluster/base/assert.ts";
import { decodeUtf8Lossy, utf8 } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import {
  ChecksummedStore,
  type LenientRecord,
  openChecksummedStore,
  verifyBatchMarkers,
} from "../../cluster/kv/checksummed-store.ts";
import { GuardedStore } from "../../cluster/kv/guarded-store.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import type { BlobStore } from "../blob/blob-store.ts";
import { type DeleteList, decodeDeleteList, listReferences } from "./deferred-deletes.ts";
import { ExtentStore } from "./extent-store.ts";
import { decodeHead, NO_OMAP, type StoredHead } from "./head-record.ts";
import { readAllocatorState } from "./id-allocator.ts";
import type { JournalFile } from "./journal-file.ts";
import { kindRange, numberedKey, poolOfKey, positionOfKey, stripOmapPrefix } from "./meta-keys.ts";
import { referencedExtent } from "./omap-values.ts";
import { decodePosition } from "./position.ts";
import { recoverJournal } from "./write-ahead-log.ts";

const COUNT_BITS = 16n;
const MAX_RUN_LENGTH = 2 ** 16 - 1;
const NUMBER_LIMIT = 2 ** 48;

/** A run-length encoded multiset. Each run takes 8 bytes: 48 bits of start, 16 bits of length. */
export class NumberRuns {
  #runs = new BigUint64Array(1024);
  #size = 0;
  #isSorted = true;
  /** The run that is being extended. */
  #first = 0;
  #count = 0;

  add(number: number): void {
    assert(number < NUMBER_LIMIT, `${number} does not fit in 48 bits`);
    if (this.#count > 0 && this.#count < MAX_RUN_LENGTH && number === this.#first + this.#count) {
      this.#count += 1;
      return;
    }
    this.#finishRun();
    this.#first = number;
    this.#count = 1;
  }

  /** Yields the runs, sorted by their first number. */
  *entries(): Generator<{ readonly first: number; readonly end: number }> {
    this.#finishRun();
    if (!this.#isSorted) this.#runs.subarray(0, this.#size).sort();
    this.#isSorted = true;
    for (let index = 0; index < this.#size; index++) {
      const run = this.#runs[index] as bigint;
      const first = Number(run >> COUNT_BITS);
      yield { first, end: first + Number(run & BigInt(MAX_RUN_LENGTH)) };
    }
  }

  #finishRun(): void {
    if (this.#count === 0) return;
    if (this.#size === this.#runs.length) {
      const larger = new BigUint64Array(2 * this.#size);
      larger.set(this.#runs);
      this.#runs = larger;
    }
    this.#runs[this.#size] = (BigInt(this.#first) << COUNT_BITS) | BigInt(this.#count);
    this.#size += 1;
    this.#count = 0;
    this.#isSorted = false;
  }
}

/** Stop reporting an object's corrupt omap entries after this many problems. */
const MAX_PROBLEMS_PER_OBJECT = 1000;
const MAX_PRINTED_KEY_SIZE = 200;
const RECORDS_PER_BATCH = 1000;
/**
 * Repairs are not synced. Losing one is harmless, and a durable batch would need the store's
 * current batch number (batch-markers.ts), which fsck does not load.
 */
const NOT_DURABLE = { durable: false };
const STORE_OPTIONS = { name: "the object store", remedy: "scrub its PGs" };

export interface Finding {
  /** The corrupt item's kind: "record" is a metadata record, and "unnamed" is orphaned data. */
  readonly kind: "store" | "object" | "record" | "unnamed";
  /** Human-readable description. */
  readonly text: string;
  readonly isRepaired: boolean;
}

export interface FsckProgress {
  /** Objects checked so far. */
  readonly objects: number;
  readonly bytes: number;
}

export interface FsckOptions {
  readonly meta: KvStore;
  readonly guards: KvStore;
  readonly blobs: BlobStore;
  readonly journal: JournalFile;
  readonly fileRepairCount?: number;
  /** Delete orphaned extents and omap entries. */
  readonly shouldRepair?: boolean;
  readonly onProgress?: (progress: FsckProgress) => void;
}

export async function* fsck(stores: FsckOptions): AsyncGenerator<Finding> {
  const meta = await GuardedStore.open(stores.meta, stores.guards);
  if (meta === undefined) {
    yield createFinding("store", "the guard database is missing or damaged");
    return;
  }
  const options = { ...stores, meta };
  const problem = await replayJournal(options);
  if (problem !== undefined) yield createFinding("store", problem);
  // If the journal could not be replayed, apparent orphans may be referenced by its transactions.
  const checker = new StoreChecker(
    problem === undefined ? options : { ...options, shouldRepair: false },
  );
  yield* checker.checkAllocator();
  yield* checker.checkDeleteLists();
  yield* checker.checkTemporaryObjects();
  yield* checker.checkObjects();
  yield* checker.checkPgMetadata();
  yield* checker.checkOrphanedExtents();
  yield* checker.checkOrphanedOmaps();
}

/** Replays the journal, as opening the store would. Returns the reason if that is impossible. */
async function replayJournal(options: FsckOptions): Promise<string | undefined> {
  const { meta, blobs, journal, fileRepairCount = 0 } = options;
  const hasRepairedFiles = fileRepairCount > 0;
  const problem = hasRepairedFiles ? undefined : await verifyBatchMarkers(meta);
  if (problem !== undefined) return problem;
  try {
    const checksummed = await openChecksummedStore(meta, { hasRepairedFiles, ...STORE_OPTIONS });
    await recoverJournal(journal, { meta: checksummed, blobs });
    return undefined;
  } catch (error) {
    if (isClusterError(error, "STORE_CORRUPT")) return error.message;
    throw error;
  }
}

class StoreChecker {
  readonly #meta: ChecksummedStore;
  readonly #blobs: BlobStore;
  readonly #extents: ExtentStore;
  readonly #onProgress: (progress: FsckProgress) => void;
  readonly #referencedExtents = new NumberRuns();
  readonly #referencedOmaps = new NumberRuns();
  /**
   * Whether orphans may be deleted. Cleared if any metadata is corrupt, because that metadata may
   * reference the apparent orphans.
   */
  #canRepair: boolean;
  /** An unreferenced extent below the low-water mark cannot be the result of a crash. */
  #lowWaterMark = 0;
  #objects = 0;
  #bytes = 0;

  constructor({ meta, blobs, shouldRepair = false, onProgress = () => {} }: FsckOptions) {
    this.#meta = new ChecksummedStore(meta, STORE_OPTIONS, 0);
    this.#blobs = blobs;
    this.#extents = new ExtentStore(blobs);
    this.#canRepair = shouldRepair;
    this.#onProgress = onProgress;
  }

  async *checkAllocator(): AsyncGenerator<Finding> {
    try {
      this.#lowWaterMark = (await readAllocatorState(this.#meta)).lowWaterMark;
    } catch (error) {
      yield createFinding("store", `cannot read the ID allocator state: ${String(error)}`);
    }
  }

  async *checkDeleteLists(): AsyncGenerator<Finding> {
    for await (const [key, record] of this.#meta.iterateLenient(kindRange("l"))) {
      if (record === undefined) {
        this.#canRepair = false;
        yield createFinding("record", `deferred-delete list ${formatKey(key)} is corrupt`);
        continue;
      }
      await this.#markReferenced(decodeDeleteList(record));
    }
  }

  /** Temporary objects are not verified: an earlier start may have begun to delete them. */
  async *checkTemporaryObjects(): AsyncGenerator<Finding> {
    for await (const [, record] of this.#meta.iterateLenient(kindRange("t"))) {
      if (record === undefined) {
        this.#canRepair = false;
        yield createFinding("object", "the head of a temporary object is corrupt");
        continue;
      }
      await this.#markReferenced(listReferences(decodeHead(record)));
    }
  }

  async *checkObjects(): AsyncGenerator<Finding> {
    for await (const [key, record] of this.#meta.iterateLenient(kindRange("o"))) {
      if (record === undefined) this.#canRepair = false;
      const problems =
        record === undefined ? ["head is corrupt"] : await this.#checkObject(decodeHead(record));
      if (problems.length > 0)
        yield createFinding("object", `${describeObject(key)}: ${problems.join("; ")}`);
      this.#objects += 1;
      this.#onProgress({ objects: this.#objects, bytes: this.#bytes });
    }
  }

  async *checkPgMetadata(): AsyncGenerator<Finding> {
    for await (const [key, record] of this.#meta.iterateLenient(kindRange("c"))) {
      if (record === undefined)
        yield createFinding("record", `PG metadata record ${formatKey(key)} is corrupt`);
    }
  }

  async *checkOrphanedExtents(): AsyncGenerator<Finding> {
    let count = 0;
    let end = 0;
    const countUntil = async (first: number): Promise<void> => {
      if (first <= end) return;
      const numbers = this.#blobs.list({ first: end, end: Math.min(first, this.#lowWaterMark) });
      count += await this.#collectOrphans(numbers, (batch) => this.#blobs.delete(batch));
    };
    for (const run of this.#referencedExtents.entries()) {
      if (run.first < end) {
        yield createFinding("store", `extent ${run.first} is referenced by two objects`);
      }
      await countUntil(run.first);
      end = Math.max(end, run.end);
    }
    await countUntil(this.#lowWaterMark);
    if (count > 0) yield this.#orphanFinding(`${count} orphaned extents`);
  }

  async *checkOrphanedOmaps(): AsyncGenerator<Finding> {
    let count = 0;
    let gte = kindRange("r").gte;
    const countUntil = async (lt: Uint8Array): Promise<void> => {
      count += await this.#collectOrphans(this.#meta.iterateLenient({ gte, lt }), (records) => {
        const writes = records.map(([key]): Write => ({ type: "delete", key }));
        return this.#meta.batch(writes, NOT_DURABLE);
      });
    };
    for (const { first, end } of this.#referencedOmaps.entries()) {
      await countUntil(numberedKey("r", first));
      gte = numberedKey("r", end);
    }
    await countUntil(kindRange("r").lt);
    if (count > 0) yield this.#orphanFinding(`${count} orphaned omap entries`);
  }

  #orphanFinding(what: string): Finding {
    const isRepaired = this.#canRepair;
    const text = `${what}${isRepaired ? " (deleted)" : ""}`;
    return { kind: "unnamed", text, isRepaired };
  }

  /** Counts orphans and, when repairing, deletes them in batches. */
  async #collectOrphans<T>(
    orphans: AsyncIterable<T>,
    remove: (batch: readonly T[]) => Promise<void>,
  ): Promise<number> {
    let count = 0;
    let batch: T[] = [];
    const flush = async (): Promise<void> => {
      if (this.#canRepair) await remove(batch);
      batch = [];
    };
    for await (const orphan of orphans) {
      count += 1;
      batch.push(orphan);
      if (batch.length === RECORDS_PER_BATCH) await flush();
    }
    await flush();
    return count;
  }

  /** Marks the contents of a delete list as referenced, so that they do not count as orphans. */
  async #markReferenced({ extents, omaps }: DeleteList): Promise<void> {
    for (const number of extents) this.#referencedExtents.add(number);
    for (const number of omaps) {
      this.#referencedOmaps.add(number);
      for await (const [, value] of this.#scanOmap(number)) {
        const extent = value && referencedExtent(value);
        if (extent !== undefined) this.#referencedExtents.add(extent.number);
      }
    }
  }

  async #checkObject({ data, omap }: StoredHead): Promise<string[]> {
    const problems: string[] = [];
    if ("inline" in data) this.#bytes += data.inline.byteLength;
    else {
      for (const { offset, length, extent } of data.extentMap.flat()) {
        this.#referencedExtents.add(extent.number);
        this.#bytes += length;
        if ((await this.#extents.read(extent)) !== undefined) continue;
        problems.push(`${length} bytes at offset ${offset} are missing or corrupt`);
      }
    }
    if (omap === NO_OMAP) return problems;
    this.#referencedOmaps.add(omap);
    for await (const [key, stored] of this.#scanOmap(omap)) {
      if (stored === undefined) this.#canRepair = false;
      const value = stored && (await this.#readValue(stored));
      if (value !== undefined) this.#bytes += value.byteLength;
      else if (problems.length < MAX_PROBLEMS_PER_OBJECT)
        problems.push(`omap entry ${formatKey(stripOmapPrefix(key))} is corrupt`);
    }
    return problems;
  }

  #scanOmap(omap: number): AsyncIterable<LenientRecord> {
    return this.#meta.iterateLenient({
      gte: numberedKey("r", omap),
      lt: numberedKey("r", omap + 1),
    });
  }

  async #readValue(stored: Uint8Array): Promise<Uint8Array | undefined> {
    const extent = referencedExtent(stored);
    if (extent === undefined) return stored.subarray(1);
    this.#referencedExtents.add(extent.number);
    return await this.#extents.read(extent);
  }
}

function createFinding(kind: Finding["kind"], text: string): Finding {
  return { kind, text, isRepaired: false };
}

function describeObject(key: Uint8Array): string {
  return `object ${formatKey(utf8(decodePosition(positionOfKey(key)).name))} in pool ${poolOfKey(key)}`;
}

function formatKey(key: Uint8Array): string {
  return JSON.stringify(decodeUtf8Lossy(key.subarray(0, MAX_PRINTED_KEY_SIZE)));
}
