/** Addresses of the form `s3://bucket/key`. Keys are literal: they are not percent-encoded. */
import { InvalidArgumentError } from "@commander-js/extra-typings";
import { type S3Url, SCHEME } from "../../../client/s3/protocol/uri.ts";

/** Looser than the rules for new buckets, to allow `tenant:bucket` and other servers' names. */
const BUCKET = /^[\w:][\w.:-]*$/;

export function isS3Url(text: string): boolean {
  return text.startsWith(SCHEME);
}

export function stripScheme(text: string): string {
  return isS3Url(text) ? text.slice(SCHEME.length) : text;
}

/** Accepts `photos` or `photos/cat.jpg`, with or without `s3://`. */
export function parseS3Url(text: string): S3Url {
  const [bucket = "", ...segments] = stripScheme(text).split("/");
  if (BUCKET.test(bucket)) return { bucket, key: segments.join("/") };
  throw new InvalidArgumentError("Expected s3://BUCKET or s3://BUCKET/KEY.");
}

export function parseObjectUrl(text: string): S3Url {
  const url = parseS3Url(text);
  if (url.key !== "") return url;
  throw new InvalidArgumentError("Expected an object, such as s3://photos/cat.jpg.");
}

/** Accepts `photos` or `s3://photos`. */
export function parseBucketUrl(text: string): S3Url {
  const url = parseS3Url(text);
  if (url.key === "") return url;
  throw new InvalidArgumentError("Expected a bucket without a key, such as s3://photos.");
}

/** Appends a slash, so that the prefix `logs` does not match `logs-2024/`. */
export function asDirectory({ bucket, key }: S3Url): S3Url {
  return { bucket, key: key === "" || key.endsWith("/") ? key : `${key}/` };
}
