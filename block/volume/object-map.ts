/**
 * The object map records which versions of a volume's objects exist. It is divided into pages. Each
 * page is an object with one omap entry per version, and one per intent.
 *
 * An intent marks a data object that may exist but that no reader uses, because it is being created
 * or deleted. Every data object has either a version entry or an intent, so a crash leaks nothing
 * (invariant B5). A fork needs an intent only for its deletion (invariant B27).
 *
 * The volume's record lists the pages that exist (invariant B8). Two kinds of redundancy serve only
 * repairs: a whiteout has an empty data object, and a page has copies of the record (invariant B9).
 */

import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import type { ObjectAddress } from "../../client/cluster-client.ts";
import { type ForkAddress, inFork, readForks } from "../../client/forks.ts";
import { isMissing, REQUIRE_OBJECT, restoreObject } from "../../client/required-object.ts";
import { EMPTY_BYTES, readU32BE, successorOf } from "../../cluster/base/bytes.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { ORIGINAL_FORK } from "../../cluster/message/fork-index.ts";
import { MAX_OMAP_ENTRIES, type ObjectStep, type OmapEntry } from "../../cluster/message/osd-op.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import {
  type BlockEnvironment,
  checkResult,
  MissingObjectError,
  type ObjectClient,
  omapEntriesOf,
} from "./environment.ts";
import type { Version } from "./layers.ts";
import { MAX_OBJECTS, type VolumeRecord, volumeRecord } from "./record.ts";

export const PAGE_OBJECTS = 1_024;
export const MAX_PAGES = MAX_OBJECTS / PAGE_OBJECTS;
/** Concurrency of one request or background task that covers many objects or pages. */
export const CONCURRENCY = 16;
const SAVE_RECORD_TIMEOUT_MS = 1_000;

/**
 * A key is one of these tags, the object index and the layer. The home of a fork follows the value
 * of its version, and the key of its intent.
 */
export const VERSION_TAG = 0;
export const INTENT_TAG = 1;
const KEY_SIZE = 9;
const DATA_VALUE = Uint8Array.of(1);
const WHITEOUT_VALUE = Uint8Array.of(0);
/** The record under which the page was last changed. */
const WRITER_RECORD_KEY = Uint8Array.of(2);
/** The record after a command. It is written without the lock, so it needs a key of its own. */
const COMMAND_RECORD_KEY = Uint8Array.of(3);

const OBJECT_NAME = /^(?:map\.([a-z0-9]+)\.(\d{1,5})|data\.([a-z0-9]+)\.(\d{1,8})\.(\d{1,9}))$/;

export interface ObjectId extends Pick<Version, "layer" | "home"> {
  readonly index: number;
}

export interface MapPage {
  readonly number: number;
  /** By object index. Indexes and layers are in ascending order. */
  readonly versions: ReadonlyMap<number, readonly Version[]>;
  readonly intents: readonly ObjectId[];
}

export function pageOf(index: number): number {
  return Math.floor(index / PAGE_OBJECTS);
}

export function listWhiteouts(versions: MapPage["versions"]): ObjectId[] {
  return [...versions].flatMap(([index, candidates]) =>
    candidates.flatMap(({ layer, hasData }) => (hasData ? [] : { index, layer })),
  );
}

/** Returns the numbers of all pages that the volume can have. */
export function listPageNumbers({ objectSpan }: VolumeRecord): number[] {
  return Array.from({ length: pageOf(objectSpan - 1) + 1 }, (_, number) => number);
}

/** Adds pages to the bitmap in a volume's record. */
export function withPages(volume: VolumeRecord, numbers: readonly number[]): VolumeRecord {
  const { pages: old = EMPTY_BYTES } = volume;
  const pages = new Uint8Array(Math.max(old.byteLength, ...numbers.map((each) => (each >> 3) + 1)));
  pages.set(old);
  for (const each of numbers) pages[each >> 3] = (pages[each >> 3] as number) | (1 << (each & 7));
  return { ...volume, pages };
}

/** Parses the name of a page, or of a data object, for which it also returns `data`. */
export function parseObjectName(
  name: string,
): { id: string; page: number; data?: ObjectId } | undefined {
  const [, pageOwner, page, dataOwner, index, layer] = OBJECT_NAME.exec(name) ?? [];
  if (pageOwner !== undefined && Number(page) < MAX_PAGES)
    return { id: pageOwner, page: Number(page) };
  if (dataOwner === undefined || Number(index) >= MAX_OBJECTS) return undefined;
  const data = { index: Number(index), layer: Number(layer) };
  return { id: dataOwner, page: pageOf(data.index), data };
}

export type VolumeLocation = Pick<VolumeRecord, "pool" | "id">;

