/**
 * An object on its way to another OSD, in pieces: its data first, then its rows. Each piece is a change that
 * whoever gets it applies; the first begins the object anew. Where the other has the version before and knows which rows
 * changed since, one piece with those rows and all attributes is enough (O7).
 *
 * The object must not change meanwhile: the primary keeps writers away from it.
 */
import { EMPTY_BYTES, successorOf } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { ObjectChange } from "../../message/object-change.ts";
import type { Piece, PieceCursor } from "../../message/peer-messages.ts";
import type { ObjectHead, ObjectKey, ObjectStore, OpenObject } from "../../store/object-store.ts";

/** Most objects fit into one: each piece is synced by itself. */
const DATA_PER_PIECE = 4 << 20;
const ROWS_PER_PIECE = 1_000;
const ROW_BYTES_PER_PIECE = 1 << 20;

export interface SnapshotPiece {
  readonly piece: Piece;
  readonly payload: Uint8Array;
}

export interface KnownVersion {
  /** Those that differ from the version that the other has. */
  readonly rows: readonly Uint8Array[];
}

/** Undefined if what is there is damaged. */
export function openReadable(store: ObjectStore, key: ObjectKey): Promise<OpenObject | undefined> {
  return store.open(key).catch((error: unknown) => {
    if (isClusterError(error, "STORE_CORRUPT")) return undefined;
    throw error;
  });
}

/** "damaged": the object cannot be read here. */
export async function snapshotPiece(
  store: ObjectStore,
  object: OpenObject,
  from: PieceCursor | undefined,
  known: KnownVersion | undefined,
): Promise<SnapshotPiece | "damaged"> {
  const { head } = object;
  if (head === undefined) return "damaged";
  const cursor = from ?? { offset: 0 };
  try {
    const isFirst = from === undefined;
    const partial = known && isFirst && (await partialPiece(store, object, head, known));
    if (partial) return partial;
    return cursor.offset < head.size
      ? await dataPiece(store, object, head, cursor.offset)
      : await rowsPiece(store, object, head, cursor.row);
  } catch (error) {
    if (isClusterError(error, "STORE_CORRUPT")) return "damaged";
    throw error;
  }
}

async function dataPiece(
  store: ObjectStore,
  object: OpenObject,
  head: ObjectHead,
  offset: number,
): Promise<SnapshotPiece | "damaged"> {
  const length = Math.min(DATA_PER_PIECE, head.size - offset);
  const data = await store.read(object, offset, length);
  if (data === "damaged") return "damaged";
  const end = offset + length;
  const change: ObjectChange = {
    ...baseChange(head, offset === 0),
    keeps: offset,
    size: end,
    writes: [{ offset, length }],
  };
  // Most objects have no rows and end here.
  if (end < head.size) return made(object, change, { offset: end }, data);
  const more = await rowsPiece(store, object, head, undefined);
  if (more === "damaged") return more;
  const rows = { ...change, rows: more.piece.change.rows };
  return made(object, rows, more.piece.next, data);
}

async function rowsPiece(
  store: ObjectStore,
  object: OpenObject,
  head: ObjectHead,
  from: Uint8Array | undefined,
): Promise<SnapshotPiece | "damaged"> {
  const rows = await store.getRange(object, { from: from ?? EMPTY_BYTES, limit: ROWS_PER_PIECE });
  let bytes = 0;
  let count = 0;
  for (const { key, value } of rows) {
    if (count > 0 && bytes + value.byteLength > ROW_BYTES_PER_PIECE) break;
    bytes += key.byteLength + value.byteLength;
    count += 1;
  }
  const isLast = count === rows.length && rows.length < ROWS_PER_PIECE;
  const lastKey = rows[count - 1]?.key;
  const next = isLast || lastKey === undefined ? undefined : successorOf(lastKey);
  const change: ObjectChange = {
    ...baseChange(head, from === undefined && head.size === 0),
    keeps: head.size,
    size: head.size,
    rows: rows.slice(0, count),
  };
  return made(object, change, next && { offset: head.size, row: next }, EMPTY_BYTES);
}

/** Undefined if the rows are too large for one piece. */
async function partialPiece(
  store: ObjectStore,
  object: OpenObject,
  head: ObjectHead,
  { rows: keys }: KnownVersion,
): Promise<SnapshotPiece | undefined> {
  const values = await store.getRows(object, keys);
  const bytes = values.reduce((sum, value) => sum + (value?.byteLength ?? 0), 0);
  if (bytes > ROW_BYTES_PER_PIECE) return undefined;
  const rows = keys.map((key, index) => ({ key, value: values[index] }));
  const change = { ...baseChange(head, false), keeps: head.size, size: head.size, rows };
  const { piece, payload } = made(object, change, undefined, EMPTY_BYTES);
  return { piece: { ...piece, isPartial: true }, payload };
}

function baseChange(head: ObjectHead, isFresh: boolean): ObjectChange {
  return {
    version: head.version,
    exists: true,
    isFresh,
    keeps: 0,
    size: 0,
    writes: [],
    attributes: Array.from(head.attributes, ([name, value]) => ({ name, value })),
    removedRanges: [],
    rows: [],
  };
}

function made(
  { key }: OpenObject,
  change: ObjectChange,
  next: PieceCursor | undefined,
  payload: Uint8Array,
): SnapshotPiece {
  const piece = { object: key.name, hash: key.hash, change, next, isPartial: false };
  return { piece, payload };
}

/** What a partial piece makes of an object that has attributes which are gone in the newer version. */
export function withoutOldAttributes(
  change: ObjectChange,
  head: ObjectHead | undefined,
): ObjectChange {
  const names = new Set(change.attributes.map(({ name }) => name));
  const old = [...(head?.attributes.keys() ?? [])].filter((name) => !names.has(name));
  if (old.length === 0) return change;
  return {
    ...change,
    attributes: [...change.attributes, ...old.map((name) => ({ name, value: undefined }))],
  };
}
