/** Creates a bucket in the client's region. */
import { DEFAULT_REGION } from "./protocol/signing.ts";
import { encodeXml } from "./protocol/xml-writer.ts";
import type { S3Client } from "./s3-client.ts";

/** With the value "off", a Kelp gateway creates the bucket without the default history. */
export const HISTORY_HEADER = "x-kelp-history";

export async function createBucket(
  client: S3Client,
  bucket: string,
  { hasObjectLock = false, declinesHistory = false } = {},
): Promise<void> {
  const { region } = client;
  const location = encodeXml(["CreateBucketConfiguration", [["LocationConstraint", region]]]);
  const body = region === DEFAULT_REGION ? [] : [location];
  const headers = {
    ...(hasObjectLock && { "x-amz-bucket-object-lock-enabled": "true" }),
    ...(declinesHistory && { [HISTORY_HEADER]: "off" }),
  };
  await client.send({ method: "PUT", bucket, headers, body });
}
