/**
 * Reads a store for scrubs. It uses only the databases and the blob store, so no cache can hide
 * damage, and it needs no lock on the objects.
 */
import { EMPTY_BYTES, successorOf } from "../../cluster/base/bytes.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { ChecksummedStore, LenientRecord } from "../../cluster/kv/checksummed-store.ts";
import { xxh64 } from "../../cluster/wire/checksum.ts";
import { Writer } from "../../cluster/wire/writer.ts";
import type { BlobStore } from "../blob/blob-store.ts";
import { ignoreReadError } from "../blob/file-reader.ts";
import type { ReadTracker } from "../blob/read-tracker.ts";
import type { ExtentStore } from "./extent-store.ts";
import { ExtentWindow } from "./extent-window.ts";
import { decodeHead, NO_OMAP, type StoredHead } from "./head-record.ts";
import { readAllocatorState } from "./id-allocator.ts";
import { headRange, objectKey, positionOfKey, stripOmapPrefix } from "./meta-keys.ts";
import { createExtent, type Extent, NO_DATA, type ObjectData } from "./object-data.ts";
import type {
  DigestQuery,
  ListedObject,
  OpenObject,
  StoreScanner,
  VerifyQuery,
  VerifyStep,
} from "./object-store.ts";
import { type OmapRange, toKeyRange } from "./omap-store.ts";
import { referencedExtent } from "./omap-values.ts";
import { decodePosition } from "./position.ts";

const PAGE_RECORDS = 512;
const WHOLE_OMAP: OmapRange = { from: EMPTY_BYTES };

interface StoreParts {
  readonly meta: ChecksummedStore;
  readonly blobs: BlobStore;
  readonly extents: ExtentStore;
  readonly readTracker: ReadTracker;
  readonly applyJournal: () => Promise<void>;
}

export class KvStoreScanner implements StoreScanner {
  /** The temporary objects, each with the lowest extent number that it can have. */
  readonly temporaries = new Map<OpenObject, number>();
  readonly #store: StoreParts;
  #window: ExtentWindow | undefined;

  constructor(store: StoreParts) {
    this.#store = store;
  }

