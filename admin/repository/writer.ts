/**
 * Adds a backup to a series, and applies the retention.
 *
 * The writer keeps no state in the cluster. For each page, it compares the source with the previous
 * index and with the remote's listing. That one step finds the changes, resumes an interrupted
 * backup, and replaces objects that have disappeared or changed on the remote.
 */
import { readAhead } from "../../block/transfer/changes.ts";
import { findNonZero } from "../../block/volume/writer.ts";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { equalBytes } from "../../cluster/base/bytes.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { refusalError } from "../../cluster/base/operation-error.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { ByteString } from "../../fs/store/schema.ts";
import { BaseCursor } from "./base-cursor.ts";
import { ChunkHeap } from "./chunk-heap.ts";
import { listPinnedIds, updatePins } from "./pins.ts";
import type { Plan } from "./plan.ts";
import type { StoredObject } from "./repository.ts";
import {
  type BackupNote,
  type BackupSummary,
  backupIndex,
  backupManifest,
  CHUNK_SIZE,
  type IndexEntry,
  listKept,
  MAX_BACKUPS,
  type Manifest,
  numberOf,
  PAGE_CHUNKS,
  PAGE_SIZE,
  type Series,
} from "./series.ts";
import { openShared, type SharedSeries, updateShared } from "./shared-series.ts";
import { TreeReader } from "./tree.ts";
import { hashKey } from "./tree-builder.ts";
import { type Slice, type TreeSource, TreeWriter } from "./tree-writer.ts";

/** The pages of an image whose listings and indexes are read at the same time. */
const SURVEYED_PAGES = 8;

export interface SourceChunk {
  readonly position: number;
  /** Identifies immutable data. A chunk whose origin is unchanged is not read again. */
  readonly origin?: string;
  /** The origin that builds without timelines recorded. It only serves to detect their errors. */
  readonly legacyOrigin?: string;
  /** The shared series in which other volumes would look for this chunk. */
  readonly shared?: string | undefined;
  read(): Promise<Uint8Array>;
}

export interface Source
  extends Omit<BackupSummary, "id">,
    Pick<Manifest, "name" | "volume" | "pool" | "owner" | "historyMs"> {
  /** The shared series that the chunks name, the oldest snapshot first. */
  readonly shared?: readonly string[];
  /** In ascending order. The gaps are zeros. */
  listChunks(page: number): Promise<SourceChunk[]>;
}

export function sourceFromBytes(
  details: Pick<Source, "name" | "kind" | "createdMs">,
  data: Uint8Array,
): Source {
  const chunks = Array.from({ length: Math.ceil(data.byteLength / CHUNK_SIZE) }, (_, position) => ({
    position,
    read: async () => data.subarray(position * CHUNK_SIZE, (position + 1) * CHUNK_SIZE),
  }));
  const listChunks = async (page: number) =>
    chunks.slice(page * PAGE_CHUNKS, (page + 1) * PAGE_CHUNKS);
  return { ...details, size: data.byteLength, listChunks };
}

export interface WriteOptions {
  /** Greater than the ID of `base`, and never used by another writer. */
  readonly id: number;
  /** The newest manifest, as read while holding the lock. */
  readonly base: Manifest | undefined;
  /** Whether the writer of `base` is known to have held the lock after storing it (invariant B12). */
  readonly isBaseConfirmed?: boolean;
  readonly retention: Pick<Plan, "intervalMs" | "keepMs" | "legacyKeepMs">;
  /** Applies `retention` also to the backups that were made with a longer one. */
  readonly shortensRetention?: boolean | undefined;
  /** Omits `notes` unless `base` has them, so that an older build can read the manifest. */
  readonly isLegacyFormat?: boolean;
  /** Whether the cluster has the feature "incremental-backups". */
  readonly isIncremental?: boolean;
  /** "source" ignores the origins of chunks. "all" also downloads each object that is reused. */
  readonly verify?: "source" | "all" | undefined;
  /** This many consecutive backups download each reused chunk once. With 0, none is downloaded. */
  readonly scrubCycle?: number;
  /** Qualifies a tree's scope. It may upload, so the writer first makes room on a full remote. */
  getTimeline?(): Promise<string>;
  /** Called after the source has been read, so that it includes a loss during the backup. */
  listPinCauses?(manifest: Manifest): Promise<string[]>;
  /** Throws if another writer may have started. */
  checkLock(): Promise<void>;
  onProgress?(fraction: number): void;
  /** Called after each page, with no request in flight. */
  onPage?(): Promise<void>;
}

