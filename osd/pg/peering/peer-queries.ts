/**
 * What an OSD answers about its copy of a PG, whatever part it has in it. All of it speaks of what is durable: who asks builds
 * on it.
 */
import { successorOf } from "../../../cluster/base/bytes.ts";
import { isSameVersion } from "../../../cluster/message/object-version.ts";
import { type Codec, encode } from "../../../cluster/wire/codec.ts";
import {
  ENTRIES_PER_PAGE_MAX,
  type OsdMessage,
  type OsdMessageOf,
  type ScannedObject,
} from "../../message/peer-messages.ts";
import type { ObjectRange, ObjectStore } from "../../store/object-store.ts";
import type { CopyWriter } from "../backend/pg-writer.ts";
import { openReadable, type SnapshotPiece, snapshotPiece } from "../recovery/push-builder.ts";
import { DUPLICATES_MAX, duplicate } from "../state/duplicates.ts";
import type { PgCopy } from "../state/local-pg.ts";
import { logEntry } from "../state/log-entry.ts";
import { missingObject } from "../state/missing-set.ts";

const PAGE_BYTES = 1 << 20;
const SCAN_PAGE = 1_024;

export interface CopyParts {
  readonly store: ObjectStore;
  readonly copy: PgCopy;
  readonly writer: CopyWriter;
}

/** What can be said of a PG that is not here; undefined if nothing. Whoever got no answer would ask for ever. */
export function answerOfNone(message: OsdMessage): OsdMessage | undefined {
  if (message.type === "askInfo") return { type: "info", info: undefined, leaseLeftMs: 0 };
  if (message.type === "pull") return { type: "pulled", piece: undefined };
  if (message.type === "scan") return { type: "scanned", objects: [], until: message.until };
  return undefined;
}

export async function answerLog(
  { copy, writer }: CopyParts,
  { after }: OsdMessageOf<"askLog">,
): Promise<OsdMessageOf<"log">> {
  await writer.settled();
  const base = copy.log.newestUpTo(after) ?? copy.log.tail;
  const all = copy.log.after(base);
  const entries = firstPage(logEntry, all, ENTRIES_PER_PAGE_MAX);
  if (entries.length < all.length) return { type: "log", base, entries, end: undefined };
  // If they are too many, the oldest are left out, as they are when they go.
  const answered = [...copy.duplicates].reverse();
  const duplicates = [...firstPage(duplicate, answered, DUPLICATES_MAX)].reverse();
  return { type: "log", base, entries, end: { counts: copy.info.counts, duplicates } };
}

/** As many as a message has room for. */
function firstPage<T>(codec: Codec<T>, all: readonly T[], countMax: number): readonly T[] {
  let bytes = 0;
  for (const [index, each] of all.entries()) {
    if (index === countMax || bytes > PAGE_BYTES) return all.slice(0, index);
    bytes += encode(codec, each).byteLength;
  }
  return all;
}

export function answerMissing(
  { copy }: CopyParts,
  { after }: OsdMessageOf<"askMissing">,
): OsdMessageOf<"missing"> {
  const rest = [...copy.missing]
    .filter(({ object }) => object > after)
    .sort((left, right) => (left.object < right.object ? -1 : 1));
  const objects = firstPage(missingObject, rest, ENTRIES_PER_PAGE_MAX);
  return { type: "missing", objects, isLast: objects.length === rest.length };
}

/** A piece of an object in that very version; undefined if it is not here, or cannot be read. */
export async function answerPull(
  { store, copy, writer }: CopyParts,
  { object: name, hash, need, have, rows, cursor }: OsdMessageOf<"pull">,
): Promise<SnapshotPiece | undefined> {
  await writer.settled();
  const opened = await openReadable(store, { pool: copy.pg.pool, hash, name });
  if (opened === undefined) return undefined;
  try {
    if (opened.head === undefined || !isSameVersion(opened.head.version, need)) return undefined;
    const known = have === undefined ? undefined : { rows };
    const piece = await snapshotPiece(store, opened, cursor, known);
    return piece === "damaged" ? undefined : piece;
  } finally {
    opened.close();
  }
}

export interface ScannedRange {
  readonly objects: readonly ScannedObject[];
  /** As far as it goes; undefined: to the end of the pool. */
  readonly until: Uint8Array | undefined;
}

/** What the disk has there, at most a page. */
export async function scan(
  { store, copy }: Pick<CopyParts, "store" | "copy">,
  range: Pick<ObjectRange, "from" | "until">,
): Promise<ScannedRange> {
  const { pool } = copy.pg;
  const listed = await store.list({ pool, ...range, limit: SCAN_PAGE });
  const last = listed.at(-1);
  const isCut = listed.length === SCAN_PAGE && last !== undefined;
  return {
    objects: listed.map(({ key: { name, hash }, version }) => ({ name, hash, version })),
    until: isCut ? successorOf(last.position) : range.until,
  };
}
