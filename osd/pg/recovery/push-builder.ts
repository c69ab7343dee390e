/**
 * Splits an object into recovery chunks for a push or pull (Ceph's build_push_op): data first, then
 * omap.
 *
 * Each chunk is an ObjectChange for the receiver to apply, and the first one resets the object. If
 * the receiver has an older version and the changed omap keys are known, a single partial chunk
 * carries those keys and all attributes (invariant O7).
 *
 * The primary must block writes to the object during the transfer.
 */
import { EMPTY_BYTES, successorOf } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { isSameVersion } from "../../../cluster/message/object-version.ts";
import { isHole } from "../../store/object-data.ts";
import type { ObjectHead, ObjectKey, ObjectStore, OpenObject } from "../../store/object-store.ts";
import { EMPTY_CHANGE, type ObjectChange } from "../../types/object-change.ts";
import type { PgContext } from "../backend/pg-context.ts";
import type { OsdMessageOf, RecoveryChunk, RecoveryCursor } from "../message/peer-messages.ts";

/** Maximum data per chunk. Each chunk costs a sync, so most objects should fit in one. */
const MAX_CHUNK_DATA_BYTES = 4 << 20;
const MAX_CHUNK_WRITES = 256;
const MAX_CHUNK_OMAP_ENTRIES = 1_000;
const MAX_CHUNK_OMAP_BYTES = 1 << 20;

export interface OutgoingChunk {
  readonly chunk: RecoveryChunk;
  /** The chunk's data. Extents stay separate, so that they are neither copied nor hashed again. */
  readonly parts: readonly Uint8Array[];
}

export interface OmapDelta {
  /** The omap keys that changed since the receiver's version. */
  readonly omapKeys: readonly Uint8Array[];
}

/** Returns the size of a chunk's data and omap entries, for statistics. */
export function chunkBytes({ change }: RecoveryChunk): number {
  return change.writes.reduce((sum, { length }) => sum + length, entryBytes(change.omapEntries));
}

/** Whether the chunk is a complete copy of an object. */
export function isWholeObject({ change, next, isPartial }: RecoveryChunk): boolean {
  return change.exists && change.resetsObject && next === undefined && !isPartial;
}

function entryBytes(entries: ObjectChange["omapEntries"]): number {
  return entries.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);
}

/** Opens an object, or returns undefined if it is corrupt. */
export function openReadable(store: ObjectStore, key: ObjectKey): Promise<OpenObject | undefined> {
  return store.open(key).catch((error: unknown) => {
    if (isClusterError(error, "STORE_CORRUPT")) return undefined;
    throw error;
  });
}

/**
 * Serves a pull: returns one recovery chunk of the object, or undefined if the requested version is
 * absent or corrupt.
 */
export async function readRecoveryChunk(
  { store, local, writer }: { store: ObjectStore } & Pick<PgContext, "local" | "writer">,
  { object: name, hash, need, have, omapKeys, cursor }: OsdMessageOf<"pull">,
): Promise<OutgoingChunk | undefined> {
  await writer.flush();
  const opened = await openReadable(store, { pool: local.pg.pool, hash, name });
  if (opened === undefined) return undefined;
  try {
    if (opened.head === undefined || !isSameVersion(opened.head.version, need)) return undefined;
    const delta = have === undefined ? undefined : { omapKeys };
    const result = await buildRecoveryChunk(store, opened, cursor, delta);
    return result === "corrupt" ? undefined : result;
  } finally {
    opened.close();
  }
}

/**
 * Builds the chunk that starts at `from`. Returns "corrupt" if the local object is absent or
 * corrupt.
 */
export async function buildRecoveryChunk(
  store: ObjectStore,
  object: OpenObject,
  from: RecoveryCursor | undefined,
  delta: OmapDelta | undefined,
): Promise<OutgoingChunk | "corrupt"> {
  const { head } = object;
  if (head === undefined) return "corrupt";
  const cursor = from ?? { offset: 0 };
  try {
    const isFirst = from === undefined;
    const partial = delta && isFirst && (await buildPartialChunk(store, object, head, delta));
    if (partial) return partial;
    return cursor.offset < head.size
      ? await buildDataChunk(store, object, head, cursor.offset)
      : await buildOmapChunk(store, object, head, cursor.omapKey);
  } catch (error) {
    return asCorrupt(error);
  }
}

