/**
 * The object map records which versions of a volume's objects exist. It is divided into pages. Each
 * page is an object with one omap entry per version, and one per intent.
 *
 * An intent marks a data object that may exist but that no reader uses, because it is being created
 * or deleted. Every data object has either a version entry or an intent, so a crash leaks nothing
 * (invariant B5).
 */
import { EMPTY_BYTES, successorOf } from "../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { ALLOW_WHEN_FULL } from "../../cluster/client/class/space.ts";
import type { ObjectAddress } from "../../cluster/client/cluster-client.ts";
import { MAX_OMAP_ENTRIES, type ObjectStep, type OmapEntry } from "../../cluster/message/osd-op.ts";
import { checkResult, type ObjectClient, rowsOf } from "./environment.ts";
import type { Version } from "./layers.ts";
import type { VolumeRecord } from "./record.ts";

export const PAGE_OBJECTS = 1_024;
/** Concurrency of one request or background task that covers many objects or pages. */
export const CONCURRENCY = 16;

/** A key is one of these tags, the object index and the layer. */
const VERSION_TAG = 0;
const INTENT_TAG = 1;
const KEY_SIZE = 9;
const DATA_VALUE = Uint8Array.of(1);
const WHITEOUT_VALUE = Uint8Array.of(0);

export interface ObjectId {
  readonly index: number;
  readonly layer: number;
}

export interface MapPage {
  readonly number: number;
  /** Whether the page's object exists. It may still be empty. */
  readonly exists: boolean;
  /** By object index. Indexes and layers are in ascending order. */
  readonly versions: ReadonlyMap<number, readonly Version[]>;
  readonly intents: readonly ObjectId[];
}

/** An atomic change to one page. */
export interface PageChange {
  /** Replaces the version of the same layer. If it has data, it also replaces the intent. */
  readonly added?: (ObjectId & Version) | undefined;
  readonly removed: readonly (ObjectId & Version)[];
}

export function pageOf(index: number): number {
  return Math.floor(index / PAGE_OBJECTS);
}

export class ObjectMap {
  readonly #client: ObjectClient;
  readonly #volume: Pick<VolumeRecord, "pool" | "id">;

  constructor(client: ObjectClient, { pool, id }: Pick<VolumeRecord, "pool" | "id">) {
    this.#client = client;
    this.#volume = { pool, id };
  }

  dataAddress({ index, layer }: ObjectId): ObjectAddress {
    const { pool, id } = this.#volume;
    return { pool, object: `data.${id}.${index}.${layer}` };
  }

  async readPage(number: number): Promise<MapPage> {
    const versions = new Map<number, Version[]>();
    const intents: ObjectId[] = [];
    for (let from = EMPTY_BYTES; ; ) {
      const step = { type: "getRange", from, until: undefined, limit: MAX_OMAP_ENTRIES } as const;
      const result = await this.#operate(number, [step]);
      if (!checkResult(result, "NOT_FOUND")) return { number, exists: false, versions, intents };
      const { rows, isComplete } = rowsOf(result);
      for (const row of rows) {
        const { index, layer, hasData } = decodeEntry(row);
        if (row.key[0] === INTENT_TAG) intents.push({ index, layer });
        else if (versions.has(index)) versions.get(index)?.push({ layer, hasData });
        else versions.set(index, [{ layer, hasData }]);
      }
      const last = rows.at(-1);
      if (isComplete || last === undefined)
        return { number, exists: result.type === "done", versions, intents };
      from = successorOf(last.key);
    }
  }

  /**
   * Yields the pages that cover the objects from index `from` to `until`, reading ahead. A deleted
   * pool has no pages, so that its volumes can still be measured and removed.
   */
  async *scan(from: number, until: number): AsyncGenerator<MapPage> {
    try {
      for (const numbers of batchPages(from, until))
        yield* await Promise.all(numbers.map((number) => this.readPage(number)));
    } catch (error) {
      if (!isClusterError(error, "POOL_MISSING")) throw error;
    }
  }

  async readVersions(index: number): Promise<Version[]> {
    const result = await this.#operate(pageOf(index), [versionsStep(index)]);
    return checkResult(result, "NOT_FOUND") ? rowsOf(result).rows.map(decodeEntry) : [];
  }

