/** Looks up an object version and checks the requester's permission on it. */

import type { IndexedVersion } from "../../../client/class/bucket-index/index-values.ts";
import {
  formatVersionId,
  type VersionIdFields,
} from "../../../client/class/bucket-index/version-id.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { VersionContent } from "../../service/object-service.ts";
import type { Bucket } from "../../store/buckets.ts";
import type { Acl } from "../access/acl.ts";
import type { S3Action } from "../access/actions.ts";
import { parseVersionId } from "../protocol/names.ts";
import { storedTags, type Tags, tagMap } from "../protocol/tagging.ts";
import type { AccessDetails, ApiCall, Headers } from "./call.ts";
import { readObjectAcl } from "./stored-settings.ts";

export interface ObjectRef {
  readonly bucket: Bucket;
  readonly key: string;
  readonly versionId: string | undefined;
}

export interface FoundObject extends ObjectRef, VersionContent {
  readonly version: IndexedVersion;
  readonly isCurrent: boolean;
  readonly acl: Acl;
  readonly tags: Tags;
}

/** Looks up the version that the request addresses, and authorizes the request's action on it. */
export async function findTarget(call: ApiCall): Promise<FoundObject> {
  const { key, versionId, action } = call;
  return await findObject(call, { bucket: await call.bucket(), key, versionId }, action);
}

/** Throws the appropriate S3 error if the version does not exist or `action` is not allowed. */
export async function findObject(
  call: ApiCall,
  ref: ObjectRef,
  action: S3Action,
  parameters?: AccessDetails["parameters"],
): Promise<FoundObject> {
  const { bucket, key, versionId } = ref;
  const found = await call.gateway.objects.lookUp(bucket, key, parseVersionId(versionId));
  if (found?.content === undefined) {
    call.authorizeMissing(bucket, action, { key, parameters });
    throw found === undefined
      ? notFoundError(ref)
      : deleteMarkerError(call, ref, action, found.version);
  }
  const { version, isCurrent } = found;
  const { data, metadata, details } = found.content;
  const object: FoundObject = {
    bucket,
    key,
    versionId,
    version,
    isCurrent,
    data,
    metadata,
    details,
    acl: readObjectAcl(bucket, details.acl),
    tags: decode(storedTags, details.tags),
  };
  const objectTags = () => tagMap(object.tags);
  call.authorize(bucket, action, { key, objectAcl: object.acl, objectTags, parameters });
  return object;
}

function notFoundError({ key, versionId }: ObjectRef): S3Error {
  const headers = { "x-amz-delete-marker": "false" };
  if (versionId === undefined) {
    return new S3Error("NoSuchKey", undefined, { details: { Key: key }, headers });
  }
  const details = { Key: key, VersionId: versionId };
  return new S3Error("NoSuchVersion", undefined, { details, headers });
}

/** Returns NoSuchKey for a read of the current version, and MethodNotAllowed otherwise. */
function deleteMarkerError(
  call: ApiCall,
  { key, versionId }: ObjectRef,
  action: S3Action,
  version: IndexedVersion,
): S3Error {
  const marker = { "x-amz-delete-marker": "true", "x-amz-version-id": formatVersionId(version) };
  if (versionId === undefined && action.startsWith("s3:Get")) {
    return new S3Error("NoSuchKey", undefined, { details: { Key: key }, headers: marker });
  }
  return new S3Error("MethodNotAllowed", undefined, {
    details: { Method: call.options.request.method, ResourceType: "DeleteMarker" },
    headers: { ...marker, allow: "DELETE" },
  });
}

/** The version header for a write. It is omitted for the null version. */
export function newVersionHeader(version: VersionIdFields): Headers {
  return version.isNull ? {} : { "x-amz-version-id": formatVersionId(version) };
}

/** The version header for a read. It is omitted if versioning was never enabled. */
export function versionHeader(
  { versioning }: Pick<Bucket, "versioning">,
  version: VersionIdFields,
): Headers {
  return versioning === "off" ? {} : { "x-amz-version-id": formatVersionId(version) };
}
