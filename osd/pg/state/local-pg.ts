/**
 * All that an OSD keeps of its copy of a PG besides the objects, in memory and as rows. Every change here comes with the rows
 * that make it last; whoever makes it puts them into the transaction that it belongs to.
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { Epoch } from "../../../cluster/base/ids.ts";
import type { KeyValue, Write } from "../../../cluster/kv/store.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { compareVersions, type ObjectVersion } from "../../../cluster/message/object-version.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { positionOf } from "../../store/position.ts";
import { type AdoptedLog, adoptLog, type NamedObject } from "../peering/merge-log.ts";
import { type Duplicate, Duplicates, duplicate } from "./duplicates.ts";
import { type LogEntry, logEntry } from "./log-entry.ts";
import { MissingSet, missingObject } from "./missing-set.ts";
import { NEW_PG, type PgInfo, pgInfo } from "./pg-info.ts";
import { PgLog } from "./pg-log.ts";
import { PG_ROW_KINDS, PgKeys, parsePgKey } from "./pg-rows.ts";

export const infoRow = versioned(1, pgInfo);
export const entryRow = versioned(1, logEntry);
const missingRow = versioned(1, missingObject);
const duplicateRow = versioned(1, duplicate);

/** Entries leave the log so many at a time, with one row that says where it begins. */
const TRIM_STEP = 64;

export interface PgContents {
  readonly info: PgInfo;
  readonly log: PgLog;
  readonly missing: MissingSet;
  readonly duplicates: Duplicates;
}

export class PgCopy {
  readonly pg: PgId;
  /** Of its transactions in the store, and its name in logs. */
  readonly name: string;
  readonly log: PgLog;
  readonly missing: MissingSet;
  readonly duplicates: Duplicates;
  readonly #keys: PgKeys;
  /** What the log does not say. */
  #info: PgInfo;

  constructor(pg: PgId, contents?: PgContents) {
    this.pg = pg;
    this.name = formatPgId(pg);
    this.#keys = new PgKeys(pg);
    this.#info = contents?.info ?? NEW_PG;
    this.log = contents?.log ?? new PgLog();
    this.missing = contents?.missing ?? new MissingSet();
    this.duplicates = contents?.duplicates ?? new Duplicates();
  }