  /** Records the intent to create an object, and returns the existing versions at its index. */
  async addIntent(object: ObjectId): Promise<Version[]> {
    const steps = [setIntentsStep([object]), versionsStep(object.index)];
    return rowsOf(await this.#operate(pageOf(object.index), steps)).rows.map(decodeEntry);
  }

  async hasIntent(object: ObjectId): Promise<boolean> {
    const step = { type: "getRows", keys: [encodeKey(INTENT_TAG, object)] } as const;
    const result = await this.#operate(pageOf(object.index), [step]);
    return checkResult(result, "NOT_FOUND") !== undefined && rowsOf(result).rows.length > 0;
  }

  /** Returns the data objects of the removed versions. They now have intents; see `deleteData`. */
  async commit(page: number, { added, removed }: PageChange): Promise<ObjectId[]> {
    const unused = removed.filter(({ hasData }) => hasData);
    const keys = removed.map((version) => encodeKey(VERSION_TAG, version));
    if (added?.hasData) keys.push(encodeKey(INTENT_TAG, added));
    const steps: ObjectStep[] = [
      ALLOW_WHEN_FULL,
      setIntentsStep(unused),
      { type: "removeRows", keys },
    ];
    if (added !== undefined) {
      const value = added.hasData ? DATA_VALUE : WHITEOUT_VALUE;
      steps.push({ type: "setRows", rows: [{ key: encodeKey(VERSION_TAG, added), value }] });
    }
    checkResult(await this.#operate(page, steps));
    return unused;
  }

  /** Deletes data objects of one page that have intents, and then the intents. */
  async deleteData(objects: readonly ObjectId[]): Promise<void> {
    const [first] = objects;
    if (first === undefined) return;
    await forEachConcurrently(objects, new Semaphore(CONCURRENCY), async (object) => {
      const address = this.dataAddress(object);
      checkResult(await this.#client.operate(address, [{ type: "remove" }]), "NOT_FOUND");
    });
    const keys = objects.map((object) => encodeKey(INTENT_TAG, object));
    checkResult(await this.#operate(pageOf(first.index), [{ type: "removeRows", keys }]));
  }

  async deletePage(number: number): Promise<void> {
    checkResult(await this.#operate(number, [{ type: "remove" }]), "NOT_FOUND");
  }

  #operate(page: number, steps: readonly ObjectStep[]): ReturnType<ObjectClient["operate"]> {
    const { pool, id } = this.#volume;
    return this.#client.operate({ pool, object: `map.${id}.${page}` }, steps);
  }
}

/** Yields the numbers of the pages that cover a range of objects, in groups to read together. */
export function* batchPages(from: number, until: number): Generator<number[]> {
  const end = Math.ceil(until / PAGE_OBJECTS);
  for (let first = pageOf(from); first < end; first += CONCURRENCY)
    yield Array.from({ length: Math.min(CONCURRENCY, end - first) }, (_, step) => first + step);
}

function versionsStep(index: number): ObjectStep {
  const from = encodeKey(VERSION_TAG, { index, layer: 0 });
  const until = encodeKey(VERSION_TAG, { index: index + 1, layer: 0 });
  return { type: "getRange", from, until, limit: MAX_OMAP_ENTRIES };
}

function setIntentsStep(objects: readonly ObjectId[]): ObjectStep {
  const rows = objects.map((object) => ({
    key: encodeKey(INTENT_TAG, object),
    value: EMPTY_BYTES,
  }));
  return { type: "setRows", rows };
}

function encodeKey(tag: number, { index, layer }: ObjectId): Uint8Array {
  const key = Buffer.allocUnsafe(KEY_SIZE);
  key[0] = tag;
  key.writeUInt32BE(index, 1);
  key.writeUInt32BE(layer, 5);
  return key;
}

function decodeEntry({ key, value }: OmapEntry): ObjectId & Version {
  const fields = new DataView(key.buffer, key.byteOffset, key.byteLength);
  const hasData = value[0] === DATA_VALUE[0];
  return { index: fields.getUint32(1), layer: fields.getUint32(5), hasData };
}
