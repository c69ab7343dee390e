/**
 * The state that an OSD would recover if it lost power now and every unsynced write were lost: the
 * synced rows of its databases, overlaid with the complete journal records that follow them.
 *
 * It is read from the simulated disk, without the OSD's help, and takes no virtual time.
 */
import { present } from "../../../cluster/base/assert.ts";
import { concatBytes, prefixEnd, toHex } from "../../../cluster/base/bytes.ts";
import { unsealValue } from "../../../cluster/kv/row-checksum.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { type Codec, decode } from "../../../cluster/wire/codec.ts";
import type { NamedObject } from "../../../osd/pg/peering/merge-log.ts";
import { entryRow, infoRow } from "../../../osd/pg/state/local-pg.ts";
import type { LogEntry } from "../../../osd/pg/state/log-entry.ts";
import type { PgInfo } from "../../../osd/pg/state/pg-info.ts";
import { PgKeys } from "../../../osd/pg/state/pg-rows.ts";
import { decodeHead, type StoredHead } from "../../../osd/store/head-row.ts";
import { numbering } from "../../../osd/store/id-allocator.ts";
import { entriesIn } from "../../../osd/store/journal.ts";
import { callerKey, extentKey, NUMBERING_KEY, objectKey } from "../../../osd/store/meta-keys.ts";
import { positionOf } from "../../../osd/store/position.ts";
import { entryBody } from "../../../osd/store/write-ahead-log.ts";
import { JOURNAL_BYTES } from "../../osd/store/stored-journal-file.ts";
import type { Platter } from "../platter.ts";
import { EXTENTS, JOURNAL, journalOffsetOf, META } from "./seat.ts";

const JOURNAL_ROWS = { gte: JOURNAL, lt: present(prefixEnd(JOURNAL), "the end of the journal") };

interface JournalRecord {
  readonly body: Buffer;
  /** The last write to each key, by hexadecimal key. */
  readonly writes: ReadonlyMap<string, Write>;
  readonly extents: ReadonlySet<number>;
}

export class DurableState {
  readonly #platter: Platter;
  readonly #journalImage = new Uint8Array(JOURNAL_BYTES);
  /** Decoded journal records by sequence number, valid for `#revision` of the disk. */
  #records = new Map<number, JournalRecord>();
  #revision = -1;

  constructor(platter: Platter) {
    this.#platter = platter;
  }

  info(pg: PgId): PgInfo | undefined {
    return decodeRow(infoRow, this.#row(callerKey(new PgKeys(pg).info)));
  }

  logEntry(pg: PgId, number: number): LogEntry | undefined {
    return decodeRow(entryRow, this.#row(callerKey(new PgKeys(pg).entry(number))));
  }

  isMissing(pg: PgId, { object }: NamedObject): boolean {
    return this.#row(callerKey(new PgKeys(pg).missing(object))) !== undefined;
  }

  head(pg: PgId, { object, hash }: NamedObject): StoredHead | "corrupt" | undefined {
    const row = this.#row(objectKey(pg.pool, positionOf({ name: object, hash })));
    return row instanceof Uint8Array ? decodeHead(row) : row;
  }

  hasExtent(number: number): boolean {
    if (this.#unappliedRecords().some(({ extents }) => extents.has(number))) return true;
    return this.#platter.synced.get(concatBytes(EXTENTS, extentKey(number))) !== undefined;
  }

  #row(key: Uint8Array): Row {
    const hex = toHex(key);
    const record = this.#unappliedRecords().findLast(({ writes }) => writes.has(hex));
    const write = record?.writes.get(hex);
    if (write === undefined) return this.#databaseRow(key);
    return write.type === "put" ? write.value : undefined;
  }

  #databaseRow(key: Uint8Array): Row {
    const sealed = this.#platter.synced.get(concatBytes(META, key));
    return sealed && (unsealValue(key, sealed) ?? "corrupt");
  }

  #unappliedRecords(): JournalRecord[] {
    if (this.#revision !== this.#platter.revision) this.#records = this.#readJournal();
    this.#revision = this.#platter.revision;
    return [...this.#records.values()];
  }

  #readJournal(): Map<number, JournalRecord> {
    const records = new Map<number, JournalRecord>();
    const position = decodeRow(numbering, this.#databaseRow(NUMBERING_KEY));
    if (position === undefined) return records;
    const image = this.#journalImage.fill(0);
    for (const [key, bytes] of this.#platter.synced.entries(JOURNAL_ROWS)) {
      image.set(bytes, journalOffsetOf(key));
    }
    for (const { sequence, body } of entriesIn(image, position.journal)) {
      // Records after a gap cannot be replayed.
      if (sequence !== position.applied + records.size + 1) continue;
      const cached = this.#records.get(sequence);
      records.set(sequence, cached?.body.equals(body) ? cached : decodeRecord(Buffer.from(body)));
    }
    return records;
  }
}

type Row = Uint8Array | "corrupt" | undefined;

function decodeRow<T>(codec: Codec<T>, row: Row): T | undefined {
  return row instanceof Uint8Array ? decode(codec, row) : undefined;
}

function decodeRecord(body: Buffer): JournalRecord {
  const { writes, extents } = decode(entryBody, body);
  return {
    body,
    writes: new Map(writes.map((write) => [toHex(write.key), write])),
    extents: new Set(extents.map(({ number }) => number)),
  };
}
