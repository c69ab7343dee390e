/** PutObject, and the request headers that it shares with other ways to create an object. */

import type { ObjectLock } from "../../../client/class/bucket-index/index-values.ts";
import { selectStoredHeaders } from "../../../client/s3/protocol/object-headers.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { checkModeAllowed } from "../../service/encryption.ts";
import type { NewVersion, WriteTarget } from "../../service/object-service.ts";
import { STANDARD } from "../../service/storage-classes.ts";
import type { Bucket } from "../../store/buckets.ts";
import type { Acl } from "../access/acl.ts";
import { newObjectAcl } from "../access/requested-acl.ts";
import {
  checksumHeaders,
  partDigests,
  readDeclaredDigests,
  type UploadChecksum,
} from "../body/checksums.ts";
import { UploadBody, uploadLength } from "../body/upload-body.ts";
import { quoteEtag, toIndexCondition } from "../protocol/conditions.ts";
import { encryptionHeaders, readEncryption } from "../protocol/encryption.ts";
import { storedTags, type Tags } from "../protocol/tagging.ts";
import type { ApiCall, S3Response } from "./call.ts";
import { newVersionHeader } from "./find-object.ts";
import { authorizeLock } from "./object-lock.ts";
import { putOnce } from "./retried-write.ts";
import { expirationHeaders, getAccessSettings, storedAcl } from "./stored-settings.ts";

/** Maximum size of a single PUT, copy or part. */
export const MAX_UPLOAD_BYTES = 5 * 2 ** 30;

export async function putObject(call: ApiCall): Promise<S3Response> {
  const bucket = await call.authorizeBucket();
  const { key } = call;
  const settings = readObjectSettings(call, bucket);
  const condition = toIndexCondition(call.parameters.condition);
  const body = openBody(call);
  const describe = async (): Promise<NewVersion> => {
    const { size, md5: etag, checksum } = await body.source.finish();
    const metadata = { headers: settings.headers, checksum };
    const { tags, extras, resolveAcl } = encodeSettings(call, bucket, settings);
    return { size, etag, metadata, condition, tags, extras, resolveAcl };
  };
  const stored = await putOnce(call, settings, body, describe);
  const { size, etag, metadata } = stored.newVersion;
  const { version, modifiedAtMs } = stored;
  return {
    status: 200,
    headers: {
      etag: quoteEtag(etag),
      ...checksumHeaders(metadata.checksum),
      ...encryptionHeaders(stored.envelope, call.headers),
      ...newVersionHeader(version),
      ...expirationHeaders(bucket, { key, size, tags: settings.tags, modifiedAtMs }),
    },
  };
}

/** Opens the request body. For a part, `uploadChecksum` is the checksum type of its upload. */
export function openBody(
  { headers, options, gateway }: ApiCall,
  uploadChecksum?: UploadChecksum,
  prefixBytes = 0,
) {
  const payload = options.identity.body;
  const length = uploadLength(headers, payload);
  const source = new UploadBody(options.body, {
    payload,
    length,
    declared: partDigests(readDeclaredDigests(headers, payload), uploadChecksum),
    prefixBytes,
    maxBytes: prefixBytes + MAX_UPLOAD_BYTES,
    clock: gateway.clock,
  });
  return { source, size: length };
}

export interface ObjectSettings extends WriteTarget {
  readonly headers: ReadonlyMap<string, string>;
  readonly acl: Acl;
  readonly tags: Tags;
  readonly lock: ObjectLock | undefined;
}

/** Reads a new object's settings from the headers, and checks that its ACL and tags are allowed. */
export function readObjectSettings(call: ApiCall, bucket: Bucket): ObjectSettings {
  const { headers, gateway, options } = call;
  const { tags = [], storageClass = STANDARD, lock } = call.parameters;
  // An upload under a grant belongs to the bucket's owner, so a revocation ends all access to it.
  const isUnderGrant = call.writesUnderGrant(bucket);
  const acl = newObjectAcl({
    headers,
    accounts: gateway.users,
    bucket: getAccessSettings(bucket),
    writerId: isUnderGrant ? bucket.owner : options.user?.id,
  });
  // Only grants to third parties count as setting an ACL, because many clients send "private" or
  // "bucket-owner-full-control" with every upload.
  const isShared = acl.grants.some(
    ({ grantee }) =>
      grantee.type !== "user" || (grantee.id !== acl.owner && grantee.id !== bucket.owner),
  );
  if (isShared) {
    if (isUnderGrant) call.authorize(bucket, "s3:PutObjectAcl");
    call.checkAclNotDenied(bucket, "s3:PutObject", acl);
    call.checkAclNotDenied(bucket, "s3:PutObjectAcl", acl);
  }
  if (tags.length > 0) call.checkNotDenied(bucket, "s3:PutObjectTagging");
  if (lock !== undefined) authorizeLock(call, bucket, lock);
  gateway.objects.resolveStorageClass(storageClass);
  const encryption = readEncryption(call);
  checkModeAllowed(bucket, encryption?.mode);
  if (isUnderGrant && encryption?.mode === "SSE-C") {
    const message = "A grant does not allow SSE-C, which the bucket's owner could not read.";
    throw new S3Error("AccessDenied", message);
  }
  return {
    key: call.key,
    headers: new Map(Object.entries(selectStoredHeaders(headers))),
    acl,
    tags,
    storageClass,
    encryption,
    lock,
  };
}

/** Converts the settings of a new object to the form in which the object service commits them. */
export function encodeSettings(
  call: ApiCall,
  authorizedBucket: Bucket,
  { acl, tags, lock }: ObjectSettings,
): Pick<NewVersion, "extras" | "tags" | "resolveAcl"> {
  return {
    extras: lock && { lock },
    tags: encode(storedTags, tags),
    resolveAcl(current) {
      // The ACL depends on the bucket's settings, so compute it again if they have been reloaded.
      const currentAcl = current === authorizedBucket ? acl : readObjectSettings(call, current).acl;
      return { owner: currentAcl.owner, acl: encode(storedAcl, currentAcl) };
    },
  };
}
