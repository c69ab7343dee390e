/**
 * Persistent record of where the extent database holds deleted data, so that compaction need not
 * search for it. Each entry covers a segment of consecutive extent numbers.
 *
 * Entries are estimates: a deleted extent counts as a full-size one until the compactor measures
 * its range. They only steer compaction, so a wrong entry costs time or space but never data.
 */

import { OrderedMap } from "../../cluster/base/ordered-map.ts";
import type { ChecksummedStore } from "../../cluster/kv/checksummed-store.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { decode, encode, record, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ExtentRange, IdAllocator } from "./id-allocator.ts";
import { AUDIT_KEY, kindRange, numberedKey, numberOfKey } from "./meta-keys.ts";
import { EXTENT_BYTES } from "./object-data.ts";

export const SEGMENT_EXTENTS = 128;
const DURABLE = { durable: true };

const garbageRecord = versioned(1, record({ bytes: u53 }));
const auditRecord = versioned(1, record({ end: u53 }));

export type LedgerEntry = readonly [firstExtent: number, bytes: number];

export class GarbageLedger {
  readonly #meta: ChecksummedStore;
  readonly #entries = new OrderedMap<number>();
  /** First extents of the segments that the compactor has yet to consider. */
  readonly #due = new Set<number>();
  #totalBytes = 0;
  #auditEnd = 0;

  private constructor(meta: ChecksummedStore) {
    this.#meta = meta;
  }

  /** A store without a ledger may hold garbage anywhere below `nextExtent`, and is audited once. */
  static async open(
    meta: ChecksummedStore,
    { nextExtent, orphans }: Pick<IdAllocator, "nextExtent" | "orphans">,
  ): Promise<GarbageLedger> {
    const ledger = new GarbageLedger(meta);
    for await (const [key, record] of meta.iterateLenient(kindRange("g"))) {
      const bytes = record ? decode(garbageRecord, record).bytes : SEGMENT_EXTENTS * EXTENT_BYTES;
      ledger.#add(numberOfKey(key), bytes);
    }
    ledger.markAllDue();
    ledger.#auditEnd = nextExtent;
    for await (const [, record] of meta.iterateLenient({ gte: AUDIT_KEY, lte: AUDIT_KEY })) {
      if (record !== undefined) ledger.#auditEnd = decode(auditRecord, record).end;
    }
    for (const { first, end } of orphans) {
      await ledger.recordDeleted(Array.from({ length: end - first }, (_, index) => first + index));
    }
    return ledger;
  }

  get totalBytes(): number {
    return this.#totalBytes;
  }

  /** Extents below this number may have been deleted without a ledger entry. */
  get auditEnd(): number {
    return this.#auditEnd;
  }

  async setAuditEnd(end: number): Promise<void> {
    this.#auditEnd = end;
    await this.#meta.batch(
      [{ type: "put", key: AUDIT_KEY, value: encode(auditRecord, { end }) }],
      DURABLE,
    );
  }

  /**
   * Call after the extents' tombstones are written, and before removing the records that reference
   * the extents.
   */
  async recordDeleted(extents: readonly number[]): Promise<void> {
    const segments = new Map<number, number>();
    for (const extent of extents) {
      const first = extent - (extent % SEGMENT_EXTENTS);
      segments.set(first, (segments.get(first) ?? 0) + EXTENT_BYTES);
      this.#due.add(first);
    }
    const writes = [...segments].map(([first, bytes]) => this.#add(first, bytes));
    if (writes.length > 0) await this.#meta.batch(writes, DURABLE);
  }

  markAllDue(): void {
    for (const [key] of this.#entries.entries({})) this.#due.add(numberOfKey(key));
  }

  /** Returns the first extent of each due segment, in descending order. */
  takeDue(): number[] {
    const due = [...this.#due].sort((left, right) => right - left);
    this.#due.clear();
    return due;
  }

  entriesIn({ first, end }: ExtentRange): LedgerEntry[] {
    const range = { gte: numberedKey("g", first), lt: numberedKey("g", end) };
    return Array.from(this.#entries.entries(range), ([key, bytes]) => [numberOfKey(key), bytes]);
  }

  /** Replaces estimates by a measurement. Deletes recorded since `entriesIn` stay in the ledger. */
  async replace(estimates: readonly LedgerEntry[], measured: LedgerEntry): Promise<void> {
    const writes = estimates.map(([first, bytes]) => this.#add(first, -bytes));
    await this.#meta.batch([...writes, this.#add(...measured)], DURABLE);
  }

  #add(first: number, change: number): Write {
    const key = numberedKey("g", first);
    const bytes = (this.#entries.get(key) ?? 0) + change;
    this.#totalBytes += change;
    if (bytes === 0) {
      this.#entries.delete(key);
      return { type: "delete", key };
    }
    // Copied, because the key is a slice of Node's buffer pool and would pin all of it.
    this.#entries.set(Uint8Array.from(key), bytes);
    return { type: "put", key, value: encode(garbageRecord, { bytes }) };
  }
}
