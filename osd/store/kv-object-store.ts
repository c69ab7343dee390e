/**
 * Objects on two KvStores and a journal: `meta` has all but large bytes, `extents` has only those. What a transaction makes takes
 * effect in memory when it is handed over. Then its extents become durable, if they are large (R3); then, in the order of its
 * lane, it goes to the journal with all else that it has, and from there to the stores: write-ahead.ts.
 *
 * What is where: meta-keys.ts. What a crash leaves and how it is found: numbering.ts, leftovers.ts.
 */

import { assert } from "../../cluster/base/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { poolId } from "../../cluster/base/ids.ts";
import { openSealedStore, type SealedStore } from "../../cluster/kv/checksummed-store.ts";
import type { KeyRange, KeyValue, KvStore } from "../../cluster/kv/store.ts";
import { VERSION_ZERO } from "../../cluster/message/object-version.ts";
import type { OmapRow } from "../../cluster/message/osd-op.ts";
import { ExtentStore } from "../blob/extent-store.ts";
import { type CompactionTarget, Compactor } from "./compactor.ts";
import { Leftovers, leftoverOf } from "./deferred-deletes.ts";
import { GarbageLedger } from "./garbage-ledger.ts";
import { decodeHead, NO_OMAP } from "./head-row.ts";
import { Numbering } from "./id-allocator.ts";
import type { Journal } from "./journal.ts";
import type { JournalFile } from "./journal-file.ts";
import {
  callerRange,
  keyOfCaller,
  kindRange,
  numberedKey,
  objectKey,
  positionOfKey,
} from "./meta-keys.ts";
import type { Extent } from "./object-data.ts";
import type {
  ListedObject,
  ObjectKey,
  ObjectRange,
  ObjectStore,
  OpenObject,
  ReclaimOptions,
  StoreSpace,
  Transaction,
} from "./object-store.ts";
import { OmapStore } from "./omap-store.ts";
import { OpenObjects } from "./open-objects.ts";
import { objectAt } from "./position.ts";
import { ReadGate } from "./read-gate.ts";
import { extentOf, RowValues } from "./row-values.ts";
import { Lanes } from "./sequencer.ts";
import { StoredObject } from "./stored-object.ts";
import { Undertaking } from "./transaction-context.ts";
import { recoverJournal, WriteAhead } from "./write-ahead-log.ts";

const NAME = "the object store";
const CACHE_BYTES = 32 << 20;
const REMEDY = "this OSD's peers have the data";
/** Of temporary objects that nobody wants any more. */
const DISCARD_LANE = "discarded temporary objects";

export interface ObjectStoreOptions {
  readonly meta: KvStore;
  readonly extents: KvStore;
  readonly journal: JournalFile;
  /** What messages call it: "the store in /var/lib/kelp/osd.3". */
  readonly name?: string;
  readonly space: () => Promise<StoreSpace>;
  /** For what is known of objects that nobody has open; 32 MiB by default. Values of rows may take half as much besides. */
  readonly cacheBytes?: number;
  /** Omitted for stores in which a delete frees its space immediately. */
  readonly compaction?: CompactionTarget;
}

/** Closes the stores and the journal with the one that it returns. If it fails, they stay the caller's. */
export async function openObjectStore(options: ObjectStoreOptions): Promise<KvObjectStore> {
  const { extents, name = NAME } = options;
  const meta = await openSealedStore(options.meta, { name, remedy: REMEDY });
  const journal = await recoverJournal(options.journal, { meta, extents });
  const numbering = await Numbering.open(meta, extents);
  const { compaction } = options;
  const compactor =
    compaction && new Compactor(compaction, await GarbageLedger.open(meta, numbering), numbering);
  const store = new KvObjectStore(options, { meta, journal, numbering, compactor });
  await store.recover();
  return store;
}

