/**
 * Deferred deletion of the extents and omap entries of removed or overwritten objects.
 *
 * A transaction only records what it frees, in a delete list that it writes to the metadata
 * database. The data is deleted later and in bulk, so that many deletes share a sync. A list is
 * removed only after its deletes are durable, so a crash cannot leak data.
 */

import type { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { decode, encode, list, record, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { BlobStore } from "../blob/blob-store.ts";
import type { ReadTracker } from "../blob/read-tracker.ts";
import { NO_OMAP, type StoredHead } from "./head-record.ts";
import { kindRange, numberedKey } from "./meta-keys.ts";
import { listExtents } from "./object-data.ts";
import { findReplacedExtents } from "./omap-values.ts";

/** Upper bound for decoding; far more than one transaction can free. */
const MAX_LIST_LENGTH = 1 << 24;
const deleteList = versioned(
  1,
  record({
    extents: list(u53, { max: MAX_LIST_LENGTH }),
    /** Omaps whose entries are all to be deleted. */
    omaps: list(u53, { max: MAX_LIST_LENGTH }),
  }),
);
export type DeleteList = TypeOf<typeof deleteList>;

/** Start a sweep once this many extents (up to 128 MiB) or delete lists are pending. */
const SWEEP_AFTER_EXTENTS = 512;
const SWEEP_AFTER_LISTS = 1024;
const RECORDS_PER_BATCH = 1000;
const OMAP_DELETE_CONCURRENCY = 64;
const DURABLE = { durable: true };

interface QueuedDeleteList extends DeleteList {
  /** Key of this list in the metadata database. */
  readonly key: Uint8Array;
}

export class DeferredDeletes {
  readonly #meta: ChecksummedStore;
  readonly #blobs: Pick<BlobStore, "delete">;
  readonly #readTracker: ReadTracker;
  readonly #fail: (error: unknown) => unknown;
  #queue: QueuedDeleteList[] = [];
  #extentCount = 0;
  #running: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: {
    readonly meta: ChecksummedStore;
    readonly blobs: Pick<BlobStore, "delete">;
    /** Tracks the reads in flight, which may still need the listed data. */
    readonly readTracker: ReadTracker;
    readonly fail: (error: unknown) => unknown;
  }) {
    this.#meta = options.meta;
    this.#blobs = options.blobs;
    this.#readTracker = options.readTracker;
    this.#fail = options.fail;
  }

  /** Loads the delete lists left by the previous process. */
  async load(): Promise<void> {
    for await (const [key, value] of this.#meta.iterateLenient(kindRange("l"))) {
      // The data of a damaged list is leaked until fsck finds it.
      this.add(key, value ? decodeDeleteList(value) : { extents: [], omaps: [] });
    }
  }

  /** Queues a delete list. Call only after its transaction has been applied to the databases. */
  add(key: Uint8Array, { extents, omaps }: DeleteList): void {
    this.#queue.push({ key, extents, omaps });
    this.#extentCount += extents.length;
    const isDue =
      this.#extentCount >= SWEEP_AFTER_EXTENTS || this.#queue.length >= SWEEP_AFTER_LISTS;
    if (isDue && this.#running === undefined && !this.#isClosed) void this.sweep();
  }

  /** Deletes everything that has been queued so far. */
  async sweep(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
    this.#running = this.#run().catch((error: unknown) => {
      this.#fail(error);
    });
    await this.#running;
    this.#running = undefined;
  }

  /** Stops a running sweep at its next step. The remaining lists are processed after a restart. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    const lists = this.#queue;
    if (lists.length === 0 || this.#isClosed) return;
    this.#queue = [];
    this.#extentCount = 0;
    await this.#readTracker.waitForEarlierReads();
    const numbers = lists.flatMap(({ extents }) => extents).sort((left, right) => left - right);
    await this.#blobs.delete(numbers);
    const omaps = lists.flatMap((each) => each.omaps);
    // Delete several omaps concurrently so that they share syncs.
    for (let from = 0; from < omaps.length; from += OMAP_DELETE_CONCURRENCY) {
      const group = omaps.slice(from, from + OMAP_DELETE_CONCURRENCY);
      await Promise.all(group.map((number) => this.#removeOmap(number)));
    }
    if (this.#isClosed) return;
    // Remove the lists last. A crash before this point only repeats the deletes after a restart.
    await this.#meta.batch(
      lists.map(({ key }) => deleteKey(key)),
      DURABLE,
    );
  }

  async #removeOmap(omapId: number): Promise<void> {
    const lt = numberedKey("r", omapId + 1);
    let gte = numberedKey("r", omapId);
    while (!this.#isClosed) {
      const writes: Write[] = [];
      // Corrupt omap entries must be deleted too.
      const page = this.#meta.iterateLenient({ gte, lt, limit: RECORDS_PER_BATCH });
      for await (const [key] of page) writes.push(deleteKey(key));
      const extents = await findReplacedExtents(this.#meta, writes);
      // Delete extents before the omap entries that reference them, or a crash in between would
      // leak the extents.
      if (extents.length > 0) await this.#blobs.delete(extents);
      if (writes.length > 0) await this.#meta.batch(writes, DURABLE);
      const last = writes.at(-1);
      if (last === undefined || writes.length < RECORDS_PER_BATCH) return;
      // Resume at the last deleted key. Starting over would scan all earlier tombstones again.
      gte = last.key;
    }
  }
}

export function decodeDeleteList(record: Uint8Array): DeleteList {
  return decode(deleteList, record);
}

/** Lists what is freed when an object with this head is removed. */
export function listReferences({ data, omap }: StoredHead): DeleteList {
  return { extents: listExtents(data), omaps: omap === NO_OMAP ? [] : [omap] };
}

export function putDeleteList(key: Uint8Array, value: DeleteList): Write {
  return { type: "put", key, value: encode(deleteList, value) };
}

function deleteKey(key: Uint8Array): Write {
  return { type: "delete", key };
}
