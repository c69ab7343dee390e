/** Which keys an object may have: any text of at most 1,024 bytes in UTF-8. Dots and slashes mean nothing, so none is dangerous. */
import { utf8Size } from "../../../cluster/base/bytes.ts";
import { S3Error } from "./s3-error.ts";
import { invalidUri } from "./uri.ts";

export const KEY_SIZE_MAX = 1024;

/**
 * Nobody types these; they come from names in other encodings that were taken for Latin-1. ceph/s3-tests wants them refused
 * (test_object_read_unreadable).
 */
const UNREADABLE = /[\u0080-\u009f]/;

export function checkKey(key: string): void {
  if (key === "") throw new S3Error("InvalidArgument", "Object must have a valid key name.");
  checkKeySize(key);
  if (UNREADABLE.test(key)) throw invalidUri();
}

/** Also of a prefix, a marker or a delimiter: a longer one could not match anything. */
export function checkKeySize(text: string): void {
  const size = utf8Size(text);
  if (size <= KEY_SIZE_MAX) return;
  throw new S3Error("KeyTooLongError", undefined, {
    details: { Size: String(size), MaxSizeAllowed: String(KEY_SIZE_MAX) },
  });
}