export function dataAddressOf({ pool, id }: VolumeLocation, object: ObjectId): ForkAddress {
  const { index, layer, home } = object;
  const fork = home === undefined ? undefined : layer;
  return { pool, object: `data.${id}.${index}.${home ?? layer}`, fork };
}

export class ObjectMap {
  readonly location: VolumeLocation;
  protected readonly client: ObjectClient;
  protected pages: VolumeRecord["pages"];

  constructor(
    client: ObjectClient,
    { pool, id, pages }: Pick<VolumeRecord, "pool" | "id" | "pages">,
  ) {
    this.client = client;
    this.pages = pages;
    this.location = { pool, id };
  }

  dataAddress(object: ObjectId): ForkAddress {
    return dataAddressOf(this.location, object);
  }

  pageAddress(number: number): ObjectAddress {
    const { pool, id } = this.location;
    return { pool, object: `map.${id}.${number}` };
  }

  /** Whether a page can have entries. Any page can, if the record has no bitmap yet. */
  usesPage(number: number): boolean {
    return this.pages === undefined || ((this.pages[number >> 3] ?? 0) & (1 << (number & 7))) !== 0;
  }

  async readPage(number: number): Promise<MapPage> {
    const all: OmapEntry[] = [];
    for (let from = EMPTY_BYTES; ;) {
      const range = { from, until: WRITER_RECORD_KEY, limit: MAX_OMAP_ENTRIES };
      const { entries, isComplete } = await this.query(number, { type: "getRange", ...range });
      for (const entry of entries) all.push(entry);
      const last = entries.at(-1);
      if (isComplete || last === undefined) return decodePage(number, all);
      from = successorOf(last.key);
    }
  }

  /** Reads the entries of some objects of one page. Returns undefined if there are too many. */
  async readRange(from: number, until: number): Promise<MapPage | undefined> {
    const number = pageOf(from);
    const read = (tag: number) => this.query(number, rangeStep(tag, from, until));
    const [versions, intents] = await waitForAll([read(VERSION_TAG), read(INTENT_TAG)]);
    if (!versions.isComplete || !intents.isComplete) return undefined;
    return decodePage(number, [...versions.entries, ...intents.entries]);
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
      ignoreDeletedPool(error);
    }
  }

  async readVersions(index: number): Promise<Version[]> {
    return (await this.query(pageOf(index), versionsStep(index))).entries.map(decodeEntry);
  }

  /** Lists the versions in the data object of one layer. Only those of a forked object have sizes. */
  async listStored(index: number, home: number): Promise<(ObjectId & { size?: number })[]> {
    const forks = await readForks(this.client, this.dataAddress({ index, layer: home }));
    if (forks === undefined) return [{ index, layer: home }];
    return forks.map(({ id, size }) =>
      id === ORIGINAL_FORK ? { index, layer: home, size } : { index, layer: id, home, size },
    );
  }

  /** Whether the data exists, and is newer than the recorded version of its layer. */
  async isUnrecorded(object: ObjectId, version: Version | undefined): Promise<boolean> {
    if (!mayReplace(object, version)) return false;
    const address = this.dataAddress(object);
    const result = await this.client.operate(address, inFork(address, [{ type: "stat" }]));
    const stat = checkResult(result, "NOT_FOUND")?.results.at(-1);
    return stat?.type === "stat" && (version?.hasData !== false || stat.size > 0);
  }

  /** Returns a page's intact copies of the volume's record, or undefined if the page is missing. */
  async readRecords(number: number): Promise<VolumeRecord[] | undefined> {
    const keys = [WRITER_RECORD_KEY, COMMAND_RECORD_KEY];
    const result = await this.operate(number, [{ type: "getOmapValues", keys }]);
    if (isMissing(result)) return undefined;
    return omapEntriesOf(result).entries.flatMap(
      ({ value }) => tryDecode(volumeRecord, value) ?? [],
    );
  }

  /** Copies a committed record to the volume's first page, if it has one. */
  async saveRecord(volume: VolumeRecord): Promise<void> {
    const number = listPageNumbers(volume).find((each) => this.usesPage(each));
    if (number === undefined) return;
    const entries = [{ ...encodeRecord(volume), key: COMMAND_RECORD_KEY }];
    const steps = [...REQUIRE_OBJECT, { type: "setOmapValues", entries }, ALLOW_WHEN_FULL] as const;
    const options = { timeoutMs: SAVE_RECORD_TIMEOUT_MS };
    checkResult(await this.client.operate(this.pageAddress(number), steps, options));
  }

  /** Recreates a page with these data objects, unless it is no longer missing. */
  async restorePage(
    number: number,
    volume: VolumeRecord,
    objects: readonly ObjectId[],
  ): Promise<void> {
    const nameOf = ({ index, layer }: ObjectId) => `${index}.${layer}`;
    const whole = new Set(objects.filter(({ home }) => home === undefined).map(nameOf));
    const entries = objects.map((object) =>
      object.home !== undefined && whole.has(nameOf(object))
        ? encodeIntent(object)
        : encodeVersion({ hasData: true, ...object }),
    );
    const operate = (steps: readonly ObjectStep[]) =>
      this.client.operate(this.pageAddress(number), steps);
    checkResult(await restoreObject(operate, [...entries, encodeRecord(volume)]), "MISMATCH");
  }

  protected async query(number: number, step: ObjectStep) {
    if (this.usesPage(number)) {
      const result = await this.operate(number, [step]);
      if (!isMissing(result)) return omapEntriesOf(result);
      if (this.pages !== undefined) throw new MissingObjectError(this.pageAddress(number));
    }
    return { entries: [], isComplete: true };
  }

  protected operate(number: number, steps: readonly ObjectStep[]) {
    return this.client.operate(this.pageAddress(number), [...REQUIRE_OBJECT, ...steps]);
  }
}