/** What the last process left, in order. */
interface Recovered {
  readonly meta: SealedStore;
  readonly journal: Journal;
  readonly numbering: Numbering;
  readonly compactor: Compactor | undefined;
}

export class KvObjectStore implements ObjectStore {
  readonly #name: string;
  readonly #meta: SealedStore;
  readonly #extents: ExtentStore;
  readonly #omaps: OmapStore;
  readonly #values: RowValues;
  readonly #numbering: Numbering;
  readonly #leftovers: Leftovers;
  readonly #space: () => Promise<StoreSpace>;
  readonly #gate = new ReadGate();
  readonly #objects: OpenObjects;
  readonly #writeAhead: WriteAhead;
  readonly #lanes: Lanes;
  readonly #compactor: Compactor | undefined;
  #count = 0;
  #failure: { readonly error: unknown } | undefined;
  #closed: Promise<void> | undefined;

  constructor(options: ObjectStoreOptions, { meta, journal, numbering, compactor }: Recovered) {
    const { extents, name = NAME, cacheBytes = CACHE_BYTES } = options;
    this.#name = name;
    this.#meta = meta;
    this.#extents = new ExtentStore(extents);
    this.#omaps = new OmapStore(meta);
    this.#values = new RowValues(this.#extents, cacheBytes / 2);
    this.#numbering = numbering;
    this.#space = options.space;
    const read = (rowKey: Uint8Array) => this.#reading(() => meta.get(rowKey));
    const rows = { read, readNow: meta.getNow };
    this.#objects = new OpenObjects(rows, cacheBytes);
    const fail = (error: unknown): unknown => this.#fail(error);
    this.#compactor = compactor;
    const ledger = compactor?.ledger;
    this.#leftovers = new Leftovers({ meta, extents, ledger, gate: this.#gate, fail });
    const shared = { extents: this.#extents, fail };
    const leftovers = this.#leftovers;
    this.#writeAhead = new WriteAhead({ ...shared, journal, meta, numbering, leftovers });
    this.#lanes = new Lanes({
      ...shared,
      omaps: this.#omaps,
      writeAhead: this.#writeAhead,
      leftovers,
      requireSound: () => {
        if (this.#failure !== undefined) throw this.#failure.error;
      },
    });
  }

  /** Removes what the process before left: temporary objects, and what it had not come to remove. */
  async recover(): Promise<void> {
    await this.#leftovers.load();
    for await (const [key, row] of this.#meta.survey(kindRange("t"))) {
      // Nothing is known of what a damaged one had; fsck finds it.
      this.#leftovers.add(key, row ? leftoverOf(decodeHead(row)) : { extents: [], omaps: [] });
    }
    void this.#leftovers.sweep();
  }

  openNow(key: ObjectKey, isNew = false): OpenObject | undefined {
    return this.#refusal() === undefined ? this.#objects.openNow(key, isNew) : undefined;
  }

  open(key: ObjectKey): Promise<OpenObject> {
    const refusal = this.#refusal();
    return refusal === undefined ? this.#objects.open(key) : Promise.reject(refusal.error);
  }

  openAnew(key: ObjectKey): OpenObject {
    this.#requireUsable();
    return this.#objects.openAnew(key);
  }

