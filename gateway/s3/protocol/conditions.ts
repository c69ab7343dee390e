/**
 * Conditional and range requests.
 *
 * Read conditions are evaluated here, in the order of RFC 9110, section 13.2.2, and before the
 * range. Write and delete conditions are only parsed here: the index shard evaluates them in the
 * transaction that changes the entry.
 */

import { type IndexCondition, MAX_ETAGS } from "../../../client/class/bucket-index/index-class.ts";
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { formatHttpDate, parseTime } from "../../../client/s3/protocol/timestamp.ts";
import type { HttpRequest } from "./request.ts";

/** ETags are stored without quotes. "*" matches any ETag. */
export type EtagCondition = "*" | readonly string[];

export function quoteEtag(etag: string): string {
  return `"${etag}"`;
}

export function unquoteEtag(etag: string): string {
  return etag.trim().replace(/^(?:W\/)?"(.*)"$/, "$1");
}

/** Parses If-Match or If-None-Match. Quotes are optional, because many clients strip them. */
export function readEtags(header: string): EtagCondition {
  const etags = header.split(",").map(unquoteEtag);
  return etags.includes("*") ? "*" : etags;
}

export function matchesEtag(condition: EtagCondition, etag: string): boolean {
  return condition === "*" || condition.includes(etag);
}

export interface Validators {
  /** Without quotes. */
  readonly etag: string;
  readonly modifiedAtMs: number;
}

/** The object's validators and the current time. */
export interface ValidatorsAtTime extends Validators {
  readonly nowMs: number;
}

type Headers = HttpRequest["headers"];
type Failure = "changed" | "unchanged";

/** For GetObject and HeadObject. Throws NotModified or PreconditionFailed. */
export function checkReadConditions(headers: Headers, current: ValidatorsAtTime): void {
  const failure = evaluateConditions(headers, "", current);
  if (failure === "changed") throw new S3Error("PreconditionFailed");
  if (failure === "unchanged") {
    const { etag, modifiedAtMs } = current;
    const validators = { etag: quoteEtag(etag), "last-modified": formatHttpDate(modifiedAtMs) };
    throw new S3Error("NotModified", undefined, { headers: validators });
  }
}

/** For the source of a copy. Every failed condition is PreconditionFailed. */
export function checkCopyConditions(headers: Headers, source: ValidatorsAtTime): void {
  if (evaluateConditions(headers, "x-amz-copy-source-", source) !== undefined) {
    throw new S3Error("PreconditionFailed");
  }
}

/** Returns false if an If-Range header does not match, in which case Range must be ignored. */
export function matchesIfRange(headers: Headers, { etag, modifiedAtMs }: Validators): boolean {
  const { "if-range": header } = headers;
  if (header === undefined) return true;
  const time = parseTime(header);
  return time === undefined ? header === quoteEtag(etag) : time === truncateToSeconds(modifiedAtMs);
}

export function evaluateConditions(
  headers: Headers,
  prefix: string,
  current: ValidatorsAtTime,
): Failure | undefined {
  const [match, noneMatch] = [headers[`${prefix}if-match`], headers[`${prefix}if-none-match`]];
  const modifiedAtMs = truncateToSeconds(current.modifiedAtMs);
  // RFC 9110 requires invalid dates to be ignored. Every comparison with NaN is false.
  const dateOf = (name: string) => parseTime(headers[`${prefix}${name}`] ?? "") ?? Number.NaN;
  // Like S3, ignore a future If-Modified-Since: a client with a fast clock would keep stale data.
  const latestValidMs = Math.max(current.nowMs, modifiedAtMs);
  const isUnmodified = (dateMs: number) => modifiedAtMs <= dateMs && dateMs <= latestValidMs;
  if (match !== undefined) {
    if (!matchesEtag(readEtags(match), current.etag)) return "changed";
  } else if (modifiedAtMs > dateOf("if-unmodified-since")) return "changed";
  if (noneMatch !== undefined) {
    if (matchesEtag(readEtags(noneMatch), current.etag)) return "unchanged";
  } else if (isUnmodified(dateOf("if-modified-since"))) return "unchanged";
  return undefined;
}

/** HTTP dates have a resolution of one second. */
function truncateToSeconds(ms: number): number {
  return Math.floor(ms / 1000) * 1000;
}

