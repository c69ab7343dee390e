/**
 * The index methods behind ListObjects, ListObjectVersions and ListMultipartUploads. See
 * index-keys.ts for the layout of the omap entries that they scan.
 */

import type { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  afterEntry,
  type IndexPosition,
  keyContaining,
  objectKeyBytesOf,
  objectKeyOf,
  positionAfterKey,
  positionAfterPrefix,
  positionAfterUpload,
  positionAfterVersion,
  positionOfKey,
  rangeOfKind,
  suffixOfEntry,
} from "../../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  MAX_PAGE_ITEMS,
  type StartedUpload,
  uploadFields,
} from "../../../client/class/bucket-index/index-values.ts";
import {
  type EncodedObject,
  encodeListedItems,
} from "../../../client/class/bucket-index/listed-items.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { compareBytes, decodeUtf8 } from "../../../cluster/base/bytes.ts";
import { bool, decode, optional, u53 } from "../../../cluster/wire/codec.ts";
import { extendedRecord } from "../../../cluster/wire/versioned.ts";
import type { MethodsOf } from "../object-class.ts";
import { type ListQuery, type ScanItem, scanKeys } from "./key-scan.ts";
import { entryCodec, KeyVersions, noncurrentCodec } from "./key-versions.ts";
import { KeyOmap, openShardAt, type Shard } from "./shard.ts";

const NUMBER_SIZE = 8;
const STRING_FIELD_COUNT = 4;

/**
 * Returns the fields of a current entry that a listing sends (listed-items.ts), without decoding
 * it. The entry starts with:
 *
 *   | u8 1 to 3 | u53 size | str etag, owner, storageClass, checksum |
 *   | u53 sequence | u53 modifiedAtMs | bool isNull | bool isDeleteMarker |
 */
export function sliceListedFields(entry: Uint8Array): Uint8Array {
  return entry.subarray(1, findEndOfListedFields(entry));
}

export function isDeleteMarker(entry: Uint8Array): boolean {
  return entry[findEndOfListedFields(entry) + 1] === 1;
}

function findEndOfListedFields(entry: Uint8Array): number {
  assert(
    entry[0] === 1 || entry[0] === 2 || entry[0] === 3,
    "unsupported encoding version of an index entry",
  );
  let at = 1 + NUMBER_SIZE;
  for (let field = 0; field < STRING_FIELD_COUNT; field++) {
    const size =
      (entry[at] as number) |
      ((entry[at + 1] as number) << 8) |
      ((entry[at + 2] as number) << 16) |
      ((entry[at + 3] as number) << 24);
    at += 4 + size;
  }
  return at + 2 * NUMBER_SIZE;
}

/** `isCounted` is unset for uploads from older builds, which did not count them in the shard. */
export const uploadCodec = extendedRecord(
  { ...uploadFields, createdMs: u53 },
  { isCounted: optional(bool) },
);

interface CommonPrefix {
  readonly type: "commonPrefix";
  readonly prefix: string;
}
type Pause = Extract<ScanItem, { readonly type: "pause" }>;
/** Listing items, in batches. */
type ItemStream<Item> = AsyncGenerator<readonly (Item | CommonPrefix | Pause)[]>;

interface UploadItem {
  readonly type: "upload";
  readonly key: string;
  readonly upload: string;
  readonly record: StartedUpload;
}

interface VersionItem {
  readonly type: "version";
  readonly key: string;
  readonly version: IndexedVersion;
  readonly isCurrent: boolean;
}