  openTemporary(key: ObjectKey): OpenObject {
    this.#requireUsable();
    const object = new StoredObject({
      key,
      id: "",
      rowKey: numberedKey("t", this.#numbering.takeNumber()),
      released: (released) => this.#discard(released),
    });
    object.open();
    return object;
  }

  async read(object: OpenObject, offset: number, length: number): Promise<Uint8Array | "damaged"> {
    return joined(await this.readParts(object, offset, length));
  }

  async readStored(
    object: OpenObject,
    offset: number,
    length: number,
  ): Promise<Uint8Array | "damaged"> {
    return joined(await this.readParts(object, offset, length, own(object).isStored));
  }

  async readParts(
    object: OpenObject,
    offset: number,
    length: number,
    skipsMemory = false,
  ): Promise<readonly Uint8Array[] | "damaged"> {
    this.#requireUsable();
    const { head } = own(object);
    const end = Math.min(offset + length, head?.size ?? 0);
    if (head === undefined || offset >= end) return [];
    if ("inline" in head.data) return [head.data.inline.subarray(offset, end)];
    const { pieces } = head.data;
    return this.#reading(() => this.#extents.readRange(pieces, offset, end, skipsMemory));
  }

  async getRows(
    object: OpenObject,
    keys: readonly Uint8Array[],
  ): Promise<readonly (Uint8Array | undefined)[]> {
    this.#requireUsable();
    const { head } = own(object);
    if (head === undefined || head.omap === NO_OMAP) return keys.map(() => undefined);
    return this.#reading(async () => {
      const rows = await this.#omaps.getRows(head.omap, keys);
      const read = (extent: Extent) => this.#values.readAgain(extent);
      return Promise.all(rows.map((stored) => stored && this.#valueOf(stored, read)));
    });
  }

  async getRange(
    object: OpenObject,
    range: {
      readonly from: Uint8Array;
      readonly until?: Uint8Array | undefined;
      readonly limit: number;
    },
  ): Promise<readonly OmapRow[]> {
    this.#requireUsable();
    const { head } = own(object);
    if (head === undefined || head.omap === NO_OMAP || range.limit === 0) return [];
    return this.#reading(async () => {
      const rows = await this.#omaps.getRange(head.omap, range);
      const readValue = (extent: Extent) => this.#values.read(extent);
      const values = rows.map(({ value }) => this.#valueOf(value, readValue));
      const read = values.some((value) => value instanceof Promise)
        ? await Promise.all(values)
        : values;
      return rows.map(({ key }, index) => ({ key, value: read[index] as Uint8Array }));
    });
  }

  commit(transaction: Transaction): Promise<void> {
    const refusal = this.#refusal();
    if (refusal !== undefined) return Promise.reject(refusal.error);
    const { changes, moves, rows } = transaction;
    const undertaking = this.#undertake(transaction.lane);
    if (changes !== undefined) {
      for (const { object, change, payload } of changes) {
        if (change.exists) undertaking.change(own(object), change, payload);
        else undertaking.remove(own(object));
      }
    }
    if (moves !== undefined) {
      for (const { from, to } of moves) undertaking.move(own(from), own(to));
    }
    if (rows !== undefined) for (const row of rows) undertaking.writeRow(row);
    return this.#lanes.carryOut(undertaking, transaction.ifDamaged);
  }

  async list({ pool, from, until, limit }: ObjectRange): Promise<readonly ListedObject[]> {
    this.#requireUsable();
    await this.#writeAhead.applied();
    const range = {
      gte: objectKey(pool, from ?? EMPTY_BYTES),
      lt: until === undefined ? objectKey(poolId(pool + 1), EMPTY_BYTES) : objectKey(pool, until),
    };
    const listed: ListedObject[] = [];
    for await (const [rowKey, row] of this.#meta.survey({ ...range, limit })) {
      const position = positionOfKey(rowKey);
      const key = { pool, ...objectAt(position) };
      const { version, size } = row === undefined ? DAMAGED : decodeHead(row);
      listed.push({ key, position, version, size });
    }
    return listed;
  }

  async *scanRows(range: KeyRange): AsyncIterableIterator<KeyValue> {
    this.#requireUsable();
    await this.#writeAhead.applied();
    for await (const [key, value] of this.#meta.iterate(callerRange(range))) {
      yield [keyOfCaller(key), value];
    }
  }

