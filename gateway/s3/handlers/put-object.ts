/** PutObject. */
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import type {
  ObjectData,
  ShownVersion,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import type { Bucket } from "../../store/buckets.ts";
import type { Acl } from "../access/acl.ts";
import { newObjectAcl } from "../access/requested-acl.ts";
import { announcedDigests, checksumHeaders } from "../body/checksum-headers.ts";
import { UploadBody, uploadLength } from "../body/upload-body.ts";
import { quoted } from "../protocol/etag.ts";
import { keptHeaders, readStorageClass } from "../protocol/object-headers.ts";
import { readTaggingHeader, type Tags, tagMap } from "../protocol/tagging.ts";
import { refuseUnsupportedHeaders } from "../protocol/unsupported-header.ts";
import { readWriteCondition, type WriteCondition } from "../protocol/write-condition.ts";
import type { Answer } from "./answer.ts";
import { expirationOf, factsOf, storedAcl, storedTags } from "./bucket-facts.ts";
import type { Call } from "./call.ts";
import { madeVersionHeader } from "./found-object.ts";
import type { Gateway } from "./gateway.ts";
import { type ObjectAbout, objectAbout } from "./object-metadata.ts";
import { type StoredPlace, storeBody, withQuota } from "./stored-body.ts";

/** Of one PutObject or part. */
export const UPLOAD_BYTES_MAX = 5 * 2 ** 30;

export async function putObject(call: Call): Promise<Answer> {
  refuseUnsupportedHeaders(call.options.request);
  const bucket = await call.allowedBucket();
  const { headers, key, gateway } = call;
  const { identity, body: source } = call.options;
  const wanted = wantedObject(call, bucket);
  const condition = readWriteCondition(call.options.request);
  const length = uploadLength(headers, identity.body);
  const body = new UploadBody(source, {
    form: identity.body,
    length,
    announced: announcedDigests(headers, identity.body),
    sizeMax: UPLOAD_BYTES_MAX,
    clock: gateway.clock,
  });
  const { made, version } = await writeObject(call, bucket, async (place) => {
    const data = await storeBody(place, body, length);
    const { size, md5: etag, checksum } = await body.finish();
    const about = { headers: wanted.headers, checksum };
    return { about, size, etag, data, condition, ...wanted };
  });
  const { size, etag, about } = version;
  return {
    status: 200,
    headers: {
      etag: quoted(etag),
      ...checksumHeaders(about.checksum),
      ...madeVersionHeader(made.version),
      ...expirationOf(bucket, { key, size, tags: wanted.tags, modifiedMs: made.modifiedMs }),
    },
  };
}

export interface WantedObject {
  readonly headers: ReadonlyMap<string, string>;
  readonly acl: Acl;
  readonly tags: Tags;
  readonly storageClass: string;
}

/** What the headers of a PutObject, a copy or an upload in parts say that the object shall have. */
export function wantedObject(
  call: Call,
  bucket: Bucket,
  tags = readTaggingHeader(call.headers["x-amz-tagging"]),
): WantedObject {
  const { headers, gateway, options } = call;
  const acl = newObjectAcl({
    headers,
    accounts: gateway.users,
    bucket: factsOf(bucket),
    writerId: options.user?.id,
  });
  // Many clients send "private" or "bucket-owner-full-control" with every upload.
  const isShared = acl.grants.some(
    ({ grantee }) =>
      grantee.type !== "user" || (grantee.id !== acl.owner && grantee.id !== bucket.owner),
  );
  if (isShared) call.checkNotDenied(bucket, "s3:PutObjectAcl", { tags: tagMap(tags) });
  if (tags.length > 0) call.checkNotDenied(bucket, "s3:PutObjectTagging", { tags: tagMap(tags) });
  return {
    headers: new Map(Object.entries(keptHeaders(headers))),
    acl,
    tags,
    storageClass: readStorageClass(headers),
  };
}

export interface NewVersion extends Pick<WantedObject, "acl" | "tags" | "storageClass"> {
  readonly about: ObjectAbout;
  readonly size: number;
  readonly etag: string;
  readonly data: ObjectData;
  readonly condition: WriteCondition | undefined;
}

/** Reserves quota, lets `store` write the data, and commits the result as the current version. */
export function writeObject(
  call: Call,
  bucket: Bucket,
  store: (place: StoredPlace) => Promise<NewVersion>,
) {
  const { gateway, key } = call;
  return withQuota({ gateway, bucket, key }, 1, async (place) => {
    const version = await store(place);
    const { data, condition, size, tags } = version;
    await place.reserve(size);
    const made = await call.commit((current) => {
      // The ACL depends on the bucket's policy, ownership controls and public access block.
      const checked =
        current === bucket ? version : { ...version, acl: wantedObject(call, current, tags).acl };
      const input = { data, condition: asIndexCondition(condition), ...storedVersion(checked) };
      return gateway.buckets.mutate(current, indexClass.put, key, input);
    });
    if (made.isLarge) splitSoon(gateway, bucket, key);
    return { made, version };
  });
}

/** Nobody waits for it, and a split that fails is tried again with the next write. */
export function splitSoon({ log }: Gateway, { index, name }: Bucket, key: string): void {
  index.split(key).catch((error: unknown) => {
    log.warn(`a shard of the bucket ${name} could not be split`, { error });
  });
}

export function storedVersion(version: Omit<NewVersion, "data" | "condition">) {
  const { about, acl, tags, size, etag, storageClass } = version;
  const { algorithm, type } = about.checksum ?? {};
  const shown: ShownVersion = {
    size,
    etag,
    owner: acl.owner,
    storageClass,
    checksum: algorithm === undefined ? "" : `${algorithm} ${type}`,
  };
  const details = {
    about: encode(objectAbout, about),
    acl: encode(storedAcl, acl),
    tags: encode(storedTags, tags),
  };
  return { shown, details };
}

export function asIndexCondition({ ifMatch, ifNoneMatch }: WriteCondition = {}) {
  const etags = (condition: WriteCondition["ifMatch"]) =>
    condition && (condition === "*" ? {} : { etags: condition });
  if (ifMatch === undefined && ifNoneMatch === undefined) return undefined;
  return { ifMatch: etags(ifMatch), ifNoneMatch: etags(ifNoneMatch) };
}