/** Where the next slice of a tree continues. */
interface TreeCursor {
  readonly manifest: Manifest;
  readonly heap: ChunkHeap;
  /** The first page that has yet to be checked against the remote's listing. */
  readonly surveyFrom: number | undefined;
  readonly from: ByteString;
}

/** What a new backup may reuse in one page of its own or of a shared series. */
interface Survey {
  readonly series: Series;
  /** The ID of the series' newest manifest, or 0. */
  readonly baseId: number;
  /** The ETags of the reusable objects that the remote has. */
  readonly listed: Map<string, string>;
  readonly known: readonly IndexEntry[];
  /** The reusable names, by the part after the ID. */
  readonly reusable: ReadonlyMap<string, string>;
  /** The reusable indexes, which have just been read. */
  readonly indexes: readonly string[];
}

interface OpenPage {
  readonly page: number;
  readonly chunks: readonly SourceChunk[];
  readonly own: Survey;
  /** By the value of `IndexEntry.shared`, so this includes `own`. */
  readonly surveys: ReadonlyMap<string | undefined, Survey>;
}

type NotedBackup = BackupSummary & BackupNote;

export class BackupWriter {
  /** `newBytes` is measured before compression. */
  readonly counts = { newBytes: 0, repairedObjects: 0 };
  readonly #series: Series;
  #options: WriteOptions;
  #cursor: TreeCursor | undefined;
  #hasReusedNames = false;
  /** Pruning lists every page, so the slices between the first and the last leave it out. */
  #defersPruning = false;

  constructor(series: Series, options: WriteOptions) {
    this.#series = series;
    this.#options = options;
  }

