/**
 * Which bytes of an object a request wants. Conditions are judged before: a range of another version would not fit what the
 * client has.
 */
import { S3Error } from "./s3-error.ts";

/** Both ends are part of it. */
export interface ByteRange {
  readonly first: number;
  readonly last: number;
}

/**
 * Of a Range header; undefined is the whole object. That is also S3's answer to several ranges at once and to what is no range, as
 * HTTP allows it.
 */
export function readRange(header: string | undefined, size: number): ByteRange | undefined {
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

/** Of x-amz-copy-source-range, which must say exactly what to copy. */
export function readCopyRange(header: string | undefined, size: number): ByteRange | undefined {
  if (header === undefined) return undefined;
  const [, from, to] = /^bytes=(\d+)-(\d+)$/.exec(header) ?? [];
  const [first, last] = [Number(from), Number(to)];
  if (!(first <= last)) {
    throw new S3Error(
      "InvalidArgument",
      "The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy",
      { details: { ArgumentName: "x-amz-copy-source-range", ArgumentValue: header } },
    );
  }
  if (last >= size) throw invalidRange(header, size);
  return { first, last };
}

export function contentRange({ first, last }: ByteRange, size: number): string {
  return `bytes ${first}-${last}/${size}`;
}

function invalidRange(requested: string, size: number): S3Error {
  return new S3Error("InvalidRange", undefined, {
    details: { RangeRequested: requested, ActualObjectSize: String(size) },
    headers: { "content-range": `bytes */${size}` },
  });
}
