/**
 * The index methods for multipart uploads. Each upload and each part is an omap entry.
 * Completing an upload turns the listed parts into a version and queues the others for garbage
 * collection. Until then, the upload and all its parts count towards quotas.
 */

import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  afterEntry,
  objectKeyOf,
  positionOfKey,
  rangeOfKind,
  suffixOfEntry,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  MAX_PAGE_ITEMS,
  MAX_PARTS,
  type Segment,
  type StoredPart,
  storedPart,
  storedPartV2,
  usageOfUpload,
} from "../../../client/class/bucket-index/index-values.ts";
import { decodeUtf8, prefixEnd, utf8 } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { extended, versioned } from "../../../cluster/wire/versioned.ts";
import type { MethodsOf } from "../object-class.ts";
import { commitVersion } from "./copies.ts";
import { deferSegments, KeyVersions } from "./key-versions.ts";
import { uploadCodec } from "./listings.ts";
import { setMark } from "./marks.ts";
import { checkWrite, consumeIntent } from "./objects.ts";
import { dropQueuedMarkers } from "./pending.ts";
import {
  failWith,
  KeyOmap,
  MAX_SINGLE_REMOVALS,
  openForKey,
  openForMutation,
  openShard,
  type Shard,
} from "./shard.ts";

export const partCodec = extended(
  versioned(2, storedPartV2),
  storedPart,
  ({ part }) => part.runs !== undefined,
);
/** A part's omap key ends in the upload ID, which has a fixed length, and a u16 part number. */
const PART_NUMBER_SIZE = 2;

interface PartEntry {
  readonly number: number;
  readonly key: Uint8Array;
  readonly size: number;
  readonly uploaded: StoredPart;
}

