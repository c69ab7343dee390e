/**
 * Replaces the damaged stripes of a version with data from a replica or a backup (invariant X49).
 *
 * The first pass verifies the whole version and stores nothing. The second fetches the damaged
 * pieces again, and swaps their segments as a transition does (invariant G30).
 */
import { createHash, hash } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  poolOfStripes,
  type Segment,
  STRIPE_BYTES,
} from "../../client/class/bucket-index/index-values.ts";
import { headVersion } from "../../client/s3/download.ts";
import type { S3Client } from "../../client/s3/s3-client.ts";
import { type ByteRange, splitRange } from "../../client/striping.ts";
import { concatBytes } from "../../cluster/base/bytes.ts";
import { LocalSource, type LocalVersion } from "../replication/local-source.ts";
import { S3Source } from "../replication/s3-source.ts";
import { UncopyableError } from "../replication/versions.ts";
import { openDataKey } from "../service/encryption.ts";
import { hasMd5Form } from "../service/object-metadata.ts";
import { ObjectService, type ObjectServiceOptions } from "../service/object-service.ts";
import { CIPHERTEXT, SegmentCopier } from "../service/segment-copier.ts";
import { retryOnConflict } from "../service-error.ts";
import type { Bucket } from "../store/buckets.ts";
import { mapToStripes, readSmallRange } from "../store/stripes.ts";
import type { DamagedVersion } from "./scan.ts";

type Segments = readonly Segment[];
type ReadPiece = (segment: Segment, range: ByteRange) => Promise<Uint8Array>;
/** Yields a reader for each copy of the version. */
export type CopySource = (segments: Segments, version: LocalVersion) => AsyncIterable<ReadPiece>;

export interface Repair extends DamagedVersion {
  readonly bucket: Bucket;
  readonly gateway: ObjectServiceOptions;
  readonly signal: AbortSignal;
  /** A backup returns the stored bytes, authenticated by its key. A replica returns plaintext. */
  readonly isBackup?: boolean;
}

type Plan = Repair & { readonly version: LocalVersion; readonly segments: Segments };

/** Tries each copy in turn, and throws the error of the last. */
export async function repairVersion(repair: Repair, source: CopySource): Promise<void> {
  const local = new LocalSource(new ObjectService(repair.gateway), repair.bucket, repair.signal);
  const version = await local.describe(repair);
  if (version?.content?.data.type !== "striped") return;
  const { segments } = version.content.data;
  let failure: unknown = new UncopyableError("this version is not there");
  for await (const read of source(segments, version)) {
    try {
      return await repairFrom({ version, segments, ...repair }, read);
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
}

async function repairFrom(plan: Plan, readCopy: ReadPiece): Promise<void> {
  const { gateway, signal, version, segments, isBackup } = plan;
  const envelope = version.content?.metadata.envelope;
  // Without the customer's key, the tags can be verified only when the object is read.
  if (isBackup && envelope?.mode === "SSE-C") return await swapSegments(plan, readCopy);
  const dataKey = await openDataKey(gateway.keys, envelope, undefined);
  dataKey?.verify("manifest", segments, envelope?.manifestTag);
  const digests = new Map<string, string>();
  const fetchPlaintext: ReadPiece = async (segment, range) => {
    const data = await readCopy(segment, range);
    const [piece, digest] = [`${segment.stripes} ${range.offset}`, hash("sha256", data)];
    if ((digests.get(piece) ?? digest) !== digest)
      throw new UncopyableError("the copy has changed");
    digests.set(piece, digest);
    if (!isBackup || dataKey === undefined) return data;
    const at = { segment, segmentOffset: range.offset, length: range.length, object: piece };
    return concatBytes(...dataKey.decode(at, [data]));
  };
  const etag = await computeEtag(plan, (segment, range) => {
    signal.throwIfAborted();
    if (isDamaged(plan, segment, range)) return fetchPlaintext(segment, range);
    return readSmallRange(gateway.stripes, [segment], range, dataKey);
  });
  if (etag === undefined ? !isBackup : etag !== version.etag)
    throw new UncopyableError(`the copy cannot be verified against the ETag ${version.etag}`);
  await swapSegments(plan, async (segment, range) => {
    const data = await fetchPlaintext(segment, range);
    const position = { offset: range.offset, isEnd: range.offset + range.length === segment.size };
    return dataKey ? concatBytes(...dataKey.encrypt(segment, position, [data])) : data;
  });
}

/** Returns undefined for an imported version whose ETag cannot be derived from its segments. */
async function computeEtag({ version: { etag }, segments }: Plan, read: ReadPiece) {
  const suffix = hasMd5Form(etag) ? "" : `-${segments.length}`;
  if (etag.slice(32) !== suffix) return undefined;
  const whole = createHash("md5");
  for (const segment of segments) {
    const md5 = suffix === "" ? whole : createHash("md5");
    for (const { index, length } of splitRange({ offset: 0, length: segment.size }, STRIPE_BYTES))
      md5.update(await read(segment, { offset: index * STRIPE_BYTES, length }));
    if (md5 !== whole) whole.update(md5.digest());
  }
  return whole.digest("hex") + suffix;
}

async function swapSegments(plan: Plan, readStored: ReadPiece) {
  const { gateway, bucket, key, sequence, signal, version, segments } = plan;
  const { buckets, stripes } = gateway;
  for (const segment of segments) {
    if (!isDamaged(plan, segment, { offset: 0, length: segment.size })) continue;
    const id = await new SegmentCopier(gateway, bucket, key).copy(segment, {
      pool: poolOfStripes(segment.stripes),
      beforeWindow: async () => signal.throwIfAborted(),
      read: (range) =>
        isDamaged(plan, segment, range)
          ? readStored(segment, range)
          : readSmallRange(stripes, [segment], range, version.encryption && CIPHERTEXT),
    });
    const input = { sequence, moved: new Map([[segment.stripes, id]]) };
    await retryOnConflict(async () =>
      buckets.mutate(await buckets.refresh(bucket), indexClass.transition, key, input),
    );
  }
}

function isDamaged({ stripes }: DamagedVersion, segment: Segment, range: ByteRange): boolean {
  return [...mapToStripes([segment], range)].some(({ object }) => stripes.has(object));
}

/** Finds a version in a remote bucket, under its ID at the replication target or its own ID. */
export function remoteSource(client: S3Client, bucket: string): CopySource {
  return async function* (segments, version) {
    const id = version.receipt.targetId ?? version.id;
    const { etag } = (await headVersion(client, bucket, { key: version.key, versionId: id })) ?? {};
    if (etag === undefined) return;
    const copy = { ...version, id, etag: etag.replaceAll('"', "") };
    yield async (segment, { offset, length }) => {
      const earlier = segments.slice(0, segments.indexOf(segment));
      const range = { offset: earlier.reduce((sum, { size }) => sum + size, offset), length };
      return await buffer(new S3Source(client, bucket).read(copy, range));
    };
  };
}
