/**
 * Whether a request wants an object as it is: If-Match and the like, in the order of RFC 9110, section 13.2.2. The tag decides
 * where it is given; the date is for those who have no tag.
 */
import { matchesEtag, quoted, readEtags } from "./etag.ts";
import type { HttpRequest } from "./http-request.ts";
import { S3Error } from "./s3-error.ts";
import { httpTime, readTime } from "./timestamp.ts";

export interface Validators {
  /** Without quotes. */
  readonly etag: string;
  readonly modifiedMs: number;
}

/** What the request meets: the object as it is, and the time. */
export interface Present extends Validators {
  readonly nowMs: number;
}

type Headers = HttpRequest["headers"];
type Failure = "changed" | "unchanged";

/** Before GetObject and HeadObject. Throws NotModified or PreconditionFailed. */
export function checkReadConditions(headers: Headers, current: Present): void {
  const failure = judge(headers, "", current);
  if (failure === "changed") throw new S3Error("PreconditionFailed");
  if (failure === "unchanged") {
    const { etag, modifiedMs } = current;
    const validators = { etag: quoted(etag), "last-modified": httpTime(modifiedMs) };
    throw new S3Error("NotModified", undefined, { headers: validators });
  }
}

/** Before CopyObject and UploadPartCopy, of the source. A copy has no "not modified". */
export function checkCopyConditions(headers: Headers, source: Present): void {
  if (judge(headers, "x-amz-copy-source-", source) !== undefined) {
    throw new S3Error("PreconditionFailed");
  }
}

/** Whether the client's part of the object is of this version, so that it may have a range of it. */
export function holdsIfRange(headers: Headers, { etag, modifiedMs }: Validators): boolean {
  const { "if-range": header } = headers;
  if (header === undefined) return true;
  const time = readTime(header);
  return time === undefined ? header === quoted(etag) : time === inSeconds(modifiedMs);
}

function judge(headers: Headers, prefix: string, current: Present): Failure | undefined {
  const [match, noneMatch] = [headers[`${prefix}if-match`], headers[`${prefix}if-none-match`]];
  const modifiedMs = inSeconds(current.modifiedMs);
  // What is no date is as if it were not there: RFC 9110 says so, and every comparison with NaN is false.
  const since = (name: string) => readTime(headers[`${prefix}${name}`] ?? "") ?? Number.NaN;
  // S3 does not heed a time that is still to come: by a clock that is fast, a client would keep an object that has changed.
  const sinceMsMax = Math.max(current.nowMs, modifiedMs);
  const isSeen = (sinceMs: number) => modifiedMs <= sinceMs && sinceMs <= sinceMsMax;
  if (match !== undefined) {
    if (!matchesEtag(readEtags(match), current.etag)) return "changed";
  } else if (modifiedMs > since("if-unmodified-since")) return "changed";
  if (noneMatch !== undefined) {
    if (matchesEtag(readEtags(noneMatch), current.etag)) return "unchanged";
  } else if (isSeen(since("if-modified-since"))) return "unchanged";
  return undefined;
}

/** Headers have no milliseconds. */
function inSeconds(ms: number): number {
  return Math.floor(ms / 1000) * 1000;
}
