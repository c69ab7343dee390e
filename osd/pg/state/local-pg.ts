/**
 * The persistent state of a PG on one OSD, apart from its objects: info, log, missing set,
 * duplicate table and known damage. Each item is one key-value record in the object store.
 *
 * Each mutator updates memory and returns the writes that persist the change. The caller must
 * commit them in the same transaction as the related object changes.
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { Epoch } from "../../../cluster/base/ids.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { childSeedsOf, hashBitsOf, stableMod } from "../../../cluster/map/pool.ts";
import {
  compareVersions,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { compareEnds, positionOf, positionsOfPg } from "../../store/position.ts";
import type { LogEntry, ObjectRef, RequestId } from "../../types/log-entry.ts";
import { type Duplicate, DuplicateTable, duplicate, type RecordedResult } from "./duplicates.ts";
import { type AuthoritativeLog, mergeLog } from "./merge-log.ts";
import { MissingSet, missingObject } from "./missing-set.ts";
import { NO_DAMAGE, type PgDamage, pgDamage } from "./pg-damage.ts";
import { EMPTY_PG_INFO, type PgCounts, type PgInfo, pgInfo } from "./pg-info.ts";
import { PgKeys } from "./pg-keys.ts";
import { PgLog, storedLogEntry } from "./pg-log.ts";

export const duplicateCodec = versioned(1, duplicate);

/** Minimum number of entries trimmed at once, because each trim also rewrites the info. */
export const TRIM_STEP = 64;

export interface PgContents {
  readonly info: PgInfo;
  readonly log: PgLog;
  readonly missing: MissingSet;
  readonly duplicates: DuplicateTable;
  readonly damage?: PgDamage;
}

export class LocalPg {
  readonly pg: PgId;
  /** The formatted PG ID, used in log messages and to order the PG's store transactions. */
  readonly name: string;
  readonly log: PgLog;
  readonly missing: MissingSet;
  readonly duplicates: DuplicateTable;
  /** Inconsistent objects that have been neither written nor recovered since they were compared. */
  readonly confirmedErrors = new Set<string>();
  readonly #keys: PgKeys;
  /**
   * The PG info. Its `lastUpdate` and `logTail` are stale; the `info` getter takes them from the
   * log.
   */
  #info: PgInfo;
  #damage: PgDamage;

  constructor(pg: PgId, contents?: PgContents) {
    this.pg = pg;
    this.name = formatPgId(pg);
    this.#keys = new PgKeys(pg);
    this.#info = contents?.info ?? EMPTY_PG_INFO;
    this.log = contents?.log ?? new PgLog();
    this.missing = contents?.missing ?? new MissingSet();
    this.duplicates = contents?.duplicates ?? new DuplicateTable();
    this.#damage = contents?.damage ?? NO_DAMAGE;
  }

