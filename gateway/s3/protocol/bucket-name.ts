/** What a bucket may be called: AWS's rules, so that every name works as a part of a host name and with every SDK. */
import { S3Error } from "./s3-error.ts";

const LEGAL = /^(?=.{3,63}$)[a-z0-9](?:[a-z0-9-]*[a-z0-9])?(?:\.[a-z0-9](?:[a-z0-9-]*[a-z0-9])?)*$/;
const ADDRESS = /^\d+\.\d+\.\d+\.\d+$/;
/** SDKs take these for aliases of access points and for other kinds of buckets, and send their requests elsewhere. */
const RESERVED = /^(?:xn--|sthree-)|(?:-s3alias|--ol-s3|\.mrap|--x-s3|--table-s3)$/;

export interface BucketAddress {
  readonly bucket: string;
  /** Undefined is the caller's own; "" is that of the users without a tenant. */
  readonly tenant: string | undefined;
}

export function checkBucketName(name: string): void {
  if (LEGAL.test(name) && !ADDRESS.test(name) && !RESERVED.test(name)) return;
  throw new S3Error("InvalidBucketName", undefined, { details: { BucketName: name } });
}

/** `name`, or `tenant:name` for a bucket of another tenant, as Ceph's gateway has it. */
export function readBucketAddress(text: string): BucketAddress {
  const colon = text.indexOf(":");
  const bucket = text.slice(colon + 1);
  checkBucketName(bucket);
  return { bucket, tenant: colon < 0 ? undefined : text.slice(0, colon) };
}
