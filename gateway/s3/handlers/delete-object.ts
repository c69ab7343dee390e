/** DeleteObject and DeleteObjects. */
import {
  type IndexCondition,
  indexClass,
  type WhichVersion,
} from "../../../cluster/client/class/bucket-index/index-class.ts";
import type { Bucket } from "../../store/buckets.ts";
import {
  type Deletion,
  deletedXml,
  type ObjectToDelete,
  readDelete,
} from "../protocol/delete-objects.ts";
import { checkKey } from "../protocol/object-key.ts";
import { S3Error } from "../protocol/s3-error.ts";
import { type DeleteCondition, readDeleteCondition } from "../protocol/write-condition.ts";
import { type Answer, document, NOTHING } from "./answer.ts";
import type { Call } from "./call.ts";
import { readVersionId, versionIdOf, whichVersion } from "./version-id.ts";
import { writeRefusal } from "./write-refusal.ts";

/** Of the deletions that one request asks for, so many are on their way at once. */
const AT_ONCE = 32;

export async function deleteObject(call: Call): Promise<Answer> {
  const { key, versionId } = call;
  await call.allowedBucket();
  const condition = readDeleteCondition(call.options.request);
  return await call.commit(async (bucket) => {
    const removed = await remove(call, bucket, { key, which: whichVersion(versionId), condition });
    if (removed === undefined || bucket.versioning === "off") return NOTHING;
    const marker = removed.isDeleteMarker ? { "x-amz-delete-marker": "true" } : {};
    return { status: 204, headers: { "x-amz-version-id": versionIdOf(removed), ...marker } };
  });
}

export async function deleteObjects(call: Call): Promise<Answer> {
  await call.bucket();
  const { objects, isQuiet } = readDelete(await call.xml());
  const deletions: Deletion[] = [];
  for (let start = 0; start < objects.length; start += AT_ONCE) {
    const some = objects.slice(start, start + AT_ONCE);
    deletions.push(...(await Promise.all(some.map((object) => deletion(call, object)))));
  }
  return document(deletedXml(deletions, isQuiet));
}

async function deletion(call: Call, object: ObjectToDelete): Promise<Deletion> {
  const { key, versionId, condition } = object;
  try {
    checkKey(key);
    const action = versionId === undefined ? "s3:DeleteObject" : "s3:DeleteObjectVersion";
    const removed = await call.commit(async (bucket) => {
      // Evaluating a policy can take milliseconds, so each key gets its own event-loop turn.
      if (bucket.settings.has("policy")) await call.nextTurn();
      call.authorize(bucket, action, { key });
      const which = readVersionId(versionId);
      if (which === undefined) throw new S3Error("NoSuchVersion");
      return await remove(call, bucket, { key, which, condition });
    });
    const deleteMarker = removed?.isDeleteMarker ? versionIdOf(removed) : undefined;
    return { key, versionId, outcome: deleteMarker === undefined ? {} : { deleteMarker } };
  } catch (error) {
    if (!(error instanceof S3Error)) throw error;
    return { key, versionId, outcome: error };
  }
}

interface Removal {
  readonly key: string;
  readonly which: WhichVersion;
  readonly condition: DeleteCondition;
}

async function remove(call: Call, bucket: Bucket, { key, which, condition }: Removal) {
  const input = {
    which,
    condition: asIndexCondition(condition),
    owner: call.options.user?.id ?? bucket.owner,
  };
  const { version } = await call.gateway.buckets
    .mutate(bucket, indexClass.remove, key, input)
    .catch((error: unknown) => {
      throw writeRefusal(error, key);
    });
  return version;
}

function asIndexCondition(condition: DeleteCondition): IndexCondition | undefined {
  const { ifMatch, modifiedMs, size } = condition;
  if (ifMatch === undefined && modifiedMs === undefined && size === undefined) return undefined;
  const etags = ifMatch && (ifMatch === "*" ? {} : { etags: ifMatch });
  return { ifMatch: etags, modifiedMs, size };
}
