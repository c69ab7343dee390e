/** Lists the objects of a bucket's backup as files, and decrypts their data. */
import { readAhead } from "../../../block/transfer/changes.ts";
import type { ObjectData } from "../../../client/class/bucket-index/index-values.ts";
import { DYNAMIC_MANIFEST } from "../../../client/s3/protocol/object-headers.ts";
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { tryDecode } from "../../../cluster/wire/codec.ts";
import { toByteString } from "../../../fs/snapshots/files.ts";
import type { ByteString } from "../../../fs/store/schema.ts";
import { rangeOfPath } from "../../../gateway/history/past.ts";
import type { ReadSegment } from "../../../gateway/history/version-writer.ts";
import type { DataKey } from "../../../gateway/service/data-key.ts";
import { unsealData, unwrapDataKey } from "../../../gateway/service/encryption.ts";
import type { Envelope } from "../../../gateway/service/object-metadata.ts";
import type { TreeItem, TreeReader } from "../../repository/tree.ts";
import { listPieceRanges, versionValue } from "../buckets/format.ts";
import { isGap, listKeys, readVersion } from "../buckets/reader.ts";
import { describeDamage, type Entry, type Loss, lostRange, type Piece } from "./entry.ts";
import { type KeyRole, mapKey } from "./names.ts";

const MAX_DATE_MS = 8.64e15;

export interface BucketSelection {
  /** The name of the bucket's directory. */
  readonly directory: ByteString;
  /** A key, a prefix that ends with a slash, or empty. */
  readonly path: string;
  readonly includesVersions: boolean;
  /** Throws with the reason DamagedBackup if no backup has the key. */
  findMasterKey(envelope: Envelope): Promise<Uint8Array>;
}

interface ListedVersion {
  readonly key: string;
  readonly item: TreeItem;
  readonly isCurrent: boolean;
}

export async function* listObjects(reader: TreeReader, selection: BucketSelection) {
  const entries = readAhead(listVersions(reader, selection), async (listed) => {
    if ("loss" in listed) return listed;
    return await openObject(reader, listed, selection).catch(
      (error: unknown): Loss => ({ path: listed.key, loss: describeDamage(error) }),
    );
  });
  for await (const entry of entries) if (entry !== undefined) yield entry;
}

async function* listVersions(
  reader: TreeReader,
  { path, includesVersions }: BucketSelection,
): AsyncGenerator<ListedVersion | Loss> {
  let followsGap = false;
  for await (const { key, items } of listKeys(reader, rangeOfPath(path))) {
    // The key's newest version may be in the gap, and an older one must not pass as current.
    if (followsGap) yield { path: key, loss: "its newest version may be missing" };
    for (const item of items) {
      const isCurrent = !followsGap && item === items[0] && isVisible(item);
      if (isGap(item))
        yield { path: key, loss: "the list of keys from here is missing or damaged" };
      else if (isCurrent || includesVersions) yield { key, item, isCurrent };
    }
    followsGap = items.some(isGap);
  }
}

/** An invalid value counts as visible, so that it is not skipped silently. */
function isVisible({ value }: TreeItem): boolean {
  return tryDecode(versionValue, value)?.isVisible ?? true;
}

async function hasKeysBelow(reader: TreeReader, key: string): Promise<boolean> {
  for await (const { items } of listKeys(reader, rangeOfPath(`${key}/`)))
    if (!isGap(items[0]) && isVisible(items[0])) return true;
  return false;
}

/** Returns undefined unless the object is a Swift large object. */
function describeSegments(isStatic: boolean, prefix: string | undefined): string | undefined {
  if (!isStatic && prefix === undefined) return undefined;
  const segments = isStatic ? "that its manifest lists" : `whose names start with ${prefix}`;
  return `it is a Swift large object; to get its data, join the objects ${segments}`;
}

async function chooseRole(
  reader: TreeReader,
  key: string,
  size: number,
  isManifest: boolean,
): Promise<KeyRole> {
  if (isManifest) return "manifest";
  if (key.endsWith("/") && size === 0) return "directory";
  return (await hasKeysBelow(reader, key)) ? "shadowed" : "file";
}

/** Returns undefined for a delete marker. */
async function openObject(
  reader: TreeReader,
  { key, item, isCurrent }: ListedVersion,
  { directory, findMasterKey }: BucketSelection,
): Promise<Entry | undefined> {
  const { version, stored, metadata, readSegment } = await readVersion(reader, item);
  if (stored === undefined || metadata === undefined) return undefined;
  const { envelope, headers } = metadata;
  const { size } = version.summary;
  const isStatic = version.extras?.largeObject !== undefined;
  const segmentsNote = describeSegments(isStatic, headers.get(DYNAMIC_MANIFEST));
  const isManifest = segmentsNote !== undefined;
  const role = isCurrent ? await chooseRole(reader, key, size, isManifest) : version.sequence;
  const names = mapKey(key, role);
  const needsCustomerKey = envelope?.mode === "SSE-C";
  return {
    path: key,
    names: [isCurrent ? "buckets" : "versions", directory, ...names],
    isRenamed: names.join("/") + (role === "directory" ? "/" : "") !== toByteString(key),
    type: role === "directory" ? "directory" : "file",
    size,
    modifiedMs: Math.min(version.modifiedAtMs, MAX_DATE_MS),
    version: isCurrent ? undefined : version.sequence,
    metadata: Object.fromEntries(headers),
    needsCustomerKey,
    segmentsNote,
    async *read(from) {
      if (envelope === undefined || needsCustomerKey)
        return yield* readData(stored.data, readSegment, from);
      const dataKey = unwrapDataKey(await findMasterKey(envelope), envelope);
      yield* readData(unsealData({ dataKey, envelope }, stored.data), readSegment, from, dataKey);
    },
  };
}

async function* readData(data: ObjectData, read: ReadSegment, from: number, dataKey?: DataKey) {
  if (data.type === "inline") {
    yield { offset: 0, data: data.bytes };
    return;
  }
  const { segments } = data;
  function* listRanges() {
    let start = 0;
    for (const segment of segments) {
      for (const range of listPieceRanges(segment))
        if (start + range.offset >= from) yield { segment, range, offset: start + range.offset };
      start += segment.size;
    }
  }
  yield* readAhead(listRanges(), async ({ segment, range, offset }): Promise<Piece> => {
    try {
      const stored = await read(segment, range);
      if (dataKey === undefined) return { offset, data: stored };
      const blocks = { segment, segmentOffset: range.offset, length: range.length, object: "" };
      return { offset, data: concatBytes(...dataKey.decode(blocks, [stored])) };
    } catch (error) {
      describeDamage(error);
      return lostRange(offset, range.length);
    }
  });
}
