/** PutObject. */
import { indexClass } from "../../cluster/client/class/bucket-index/index-class.ts";
import type {
  ObjectData,
  ShownVersion,
} from "../../cluster/client/class/bucket-index/index-rows.ts";
import { encode } from "../../cluster/wire/codec.ts";
import type { Acl } from "../access/acl.ts";
import { newObjectAcl } from "../access/requested-acl.ts";
import { announcedDigests, checksumHeaders } from "../body/checksum-headers.ts";
import { UploadBody, uploadLength } from "../body/upload-body.ts";
import { quoted } from "../s3/etag.ts";
import { keptHeaders, readStorageClass } from "../s3/object-headers.ts";
import { readTaggingHeader, type Tags } from "../s3/tagging.ts";
import { refuseUnsupportedHeaders } from "../s3/unsupported-header.ts";
import { readWriteCondition, type WriteCondition } from "../s3/write-condition.ts";
import type { Bucket } from "../store/buckets.ts";
import type { Answer } from "./answer.ts";
import { expirationOf, factsOf, storedAcl, storedTags } from "./bucket-facts.ts";
import type { Call } from "./call.ts";
import { madeVersionHeader } from "./found-object.ts";
import type { Gateway } from "./gateway.ts";
import { type ObjectAbout, objectAbout } from "./object-about.ts";
import { type StoredPlace, storeBody } from "./stored-body.ts";
import { writeRefusal } from "./write-refusal.ts";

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
  const data = await storeBody({ gateway, bucket, key }, body, length);
  const { size, md5: etag, checksum } = await body.finish();
  const about = { headers: wanted.headers, checksum };
  const made = await commit(
    { gateway, bucket, key },
    { about, size, etag, data, condition, ...wanted },
  );
  return {
    status: 200,
    headers: {
      etag: quoted(etag),
      ...checksumHeaders(checksum),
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
export function wantedObject({ headers, gateway, options }: Call, bucket: Bucket): WantedObject {
  return {
    headers: new Map(Object.entries(keptHeaders(headers))),
    acl: newObjectAcl({
      headers,
      accounts: gateway.users,
      bucket: factsOf(bucket),
      writerId: options.user?.id,
    }),
    tags: readTaggingHeader(headers["x-amz-tagging"]),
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

/** Makes it the current version. */
export async function commit({ gateway, bucket, key }: StoredPlace, version: NewVersion) {
  const { data, condition } = version;
  const input = { data, condition: asIndexCondition(condition), ...storedVersion(version) };
  const made = await bucket.index.atKey(indexClass.put, key, input).catch((error: unknown) => {
    throw writeRefusal(error, key);
  });
  if (made.isLarge) splitSoon(gateway, bucket, key);
  return made;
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
