/** Where CopyObject and UploadPartCopy copy from, and what of it they keep. */
import { type BucketAddress, readBucketAddress } from "./bucket-name.ts";
import { checkKey } from "./object-key.ts";
import { S3Error } from "./s3-error.ts";
import { decodeForm, decodeUri } from "./uri.ts";

export interface CopySource extends BucketAddress {
  readonly key: string;
  readonly versionId: string | undefined;
}

const VERSION = "?versionId=";

/**
 * `[/]bucket/key[?versionId=id]`. The path is encoded, some clients encode its slashes too, and AWS takes a bare "+" for a
 * space. A question mark of the key is encoded, so a bare one begins the version, which boto3 does not encode.
 */
export function readCopySource(header: string): CopySource {
  const question = header.lastIndexOf(VERSION);
  const path = question < 0 ? header : header.slice(0, question);
  const versionId = question < 0 ? undefined : decodeUri(header.slice(question + VERSION.length));
  if (versionId === "") throw invalidSource("Version id cannot be the empty string.", header);
  const [, bucket, key] = /^\/?([^/]+)\/(.+)$/s.exec(decodeForm(path)) ?? [];
  if (bucket === undefined || key === undefined) {
    const shape = "Copy Source must mention the source bucket and key: sourcebucket/sourcekey";
    throw invalidSource(shape, header);
  }
  checkKey(key);
  return { ...readBucketAddress(bucket), key, versionId };
}

function invalidSource(message: string, value: string): S3Error {
  const details = { ArgumentName: "x-amz-copy-source", ArgumentValue: value };
  return new S3Error("InvalidArgument", message, { details });
}

/** Of x-amz-metadata-directive and x-amz-tagging-directive: whether the request's own replace those of the source. */
export function isReplacing(directive: string | undefined): boolean {
  if (directive === undefined || directive === "COPY") return false;
  if (directive === "REPLACE") return true;
  throw new S3Error("InvalidArgument", "A directive is COPY or REPLACE.", {
    details: { ArgumentValue: directive },
  });
}
