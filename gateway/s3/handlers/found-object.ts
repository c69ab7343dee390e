/** A version of an object that the requester may see or change. */
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import type {
  IndexedVersion,
  ObjectData,
  VersionDetails,
} from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { Bucket } from "../../store/buckets.ts";
import { isRefused } from "../../store/operation.ts";
import type { Acl } from "../access/acl.ts";
import type { S3Action } from "../access/actions.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { type Tags, tagMap } from "../protocol/tagging.ts";
import { storedAcl, storedTags } from "./bucket-facts.ts";
import type { Call } from "./call.ts";
import { type ObjectAbout, objectAbout } from "./object-metadata.ts";
import { versionIdOf, whichVersion } from "./version-id.ts";

export interface ObjectPlace {
  readonly bucket: Bucket;
  readonly key: string;
  readonly versionId: string | undefined;
}

export interface FoundObject extends ObjectPlace {
  readonly version: IndexedVersion;
  readonly isCurrent: boolean;
  readonly about: ObjectAbout;
  readonly acl: Acl;
  readonly tags: Tags;
  readonly data: ObjectData;
  /** `about`, `acl` and `tags` as the index stores them. */
  readonly details: VersionDetails;
}

/** Throws what S3 answers if there is none, or if the requester may not do that to it. */
export async function findObject(
  call: Call,
  place: ObjectPlace,
  action: S3Action,
): Promise<FoundObject> {
  const { bucket, key, versionId } = place;
  const found = await lookUp(place).catch((error: unknown) => {
    if (!isRefused(error, "NO_KEY", "NO_VERSION")) throw error;
    return undefined;
  });
  if (found?.stored === undefined) {
    call.authorizeMissing(bucket, action, key);
    throw found === undefined ? missing(place) : hidden(call, place, action, found.version);
  }
  const { version, isCurrent, stored } = found;
  const { about, acl, tags } = stored.details;
  const object: FoundObject = {
    bucket,
    key,
    versionId,
    version,
    isCurrent,
    about: decode(objectAbout, about),
    acl: decode(storedAcl, acl),
    tags: decode(storedTags, tags),
    data: stored.data,
    details: stored.details,
  };
  const objectTags = () => tagMap(object.tags);
  call.authorize(bucket, action, { key, objectAcl: object.acl, objectTags });
  return object;
}

function lookUp({ bucket, key, versionId }: ObjectPlace) {
  return bucket.index.atKey(indexClass.get, key, { which: whichVersion(versionId) });
}

function missing({ key, versionId }: ObjectPlace): S3Error {
  const headers = { "x-amz-delete-marker": "false" };
  if (versionId === undefined) {
    return new S3Error("NoSuchKey", undefined, { details: { Key: key }, headers });
  }
  const details = { Key: key, VersionId: versionId };
  return new S3Error("NoSuchVersion", undefined, { details, headers });
}

/** A delete marker is there, and is no object: who reads what is current finds none, and nothing of a marker can be changed. */
function hidden(
  call: Call,
  { key, versionId }: ObjectPlace,
  action: S3Action,
  version: IndexedVersion,
): S3Error {
  const marker = {
    "x-amz-delete-marker": "true",
    "x-amz-version-id": versionIdOf(version),
  };
  if (versionId === undefined && action.startsWith("s3:Get")) {
    return new S3Error("NoSuchKey", undefined, { details: { Key: key }, headers: marker });
  }
  return new S3Error("MethodNotAllowed", undefined, {
    details: { Method: call.options.request.method, ResourceType: "DeleteMarker" },
    headers: { ...marker, allow: "DELETE" },
  });
}

/** Of what was written: a version that the next write replaces has no id to remember. */
export function madeVersionHeader(
  version: Parameters<typeof versionIdOf>[0],
): Readonly<Record<string, string>> {
  return version.isNull ? {} : { "x-amz-version-id": versionIdOf(version) };
}

/** Only buckets that keep versions tell of them. */
export function versionHeader(
  { versioning }: Pick<Bucket, "versioning">,
  version: Parameters<typeof versionIdOf>[0],
): Readonly<Record<string, string>> {
  return versioning === "off" ? {} : { "x-amz-version-id": versionIdOf(version) };
}