  async write(source: Source): Promise<Manifest> {
    const { id, retention, onPage, isIncremental } = this.#options;
    const { name, volume, pool, owner, historyMs, size, kind, createdMs } = source;
    const settings = { volume, pool, owner, historyMs };
    const backup = { id, createdMs, size, kind };
    const history = await this.#trimHistory(createdMs);
    const earlier = selectKept(this.#omitPinned(history), backup, retention);
    const pages = new Map<number, string>();
    const shared = isIncremental
      ? await openShared(this.#series.repository, this.#options, source.shared ?? [])
      : new Map<string, SharedSeries>();
    const used = new Map([...shared.keys()].map((each) => [each, 0]));
    let ownBytes = 0;
    for await (const opened of this.#openPages(source, shared)) {
      const { index, entries } = await this.#writePage(opened, size);
      pages.set(opened.page, index);
      for (const entry of entries) {
        const bytes = entry.object ? Math.min(CHUNK_SIZE, size - entry.position * CHUNK_SIZE) : 0;
        if (entry.shared === undefined) ownBytes += bytes;
        else used.set(entry.shared, (used.get(entry.shared) ?? 0) + bytes);
      }
      const end = (opened.page + 1) * PAGE_SIZE;
      if (end < size) await onPage?.();
    }
    const fields = { name, backup, earlier, pages, ownBytes, ...settings };
    return await this.#commit(fields, history, true, used);
  }

  /** Stores one slice of a tree. If the backup is partial, call `continueAs` and then this again, with the same source. */
  async writeTree(
    source: TreeSource & Pick<Source, "name" | "createdMs">,
    { isOver }: Pick<Slice, "isOver">,
  ) {
    const { id, base, retention, verify, isIncremental } = this.#options;
    const [{ name, createdMs, header }, cursor] = [source, this.#cursor];
    assert(cursor === undefined || cursor.manifest === base, "the last slice must be the base");
    this.#cursor = undefined;
    const history = await this.#trimHistory(createdMs);
    const scope = source.scope + ((await this.#options.getTimeline?.()) ?? "");
    const heap = cursor?.heap ?? new ChunkHeap(this.#series);
    heap.startSlice(id);
    const firstPage = cursor ? cursor.surveyFrom : this.#findSurveyStart(createdMs);
    const surveyFrom = await this.#surveyHeap(heap, firstPage, isOver, cursor === undefined);
    const trust = verify && cursor === undefined ? "unreadable" : "unchanged";
    const reader = base?.tree && new TreeReader(this.#series, base);
    const baseCursor = new BaseCursor(heap, reader, base?.tree?.scope === scope ? trust : "none");
    const isComparisonDue = scheduleComparisons(history, createdMs, retention);
    const from = cursor?.from ?? "";
    const writer = new TreeWriter(heap, baseCursor, source, { from, isOver, isComparisonDue });
    const { size, resumeKey, pages, ...root } = await writer.write(surveyFrom === undefined);
    this.counts.newBytes += heap.addedBytes;
    const kind = resumeKey === undefined ? "complete" : "partial";
    this.#defersPruning = cursor !== undefined && kind === "partial";
    const backup: BackupSummary = { id, createdMs, size, kind };
    const earlier = selectKept(this.#omitPinned(history), backup, retention);
    const tree = { ...root, scope, header };
    const fields = { name, backup, earlier, pages, tree, ...(isIncremental && { surveyFrom }) };
    const hasScrubbed = firstPage !== undefined && surveyFrom === undefined;
    const manifest = await this.#commit(fields, history, hasScrubbed);
    if (resumeKey !== undefined) this.#cursor = { manifest, heap, surveyFrom, from: resumeKey };
    return manifest;
  }

  /** Prepares the next slice, which needs a new ID. Prune the last one first. */
  continueAs(id: number): void {
    const base = assertDefined(this.#cursor, "a partial tree").manifest;
    this.#options = { ...this.#options, id, base, isBaseConfirmed: false };
  }

  /** Continues the survey of an interrupted run, unless its findings are too old or too weak. */
  #findSurveyStart(createdMs: number): number {
    const { base, retention, verify } = this.#options;
    const isRecent = Math.abs(createdMs - (base?.backup.createdMs ?? 0)) <= retention.keepMs;
    return isRecent && verify !== "all" ? (base?.surveyFrom ?? 0) : 0;
  }

  /**
   * Checks the base's pages from `firstPage` onwards, and returns the first for which the slice had no
   * time. A new heap also loads the other pages.
   */
  async #surveyHeap(
    heap: ChunkHeap,
    firstPage: number | undefined,
    isOver: Slice["isOver"],
    isNewHeap: boolean,
  ) {
    if (firstPage === undefined) return undefined;
    const [{ base, verify }, series] = [this.#options, this.#series];
    const pages = [...(base?.pages ?? [])].sort(([left], [right]) => left - right);
    const due = pages.filter(([page]) => page >= firstPage);
    const results = readAhead(due, async ([page, index]) => {
      const listing = series.repository.store.list(series.pathOf(page));
      const [objects, entries] = await Promise.all([listing, series.readIndex(page, index)]);
      return { page, index, objects, entries };
    });
    let count = 0;
    for await (const { page, index, objects, entries } of results) {
      const listed = new Map(objects.map(({ name, etag }) => [name, etag]));
      const cycle = verify === "all" ? 1 : undefined;
      for await (const name of this.#scrub(page, entries ?? [], cycle)) listed.delete(name);
      const intact = entries?.filter(
        ({ object }) => object && listed.get(object.name) === object.etag,
      );
      const lostCount = (entries?.length ?? 1) - (intact?.length ?? 0);
      this.counts.repairedObjects += lostCount;
      heap.setPage(page, entries && index, intact ?? [], lostCount > 0);
      if (++count < due.length && isOver(0)) break;
    }
    const unchecked = [...pages.slice(0, pages.length - due.length), ...due.slice(count)];
    const loads = readAhead(isNewHeap ? unchecked : [], async ([page, index]) => {
      const entries = await series.readIndex(page, index);
      if (entries === undefined) this.counts.repairedObjects++;
      else heap.setPage(page, index, entries);
    });
    for await (const _ of loads) isOver(0);
    return due[count]?.[0];
  }

  async #commit(
    fields: Manifest,
    history: readonly NotedBackup[],
    hasScrubbed: boolean,
    sharedBytes: ReadonlyMap<string, number> = new Map(),
  ) {
    const { id, base, checkLock, scrubCycle, isIncremental } = this.#options;
    const causes = (await this.#options.listPinCauses?.(fields)) ?? [];
    const pins = updatePins(base, history, causes, fields.backup);
    // A backup that loses its pin stays until the next run, because `selectKept` has not judged its age.
    const earlier = addPinned(fields.earlier, history, [...(base?.pins ?? []), ...(pins ?? [])]);
    const notes = this.#buildNotes(earlier);
    const scrubCount = (base?.scrubCount ?? 0) + (scrubCycle && hasScrubbed ? 1 : 0);
    const shared = updateShared(base, { ...fields, earlier }, sharedBytes);
    const ownBytes = isIncremental ? (fields.ownBytes ?? fields.backup.size) : undefined;
    const manifest: Manifest = { ...fields, earlier, scrubCount, notes, pins, shared, ownBytes };
    await checkLock();
    await this.#series.repository.write(
      this.#series.pathOf("manifest", id),
      encode(backupManifest, manifest),
    );
    // Every later writer must see this manifest before it counts, or is used to prune (invariant B12).
    await checkLock();
    return manifest;
  }

  /** Deletes the backups that the result of `write` no longer lists. */
  async prune({ backup, earlier, pins }: Manifest): Promise<void> {
    const { base } = this.#options;
    // Without a base, the series may have backups that were only unreadable for a while.
    if (base === undefined) return;
    const pinnedIds = listPinnedIds(pins);
    const { id } = earlier.find((each) => !pinnedIds.includes(each.id)) ?? backup;
    const isDue = id > (base.earlier[0] ?? base.backup).id && !this.#defersPruning;
    if (isDue) await this.#series.prune(id, pinnedIds);
    // The chunks of a backup that is dropped out of order stay until its predecessors expire.
    const kept = new Set([...earlier, backup].map((each) => each.id));
    for (const each of listKept(base))
      if ((each.id > id || this.#defersPruning) && !kept.has(each.id))
        await this.#series.repository.store.remove([this.#series.pathOf("manifest", each.id)]);
    if (earlier.length > 0 || backup.kind !== "absent") return;
    // A manifest that is still locked would otherwise become the newest again.
    const manifests = await this.#series.repository.store.list(this.#series.pathOf("manifest"));
    if (!manifests.some(({ name }) => numberOf(name) < id))
      await this.#series.removeUpTo(id, "manifest");
  }

  /** Applies a shortened retention before any upload, so that it can free a full remote. */
  async #trimHistory(createdMs: number): Promise<NotedBackup[]> {
    const { base, isBaseConfirmed, retention, shortensRetention } = this.#options;
    const history = listKept(base).map(({ keepMs = retention.legacyKeepMs, ...backup }) => ({
      ...backup,
      keepMs: keepMs === undefined || shortensRetention ? retention.keepMs : keepMs,
    }));
    if (base === undefined || !isBaseConfirmed) return history;
    const unpinned = this.#omitPinned(history.slice(0, -1));
    const kept = selectKept(unpinned, { ...base.backup, createdMs }, retention);
    const earlier = addPinned(kept, history, base.pins);
    await this.prune({ ...base, earlier });
    return [...earlier, ...history.slice(-1)];
  }

  /** Pinned backups do not count towards MAX_BACKUPS. */
  #omitPinned(history: readonly NotedBackup[]): NotedBackup[] {
    const pinnedIds = listPinnedIds(this.#options.base?.pins);
    return history.filter(({ id }) => !pinnedIds.includes(id));
  }

  #buildNotes(earlier: readonly NotedBackup[]): Manifest["notes"] {
    const { id, base, retention, isLegacyFormat } = this.#options;
    if (isLegacyFormat && base?.notes === undefined) return undefined;
    const notes = new Map<number, BackupNote>();
    for (const { id, keepMs, doubt } of earlier)
      notes.set(id, { keepMs, doubt: doubt && this.#hasReusedNames ? "suspect" : doubt });
    return notes.set(id, { keepMs: retention.keepMs });
  }

  /** Downloads this backup's share of a page's chunks, and yields the names of the damaged ones. */
  async *#scrub(
    page: number,
    entries: readonly IndexEntry[],
    scrubCycle = this.#options.scrubCycle,
  ): AsyncGenerator<string> {
    const { base } = this.#options;
    if (!scrubCycle) return;
    const series = this.#series;
    const share = (base?.scrubCount ?? 0) % scrubCycle;
    const due = entries.filter(({ position }) => position % scrubCycle === share);
    const byName = new Map(due.map((entry) => [entry.object?.name, entry]));
    const results = readAhead(byName, async ([name, entry]) =>
      name === undefined || (await series.readChunk(page, entry)) ? [] : [name],
    );
    for await (const damaged of results) yield* damaged;
  }

  /** Yields the pages that have chunks. No request is in flight while the caller has one. */
  async *#openPages(source: Source, shared: ReadonlyMap<string, SharedSeries>) {
    const open = async (page: number): Promise<OpenPage[]> => {
      const chunks = await source.listChunks(page);
      if (chunks.length === 0) return [];
      const own = await this.#surveyPage(this.#series, this.#options.base, page);
      const surveys = new Map<string | undefined, Survey>([[undefined, own]]);
      const names = new Set([...own.known, ...chunks].map((each) => each.shared));
      for (const [name, { series, retirement }] of shared)
        if (names.has(name)) surveys.set(name, await this.#surveyPage(series, retirement, page));
      return [{ page, chunks, own, surveys }];
    };
    const pageCount = Math.ceil(source.size / PAGE_SIZE);
    for (let first = 0; first < pageCount; first += SURVEYED_PAGES) {
      const length = Math.min(SURVEYED_PAGES, pageCount - first);
      const batch = await waitForAll(Array.from({ length }, (_, step) => open(first + step)));
      // During a pause, another clone may have uploaded the chunks of the pages that were opened ahead.
      for (const [step, opened] of batch.flat().entries())
        yield* step > 0 && hasNewSharedChunks(opened) ? await open(opened.page) : [opened];
    }
  }

  /** Returns the page's entries, and the name of their index. */
  async #writePage({ page, chunks, own, surveys }: OpenPage, size: number) {
    const { id, verify, onProgress } = this.#options;
    const { repository } = this.#series;
    for await (const name of this.#scrub(page, own.known))
      for (const { listed } of surveys.values()) listed.delete(name);
    const byOrigin = new Map(own.known.map((entry) => [entry.origin, entry]));
    const byPosition = new Map(own.known.map((entry) => [entry.position, entry]));
    const known = [...surveys.values()].flatMap((survey) => survey.known);
    const recorded = new Set(known.map(({ object }) => `${object?.name} ${object?.etag}`));
    const isUnchanged = (survey: Survey | undefined, { name, etag }: StoredObject) =>
      survey?.listed.get(name) === etag;
    /** The predecessor's name comes first, unless it is from before the retirement of a shared series. */
    const findName = (survey: Survey, suffix: string) => {
      const name = own.reusable.get(suffix);
      return name && numberOf(name) > survey.baseId ? name : survey.reusable.get(suffix);
    };

    const changed = new Set<Survey>();
    const store = async (survey: Survey, suffix: string, data: Uint8Array) => {
      const name = findName(survey, suffix) ?? id + suffix;
      const [path, etag] = [survey.series.pathOf(page, name), survey.listed.get(name)];
      const isRecorded = recorded.has(`${name} ${etag}`);
      if (!isRecorded) changed.add(survey);
      const read = () => repository.readMatching(path, (found) => equalBytes(found, data));
      if (etag !== undefined && ((isRecorded && verify !== "all") || (await read())))
        return { name, etag };
      // A repair keeps the object's name, and so also repairs the earlier backups.
      if (findName(survey, suffix)) this.counts.repairedObjects++;
      this.counts.newBytes += data.byteLength;
      changed.add(survey);
      return { name, etag: await repository.write(path, data) };
    };
    /** Prefers a series that has the data already, so that neither cloning nor flattening uploads it again. */
    const chooseSeries = (chunk: SourceChunk, data: Uint8Array) => {
      const place = (shared: string | undefined) => {
        const survey = surveys.get(shared);
        if (survey === undefined) return [];
        const suffix = `-chunk-${repository.digest(data, survey.series.pathOf(page))}`;
        return { shared, survey, suffix };
      };
      // The hash of a legacy chunk is compared below, which needs the same scope.
      const isLegacy = byOrigin.has(chunk.legacyOrigin ?? "");
      const wanted = surveys.has(chunk.shared) && !isLegacy ? chunk.shared : undefined;
      const names = [wanted, byPosition.get(chunk.position)?.shared, undefined];
      const places = [...new Set(names)].flatMap(place);
      const existing = places.find(({ survey, suffix }) => findName(survey, suffix));
      return existing ?? assertDefined(places[0], "a series");
    };
    /** A volume gives up its copy once a clone has uploaded the chunk to their shared series. */
    const canMove = ({ position, shared }: SourceChunk, previous: IndexEntry) =>
      shared !== undefined &&
      shared !== previous.shared &&
      surveys.get(shared)?.known.some((each) => each.position === position);
    const stored = new Map<string, Promise<StoredObject>>();
    const results = readAhead(chunks, async (chunk): Promise<IndexEntry> => {
      const { position, origin, read } = chunk;
      const previous = origin === undefined || verify ? undefined : byOrigin.get(origin);
      if (previous && previous.object === undefined) return { position, origin };
      const isIntact =
        previous?.object && isUnchanged(surveys.get(previous.shared), previous.object);
      if (isIntact && !canMove(chunk, previous)) return { ...previous, position };
      const data = await read();
      if (findNonZero(data).length === 0) return { position, origin };
      const { shared, survey, suffix } = chooseSeries(chunk, data);
      if (!stored.has(suffix)) stored.set(suffix, store(survey, suffix, data));
      return { position, origin, object: await stored.get(suffix), shared };
    });
    const entries: IndexEntry[] = [];
    for await (const entry of results) {
      const { legacyOrigin } = chunks[entries.length] as SourceChunk;
      const legacy = legacyOrigin && byOrigin.get(legacyOrigin);
      if (legacy && suffixOf(legacy.object?.name) !== suffixOf(entry.object?.name))
        this.#hasReusedNames = true;
      entries.push(entry);
      onProgress?.((entry.position * CHUNK_SIZE) / size);
    }

    // The index of a shared series has the ETags that spare the other clones a download.
    for (const [name, survey] of surveys) {
      if (survey === own || !changed.has(survey)) continue;
      const all = [...survey.known, ...entries.filter(({ shared }) => shared === name)];
      const merged = new Map(all.map(({ position, object }) => [position, { position, object }]));
      await this.#writeIndex(survey, page, [...merged.values()]);
    }
    return { index: await this.#writeIndex(own, page, entries), entries };
  }

  /** Returns the name of the index. */
  async #writeIndex({ series, indexes }: Survey, page: number, chunks: readonly IndexEntry[]) {
    const index = encode(backupIndex, { chunks });
    const suffix = `-index-${series.repository.digest(index)}`;
    const existing = indexes.find((name) => name.endsWith(suffix));
    const name = existing ?? this.#options.id + suffix;
    if (existing === undefined) await series.repository.write(series.pathOf(page, name), index);
    return name;
  }

  /**
   * Finds the objects that the base refers to, and those of interrupted backups since. No other
   * object may be reused, because a previous writer may be about to delete it (invariant B12).
   */
  async #surveyPage(series: Series, base: Manifest | undefined, page: number): Promise<Survey> {
    const baseIndex = base?.pages.get(page);
    const [objects, baseEntries] = await Promise.all([
      series.repository.store.list(series.pathOf(page)),
      series.readIndex(page, baseIndex),
    ]);
    if (baseEntries === undefined) this.counts.repairedObjects++;
    const unfinished = objects
      .map(({ name }) => name)
      .filter((name) => numberOf(name) > (base?.backup.id ?? 0))
      .sort((left, right) => numberOf(left) - numberOf(right));
    const lastIndex = unfinished.findLast((name) => name.includes("-index-"));
    const lastEntries = await series.readIndex(page, lastIndex);
    const names = new Set([
      ...unfinished,
      ...(baseEntries ?? []).flatMap(({ object }) => object?.name ?? []),
    ]);
    const entries = [...(baseEntries ?? []), ...(lastEntries ?? [])];
    return {
      series,
      baseId: base?.backup.id ?? 0,
      listed: new Map(objects.flatMap(({ name, etag }) => (names.has(name) ? [[name, etag]] : []))),
      // The survey of a shared series decides whether its objects may be reused.
      known: entries.filter(({ object, shared }) => !object || shared || names.has(object.name)),
      reusable: new Map([...names].map((name) => [suffixOf(name), name])),
      indexes: [baseEntries && baseIndex, lastEntries && lastIndex].flatMap((name) => name ?? []),
    };
  }
}

function hasNewSharedChunks({ chunks, own, surveys }: OpenPage): boolean {
  const origins = new Set(own.known.map(({ origin }) => origin));
  return chunks.some(({ shared, origin }) => shared && surveys.has(shared) && !origins.has(origin));
}

function addPinned(kept: Manifest["earlier"], all: readonly NotedBackup[], pins: Manifest["pins"]) {
  const ids = new Set([...kept.map(({ id }) => id), ...listPinnedIds(pins)]);
  return all.filter(({ id }) => ids.has(id));
}

/**
 * Selects the leaves to compare with the source, in case a version has missed a change (invariant B28).
 * Each leaf is due at one phase of a period that ends before the last good backup expires.
 */
function scheduleComparisons(
  history: readonly BackupSummary[],
  createdMs: number,
  { keepMs, intervalMs }: WriteOptions["retention"],
) {
  const periodMs = Math.max(1, keepMs - intervalMs);
  const last = history.findLast(({ kind }) => kind === "complete") ?? history.at(-1);
  return (key: ByteString): boolean => {
    const countPeriods = (timeMs: number) => Math.floor(timeMs / periodMs + hashKey(key) / 2 ** 32);
    return countPeriods(createdMs) !== countPeriods(last?.createdMs ?? createdMs);
  };
}

const suffixOf = (name = "") => name.slice(name.indexOf("-"));

/**
 * A backup expires once it is older than its retention and also has as many successors as the
 * schedule makes in that time. Neither a wrong clock, an outage nor extra backups alone shorten the
 * history, and the current settings can only extend it (invariant A11).
 */
function selectKept(
  history: readonly NotedBackup[],
  added: BackupSummary,
  retention: WriteOptions["retention"],
): NotedBackup[] {
  const earlier = history.filter(({ kind }) => kind !== "partial");
  if (added.kind === "partial") return earlier;
  const keepMsOf = ({ keepMs }: NotedBackup) => Math.max(keepMs, retention.keepMs);
  // The age is negative if one of the two clocks was wrong.
  const ageOf = ({ createdMs }: NotedBackup) => Math.abs(added.createdMs - createdMs);
  const isRecent = (backup: NotedBackup) => ageOf(backup) <= keepMsOf(backup);
  const first = earlier.findIndex((backup, position) => {
    const scheduled = Math.min(keepMsOf(backup) / retention.intervalMs, MAX_BACKUPS - 1);
    return backup.kind !== "absent" && (isRecent(backup) || earlier.length - position <= scheduled);
  });
  const kept = first < 0 ? [] : earlier.slice(first);
  if (kept.length < MAX_BACKUPS) return kept;
  // A full series extends no retention, or a burst of short-lived backups would block all later ones.
  const expired = kept.findLastIndex((each) => each.kind === "absent" || ageOf(each) > each.keepMs);
  if (expired >= 0) return kept.toSpliced(expired, 1);
  const hint =
    "Lower --keep with kelp backup enable, then run kelp backup run --shorten-retention.";
  throw refusalError(`cannot keep more than ${MAX_BACKUPS} backups, and none has expired`, hint);
}
