/**
 * Reads and validates the versions in a bucket's backup. format.ts describes the items. Errors
 * about damage in the backup have the reason DamagedBackup.
 *
 * A *gap* is an item with an empty value. It stands for an unreadable part of the backup, which had
 * an unknown number of items, up to the next readable one.
 */
import * as values from "../../../client/class/bucket-index/index-values.ts";
import { isValidHeader, METADATA_PREFIX } from "../../../client/s3/protocol/object-headers.ts";
import { splitRange } from "../../../client/striping.ts";
import { TAG_SIZE } from "../../../cluster/auth/gcm.ts";
import { concatBytes, equalBytes, utf8, utf8Size } from "../../../cluster/base/bytes.ts";
import { encode, tryDecode } from "../../../cluster/wire/codec.ts";
import { type KeyRange, rangeOfKey } from "../../../gateway/history/past.ts";
import {
  type ExternalVersion,
  identifyData,
  isKeyError,
} from "../../../gateway/history/restore.ts";
import type { ReadSegment } from "../../../gateway/history/version-writer.ts";
import { storedAcl } from "../../../gateway/s3/handlers/stored-settings.ts";
import { MAX_KEY_BYTES } from "../../../gateway/s3/protocol/names.ts";
import { storedTags } from "../../../gateway/s3/protocol/tagging.ts";
import { encryptedSize } from "../../../gateway/service/data-key.ts";
import { importEnvelope, rebind } from "../../../gateway/service/encryption.ts";
import { type ObjectMetadata, objectMetadata } from "../../../gateway/service/object-metadata.ts";
import type { ObjectServiceOptions as Gateway } from "../../../gateway/service/object-service.ts";
import { resolveStorageClass, STANDARD } from "../../../gateway/service/storage-classes.ts";
import { isServiceError } from "../../../gateway/service-error.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import { stripesIdInPool } from "../../../gateway/store/stripes.ts";
import { listKept, type Series } from "../../repository/series.ts";
import { damagedBackup, type TreeItem, TreeReader } from "../../repository/tree.ts";
import * as format from "./format.ts";

const MAX_SEGMENT_BYTES = 2 ** 43;

/** Yields each S3 key with the items of its versions, newest first, and the gaps among them. */
export async function* listKeys(reader: TreeReader, range?: KeyRange) {
  const [from, until] = [range?.from, range?.until].map((at) => at && format.toByteString(at));
  let group: { key: string; items: [TreeItem, ...TreeItem[]] } | undefined;
  for await (const leaf of reader.scan({ from, until })) {
    for (const item of leaf) {
      const { key, version } = format.parseItemKey(item.key);
      const isPiece = version !== item.key;
      if (isPiece && !isGap(item)) continue;
      if (group?.key === key) {
        group.items.push(item);
        continue;
      }
      if (group !== undefined) yield group;
      group = { key, items: [item] };
    }
  }
  if (group !== undefined) yield group;
}

/**
 * Yields the version of each key that a GET would have returned at the time of the backup.
 *
 * A gap yields an entry whose `open` throws. So does the key after a gap: its newest version may be
 * in the gap, and an older one must not become current.
 */
export async function* listServed(
  gateway: Gateway,
  bucket: Bucket,
  reader: TreeReader,
  range: KeyRange,
): AsyncGenerator<ExternalVersion> {
  // At the start of each iteration, this is the gap among the previous key's items.
  let gap: TreeItem | undefined;
  for await (const { key, items } of listKeys(reader, range)) {
    const item = gap ?? items[0];
    gap = items.find(isGap);
    const served = gap === undefined || gap === item ? [item] : [item, gap];
    for (const each of served) {
      // A gap or invalid value counts as visible, so that it is not skipped silently.
      const { size = 0, isVisible = true } = tryDecode(format.versionValue, each.value) ?? {};
      const open = async () => {
        const { stored, readSegment } = await openVersion(gateway, bucket, reader, each);
        if (stored === undefined) throw damagedBackup("its record in the backup");
        return { ...stored, readSegment };
      };
      if (isVisible) yield { key: key || "*", size, open };
    }
  }
}

/**
 * Returns a version as `bucket` would store it. `stored` is undefined for a delete marker.
 *
 * An encryption envelope is signed for `bucket` and the key without a check of its old name. That
 * is safe only because source.ts checks the name before it saves an envelope.
 */
export async function openVersion(
  gateway: Gateway,
  bucket: Bucket,
  reader: TreeReader,
  item: TreeItem,
) {
  const { key, version, stored, metadata, readSegment } = await readVersion(reader, item);
  if (stored === undefined) return { version, stored, readSegment };
  let { details, data } = stored;
  if (metadata?.envelope !== undefined) {
    const imported = await importEnvelope(gateway.keys, metadata.envelope);
    const envelope = rebind(gateway.keys, imported, bucket, key);
    details = { ...details, metadata: encode(objectMetadata, { ...metadata, envelope }) };
  }
  const { storageClass, pool = gateway.stripes.pool } = findPlacement(gateway, version.summary);
  if (data.type === "striped") {
    // The saved IDs name the pools of the original cluster. Rewrite them as `ORIGINAL~@POOL`, which
    // keeps the original ID, because encryption keys depend on it.
    const move = (id: string) => stripesIdInPool(`${values.originalStripesId(id)}~`, pool);
    const segments = data.segments.map((each) => ({ ...each, stripes: move(each.stripes) }));
    data = { ...data, segments };
  }
  const summary = { ...version.summary, storageClass };
  return { version, stored: { details, data, summary, extras: version.extras }, readSegment };
}