  async findSettledEnd(): Promise<number> {
    await this.#store.applyJournal();
    const { lowWaterMark } = await readAllocatorState(this.#store.meta);
    return Math.min(lowWaterMark, ...this.temporaries.values());
  }

  /** Deletes extents from the blob store, without `verify` taking their absence for damage. */
  delete(numbers: readonly number[]): Promise<void> {
    for (const number of numbers) this.#window?.set(number, undefined);
    return this.#store.blobs.delete(numbers);
  }

  async *verify({ first, end, pools, mayReadAhead }: VerifyQuery): AsyncGenerator<VerifyStep> {
    try {
      for (let next = first; next < end; next = this.#window.rest.end) {
        this.#window = new ExtentWindow({ first: next, end });
        for (const pool of pools) yield* this.#collect(this.#window, pool);
        while (this.#window.advance()) yield* this.#verifyGroup(this.#window, mayReadAhead);
      }
    } finally {
      this.#window = undefined;
    }
  }

  async readHeads(listed: readonly ListedObject[]) {
    const keys = listed.map(({ key, position }) => objectKey(key.pool, position));
    const records = await this.#store.meta.getMany(keys).catch(ignoreReadError);
    return (records ?? []).map((record) => record && decodeHead(record));
  }

  async *digestObjects(query: DigestQuery) {
    const { applyJournal, readTracker, meta } = this.#store;
    const { limit, omapPage } = query;
    await applyJournal();
    const group = readTracker.begin();
    try {
      for await (const [key, record] of meta.iterateLenient({ ...headRange(query), limit })) {
        const { name, hash } = decodePosition(positionOfKey(key));
        const head = record && decodeHead(record);
        const omap = omapPage?.object === name ? omapPage : WHOLE_OMAP;
        const digest = head && (await this.#digest(head, omap, query).catch(ignoreReadError));
        yield { name, hash, head, digest };
      }
    } finally {
      readTracker.end(group);
    }
  }

  async #digest(head: StoredHead, omap: OmapRange, { verifyFrom, onRead }: DigestQuery) {
    const out = new Writer();
    const extents: Extent[] = [];
    if ("inline" in head.data) out.bytes(head.data.inline);
    for (const { offset, length, extent } of omap.from.length > 0 ? [] : listSlices(head.data)) {
      out.u32(offset);
      out.u32(length);
      out.u64(extent.checksum);
      extents.push(extent);
    }
    for await (const page of this.#readOmap(head.omap, omap)) {
      if (page === undefined) return undefined;
      onRead?.(page.reduce((sum, [, stored]) => sum + stored.length, 0));
      for (const [key, stored] of page) {
        const extent = referencedExtent(stored);
        out.bytes(stripOmapPrefix(key));
        out.u64(extent?.checksum ?? xxh64(stored));
        if (extent !== undefined) extents.push(extent);
      }
    }
    for (const { number, checksum } of extents.sort((left, right) => left.number - right.number)) {
      if (number < verifyFrom) continue;
      const bytes = await this.#store.extents.read(createExtent(number, checksum));
      if (bytes === undefined) return undefined;
      onRead?.(bytes.byteLength);
    }
    return xxh64(out.finish());
  }

  /** A corrupt record counts as damage, because its extents cannot be verified. */
  async *#collect(window: ExtentWindow, pool: PoolId): AsyncGenerator<VerifyStep> {
    // An open iterator keeps obsolete tables on the disk, so each page has its own.
    const rest = { ...headRange({ pool }), limit: PAGE_RECORDS };
    for (;;) {
      const heads: LenientRecord[] = [];
      for await (const each of this.#store.meta.iterateLenient(rest)) heads.push(each);
      for (const [key, record] of heads) {
        const { hash } = decodePosition(positionOfKey(key));
        const add = ({ number, checksum }: Extent) => window.set(number, { checksum, pool, hash });
        if (record === undefined) yield { damaged: { pool, hash } };
        const head = record ? decodeHead(record) : { data: NO_DATA, omap: NO_OMAP };
        for (const { extent } of listSlices(head.data)) add(extent);
        if (head.omap === NO_OMAP) continue;
        for await (const page of this.#readOmap(head.omap, WHOLE_OMAP)) {
          page?.flatMap(([, stored]) => referencedExtent(stored) ?? []).forEach(add);
          yield page ? {} : { damaged: { pool, hash } };
        }
      }
      yield {};
      const [lastKey] = heads[PAGE_RECORDS - 1] ?? [];
      if (lastKey === undefined) return;
      rest.gte = successorOf(lastKey);
    }
  }

  async *#verifyGroup(
    { current, rest }: ExtentWindow,
    mayReadAhead: () => boolean,
  ): AsyncGenerator<VerifyStep> {
    const { blobs, extents } = this.#store;
    const verify = async (number: number): Promise<VerifyStep> => {
      const reference = current.get(number);
      const data = reference && (await extents.read(createExtent(number, reference.checksum)));
      const isDeleted = reference === undefined || !current.has(number);
      return data || isDeleted ? { bytes: data?.byteLength ?? 0 } : { damaged: reference };
    };
    const numbers = [...Float64Array.from(current.keys()).sort()].filter((n) => current.get(n));
    const runs = await blobs.planReads?.(numbers).catch(ignoreReadError);
    const inFlight: Promise<VerifyStep[]>[] = [];
    for (const run of runs ?? numbers.map((number) => [number])) {
      const steps = Promise.all(run.map(verify));
      steps.catch(() => {}); // Rethrown when the run is awaited.
      inFlight.push(steps);
      while (inFlight.length > Number(mayReadAhead())) yield* (await inFlight.shift()) ?? [];
    }
    for (const steps of inFlight) yield* await steps;
    yield { next: rest.first };
  }

  /** Ends with undefined if a record is corrupt. A lenient iterator would skip a damaged key. */
  async *#readOmap(omap: number, range: OmapRange) {
    const rest = { ...toKeyRange(omap, range), limit: PAGE_RECORDS };
    while (omap !== NO_OMAP) {
      const page = await this.#store.meta.getRange(rest).catch(ignoreReadError);
      yield page;
      const [lastKey] = page?.[PAGE_RECORDS - 1] ?? [];
      if (lastKey === undefined) return;
      rest.gte = successorOf(lastKey);
    }
  }
}

const listSlices = (data: ObjectData) => ("inline" in data ? [] : data.extentMap.flat());