/** In one layer, an object can follow a fork or a whiteout. A fork follows nothing (invariant B27). */
export function mayReplace(object: ObjectId, version: Version | undefined): boolean {
  if (version === undefined) return true;
  return object.home === undefined && (!version.hasData || version.home !== undefined);
}

/** Never throws: the copy only helps a restore from an older backup of the catalog. */
export async function saveRecordCopy(
  { client, log }: BlockEnvironment,
  volume: VolumeRecord,
): Promise<void> {
  await new ObjectMap(client, volume).saveRecord(volume).catch((error: unknown) => {
    log.debug("cannot copy the record to the object map", { volume: volume.name, error });
  });
}

export function ignoreDeletedPool(error: unknown): void {
  if (!isClusterError(error, "POOL_MISSING")) throw error;
}

/** Yields the numbers of the pages that cover a range of objects, in groups to read together. */
export function* batchPages(from: number, until: number): Generator<number[]> {
  const end = Math.ceil(until / PAGE_OBJECTS);
  for (let first = pageOf(from); first < end; first += CONCURRENCY)
    yield Array.from({ length: Math.min(CONCURRENCY, end - first) }, (_, step) => first + step);
}

export function versionsStep(index: number): ObjectStep {
  return rangeStep(VERSION_TAG, index, index + 1);
}

function rangeStep(tag: number, fromIndex: number, untilIndex: number): ObjectStep {
  const from = encodeKey(tag, { index: fromIndex, layer: 0 });
  const until = encodeKey(tag, { index: untilIndex, layer: 0 });
  return { type: "getRange", from, until, limit: MAX_OMAP_ENTRIES };
}

/** Omits the large fields that a repair does not use. */
export function encodeRecord(volume: VolumeRecord): OmapEntry {
  const copy = {
    ...volume,
    attachments: [],
    grants: new Map(),
    initiators: undefined,
    pages: undefined,
  };
  return { key: WRITER_RECORD_KEY, value: encode(volumeRecord, copy) };
}

export function encodeVersion(version: ObjectId & Version): OmapEntry {
  return {
    key: encodeKey(VERSION_TAG, version),
    value: version.hasData ? withHome(DATA_VALUE, version) : WHITEOUT_VALUE,
  };
}

export function encodeIntent(object: ObjectId): OmapEntry {
  return { key: withHome(encodeKey(INTENT_TAG, object), object), value: EMPTY_BYTES };
}

function withHome(prefix: Uint8Array, { home }: ObjectId): Uint8Array {
  if (home === undefined) return prefix;
  const bytes = Buffer.concat([prefix], prefix.byteLength + 4);
  bytes.writeUInt32BE(home, prefix.byteLength);
  return bytes;
}

export function encodeKey(tag: number, { index, layer }: ObjectId): Uint8Array {
  const key = Buffer.allocUnsafe(KEY_SIZE);
  key[0] = tag;
  key.writeUInt32BE(index, 1);
  key.writeUInt32BE(layer, 5);
  return key;
}

function decodePage(number: number, entries: readonly OmapEntry[]): MapPage {
  const versions = new Map<number, Version[]>();
  const intents: ObjectId[] = [];
  for (const entry of entries) {
    const version = decodeEntry(entry);
    const { index } = version;
    if (entry.key[0] === INTENT_TAG) intents.push(version);
    else if (versions.has(index)) versions.get(index)?.push(version);
    else versions.set(index, [version]);
  }
  return { number, versions, intents };
}

export function decodeEntry({ key, value }: OmapEntry): ObjectId & Version {
  const hasData = value[0] === DATA_VALUE[0];
  const [field, at] = key[0] === INTENT_TAG ? [key, KEY_SIZE] : [value, DATA_VALUE.byteLength];
  const home = field.byteLength > at ? readU32BE(field, at) : undefined;
  return { index: readU32BE(key, 1), layer: readU32BE(key, 5), hasData, home };
}
