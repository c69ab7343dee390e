/**
 * The state that an OSD would recover if it lost power now and every unsynced write were lost: the
 * synced contents of its databases, overlaid with the complete journal records that follow them.
 *
 * It is read from the simulated disk, without the OSD's help, and takes no virtual time.
 */

import { assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes, prefixEnd, toHex } from "../../../cluster/base/bytes.ts";
import { verifyChecksum } from "../../../cluster/kv/row-checksum.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { type Codec, decode } from "../../../cluster/wire/codec.ts";
import { blobKey } from "../../../osd/blob/kv-blob-store.ts";
import { entryRow, infoRow } from "../../../osd/pg/state/local-pg.ts";
import type { PgInfo } from "../../../osd/pg/state/pg-info.ts";
import { PgKeys } from "../../../osd/pg/state/pg-keys.ts";
import { decodeHead, type StoredHead } from "../../../osd/store/head-row.ts";
import { allocatorState } from "../../../osd/store/id-allocator.ts";
import { findEntries } from "../../../osd/store/journal.ts";
import { ALLOCATOR_KEY, callerKey, objectKey } from "../../../osd/store/meta-keys.ts";
import { positionOf } from "../../../osd/store/position.ts";
import { entryBody } from "../../../osd/store/write-ahead-log.ts";
import type { LogEntry, ObjectRef } from "../../../osd/types/log-entry.ts";
import { JOURNAL_BYTES } from "../../osd/store/stored-journal-file.ts";
import type { DiskImage } from "../engine/disk-image.ts";
import { EXTENTS, JOURNAL, journalOffsetOf, META } from "./daemons.ts";

const JOURNAL_RANGE = {
  gte: JOURNAL,
  lt: assertDefined(prefixEnd(JOURNAL), "the end of the journal"),
};

interface JournalRecord {
  readonly body: Buffer;
  /** The last write to each key, by hexadecimal key. */
  readonly writes: ReadonlyMap<string, Write>;
  readonly extents: ReadonlySet<number>;
}

export class DurableState {
  readonly #image: DiskImage;
  readonly #journalImage = new Uint8Array(JOURNAL_BYTES);
  /** Decoded journal records by sequence number, valid for `#revision` of the disk. */
  #records = new Map<number, JournalRecord>();
  #revision = -1;

  constructor(image: DiskImage) {
    this.#image = image;
  }

  info(pg: PgId): PgInfo | undefined {
    return decodeValue(infoRow, this.#read(callerKey(new PgKeys(pg).info)));
  }

  logEntry(pg: PgId, number: number): LogEntry | undefined {
    return decodeValue(entryRow, this.#read(callerKey(new PgKeys(pg).entry(number))));
  }

  isMissing(pg: PgId, { object }: ObjectRef): boolean {
    return this.#read(callerKey(new PgKeys(pg).missing(object))) !== undefined;
  }

  head(pg: PgId, { object, hash }: ObjectRef): StoredHead | "corrupt" | undefined {
    const value = this.#read(objectKey(pg.pool, positionOf({ name: object, hash })));
    return value instanceof Uint8Array ? decodeHead(value) : value;
  }

  hasExtent(number: number): boolean {
    if (this.#unappliedRecords().some(({ extents }) => extents.has(number))) return true;
    return this.#image.synced.get(concatBytes(EXTENTS, blobKey(number))) !== undefined;
  }

  #read(key: Uint8Array): StoredValue {
    const hex = toHex(key);
    const record = this.#unappliedRecords().findLast(({ writes }) => writes.has(hex));
    const write = record?.writes.get(hex);
    if (write === undefined) return this.#readDatabase(key);
    return write.type === "put" ? write.value : undefined;
  }

  #readDatabase(key: Uint8Array): StoredValue {
    const stored = this.#image.synced.get(concatBytes(META, key));
    return stored && (verifyChecksum(key, stored) ?? "corrupt");
  }

  #unappliedRecords(): JournalRecord[] {
    if (this.#revision !== this.#image.revision) this.#records = this.#readJournal();
    this.#revision = this.#image.revision;
    return [...this.#records.values()];
  }

  #readJournal(): Map<number, JournalRecord> {
    const records = new Map<number, JournalRecord>();
    const position = decodeValue(allocatorState, this.#readDatabase(ALLOCATOR_KEY));
    if (position === undefined) return records;
    const image = this.#journalImage.fill(0);
    for (const [key, bytes] of this.#image.synced.entries(JOURNAL_RANGE)) {
      image.set(bytes, journalOffsetOf(key));
    }
    for (const { sequence, body } of findEntries(image, position.journal)) {
      // Records after a gap cannot be replayed.
      if (sequence !== position.applied + records.size + 1) continue;
      const cached = this.#records.get(sequence);
      records.set(sequence, cached?.body.equals(body) ? cached : decodeRecord(Buffer.from(body)));
    }
    return records;
  }
}

type StoredValue = Uint8Array | "corrupt" | undefined;

function decodeValue<T>(codec: Codec<T>, value: StoredValue): T | undefined {
  return value instanceof Uint8Array ? decode(codec, value) : undefined;
}

function decodeRecord(body: Buffer): JournalRecord {
  const { writes, extents } = decode(entryBody, body);
  return {
    body,
    writes: new Map(writes.map((write) => [toHex(write.key), write])),
    extents: new Set(extents.map(({ number }) => number)),
  };
}