export const listingMethods = {
  async list(context, { bucket, ...range }) {
    const shard = openShardAt(context, bucket, range.from);
    const { items, ...end } = await collectPage(shard, range, scanObjects(shard, range));
    return { items: encodeListedItems(items), ...end };
  },
  async listVersions(context, { bucket, ...range }) {
    const shard = openShardAt(context, bucket, range.from);
    return await collectPage(shard, range, scanVersions(shard, range));
  },
  async listWithExtras(context, { bucket, hasAllVersions, ...range }) {
    const shard = openShardAt(context, bucket, range.from);
    const scan = hasAllVersions ? scanVersions : scanCurrent;
    return await collectPage(shard, range, scan(shard, range));
  },
  async listUploads(context, { bucket, ...range }) {
    const shard = openShardAt(context, bucket, range.from);
    return await collectPage(shard, range, scanUploads(shard, range));
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

async function collectPage<Item extends EncodedObject | VersionItem | UploadItem>(
  { header: { to, next } }: Shard,
  { from, limit }: ListQuery,
  stream: ItemStream<Item>,
) {
  const items: (Item | CommonPrefix)[] = [];
  for await (const batch of stream) {
    for (const each of batch) {
      if (each.type === "pause") return { items, end: each.end, to, next };
      if (items.length >= Math.min(limit, MAX_PAGE_ITEMS)) {
        const last = items.at(-1);
        return { items, end: last === undefined ? from : positionAfterItem(last), to, next };
      }
      items.push(each);
    }
  }
  return { items, to, next };
}

/** Returns the position at which the next page starts if this item ends a page. */
function positionAfterItem(
  item: CommonPrefix | EncodedObject | VersionItem | UploadItem,
): IndexPosition | undefined {
  switch (item.type) {
    case "commonPrefix":
      return positionAfterPrefix(item.prefix);
    case "object":
      return positionAfterKey(decodeUtf8(item.key));
    case "version":
      return positionAfterVersion(item.key, item.version.sequence);
    case "upload":
      return positionAfterUpload(item.key, item.upload);
  }
}

async function* scanObjects(shard: Shard, range: ListQuery): ItemStream<EncodedObject> {
  for await (const batch of scanKeys(shard, "e", range, isDeleteMarker)) {
    yield batch.map((item) => {
      if (item.type !== "entry") return item;
      const { key, value } = item.entry;
      return { type: "object", key: objectKeyBytesOf(key), version: sliceListedFields(value) };
    });
  }
}

async function* scanCurrent(shard: Shard, range: ListQuery): ItemStream<VersionItem> {
  for await (const batch of scanKeys(shard, "e", range, isDeleteMarker)) {
    yield batch.map((item) => {
      if (item.type !== "entry") return item;
      const { version } = decode(entryCodec, item.entry.value);
      return { type: "version", key: objectKeyOf(item.entry.key), version, isCurrent: true };
    });
  }
}

async function* scanVersions(shard: Shard, range: ListQuery): ItemStream<VersionItem> {
  const resumedKey = keyContaining(range.from);
  if (resumedKey !== undefined && isListed(resumedKey, range)) {
    yield await findCurrentAfter(shard, resumedKey, range.from);
    yield* scanNoncurrent(shard, resumedKey, range.from);
  }
  const from = resumedKey === undefined ? range.from : positionAfterKey(resumedKey);
  for await (const batch of scanKeys(shard, "e", { ...range, from })) {
    let items: (VersionItem | CommonPrefix | Pause)[] = [];
    for (const item of batch) {
      if (item.type === "pause") {
        // The scan paused after a key whose noncurrent versions are already listed, so resume at
        // the next key.
        const last = keyContaining(item.end);
        items.push(last === undefined ? item : { ...item, end: positionAfterKey(last) });
        continue;
      }
      if (item.type === "commonPrefix") {
        items.push(item);
        continue;
      }
      const key = objectKeyOf(item.entry.key);
      const { version, noncurrentCount } = decode(entryCodec, item.entry.value);
      items.push({ type: "version", key, version, isCurrent: true });
      if (noncurrentCount === 0) continue;
      yield items;
      items = [];
      yield* scanNoncurrent(shard, key, positionOfKey(key));
    }
    yield items;
  }
}

/**
 * Whether the key belongs in the listing. A client-supplied marker must not reveal keys outside the
 * prefix and delimiter that a policy allows.
 */
function isListed(key: string, { prefix, delimiter }: ListQuery): boolean {
  return key.startsWith(prefix) && (delimiter === "" || !key.includes(delimiter, prefix.length));
}

/**
 * Returns the key's current version if it sorts after `position`. That happens when the client has
 * deleted the versions on the previous page, so that a version not yet listed has become current.
 */
async function findCurrentAfter(
  shard: Shard,
  key: string,
  position: IndexPosition,
): Promise<readonly VersionItem[]> {
  const { current } = await KeyVersions.read(new KeyOmap(shard, positionOfKey(key)));
  if (current === undefined) return [];
  const isAfter = compareBytes(positionAfterVersion(key, current.sequence), position) > 0;
  return isAfter ? [{ type: "version", key, version: current, isCurrent: true }] : [];
}

async function* scanNoncurrent(
  shard: Shard,
  key: string,
  start: IndexPosition,
): ItemStream<VersionItem> {
  const bounds = rangeOfKind("v", { from: start, until: positionAfterKey(key) });
  let { from } = bounds;
  for (;;) {
    const range = { ...bounds, from, limit: MAX_PAGE_ITEMS };
    const { entries, isComplete } = await shard.context.getRange(range);
    yield entries.map(({ value }) => {
      const version = decode(noncurrentCodec, value);
      return { type: "version", key, version, isCurrent: false };
    });
    const last = entries.at(-1);
    if (isComplete || last === undefined) return;
    from = afterEntry(last.key);
  }
}

async function* scanUploads(shard: Shard, range: ListQuery): ItemStream<UploadItem> {
  for await (const batch of scanKeys(shard, "m", range)) {
    yield batch.map((item) => {
      if (item.type !== "entry") return item;
      const { key, value } = item.entry;
      const upload = decodeUtf8(suffixOfEntry(key));
      return { type: "upload", key: objectKeyOf(key), upload, record: decode(uploadCodec, value) };
    });
  }
}