export interface WriteCondition {
  readonly ifMatch?: EtagCondition;
  readonly ifNoneMatch?: EtagCondition;
}

export interface DeleteCondition {
  readonly ifMatch?: EtagCondition;
  readonly modifiedAtMs?: number;
  readonly size?: number;
}

export const CONDITION_HEADERS = ["if-match", "if-none-match"];

/** For PutObject, CopyObject and multipart uploads. */
export function readWriteCondition({ headers }: Pick<HttpRequest, "headers">): WriteCondition {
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
  return parseDeleteCondition({ etag, modified, size });
}

interface DeleteConditionTexts {
  readonly etag: string | undefined;
  readonly modified: string | undefined;
  readonly size: string | undefined;
}

/** The values come from headers (DeleteObject) or from XML elements (DeleteObjects). */
export function parseDeleteCondition({
  etag,
  modified,
  size,
}: DeleteConditionTexts): DeleteCondition {
  const modifiedAtMs = modified === undefined ? undefined : parseTime(modified);
  if (modified !== undefined && (modifiedAtMs === undefined || modifiedAtMs < 0))
    throw invalidCondition(modified);
  if (size !== undefined && !/^\d{1,15}$/.test(size)) throw invalidCondition(size);
  return {
    ...(etag === undefined ? {} : { ifMatch: readBoundedEtags(etag) }),
    ...(modifiedAtMs === undefined ? {} : { modifiedAtMs }),
    ...(size === undefined ? {} : { size: Number(size) }),
  };
}

/** Returns undefined for an unconditional request. */
export function toIndexCondition(
  condition: WriteCondition & DeleteCondition = {},
): IndexCondition | undefined {
  const { ifMatch, ifNoneMatch, modifiedAtMs, size } = condition;
  if ((ifMatch ?? ifNoneMatch ?? modifiedAtMs ?? size) === undefined) return undefined;
  const convert = (etags?: EtagCondition) => etags && (etags === "*" ? {} : { etags });
  return { ifMatch: convert(ifMatch), ifNoneMatch: convert(ifNoneMatch), modifiedAtMs, size };
}

function readBoundedEtags(text: string): EtagCondition {
  if (text.split(",").length <= MAX_ETAGS) return readEtags(text);
  throw new S3Error("InvalidArgument", `The condition lists more than ${MAX_ETAGS} entity tags.`);
}

function invalidCondition(value: string): S3Error {
  const details = { ArgumentValue: unquoteEtag(value) };
  return new S3Error("InvalidArgument", "The value of a condition is not valid.", { details });
}

/** An inclusive byte range. */
export interface HttpRange {
  readonly first: number;
  readonly last: number;
}

/**
 * Parses a Range header. Returns undefined for the whole object. Like S3, it ignores malformed and
 * multiple ranges, as HTTP allows.
 */
export function readRange(header: string | undefined, size: number): HttpRange | undefined {
  const [, from = "", to = ""] = /^bytes=(\d*)-(\d*)$/.exec(header?.trim() ?? "") ?? [];
  if (header === undefined || (from === "" && to === "")) return undefined;
  if (from !== "" && to !== "" && Number(to) < Number(from)) return undefined;
  const range =
    from === ""
      ? { first: Math.max(0, size - Number(to)), last: size - 1 }
      : { first: Number(from), last: Math.min(to === "" ? Infinity : Number(to), size - 1) };
  if (range.first >= size) throw invalidRange(header, size);
  return range;
}

/** Parses x-amz-copy-source-range, which must give both offsets within the object. */
export function readCopyRange(header: string | undefined, size: number): HttpRange | undefined {
  if (header === undefined) return undefined;
  const [, from, to] = /^bytes=(\d+)-(\d+)$/.exec(header) ?? [];
  const [first, last] = [Number(from), Number(to)];
  if (!(first <= last)) {
    throw invalidArgument(
      "x-amz-copy-source-range",
      header,
      "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy",
    );
  }
  if (last >= size) throw invalidRange(header, size);
  return { first, last };
}

export function contentRange({ first, last }: HttpRange, size: number): string {
  return `bytes ${first}-${last}/${size}`;
}

function invalidRange(requested: string, size: number): S3Error {
  return new S3Error("InvalidRange", undefined, {
    details: { RangeRequested: requested, ActualObjectSize: String(size) },
    headers: { "content-range": `bytes */${size}` },
  });
}