  async space(): Promise<StoreSpace> {
    const space = await this.#space();
    if (this.#compactor === undefined) return space;
    const garbageBytes = Math.min(this.#compactor.ledger.totalBytes, space.storeBytes ?? 0);
    return { garbageBytes, ...space };
  }

  async reclaim(options: ReclaimOptions): Promise<void> {
    if (this.#compactor === undefined) return;
    await this.sweep();
    await this.#compactor.run(options);
  }

  /** Removes now what removed objects left, instead of when enough of it has gathered. */
  async sweep(): Promise<void> {
    this.#requireUsable();
    await this.#writeAhead.applied();
    await this.#leftovers.sweep();
  }

  close(): Promise<void> {
    this.#closed ??= this.#finish();
    return this.#closed;
  }

  async #finish(): Promise<void> {
    await this.#lanes.idle();
    // Should it fail, those who wait for what was handed over have heard why.
    await this.#writeAhead.close().catch(() => undefined);
    await this.#leftovers.close();
    await this.#meta.close();
    await this.#extents.close();
  }

  /** Most are there at once. */
  #valueOf(
    stored: Uint8Array,
    read: (extent: Extent) => Uint8Array | Promise<Uint8Array | undefined>,
  ): Uint8Array | Promise<Uint8Array> {
    const extent = extentOf(stored);
    if (extent === undefined) return stored.subarray(1);
    const value = read(extent);
    return value instanceof Promise ? value.then((found) => this.#sound(found)) : value;
  }

  #sound(value: Uint8Array | undefined): Uint8Array {
    if (value === undefined) throw this.#meta.corrupt("the value of a row is damaged");
    return value;
  }

  /** Nobody has the temporary object open any more. Unless another has become what it was, its data goes. */
  #discard(object: StoredObject): void {
    if (object.stored === undefined || this.#refusal() !== undefined) return;
    const undertaking = this.#undertake(DISCARD_LANE);
    undertaking.remove(object);
    // Whoever uses the store next hears of a failure.
    this.#lanes.carryOut(undertaking).catch(() => undefined);
  }

  /**
   * What is removed while this reads stays until it has read. It reads again if that fails: a bit that flipped on its way here is
   * right the second time.
   */
  async #reading<T>(read: () => Promise<T>): Promise<T> {
    const group = this.#gate.begin();
    try {
      return await read().catch((error: unknown) => {
        if (isClusterError(asDamage(error), "STORE_CORRUPT")) return read();
        throw error;
      });
    } catch (error) {
      throw asDamage(error);
    } finally {
      this.#gate.end(group);
    }
  }

  #refusal(): { readonly error: unknown } | undefined {
    if (this.#closed === undefined) return this.#failure;
    return { error: new ClusterError("STORE_CLOSED", `${this.#name} is closed`) };
  }

  #requireUsable(): void {
    const refusal = this.#refusal();
    if (refusal !== undefined) throw refusal.error;
  }

  /** R5: nobody knows what the disk holds after a write that failed, so nothing goes on. */
  #fail(error: unknown): unknown {
    this.#failure ??= { error };
    this.#lanes.abandon();
    return this.#failure.error;
  }

  #undertake(lane: string): Undertaking {
    this.#count += 1;
    const { pending } = this.#omaps;
    const [numbering, values] = [this.#numbering, this.#values];
    return new Undertaking({ lane, number: this.#count, numbering, pending, values });
  }
}

/** What a read failed with. A sector that cannot be read is damage, too: a peer has what was there. */
function asDamage(error: unknown): unknown {
  if (!isClusterError(error, "STORE_FAILED")) return error;
  return new ClusterError("STORE_CORRUPT", error.message, { cause: error });
}

/** What is listed of an object whose head is damaged: any other copy is newer. */
const DAMAGED = { version: VERSION_ZERO, size: 0 };

function own(object: OpenObject): StoredObject {
  assert(object instanceof StoredObject, "an object is used with the store that opened it");
  return object;
}

function joined(parts: readonly Uint8Array[] | "damaged"): Uint8Array | "damaged" {
  if (parts === "damaged") return parts;
  return parts.length === 0 ? EMPTY_BYTES : concatBytes(...parts);
}
