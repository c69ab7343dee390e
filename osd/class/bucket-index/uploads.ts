/**
 * The index methods for multipart uploads. Each upload and each part is a row (omap entry).
 * Completing an upload turns the listed parts into a version and queues the others for garbage
 * collection. Until then, all parts count towards quotas.
 */

import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  afterRow,
  keyOfRow,
  positionOfKey,
  rangeOfKind,
  suffixOfRow,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  MAX_PAGE_ITEMS,
  MAX_PARTS,
  type Segment,
  type StoredPart,
  storedPart,
} from "../../../client/class/bucket-index/index-rows.ts";
import { decodeUtf8, prefixEnd, utf8 } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { MethodsOf } from "../object-class.ts";
import { recordEvent } from "./events.ts";
import { deferSegments, KeyVersions } from "./key-versions.ts";
import { uploadRow } from "./listings.ts";
import { checkWrite, consumeIntent, toWriteResult } from "./objects.ts";
import {
  failWith,
  KeyRows,
  MAX_SINGLE_REMOVALS,
  openForKey,
  openForMutation,
  openShard,
  type Shard,
} from "./shard.ts";

export const partRow = versioned(2, storedPart);
/** A part's row key ends in the upload ID, which has a fixed length, and a u16 part number. */
const PART_NUMBER_SIZE = 2;

interface PartRow {
  readonly number: number;
  readonly key: Uint8Array;
  readonly size: number;
  readonly uploaded: StoredPart;
}