  get info(): PgInfo {
    return { ...this.#info, lastUpdate: this.log.head, logTail: this.log.tail };
  }

  get since(): Epoch {
    return this.#info.since;
  }

  /** Whether the copy is to have that object by now (O6). */
  readonly holds = ({ object, hash }: NamedObject): boolean => {
    const { backfilledTo } = this.#info;
    if (backfilledTo === undefined) return true;
    return Buffer.compare(positionOf({ hash, name: object }), backfilledTo) < 0;
  };

  /** All but what the log says of itself. */
  set(changes: Partial<Omit<PgInfo, "lastUpdate" | "logTail">>): Write {
    this.#info = { ...this.#info, ...changes };
    return this.infoRow();
  }

  infoRow(): Write {
    return { type: "put", key: this.#keys.info, value: encode(infoRow, this.info) };
  }

  append(entry: LogEntry, nowMs: number): Write {
    this.log.append(entry);
    if (entry.request !== undefined) this.duplicates.heard(entry.request, nowMs);
    const { objects, bytes } = this.#info.counts;
    const counts = { objects: objects + entry.objects, bytes: bytes + entry.bytes };
    this.#info = { ...this.#info, counts };
    return this.#entryRow(entry);
  }

  /** Forgets entries up to that number once they are many. */
  trimTo(number: number, options: { readonly nowMs: number }): Write[] {
    if (number - this.log.tail.number < TRIM_STEP) return [];
    const trimmed = this.log.trimTo(number);
    const kept = this.duplicates.keep(trimmed);
    const rows: Write[] = trimmed.map(({ version }) => this.#deleted(version.number));
    for (const answer of kept) rows.push(this.#duplicateRow(answer));
    for (const { request } of this.duplicates.expire(options.nowMs)) {
      rows.push({ type: "delete", key: this.#keys.duplicate(request) });
    }
    return [...rows, this.infoRow()];
  }

  /** Takes over the log of the primary. The objects that are named must go in the same transaction. */
  adopt(
    adopted: AdoptedLog & Pick<PgInfo, "counts"> & { readonly duplicates: readonly Duplicate[] },
    nowMs: number,
  ): { readonly rows: Write[]; readonly removed: readonly NamedObject[] } {
    const { undone, removed, touched } = adoptLog(this, adopted, this.holds);
    const rows: Write[] = undone.map(({ version }) => this.#deleted(version.number));
    for (const entry of adopted.entries) rows.push(this.#entryRow(entry));
    for (const object of touched) rows.push(this.#missingRow(object));
    for (const { request } of adopted.entries) {
      if (request !== undefined) this.duplicates.heard(request, nowMs);
    }
    // Besides its own: of the entries that it has trimmed, the primary's log may have some, and then not their answers.
    for (const answer of adopted.duplicates) {
      this.duplicates.add(answer, nowMs);
      rows.push(this.#duplicateRow(answer));
    }
    rows.push(this.set({ counts: adopted.counts }));
    return { rows, removed };
  }

  /** Begins anew at that version: nothing that it has counts until it was compared (O6). */
  reset(from: {
    readonly version: ObjectVersion;
    readonly backfilledTo: Uint8Array | undefined;
    readonly counts: PgInfo["counts"];
  }): Write[] {
    const rows: Write[] = this.log
      .after(this.log.tail)
      .map((entry) => this.#deleted(entry.version.number));
    for (const { object } of [...this.missing]) rows.push(...this.found(object));
    this.log.restart(from.version);
    rows.push(this.set({ backfilledTo: from.backfilledTo, counts: from.counts }));
    return rows;
  }

  /** Nobody has more of the PG: what its log speaks of and was not filled counts as missing. */
  takeForWhole(): Write[] {
    const behind = this.log.after(this.log.tail).filter((entry) => !this.holds(entry));
    const rows = behind.flatMap((entry) =>
      entry.isRemoval ? this.found(entry.object) : [this.missed(entry)],
    );
    return [...rows, this.set({ backfilledTo: undefined })];
  }

  /** The object is what the log says, or no longer of interest. */
  found(object: string): Write[] {
    return this.missing.delete(object) ? [this.#missingRow(object)] : [];
  }

  /** The log has the entry, and the object comes later. */
  missed(entry: LogEntry): Write {
    this.missing.missed(entry);
    return this.#missingRow(entry.object);
  }

  /** It turned out not to be what the log says. */
  lost(object: NamedObject, need: ObjectVersion): Write {
    this.missing.set({ ...object, need, have: undefined, rows: [] });
    return this.#missingRow(object.object);
  }

  #entryRow(entry: LogEntry): Write {
    return {
      type: "put",
      key: this.#keys.entry(entry.version.number),
      value: encode(entryRow, entry),
    };
  }

  #deleted(number: number): Write {
    return { type: "delete", key: this.#keys.entry(number) };
  }

  #duplicateRow(answer: Duplicate): Write {
    const key = this.#keys.duplicate(answer.request);
    return { type: "put", key, value: encode(duplicateRow, answer) };
  }

  #missingRow(object: string): Write {
    const key = this.#keys.missing(object);
    const missing = this.missing.get(object);
    if (missing === undefined) return { type: "delete", key };
    return { type: "put", key, value: encode(missingRow, missing) };
  }
}

/** Every copy that the rows speak of, which come in the order of their keys. */
export async function loadCopies(rows: AsyncIterable<KeyValue>, nowMs: number): Promise<PgCopy[]> {
  const copies: PgCopy[] = [];
  let loading: Loading | undefined;
  for await (const [key, value] of rows) {
    const { pg, kind } = parsePgKey(key);
    if (loading === undefined || loading.pg.pool !== pg.pool || loading.pg.seed !== pg.seed) {
      if (loading !== undefined) copies.push(loading.finish(nowMs));
      loading = new Loading(pg);
    }
    loading.add(kind, value);
  }
  if (loading !== undefined) copies.push(loading.finish(nowMs));
  return copies;
}

class Loading {
  readonly pg: PgId;
  #info: PgInfo | undefined;
  readonly #entries: LogEntry[] = [];
  readonly #missing = new MissingSet();
  readonly #answers: Duplicate[] = [];

  constructor(pg: PgId) {
    this.pg = pg;
  }

  add(kind: number, value: Uint8Array): void {
    // What a scan gives may be a view of more; entries are kept for long.
    const bytes = Uint8Array.from(value);
    if (kind === PG_ROW_KINDS.info) this.#info = decode(infoRow, bytes);
    else if (kind === PG_ROW_KINDS.entry) this.#entries.push(decode(entryRow, bytes));
    else if (kind === PG_ROW_KINDS.missing) this.#missing.set(decode(missingRow, bytes));
    else if (kind === PG_ROW_KINDS.duplicate) this.#answers.push(decode(duplicateRow, bytes));
  }

  finish(nowMs: number): PgCopy {
    const info = this.#info;
    assert(info !== undefined, `PG ${formatPgId(this.pg)} has an info row`);
    const log = new PgLog(info.logTail, this.#entries);
    for (const missing of [...this.#missing]) {
      const { need, object } = missing;
      // Found damaged, it was to get what the newest write made of it, which a crash may have taken out of the log.
      if (need.number <= log.tail.number || log.reaches(need)) continue;
      this.#missing.set({ ...missing, need: log.newestOf(object) ?? need });
    }
    const duplicates = new Duplicates(this.#answers, nowMs);
    let { objects, bytes } = info.counts;
    for (const entry of this.#entries) {
      if (entry.request !== undefined) duplicates.heard(entry.request, nowMs);
      // The info row is older than the newest entries.
      if (compareVersions(entry.version, info.lastUpdate) <= 0) continue;
      objects += entry.objects;
      bytes += entry.bytes;
    }
    const counted = { ...info, counts: { objects, bytes } };
    return new PgCopy(this.pg, { info: counted, log, missing: this.#missing, duplicates });
  }
}