/** Falls back to STANDARD if this cluster does not define the version's storage class. */
function findPlacement(gateway: Gateway, { storageClass }: values.VersionSummary) {
  try {
    return { storageClass, pool: resolveStorageClass(storageClass, gateway.findClassPool) };
  } catch (error) {
    if (!isServiceError(error, "UNKNOWN_STORAGE_CLASS")) throw error;
    return { storageClass: STANDARD, pool: gateway.findClassPool(STANDARD) };
  }
}

/**
 * Yields a function that reads the segments' data, for each kept backup that has exactly these
 * segments under the key, newest first.
 */
export async function* listBackupCopies(
  series: Series,
  key: string,
  segments: readonly values.Segment[],
): AsyncGenerator<ReadSegment> {
  const wanted = identifyData({ type: "striped", segments });
  for (const { id } of listKept((await series.readNewest()).newest).reverse()) {
    const manifest = await series.readManifest(id);
    if (manifest?.tree === undefined) continue;
    const reader = new TreeReader(series, manifest);
    const { value: versions } = await listKeys(reader, rangeOfKey(key)).next();
    for (const item of versions?.items ?? []) {
      if (tryDecode(format.versionValue, item.value)?.size !== sumSizes(segments)) continue;
      const copy = await readVersion(reader, item).catch((error: unknown) => {
        if (!isKeyError(error)) throw error;
      });
      if (copy?.stored && equalBytes(identifyData(copy.stored.data), wanted))
        yield copy.readSegment;
    }
  }
}

export function isGap({ value }: TreeItem): boolean {
  return value.byteLength === 0;
}

/** Throws unless the item has a valid version or delete marker. */
async function readRecord(reader: TreeReader, item: TreeItem) {
  if (isGap(item)) throw damagedBackup("the backup's list of the keys around it");
  const damageError = () => damagedBackup("its record in the backup");
  if (item.flaw) throw damageError();
  const saved = tryDecode(format.savedVersion, await reader.readBlob(item));
  if (saved === undefined) throw damageError();
  const { key } = format.parseItemKey(item.key);
  if (key === "" || utf8Size(key) > MAX_KEY_BYTES) throw damageError();
  const { version, stored } = saved;
  if (stored === undefined) {
    if (!version.isDeleteMarker) throw damageError();
    return { ...saved, key, metadata: undefined };
  }
  const metadata = tryDecode(objectMetadata, stored.details.metadata);
  if (metadata === undefined || !isConsistent(version, stored, metadata)) throw damageError();
  return { ...saved, key, metadata };
}

/**
 * Reads a version as it was saved. `readSegment` takes a range in plaintext bytes, which must
 * consist of whole encryption blocks, and returns the stored bytes.
 */
export async function readVersion(reader: TreeReader, item: TreeItem) {
  const { key, version, stored, embedded, metadata } = await readRecord(reader, item);
  const parts = stored?.data.type === "striped" ? stored.data.segments.map(({ part }) => part) : [];
  const toStored = (size: number) => (metadata?.envelope ? encryptedSize(size) : size);
  const readPiece = async (segment: values.Segment, index: number) => {
    if (embedded.length > 0) return embedded[parts.indexOf(segment.part)];
    const piece = await reader.get(format.pieceKey(item.key, segment, index));
    const id = utf8(values.originalStripesId(segment.stripes));
    return piece && equalBytes(piece.value, id) ? await reader.readBlob(piece) : undefined;
  };
  const readSegment: ReadSegment = async (segment, range) => {
    const pieces = splitRange(range, format.PIECE_BYTES);
    const reads = Array.from(pieces, async ({ index, offset, length }) => {
      const data = await readPiece(segment, index);
      const size = Math.min(format.PIECE_BYTES, segment.size - index * format.PIECE_BYTES);
      if (data?.byteLength !== toStored(size)) throw damagedBackup("its data in the backup");
      return data.subarray(toStored(offset), toStored(offset + length));
    });
    return concatBytes(...(await Promise.all(reads)));
  };
  return { key, version, stored, metadata, readSegment };
}

/** Whether a saved version that has data is one that a gateway could have written. */
function isConsistent(
  { summary, isDeleteMarker }: values.IndexedVersion,
  { details, data }: values.StoredDetails,
  { headers, envelope }: ObjectMetadata,
): boolean {
  for (const [name, value] of [...headers, ["etag", summary.etag] as const])
    if (!name.startsWith(METADATA_PREFIX) && !isValidHeader(name, value)) return false;
  if (isDeleteMarker) return false;
  if (!tryDecode(storedAcl, details.acl) || !tryDecode(storedTags, details.tags)) return false;
  if (data.type === "inline")
    return data.bytes.byteLength === summary.size + (envelope ? TAG_SIZE : 0);
  const isValid = ({ stripes, part, size }: values.Segment, at: number) =>
    /^[!-~]{1,128}$/.test(stripes) &&
    size <= MAX_SEGMENT_BYTES &&
    part > (data.segments[at - 1]?.part ?? -1);
  return data.segments.every(isValid) && sumSizes(data.segments) === summary.size;
}

function sumSizes(segments: readonly values.Segment[]): number {
  return segments.reduce((sum, { size }) => sum + size, 0);
}