export const uploadMethods = {
  beginUpload(context, { upload, owner, storageClass, details, ...request }) {
    const rows = openForMutation(context, request);
    const createdMs = rows.shard.timestampOf(request);
    const value = encode(uploadRow, { owner, storageClass, details, createdMs });
    rows.shard.setRow(rows.rowKey("m", utf8(upload)), value, 0);
    rows.shard.save();
    return { createdMs };
  },

  async getUpload(context, { upload, ...request }) {
    const stored = await requireUpload(openForKey(context, request), upload);
    return { upload: decode(uploadRow, stored) };
  },

  async putPart(context, { upload, number, part, ...request }) {
    const rows = openForMutation(context, request);
    await requireUpload(rows, upload);
    await consumeIntent(rows, part.stripes);
    const key = rows.rowKey("p", partSuffix(upload, number));
    const [before] = await context.getRows([key]);
    if (before !== undefined) {
      const replaced = decode(partRow, before);
      countPart(rows.shard, replaced, -1);
      deferSegments(rows, [replaced.part]);
    }
    const modifiedAtMs = rows.shard.timestampOf(request);
    const stored = { part, modifiedAtMs, isCounted: true };
    countPart(rows.shard, stored, 1);
    rows.shard.setRow(key, encode(partRow, stored), before?.byteLength ?? 0);
    rows.shard.save();
    return { modifiedAtMs };
  },

  async listParts(context, { upload, after, limit, ...request }) {
    const rows = openForKey(context, request);
    await requireUpload(rows, upload);
    const from = afterRow(rows.rowKey("p", partSuffix(upload, after)));
    const { parts, isComplete } = await readParts(rows, upload, {
      from,
      limit: Math.min(limit, MAX_PAGE_ITEMS),
    });
    return { parts: parts.map(({ number, uploaded }) => ({ number, uploaded })), isComplete };
  },

  async completeUpload(
    context,
    { upload, parts: listed, summary, details, condition, ...request },
  ) {
    const rows = openForMutation(context, request);
    const versions = await KeyVersions.read(rows);
    checkWrite(context, condition, versions.current);
    const parts = await removeUpload(rows, upload);
    const unlisted = new Map(parts.map((part) => [part.number, part.uploaded.part]));
    const segments: Segment[] = listed.map(({ number, stripes }) => {
      const part = unlisted.get(number);
      if (part?.stripes !== stripes) return failWith(context, "NO_PART", String(number));
      unlisted.delete(number);
      return { stripes, size: part.size, part: number };
    });
    deferSegments(rows, [...unlisted.values()]);
    const size = segments.reduce((sum, segment) => sum + segment.size, 0);
    const data = { type: "striped", segments } as const;
    const version = await versions.add({ ...summary, size }, { details, data }, request);
    recordEvent(rows, request, version);
    rows.shard.save();
    return toWriteResult(rows.shard, version);
  },

  async abortUpload(context, { upload, ...request }) {
    const rows = openForMutation(context, request);
    const parts = await removeUpload(rows, upload);
    deferParts(rows, parts);
    rows.shard.save();
    return {};
  },

  async abandonUploads(context, { bucket, limit }) {
    const shard = openShard(context, bucket);
    if (shard.header.state !== "closing") return failWith(context, "NOT_EMPTY");
    const range = rangeOfKind("m", { from: shard.header.from, until: shard.header.to });
    const { rows: uploads, isComplete } = await context.getRange({ ...range, limit });
    for (const { key: row } of uploads) {
      const rows = new KeyRows(shard, positionOfKey(keyOfRow(row)));
      const parts = await removeUpload(rows, decodeUtf8(suffixOfRow(row)));
      deferParts(rows, parts);
      // Stop here: aborting a second large upload could exceed the limits of one operation.
      if (parts.length > MAX_SINGLE_REMOVALS) {
        shard.save();
        return { isDone: false };
      }
    }
    shard.save();
    return { isDone: isComplete };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

export function countPart(shard: Shard, { part, isCounted }: StoredPart, by: 1 | -1): void {
  if (isCounted) shard.count({ bytes: by * part.size });
}

/** Removes the upload that has any of these stripes as a part, without queueing its stripes. */
export async function forgetUpload(rows: KeyRows, stripes: ReadonlySet<string>): Promise<void> {
  for await (const { key, value } of rows.list("p")) {
    if (!stripes.has(decode(partRow, value).part.stripes)) continue;
    await removeUpload(rows, decodeUtf8(suffixOfRow(key).subarray(0, -PART_NUMBER_SIZE)));
    return;
  }
}

function deferParts(rows: KeyRows, parts: readonly PartRow[]): void {
  const segments = parts.map(({ uploaded }) => uploaded.part);
  deferSegments(rows, segments);
}

async function requireUpload(rows: KeyRows, upload: string): Promise<Uint8Array> {
  return (await rows.get("m", utf8(upload))) ?? failWith(rows.shard.context, "NO_UPLOAD");
}

/**
 * Removes an upload's omap entries and returns its parts. The caller must either reference their
 * stripes from a version or queue them for garbage collection.
 */
async function removeUpload(rows: KeyRows, upload: string): Promise<readonly PartRow[]> {
  const { shard } = rows;
  const stored = await requireUpload(rows, upload);
  const parts: PartRow[] = [];
  for (let isComplete = false; !isComplete; ) {
    const last = parts.at(-1);
    const from = last === undefined ? rows.rowKey("p", utf8(upload)) : afterRow(last.key);
    const page = await readParts(rows, upload, { from, limit: MAX_PARTS });
    parts.push(...page.parts);
    isComplete = page.isComplete;
  }
  for (const { uploaded } of parts) countPart(shard, uploaded, -1);
  shard.removePrefix(rows.rowKey("p", utf8(upload)), parts);
  shard.removeRow(rows.rowKey("m", utf8(upload)), stored.byteLength);
  return parts;
}

async function readParts(
  rows: KeyRows,
  upload: string,
  { from, limit }: { readonly from: Uint8Array; readonly limit: number },
): Promise<{ readonly parts: readonly PartRow[]; readonly isComplete: boolean }> {
  const until = prefixEnd(rows.rowKey("p", utf8(upload)));
  const page = await rows.shard.context.getRange({ from, until, limit });
  const parts = page.rows.map(({ key, value }) => ({
    number: decodePartNumber(suffixOfRow(key)),
    key,
    size: value.byteLength,
    uploaded: decode(partRow, value),
  }));
  return { parts, isComplete: page.isComplete };
}

function partSuffix(upload: string, number: number): Uint8Array {
  return Buffer.concat([utf8(upload), Uint8Array.of(number >> 8, number & 0xff)]);
}

function decodePartNumber(suffix: Uint8Array): number {
  const [high = 0, low = 0] = suffix.subarray(suffix.byteLength - PART_NUMBER_SIZE);
  return (high << 8) | low;
}
