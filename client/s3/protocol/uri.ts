/** S3's percent-encoding, and the `s3://bucket/key` notation. */

import { sanitize } from "../../../cluster/base/format.ts";
import { S3Error } from "./s3-error.ts";

/** Also decodes raw UTF-8 bytes, which some clients send and node:http passes on as Latin-1. */
export function decodeUri(text: string): string {
  if (!/[%\u0080-\u00ff]/.test(text)) return text;
  const escaped = text.replace(/[\u0080-\u00ff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  try {
    return decodeURIComponent(escaped);
  } catch (cause) {
    throw invalidUri(cause);
  }
}

export function invalidUri(cause?: unknown): S3Error {
  return new S3Error("InvalidURI", "Couldn't parse the specified URI.", { cause });
}

/** Decodes application/x-www-form-urlencoded text, in which "+" is a space. */
export function decodeForm(text: string): string {
  return decodeUri(text.replaceAll("+", " "));
}

/** Encodes a key for encoding-type=url or a header. Slashes are not encoded. */
export function encodeUri(text: string): string {
  return encodeURIComponent(text).replace(/%2F|[!'()*]/g, (found) =>
    found === "%2F" ? "/" : `%${found.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

export const SCHEME = "s3://";

export interface S3Url {
  readonly bucket: string;
  /** A key or a prefix. Empty for the bucket itself. */
  readonly key: string;
  /** Selects a version of the object. */
  readonly query?: Readonly<Record<string, string>>;
}

/** The result is safe to print on a terminal. */
export function formatS3Url({ bucket, key }: S3Url): string {
  return sanitize(key === "" ? SCHEME + bucket : `${SCHEME}${bucket}/${key}`);
}
