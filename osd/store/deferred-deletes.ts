/**
 * What removed and overwritten objects leave behind: their extents, and the rows of their omaps. The transaction that removes
 * them only lists it, in a row of its own. It is deleted later and many at once, because a few deletes among new extents make
 * a table that overlaps every other one, which LevelDB would then rewrite again and again (R3).
 */

import type { SealedStore } from "../../cluster/kv/checksummed-store.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { decode, encode, list, record, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { GarbageLedger } from "./garbage-ledger.ts";
import { NO_OMAP, type StoredHead } from "./head-row.ts";
import { extentKey, kindRange, numberedKey } from "./meta-keys.ts";
import { numbersOf } from "./object-data.ts";
import type { ReadGate } from "./read-gate.ts";
import { extentsReplaced } from "./row-values.ts";

/** Of one transaction: its objects, and all that they can have. */
const EXTENTS_MAX = 1 << 24;
const leftover = versioned(
  1,
  record({
    extents: list(u53, { max: EXTENTS_MAX }),
    /** Numbers of objects whose omaps go. */
    omaps: list(u53, { max: EXTENTS_MAX }),
  }),
);
export type Leftover = TypeOf<typeof leftover>;

/** So much gathers before it is removed: 128 MiB of extents. */
const EXTENTS_KEPT = 512;
const LEFTOVERS_KEPT = 1024;
const ROWS_PER_BATCH = 1000;
const OMAPS_AT_ONCE = 64;
const DURABLE = { durable: true };

interface Listed extends Leftover {
  /** Of the row that goes when all else is gone. */
  readonly key: Uint8Array;
}

export class Leftovers {
  readonly #meta: SealedStore;
  readonly #extents: KvStore;
  readonly #ledger: GarbageLedger | undefined;
  readonly #gate: ReadGate;
  readonly #fail: (error: unknown) => unknown;
  #listed: Listed[] = [];
  #extentCount = 0;
  #running: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: {
    readonly meta: SealedStore;
    readonly extents: KvStore;
    readonly ledger?: GarbageLedger | undefined;
    /** All reads of what may be left over. */
    readonly gate: ReadGate;
    readonly fail: (error: unknown) => unknown;
  }) {
    this.#meta = options.meta;
    this.#extents = options.extents;
    this.#ledger = options.ledger;
    this.#gate = options.gate;
    this.#fail = options.fail;
  }

  /** What the process before left, and nobody can be reading. */
  async load(): Promise<void> {
    for await (const [key, value] of this.#meta.iterate(kindRange("l"))) {
      this.add(key, decodeLeftover(value));
    }
  }

  /** The stores have the transaction that listed it. */
  add(key: Uint8Array, { extents, omaps }: Leftover): void {
    this.#listed.push({ key, extents, omaps });
    this.#extentCount += extents.length;
    const isEnough = this.#extentCount >= EXTENTS_KEPT || this.#listed.length >= LEFTOVERS_KEPT;
    if (isEnough && this.#running === undefined && !this.#isClosed) void this.sweep();
  }

  /** Deletes all that has been added. */
  async sweep(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
    this.#running = this.#run().catch((error: unknown) => {
      this.#fail(error);
    });
    await this.#running;
    this.#running = undefined;
  }

  /** Stops at the next step; the next start goes on. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    const listed = this.#listed;
    if (listed.length === 0 || this.#isClosed) return;
    this.#listed = [];
    this.#extentCount = 0;
    await this.#gate.earlierEnded();
    const numbers = listed.flatMap(({ extents }) => extents).sort((left, right) => left - right);
    await this.#removeExtents(numbers);
    const omaps = listed.flatMap((each) => each.omaps);
    // Together, so that they share syncs.
    for (let from = 0; from < omaps.length; from += OMAPS_AT_ONCE) {
      const some = omaps.slice(from, from + OMAPS_AT_ONCE);
      await Promise.all(some.map((number) => this.#removeOmap(number)));
    }
    if (this.#isClosed) return;
    // Last, and after all of that is durable: a crash before only makes the next start do it again.
    await this.#meta.batch(
      listed.map(({ key }) => deletion(key)),
      DURABLE,
    );
  }

  async #removeExtents(numbers: readonly number[]): Promise<void> {
    const writes = numbers.map((number) => deletion(extentKey(number)));
    await this.#extents.batch(writes, DURABLE);
    await this.#ledger?.recordDeleted(numbers);
  }

  async #removeOmap(number: number): Promise<void> {
    const lt = numberedKey("r", number + 1);
    let gte = numberedKey("r", number);
    while (!this.#isClosed) {
      const writes: Write[] = [];
      // Damaged rows go like all others.
      const page = this.#meta.survey({ gte, lt, limit: ROWS_PER_BATCH });
      for await (const [key] of page) writes.push(deletion(key));
      const extents = await extentsReplaced(this.#meta, writes);
      // Before the rows that name them: a crash in between makes the next start do it again.
      if (extents.length > 0) await this.#removeExtents(extents);
      if (writes.length > 0) await this.#meta.batch(writes, DURABLE);
      const last = writes.at(-1);
      if (last === undefined || writes.length < ROWS_PER_BATCH) return;
      // Behind the rows just deleted: from the start, each page would step over all those before it.
      gte = last.key;
    }
  }
}

export function decodeLeftover(row: Uint8Array): Leftover {
  return decode(leftover, row);
}

/** What an object leaves that had this head. */
export function leftoverOf({ data, omap }: StoredHead): Leftover {
  return { extents: numbersOf(data), omaps: omap === NO_OMAP ? [] : [omap] };
}

export function leftoverRow(key: Uint8Array, value: Leftover): Write {
  return { type: "put", key, value: encode(leftover, value) };
}

function deletion(key: Uint8Array): Write {
  return { type: "delete", key };
}
