/**
 * Uploads in parts. Parts are replaced one by one; in the end those that are named become a version, and the others go. Until then their
 * bytes count as those of versions do: they take as much room, and quotas are about that.
 */
import { prefixEnd, textOf, utf8 } from "../../../cluster/base/bytes.ts";
import type { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { PAGE_MAX } from "../../../cluster/client/class/bucket-index/index-fields.ts";
import {
  afterRow,
  keyOfRow,
  positionOfKey,
  rangeOfKind,
  restOfRow,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import {
  PARTS_MAX,
  type Segment,
  type StoredPart,
  storedPart,
  uploadedPart,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { MethodsOf } from "../object-class.ts";
import { checkWrite } from "./condition.ts";
import { deferSegments, KeyVersions } from "./key-versions.ts";
import { uploadRow } from "./listings.ts";
import { endIntent, madeOf } from "./objects.ts";
import {
  KeyRows,
  MAX_SINGLE_REMOVALS,
  openForKey,
  openForMutation,
  openShard,
  refuse,
  type Shard,
} from "./shard.ts";

export const partRow = versioned(2, storedPart, {
  previous: versioned(1, uploadedPart),
  migrate: (old) => ({ ...old, isCounted: false }),
});
/** Before the parts of an upload, whose id is as long as all others. */
const NUMBER_SIZE = 2;

interface PartRow {
  readonly number: number;
  readonly key: Uint8Array;
  readonly size: number;
  readonly uploaded: StoredPart;
}

export const uploadMethods = {
  beginUpload(context, { upload, owner, storageClass, details, ...place }) {
    const rows = openForMutation(context, place);
    const createdMs = rows.shard.timestampOf(place);
    const value = encode(uploadRow, { owner, storageClass, details, createdMs });
    rows.shard.setRow(rows.rowKey("m", utf8(upload)), value, 0);
    rows.shard.save();
    return { createdMs };
  },

  async getUpload(context, { upload, ...place }) {
    const stored = await storedUpload(openForKey(context, place), upload);
    return { upload: decode(uploadRow, stored) };
  },

  async putPart(context, { upload, number, part, ...place }) {
    const rows = openForMutation(context, place);
    await storedUpload(rows, upload);
    await endIntent(rows, part.stripes);
    const key = rows.rowKey("p", partSuffix(upload, number));
    const [before] = await context.getRows([key]);
    if (before !== undefined) {
      const replaced = decode(partRow, before);
      countPart(rows.shard, replaced, -1);
      deferSegments(rows, [replaced.part]);
    }
    const modifiedMs = rows.shard.timestampOf(place);
    const stored = { part, modifiedMs, isCounted: true };
    countPart(rows.shard, stored, 1);
    rows.shard.setRow(key, encode(partRow, stored), before?.byteLength ?? 0);
    rows.shard.save();
    return { modifiedMs };
  },

  async listParts(context, { upload, after, limit, ...place }) {
    const rows = openForKey(context, place);
    await storedUpload(rows, upload);
    const from = afterRow(rows.rowKey("p", partSuffix(upload, after)));
    const { parts, isComplete } = await partsFrom(rows, upload, {
      from,
      limit: Math.min(limit, PAGE_MAX),
    });
    return { parts: parts.map(({ number, uploaded }) => ({ number, uploaded })), isComplete };
  },

  async completeUpload(context, { upload, parts: named, shown, details, condition, ...place }) {
    const rows = openForMutation(context, place);
    const versions = await KeyVersions.read(rows);
    checkWrite(context, condition, versions.current);
    const parts = await takeUpload(rows, upload);
    const left = new Map(parts.map((part) => [part.number, part.uploaded.part]));
    const segments: Segment[] = named.map(({ number, stripes }) => {
      const part = left.get(number);
      if (part?.stripes !== stripes) return refuse(context, "NO_PART", String(number));
      left.delete(number);
      return { stripes, size: part.size, part: number };
    });
    deferSegments(rows, [...left.values()]);
    const size = segments.reduce((sum, segment) => sum + segment.size, 0);
    const data = { type: "striped", segments } as const;
    const version = await versions.add({ ...shown, size }, { details, data }, place);
    rows.shard.save();
    return madeOf(rows.shard, version);
  },

  async abortUpload(context, { upload, ...place }) {
    const rows = openForMutation(context, place);
    const parts = await takeUpload(rows, upload);
    deferSegments(
      rows,
      parts.map(({ uploaded }) => uploaded.part),
    );
    rows.shard.save();
    return {};
  },

  async abandonUploads(context, { bucket, limit }) {
    const shard = openShard(context, bucket);
    if (shard.header.state !== "closing") return refuse(context, "NOT_EMPTY");
    const range = rangeOfKind("m", { from: shard.header.from, until: shard.header.to });
    const { rows: uploads, isComplete } = await context.getRange({ ...range, limit });
    for (const { key: row } of uploads) {
      const rows = new KeyRows(shard, positionOfKey(keyOfRow(row)));
      const parts = await takeUpload(rows, textOf(restOfRow(row)));
      deferSegments(
        rows,
        parts.map(({ uploaded }) => uploaded.part),
      );
      // A second large upload could exceed the limits of one operation.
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

async function storedUpload(rows: KeyRows, upload: string): Promise<Uint8Array> {
  return (await rows.get("m", utf8(upload))) ?? refuse(rows.shard.context, "NO_UPLOAD");
}

/** Its rows are gone, and the caller has to do something about the stripes. */
async function takeUpload(rows: KeyRows, upload: string): Promise<readonly PartRow[]> {
  const { shard } = rows;
  const stored = await storedUpload(rows, upload);
  const parts: PartRow[] = [];
  for (let isComplete = false; !isComplete; ) {
    const last = parts.at(-1);
    const from = last === undefined ? rows.rowKey("p", utf8(upload)) : afterRow(last.key);
    const page = await partsFrom(rows, upload, { from, limit: PARTS_MAX });
    parts.push(...page.parts);
    isComplete = page.isComplete;
  }
  for (const { uploaded } of parts) countPart(shard, uploaded, -1);
  shard.removePrefix(rows.rowKey("p", utf8(upload)), parts);
  shard.removeRow(rows.rowKey("m", utf8(upload)), stored.byteLength);
  return parts;
}

async function partsFrom(
  rows: KeyRows,
  upload: string,
  { from, limit }: { readonly from: Uint8Array; readonly limit: number },
): Promise<{ readonly parts: readonly PartRow[]; readonly isComplete: boolean }> {
  const until = prefixEnd(rows.rowKey("p", utf8(upload)));
  const page = await rows.shard.context.getRange({ from, until, limit });
  const parts = page.rows.map(({ key, value }) => ({
    number: numberIn(restOfRow(key)),
    key,
    size: value.byteLength,
    uploaded: decode(partRow, value),
  }));
  return { parts, isComplete: page.isComplete };
}

function partSuffix(upload: string, number: number): Uint8Array {
  return Buffer.concat([utf8(upload), Uint8Array.of(number >> 8, number & 0xff)]);
}

function numberIn(suffix: Uint8Array): number {
  const [high = 0, low = 0] = suffix.subarray(suffix.byteLength - NUMBER_SIZE);
  return (high << 8) | low;
}
