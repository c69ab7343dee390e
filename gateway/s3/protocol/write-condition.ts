/**
 * On what a write or a deletion depends, as a request says it. It is plain data: the bucket's index judges it in the transaction
 * that changes the entry.
 */

import { ETAGS_MAX } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { type EtagCondition, readEtags, unquoted } from "./etag.ts";
import type { HttpRequest } from "./http-request.ts";
import { S3Error } from "./s3-error.ts";
import { readTime } from "./timestamp.ts";

export interface WriteCondition {
  readonly ifMatch?: EtagCondition;
  readonly ifNoneMatch?: EtagCondition;
}

export interface DeleteCondition {
  readonly ifMatch?: EtagCondition;
  readonly modifiedMs?: number;
  readonly size?: number;
}

/** Of PutObject, CopyObject and CompleteMultipartUpload. */
export function readWriteCondition({ headers }: HttpRequest): WriteCondition {
  const { "if-match": match, "if-none-match": noneMatch } = headers;
  return {
    ...(match === undefined ? {} : { ifMatch: readBoundedEtags(match) }),
    ...(noneMatch === undefined ? {} : { ifNoneMatch: readBoundedEtags(noneMatch) }),
  };
}

export function readDeleteCondition({ headers }: HttpRequest): DeleteCondition {
  const {
    "if-match": etag,
    "x-amz-if-match-last-modified-time": modified,
    "x-amz-if-match-size": size,
  } = headers;
  return deleteCondition({ etag, modified, size });
}

interface DeleteConditionTexts {
  readonly etag: string | undefined;
  readonly modified: string | undefined;
  readonly size: string | undefined;
}

/** Headers say it for one object, elements of a document for each of many. */
export function deleteCondition({ etag, modified, size }: DeleteConditionTexts): DeleteCondition {
  const modifiedMs = modified === undefined ? undefined : readTime(modified);
  if (modified !== undefined && (modifiedMs === undefined || modifiedMs < 0))
    throw unreadable(modified);
  if (size !== undefined && !/^\d{1,15}$/.test(size)) throw unreadable(size);
  return {
    ...(etag === undefined ? {} : { ifMatch: readBoundedEtags(etag) }),
    ...(modifiedMs === undefined ? {} : { modifiedMs }),
    ...(size === undefined ? {} : { size: Number(size) }),
  };
}

function readBoundedEtags(text: string): EtagCondition {
  if (text.split(",").length <= ETAGS_MAX) return readEtags(text);
  throw new S3Error("InvalidArgument", `The condition lists more than ${ETAGS_MAX} entity tags.`);
}

function unreadable(value: string): S3Error {
  const details = { ArgumentValue: unquoted(value) };
  return new S3Error("InvalidArgument", "A condition cannot be read.", { details });
}
