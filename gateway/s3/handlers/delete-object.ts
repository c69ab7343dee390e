/** DeleteObject and DeleteObjects. */

import { formatVersionId } from "../../../client/class/bucket-index/version-id.ts";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { toS3Error } from "../error-mapping.ts";
import { toIndexCondition } from "../protocol/conditions.ts";
import {
  type Deletion,
  deletedXml,
  type ObjectToDelete,
  readDelete,
} from "../protocol/delete-objects.ts";
import { checkKey, parseVersionId, tryParseVersionId } from "../protocol/names.ts";
import { type ApiCall, NO_CONTENT, type S3Response, xmlResponse } from "./call.ts";
import { bypassesGovernance } from "./object-lock.ts";

/** Number of keys that one DeleteObjects request deletes concurrently. */
const DELETE_CONCURRENCY = 32;

export async function deleteObject(call: ApiCall): Promise<S3Response> {
  const { key, versionId } = call;
  await call.authorizeBucket();
  const condition = toIndexCondition(call.parameters.condition);
  const { bucket, version } = await call.gateway.objects.delete(call, key, (current) => ({
    selector: parseVersionId(versionId),
    condition,
    owner: call.options.user?.id ?? current.owner,
    bypassesGovernance: bypassesGovernance(call, current),
  }));
  if (version === undefined || bucket.versioning === "off") return NO_CONTENT;
  const marker = version.isDeleteMarker ? { "x-amz-delete-marker": "true" } : {};
  return { status: 204, headers: { "x-amz-version-id": formatVersionId(version), ...marker } };
}

export async function deleteObjects(call: ApiCall): Promise<S3Response> {
  await call.bucket();
  const { objects, isQuiet } = readDelete(await call.readXml());
  const deletions: Deletion[] = [];
  for (let start = 0; start < objects.length; start += DELETE_CONCURRENCY) {
    const batch = objects.slice(start, start + DELETE_CONCURRENCY);
    deletions.push(...(await Promise.all(batch.map((object) => deleteOne(call, object)))));
  }
  return xmlResponse(deletedXml(deletions, isQuiet));
}

async function deleteOne(call: ApiCall, object: ObjectToDelete): Promise<Deletion> {
  const { key, versionId, condition } = object;
  try {
    checkKey(key);
    const action = versionId === undefined ? "s3:DeleteObject" : "s3:DeleteObjectVersion";
    const { version } = await call.gateway.objects.delete(call, key, async (bucket) => {
      // Evaluating a policy can take milliseconds, so each key gets its own event-loop turn.
      const hasPolicy = bucket.settings.has("policy") || bucket.settings.has("grants");
      if (hasPolicy || call.identityPolicies.length > 0) await call.nextTurn();
      const details = { key, parameters: { versionId, condition } };
      call.authorize(bucket, action, details);
      const selector = tryParseVersionId(versionId);
      if (selector === undefined) throw new S3Error("NoSuchVersion");
      const owner = call.options.user?.id ?? bucket.owner;
      return {
        selector,
        condition: toIndexCondition(condition),
        owner,
        bypassesGovernance: bypassesGovernance(call, bucket, details),
      };
    });
    const deleteMarker = version?.isDeleteMarker ? formatVersionId(version) : undefined;
    return { key, versionId, outcome: deleteMarker === undefined ? {} : { deleteMarker } };
  } catch (error) {
    const outcome = toS3Error(error);
    if (outcome === undefined) throw error;
    return { key, versionId, outcome };
  }
}
