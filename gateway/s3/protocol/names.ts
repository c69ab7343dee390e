/**
 * Parsing and validation of the names in requests: buckets, keys, version IDs and copy sources.
 *
 * Bucket names follow the AWS rules, so that they work in host names and with every SDK. A key is
 * any UTF-8 text of up to 1,024 bytes. Keys never become file paths, so dots and slashes are
 * harmless.
 */

import type { VersionSelector } from "../../../client/class/bucket-index/index-class.ts";
import { isValidVersionId } from "../../../client/class/bucket-index/version-id.ts";
import { invalidArgument, S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { decodeForm, decodeUri, invalidUri } from "../../../client/s3/protocol/uri.ts";
import { utf8Size } from "../../../cluster/base/bytes.ts";

const BUCKET_NAME =
  /^(?=.{3,63}$)[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$/;
const IP_ADDRESS = /^\d+\.\d+\.\d+\.\d+$/;
/** Names that SDKs treat as access point aliases or special buckets and route elsewhere. */
const RESERVED_BUCKET_NAME = /^(?:xn--|sthree-)|(?:-s3alias|--ol-s3|\.mrap|--x-s3|--table-s3)$/;

export interface BucketAddress {
  readonly bucket: string;
  /** Undefined means the requester's own tenant. "" means no tenant. */
  readonly tenant: string | undefined;
}

export function isBucketName(name: string): boolean {
  return BUCKET_NAME.test(name) && !IP_ADDRESS.test(name) && !RESERVED_BUCKET_NAME.test(name);
}

export function checkBucketName(name: string): void {
  if (isBucketName(name)) return;
  throw new S3Error("InvalidBucketName", undefined, { details: { BucketName: name } });
}

/** Parses `name`, or RGW's `tenant:name` for a bucket of another tenant. */
export function readBucketAddress(text: string): BucketAddress {
  const colon = text.indexOf(":");
  const bucket = text.slice(colon + 1);
  checkBucketName(bucket);
  return { bucket, tenant: colon < 0 ? undefined : text.slice(0, colon) };
}

export const MAX_KEY_BYTES = 1024;

/**
 * C1 control characters indicate a name that was wrongly decoded as Latin-1. ceph/s3-tests expects
 * them to be rejected (test_object_read_unreadable).
 */
const C1_CONTROL = /[\u0080-\u009f]/;

export function checkKey(key: string): void {
  if (key === "") throw new S3Error("InvalidArgument", "Object must have a valid key name.");
  checkKeySize(key);
  if (C1_CONTROL.test(key)) throw invalidUri();
}

/** Also applies to prefixes, markers and delimiters. */
export function checkKeySize(text: string): void {
  const size = utf8Size(text);
  if (size <= MAX_KEY_BYTES) return;
  throw new S3Error("KeyTooLongError", undefined, {
    details: { Size: String(size), MaxSizeAllowed: String(MAX_KEY_BYTES) },
  });
}

export interface CopySource extends BucketAddress {
  readonly key: string;
  readonly versionId: string | undefined;
}

const VERSION_ID_PARAMETER = "?versionId=";

/**
 * Parses x-amz-copy-source: `[/]bucket/key[?versionId=id]`. The path is URL-encoded; some clients
 * also encode its slashes, and AWS reads "+" in it as a space. A question mark in the key is always
 * encoded, so a literal "?" starts the version ID. In the version ID, "+" is literal, because boto3
 * does not encode it.
 */
export function readCopySource(header: string): CopySource {
  const queryStart = header.lastIndexOf(VERSION_ID_PARAMETER);
  const path = queryStart < 0 ? header : header.slice(0, queryStart);
  const versionId =
    queryStart < 0 ? undefined : decodeUri(header.slice(queryStart + VERSION_ID_PARAMETER.length));
  const invalid = (message: string) => invalidArgument("x-amz-copy-source", header, message);
  if (versionId === "") throw invalid("Version id cannot be the empty string.");
  const [, bucket, key] = /^\/?([^/]+)\/(.+)$/s.exec(decodeForm(path)) ?? [];
  if (bucket === undefined || key === undefined) {
    throw invalid("Copy Source must mention the source bucket and key: sourcebucket/sourcekey");
  }
  checkKey(key);
  return { ...readBucketAddress(bucket), key, versionId };
}

/** Parses x-amz-metadata-directive or x-amz-tagging-directive. Returns true for REPLACE. */
export function isReplacing(directive: string | undefined): boolean {
  if (directive === undefined || directive === "COPY") return false;
  if (directive === "REPLACE") return true;
  throw new S3Error("InvalidArgument", "The directive must be COPY or REPLACE.", {
    details: { ArgumentValue: directive },
  });
}

/** Throws InvalidArgument if the ID is malformed. */
export function parseVersionId(versionId: string | undefined): VersionSelector {
  const selector = tryParseVersionId(versionId);
  if (selector !== undefined) return selector;
  throw invalidArgument("versionId", versionId ?? "", "Invalid version id specified");
}

/** An undefined `versionId` selects the current version. Returns undefined if malformed. */
export function tryParseVersionId(versionId: string | undefined): VersionSelector | undefined {
  if (versionId === undefined) return { type: "current" };
  if (versionId === "null") return { type: "null" };
  return isValidVersionId(versionId) ? { type: "id", id: versionId } : undefined;
}