export function asCorrupt(error: unknown): "corrupt" {
  if (isClusterError(error, "STORE_CORRUPT")) return "corrupt";
  throw error;
}

async function buildDataChunk(
  store: ObjectStore,
  object: OpenObject,
  head: ObjectHead,
  offset: number,
): Promise<OutgoingChunk | "corrupt"> {
  // Stay aligned after a short chunk, so that the receiver does not have to divide an extent.
  const length = MAX_CHUNK_DATA_BYTES - (offset % MAX_CHUNK_DATA_BYTES);
  const parts = await store.readParts(object, offset, length);
  if (parts === "corrupt") return "corrupt";
  const { data, writes, end } = omitHoles(parts, offset);
  const change: ObjectChange = {
    ...baseChange(head, offset === 0),
    keepBytes: offset,
    size: end,
    writes,
  };
  // The last data chunk also carries the first omap page, so most objects need no further chunk.
  if (end < head.size) return toRecoveryChunk(object, change, { offset: end }, data);
  const omap = await buildOmapChunk(store, object, head, undefined);
  const { change: omapChange, next } = omap.chunk;
  return toRecoveryChunk(object, { ...change, omapEntries: omapChange.omapEntries }, next, data);
}

/**
 * Turns a read into writes that skip its holes (invariant O7). They cover the object up to `end`,
 * which is before the end of the read if that needs too many writes.
 */
function omitHoles(parts: readonly Uint8Array[], start: number) {
  const data: Uint8Array[] = [];
  const writes: { offset: number; length: number }[] = [];
  let end = start;
  for (const part of parts) {
    if (!isHole(part)) {
      const last = writes.at(-1);
      if (last !== undefined && last.offset + last.length === end) last.length += part.length;
      else if (writes.length === MAX_CHUNK_WRITES) break;
      else writes.push({ offset: end, length: part.length });
      data.push(part);
    }
    end += part.length;
  }
  return { data, writes, end };
}

export async function buildOmapChunk(
  store: ObjectStore,
  object: OpenObject,
  head: ObjectHead,
  from: Uint8Array | undefined,
  maxBytes = MAX_CHUNK_OMAP_BYTES,
): Promise<OutgoingChunk> {
  const omapEntries = await store.getRange(object, {
    from: from ?? EMPTY_BYTES,
    limit: MAX_CHUNK_OMAP_ENTRIES,
    maxBytes,
  });
  const isLast = omapEntries.length < MAX_CHUNK_OMAP_ENTRIES && entryBytes(omapEntries) <= maxBytes;
  const lastKey = omapEntries.at(-1)?.key;
  const next = isLast || lastKey === undefined ? undefined : successorOf(lastKey);
  const change: ObjectChange = {
    ...baseChange(head, from === undefined && head.size === 0),
    keepBytes: head.size,
    size: head.size,
    omapEntries,
  };
  return toRecoveryChunk(object, change, next && { offset: head.size, omapKey: next }, []);
}

/** Returns undefined if the changed omap entries do not fit in one chunk. */
async function buildPartialChunk(
  store: ObjectStore,
  object: OpenObject,
  head: ObjectHead,
  { omapKeys }: OmapDelta,
): Promise<OutgoingChunk | undefined> {
  const values = await store.getOmapValues(object, omapKeys);
  const bytes = values.reduce((sum, value) => sum + (value?.byteLength ?? 0), 0);
  if (bytes > MAX_CHUNK_OMAP_BYTES) return undefined;
  const omapEntries = omapKeys.map((key, index) => ({ key, value: values[index] }));
  const change = { ...baseChange(head, false), keepBytes: head.size, size: head.size, omapEntries };
  const { chunk, parts } = toRecoveryChunk(object, change, undefined, []);
  return { chunk: { ...chunk, isPartial: true }, parts };
}

export function baseChange(head: ObjectHead, resetsObject: boolean): ObjectChange {
  const attributes = Array.from(head.attributes, ([name, value]) => ({ name, value }));
  const { version, omapBytes } = head;
  return { ...EMPTY_CHANGE, version, resetsObject, attributes, omapBytes };
}

function toRecoveryChunk(
  { key }: OpenObject,
  change: ObjectChange,
  next: RecoveryCursor | undefined,
  parts: readonly Uint8Array[],
): OutgoingChunk {
  const chunk = { object: key.name, hash: key.hash, change, next, isPartial: false };
  return { chunk, parts };
}

/** Extends a partial chunk's change to remove the attributes that the new version no longer has. */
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