export const uploadMethods = {
  async beginUpload(context, { upload, owner, storageClass, details, ...request }) {
    const omap = openForMutation(context, request);
    // An import repeats the ID of an upload that it did not finish.
    const existing = await omap.read(uploadCodec, "m", utf8(upload));
    if (existing !== undefined) return { createdMs: existing.createdMs };
    const createdMs = omap.shard.timestampOf(request);
    const value = encode(uploadCodec, { owner, storageClass, details, createdMs, isCounted: true });
    countUpload(omap.shard, value, 1);
    omap.shard.setOmapValue(omap.omapKey("m", utf8(upload)), value, 0);
    omap.shard.save();
    return { createdMs };
  },

  async getUpload(context, { upload, ...request }) {
    const stored = await requireUpload(openForKey(context, request), upload);
    return { upload: decode(uploadCodec, stored) };
  },

  async putPart(context, { upload, number, part, ...request }) {
    const omap = openForMutation(context, request);
    await requireUpload(omap, upload);
    await consumeIntent(omap, part.stripes);
    const key = omap.omapKey("p", partSuffix(upload, number));
    const [before] = await context.getOmapValues([key]);
    if (before !== undefined) {
      const replaced = decode(partCodec, before);
      countPart(omap.shard, replaced, -1);
      deferSegments(omap, [replaced.part]);
    }
    const modifiedAtMs = omap.shard.timestampOf(request);
    const stored = { part, modifiedAtMs, isCounted: true };
    countPart(omap.shard, stored, 1);
    omap.shard.setOmapValue(key, encode(partCodec, stored), before?.byteLength ?? 0);
    omap.shard.save();
    return { modifiedAtMs };
  },

  async listParts(context, { upload, after, limit, ...request }) {
    const omap = openForKey(context, request);
    await requireUpload(omap, upload);
    const from = afterEntry(omap.omapKey("p", partSuffix(upload, after)));
    const { parts, isComplete } = await readParts(omap, upload, {
      from,
      limit: Math.min(limit, MAX_PAGE_ITEMS),
    });
    return { parts: parts.map(({ number, uploaded }) => ({ number, uploaded })), isComplete };
  },

  async completeUpload(
    context,
    { upload, parts: listed, summary, details, condition, ...request },
  ) {
    const omap = openForMutation(context, request);
    const versions = await KeyVersions.read(omap);
    // A concurrent retry must find the upload gone, and not fail its condition (invariant G53).
    if (condition !== undefined) await requireUpload(omap, upload);
    checkWrite(context, condition, versions.current);
    const parts = await removeUpload(omap, upload);
    const unlisted = new Map(parts.map((part) => [part.number, part.uploaded.part]));
    const segments: Segment[] = listed.map(({ number, stripes }) => {
      const part = unlisted.get(number);
      if (part?.stripes !== stripes) return failWith(context, "NO_PART", String(number));
      unlisted.delete(number);
      return { stripes, size: part.size, part: number, runs: part.runs };
    });
    deferSegments(omap, [...unlisted.values()]);
    const size = segments.reduce((sum, segment) => sum + segment.size, 0);
    const data = { type: "striped", segments } as const;
    const content = { summary: { ...summary, size }, stored: { details, data } };
    return await commitVersion(omap, versions, content, request);
  },

  async abortUpload(context, { upload, ...request }) {
    const omap = openForMutation(context, request);
    const parts = await removeUpload(omap, upload);
    deferParts(omap, parts);
    omap.shard.save();
    return {};
  },

  async abandonUploads(context, { bucket, limit }) {
    const shard = openShard(context, bucket);
    if (shard.header.state !== "closing") return failWith(context, "NOT_EMPTY");
    const range = rangeOfKind("m", { from: shard.header.from, until: shard.header.to });
    const { entries: uploads, isComplete } = await context.getRange({ ...range, limit });
    for (const { key: entry } of uploads) {
      const omap = new KeyOmap(shard, positionOfKey(objectKeyOf(entry)));
      const parts = await removeUpload(omap, decodeUtf8(suffixOfEntry(entry)));
      deferParts(omap, parts);
      // Stop here: aborting a second large upload could exceed the limits of one operation.
      if (parts.length > MAX_SINGLE_REMOVALS) {
        shard.save();
        return { isDone: false };
      }
    }
    const isDone = isComplete && !(await dropQueuedMarkers(shard));
    shard.save();
    return { isDone };
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

export function countUpload(shard: Shard, stored: Uint8Array, by: 1 | -1): void {
  const { details, isCounted } = decode(uploadCodec, stored);
  const { objects, bytes } = usageOfUpload(details);
  if (isCounted) shard.count({ objects: by * objects, bytes: by * bytes });
}

export function countPart(shard: Shard, { part, isCounted }: StoredPart, by: 1 | -1): void {
  if (isCounted) shard.count({ bytes: by * part.size });
}

/** Removes the upload that has any of these stripes as a part, without queueing its stripes. */
export async function forgetUpload(omap: KeyOmap, stripes: ReadonlySet<string>): Promise<void> {
  for await (const { key, value } of omap.list("p")) {
    if (!stripes.has(decode(partCodec, value).part.stripes)) continue;
    await removeUpload(omap, decodeUtf8(suffixOfEntry(key).subarray(0, -PART_NUMBER_SIZE)));
    return;
  }
}

function deferParts(omap: KeyOmap, parts: readonly PartEntry[]): void {
  const segments = parts.map(({ uploaded }) => uploaded.part);
  deferSegments(omap, segments);
}

async function requireUpload(omap: KeyOmap, upload: string): Promise<Uint8Array> {
  return (await omap.get("m", utf8(upload))) ?? failWith(omap.shard.context, "NO_UPLOAD");
}

/**
 * Removes an upload's omap entries and returns its parts. The caller must either reference their
 * stripes from a version or queue them for garbage collection.
 */
async function removeUpload(omap: KeyOmap, upload: string): Promise<readonly PartEntry[]> {
  const { shard } = omap;
  const stored = await requireUpload(omap, upload);
  const parts: PartEntry[] = [];
  for (let isComplete = false; !isComplete;) {
    const last = parts.at(-1);
    const from = last === undefined ? omap.omapKey("p", utf8(upload)) : afterEntry(last.key);
    const page = await readParts(omap, upload, { from, limit: MAX_PARTS });
    parts.push(...page.parts);
    isComplete = page.isComplete;
  }
  for (const { uploaded } of parts) countPart(shard, uploaded, -1);
  countUpload(shard, stored, -1);
  shard.removePrefix(omap.omapKey("p", utf8(upload)), parts);
  shard.removeOmapKey(omap.omapKey("m", utf8(upload)), stored.byteLength);
  const range = rangeOfKind("m", { from: shard.header.from, until: shard.header.to });
  const others = await shard.context.getRange({ ...range, limit: 1, keysOnly: true });
  if (others.entries.length === 0) setMark(shard.context, "uploads", undefined);
  return parts;
}

async function readParts(
  omap: KeyOmap,
  upload: string,
  { from, limit }: { readonly from: Uint8Array; readonly limit: number },
): Promise<{ readonly parts: readonly PartEntry[]; readonly isComplete: boolean }> {
  const until = prefixEnd(omap.omapKey("p", utf8(upload)));
  const page = await omap.shard.context.getRange({ from, until, limit });
  const parts = page.entries.map(({ key, value }) => ({
    number: decodePartNumber(suffixOfEntry(key)),
    key,
    size: value.byteLength,
    uploaded: decode(partCodec, value),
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