  get info(): PgInfo {
    return { ...this.#info, lastUpdate: this.log.head, logTail: this.log.tail };
  }

  get damage(): PgDamage {
    return this.#damage;
  }

  get sameIntervalSince(): Epoch {
    return this.#info.sameIntervalSince;
  }

  /** Whether the object is in this PG. After a split, the log also has entries of other objects. */
  owns({ hash }: Pick<ObjectRef, "hash">): boolean {
    const { pgNum } = this.#info;
    return pgNum === 0 || stableMod(hash, pgNum) === this.pg.seed;
  }

  /** Whether backfill has passed the object (invariant O6). */
  isBackfilled({ object, hash }: ObjectRef): boolean {
    const { lastBackfill } = this.#info;
    if (lastBackfill === undefined) return true;
    return Buffer.compare(positionOf({ hash, name: object }), lastBackfill) < 0;
  }

  /** Returns a request's result from the log or the duplicate table (invariant O4). */
  findResult(request: Pick<RequestId, "client" | "sequence">): RecordedResult | undefined {
    return this.log.findByRequest(request) ?? this.duplicates.get(request);
  }

  updateInfo(changes: Partial<Omit<PgInfo, "lastUpdate" | "logTail">>): Write {
    this.#info = { ...this.#info, ...changes };
    return this.infoWrite();
  }

  infoWrite(): Write {
    return { type: "put", key: this.#keys.info, value: encode(pgInfo, this.info) };
  }

  updateDamage(changes: Partial<PgDamage>): Write {
    this.#damage = { ...this.#damage, ...changes };
    return { type: "put", key: this.#keys.damage, value: encode(pgDamage, this.#damage) };
  }

  acceptLostLog(): Write {
    const { lostLog } = this.#damage;
    return this.updateDamage({ lostLog: lostLog && { ...lostLog, isAccepted: true } });
  }

  /** Marks this copy of the PG as needing a deep scrub. */
  addFault(): Write {
    return this.updateDamage({ faults: this.#damage.faults + 1 });
  }

  append(entry: LogEntry, nowMs: number): Write {
    const write = this.#putEntry(entry, this.log.append(entry));
    this.confirmedErrors.delete(entry.object);
    if (entry.request !== undefined) this.duplicates.noteRequest(entry.request, nowMs);
    this.#info = { ...this.#info, counts: addToCounts(this.#info.counts, entry) };
    return write;
  }

  /** Counts the log entries beyond those that trimming to `length` can leave. */
  countExtraEntries(length: number): number {
    return Math.max(0, this.log.size - length - TRIM_STEP);
  }

  /** Trims the log up to `number`, unless that would remove fewer than TRIM_STEP entries. */
  trimTo(number: number, nowMs: number): Write[] {
    if (number - this.log.tail.number < TRIM_STEP) return [];
    const trimmed = this.log.trimTo(number);
    const retainedResults = this.duplicates.retain(trimmed);
    const records: Write[] = trimmed.map(({ version }) => this.#deleteEntry(version.number));
    for (const result of retainedResults) records.push(this.#putDuplicate(result));
    for (const { request } of this.duplicates.expire(nowMs)) {
      records.push({ type: "delete", key: this.#keys.duplicate(request) });
    }
    return [...records, this.infoWrite()];
  }

  /** Merges the authoritative log. The caller must delete `removed` in the same transaction. */
  mergeLog(
    authoritative: AuthoritativeLog &
      Pick<PgInfo, "counts"> & { readonly duplicates: readonly Duplicate[] },
    nowMs: number,
  ): { readonly records: Write[]; readonly removed: readonly ObjectRef[] } {
    const { divergent, removed, affectedObjects } = mergeLog(
      this,
      authoritative,
      (object) => this.owns(object) && this.isBackfilled(object),
    );
    const records: Write[] = divergent.map(({ version }) => this.#deleteEntry(version.number));
    for (const entry of authoritative.entries) records.push(this.#putEntry(entry));
    for (const object of affectedObjects) records.push(this.#writeMissing(object));
    for (const { request } of authoritative.entries) {
      if (request !== undefined) this.duplicates.noteRequest(request, nowMs);
    }
    // Merge the duplicate tables instead of replacing the local one, which alone has the results of
    // log entries that only this OSD has trimmed.
    for (const result of authoritative.duplicates) {
      // All reverts of an unfound object share a request ID, and the newest must be kept (O8).
      const known = this.duplicates.get(result.request);
      if (known !== undefined && compareVersions(known.version, result.version) > 0) continue;
      this.duplicates.add(result, nowMs);
      records.push(this.#putDuplicate(result));
    }
    records.push(this.updateInfo({ counts: authoritative.counts }));
    return { records, removed };
  }

  /**
   * Empties the log and the missing set. Stored objects are untrusted until backfilled
   * (invariant O6).
   */
  reset(from: {
    readonly version: ObjectVersion;
    readonly lastBackfill: Uint8Array | undefined;
    readonly counts: PgInfo["counts"];
  }): Write[] {
    const records: Write[] = this.log
      .after(this.log.tail)
      .map((entry) => this.#deleteEntry(entry.version.number));
    for (const { object } of [...this.missing]) records.push(...this.clearMissing(object));
    this.log.reset(from.version);
    records.push(this.updateInfo({ lastBackfill: from.lastBackfill, counts: from.counts }));
    return records;
  }

  /**
   * Declares a partly backfilled PG complete. Logged objects beyond `lastBackfill` become missing.
   */
  forceComplete(epoch: Epoch): Write[] {
    assert(this.#info.lastBackfill !== undefined, "only an incomplete PG may be forced complete");
    if (this.#damage.lostLog !== undefined && this.log.size === 0) {
      // No log continues the lost one. A tail in the current epoch makes every other OSD backfill.
      this.log.reset({ epoch, number: this.log.head.number });
    }
    const notBackfilled = this.log
      .after(this.log.tail)
      .filter((entry) => this.owns(entry) && !this.isBackfilled(entry));
    const records = notBackfilled.flatMap((entry) =>
      entry.isRemoval ? this.clearMissing(entry.object) : [this.addMissing(entry)],
    );
    return [...records, this.updateInfo({ lastBackfill: undefined })];
  }

  /**
   * Splits the PG for a higher pg_num, without touching any object. The caller must commit
   * `records` in one transaction (invariant O9).
   *
   * Each child gets the parent's history, its whole log and all recorded results. The logs thus
   * have no gaps and remain comparable with those of OSDs that split the PG at an earlier version.
   */
  split(pgNum: number, nowMs: number): { readonly children: LocalPg[]; readonly records: Write[] } {
    const { pool, seed } = this.pg;
    const parent = this.info;
    const entries = this.log.after(this.log.tail);
    const children = childSeedsOf(seed, parent.pgNum, pgNum).map((childSeed) => {
      const duplicates = new DuplicateTable(this.duplicates, nowMs);
      for (const { request } of entries) if (request) duplicates.noteRequest(request, nowMs);
      const log = new PgLog(this.log.tail, entries);
      const contents = { info: parent, log, missing: new MissingSet(), duplicates };
      return new LocalPg({ pool, seed: childSeed }, contents);
    });
    const records = [this, ...children].map((part) => part.#narrow(seed, pgNum));
    const damage = this.#damage;
    for (const part of damage === NO_DAMAGE ? [] : [this, ...children]) {
      const listed = damage.scrubErrors.listed.filter((each) => part.owns(each));
      const scrubErrors = { ...damage.scrubErrors, listed };
      // The position of an unfinished scrub may be outside the part's range.
      records.push(part.updateDamage({ ...damage, scrubErrors, scrubProgress: undefined }));
    }
    for (const child of children) {
      for (const entry of entries) records.push(child.#putEntry(entry));
      for (const result of child.duplicates) records.push(child.#putDuplicate(result));
      for (const missing of [...this.missing].filter((each) => child.owns(each))) {
        child.missing.set(missing);
        records.push(child.#writeMissing(missing.object), ...this.clearMissing(missing.object));
      }
    }
    return { children, records };
  }

  /** Restricts the info, which describes the whole parent, to this PG's range under `pgNum`. */
  #narrow(parentSeed: number, pgNum: number): Write {
    const { counts, lastBackfill, pgNum: parentPgNum } = this.#info;
    const share = 2 ** (hashBitsOf(parentSeed, parentPgNum) - hashBitsOf(this.pg.seed, pgNum));
    const isComplete = compareEnds(lastBackfill, positionsOfPg(this.pg, pgNum).until) >= 0;
    return this.updateInfo({
      pgNum,
      lastBackfill: isComplete ? undefined : lastBackfill,
      counts: {
        objects: Math.round(counts.objects * share),
        bytes: Math.round(counts.bytes * share),
        isEstimate: true,
      },
    });
  }

  /** Call when the object has been recovered or removed. */
  clearMissing(object: string): Write[] {
    this.confirmedErrors.delete(object);
    return this.missing.delete(object) ? [this.#writeMissing(object)] : [];
  }

  /** Records that `entry` was logged without being applied to its object. */
  addMissing(entry: LogEntry): Write {
    this.missing.addEntry(entry);
    return this.#writeMissing(entry.object);
  }

  /** Marks an object as needing a full copy of version `need`. */
  markMissing({ object, hash }: ObjectRef, need: ObjectVersion, isUnwritten?: boolean): Write {
    this.missing.set({ object, hash, need, have: undefined, omapKeys: [], isUnwritten });
    return this.#writeMissing(object);
  }

  /** Marks an object as missing until a vote has decided its version. */
  markUndecided({ object, hash }: ObjectRef, vote: ObjectVersion | undefined): Write {
    this.missing.set({ object, hash, need: VERSION_ZERO, have: vote, omapKeys: [] });
    return this.#writeMissing(object);
  }

  #putEntry(entry: LogEntry, value = encode(storedLogEntry, entry)): Write {
    return { type: "put", key: this.#keys.entry(entry.version.number), value };
  }

  #deleteEntry(number: number): Write {
    return { type: "delete", key: this.#keys.entry(number) };
  }

  #putDuplicate(result: Duplicate): Write {
    const key = this.#keys.duplicate(result.request);
    return { type: "put", key, value: encode(duplicateCodec, result) };
  }

  #writeMissing(object: string): Write {
    const key = this.#keys.missing(object);
    const missing = this.missing.get(object);
    if (missing === undefined) return { type: "delete", key };
    return { type: "put", key, value: encode(missingObject, missing) };
  }
}

export function addToCounts({ objects, bytes, isEstimate }: PgCounts, entry: LogEntry): PgCounts {
  return { objects: objects + entry.objectCountDelta, bytes: bytes + entry.sizeDelta, isEstimate };
}
